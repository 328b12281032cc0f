package wording

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/dev/testkit/messages"
)

// allWordings returns the wordings of all kinds of sources, steps and targets, by their packages.
func allWordings(t *testing.T) map[string][]Wording {
	all := map[string][]Wording{}
	for _, e := range connectors.Endpoints() {
		spec, part := fixture.Parse(t, fixture.FileWithSteps), "copy"
		var expand any
		spec.Sources[0].Config = nil
		if e.Source != nil {
			spec.Sources[0].URL, part, expand = e.Example, "source", e.Source.Config
		} else {
			spec.Targets[0].URL, expand = e.Example, e.Target.Config
		}
		dir, _, _ := strings.Cut(path.Base(runtime.FuncForPC(reflect.ValueOf(expand).Pointer()).Name()), ".")
		dir = strings.TrimSuffix(dir, "endpoint")
		all[dir] = append(all[dir], NewWording(spec, fixture.Expand(t, spec).End(part)))
	}
	spec := fixture.Parse(t, fixture.FileWithSteps)
	for _, m := range fixture.Expand(t, spec).With(api.RoleStep) {
		all["transform"] = append(all["transform"], NewWording(spec, m))
	}
	return all
}

// outsidePipelines has parts of the messages that name a key, and that no pipeline gets.
var outsidePipelines = []string{
	// A pipeline always sets these keys, and sets them right.
	"needs table.events.enabled=true.", "the signal orders needs", "the signal sync needs",
	"table.events.enabled=true there", "the log has no deletes for that",
	"table.events.enabled=true in ", "(with table.events.enabled=true", "has table.events.enabled=true",
	"the binlog has no events for that", " and set table.events.enabled=true",
	"table.events.enabled=true needs", "set connector.class", "topics.regex", "reload.requests: ", "paused.tables",
	"topic.regex", "stream.topic keeps the order", "Set either audit.path", "with state runs as one task",
	"the URL contains a login", "must not contain the login", "put the login into", "(tasks.max)",
	// These are about requests and plugins that only plain connectors have.
	"the partition must be", "Connectors use function", "the plugin uses its consumer group",
	"database.include.list, table.include.list", "database.include.list, collection.include.list",
	"Check schema.include.list",
	// These are help texts.
	"connectors/internal/tables/following.go", "What to do when the stream", "determines the database type",
}

// mayNameConnectors has parts of the messages, or of their files' names, that may have the word
// "connector" in a pipeline.
var mayNameConnectors = []string{
	// The user has created these connectors beside the pipeline.
	"another connector", "internal/pipeline/planning/readers.go", "because connector X reads it",
	"no pipeline or connector", "belongs to pipeline",
	// Two writers of one table or offset are told apart by their internal names.
	"would both be written to", "through connector X and topic X", "connector X in topic X",
	// These commands and endpoints are about plain connectors.
	"coordinator/herder/", "internal/verify/connectorcheck/", "internal/verify/pairing/", "internal/verify/repair.go",
	"internal/function/replay/", "internal/kafka/dlq/", "internal/kafka/ledger/", "internal/kafka/trim/",
	"internal/kafka/kafkaconf/", "worker/trial.go", "worker/connect/", "connectors/filestream/", "cdc/diagnose.go",
	"the partition of this connector",
	// A pipeline gets other advice here.
	"internal/telemetry/health/advice.go", "connector offsets", "connectors/searchsink/keychange.go",
	"internal/telemetry/health/health.go", "Stop the connector, and either", "To continue with the records that exist",
	// This is a stored value, which users read in other words.
	"so the connector skipped the event",
	// This is a sentence of Kafka Connect.
	"The DLQ topic",
	// A pipeline's expansion excludes these mistakes.
	"worker/pipe/tables.go", "use a connector for each kind", "use a transform connector", "no pipeline's target",
	"connector-defined", "has the unknown kind",
	// These are about the whole node, or for programmers.
	"internal/config/class.go", "internal/config/node.go", "quiet connectors", "connectors: ", "of the step or connector",
	"the connector rejects record", "the data that a signal has requested",
	// These are help texts.
	"Connector name", "Connector class", "The sql connector with", "It replaces a transform connector",
	"What to do when", "quality of service",
}

var (
	connectorWord = regexp.MustCompile(`(?i)\bconnectors?\b(?:[^.]|\.\s|\.?$)`)
	// Sinks keep their state in tables with a column connector.
	sqlOrPattern = regexp.MustCompile(`^(SELECT|INSERT|UPDATE|DELETE|CREATE) |connector=|(BY|CONFLICT) \(?connector|` +
		`connector varchar|\(connector\)`)
)

// A pipeline's user has created no connector.
func TestMessagesNameNoConnector(t *testing.T) {
	t.Parallel()
	spec := fixture.Parse(t, fixture.FileWithSteps)
	w := NewWording(spec, fixture.Expand(t, spec).Members[0])
	unused := slices.Clone(mayNameConnectors)
	for _, m := range scanMessages(t) {
		has := func(part string) bool { return strings.Contains(m.File+m.Text, part) }
		if !connectorWord.MatchString(m.Text) || sqlOrPattern.MatchString(m.Text) {
			continue
		}
		unused = slices.DeleteFunc(unused, has)
		if slices.ContainsFunc(mayNameConnectors, has) || slices.ContainsFunc(outsidePipelines, has) {
			continue
		}
		if text := w.Word(m.Text, m.Mentions); connectorWord.MatchString(text) {
			t.Errorf("%s:%d names a connector to a pipeline: %s", m.File, m.Line, text)
		}
	}
	if len(unused) > 0 {
		t.Errorf("no message has %q any more", unused)
	}
}

// scanMessages returns the messages of all code that reports to a pipeline.
func scanMessages(t *testing.T) []messages.Message {
	t.Helper()
	found, err := messages.Scan("../../..", "connectors", "worker", "coordinator/herder", "internal/config",
		"internal/format", "internal/function", "internal/kafka", "internal/network", "internal/pipeline",
		"internal/telemetry", "internal/verify")
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(found, func(m messages.Message) bool {
		return m.File == "internal/pipeline/wording/wording.go"
	})
}

// usersOfSharedCode limits the connectors that get the messages of a path. Otherwise all get them.
var usersOfSharedCode = map[string][]string{
	"connectors/internal/cdc/":   {"mysqlcdc", "postgrescdc", "mongocdc"},
	"connectors/internal/queue/": {"mqttqueue", "natsqueue", "rabbitqueue", "redisqueue"},
	"worker/pipe/parking.go":     {"postgrescdc"}, // only a source can have several tasks
}

// dottedName includes the ? of a URL's parameter, which is no key then.
var dottedName = regexp.MustCompile(`[?\w\[\]-]+(\.[\w\[\]-]+)+`)

// foreignKeys returns the keys in a text that a file refuses, or has another name for.
func foreignKeys(w Wording, text string) []string {
	return slices.DeleteFunc(dottedName.FindAllString(text, -1), func(key string) bool {
		found := w.vocabulary().LookUp(key)
		return found.Kind != termInternal && !found.replaces(key)
	})
}

// A message must mark each key that a pipeline's file spells differently. The golden file shows
// these messages as a pipeline words them. Read a new one, and check that its advice works.
func TestMessagesUseKeysOfFile(t *testing.T) {
	t.Parallel()
	found := scanMessages(t)
	byPackage, worded := allWordings(t), map[string]bool{}
	all := slices.Concat(slices.Collect(maps.Values(byPackage))...)
	for _, m := range found {
		has := func(part string) bool { return strings.Contains(m.File+m.Text, part) }
		if !dottedName.MatchString(m.Text) || slices.ContainsFunc(outsidePipelines, has) {
			continue
		}
		wordings := byPackage[strings.Split(m.File, "/")[1]]
		for dir, users := range usersOfSharedCode {
			for _, user := range users {
				if strings.HasPrefix(m.File, dir) {
					wordings = append(wordings, byPackage[user]...)
				}
			}
		}
		if wordings == nil {
			wordings = all
		}
		for _, w := range wordings {
			if len(foreignKeys(w, m.Text)) == 0 {
				continue
			}
			text := w.Word(m.Text, m.Mentions)
			if keys := foreignKeys(w, text); len(keys) > 0 {
				t.Errorf("%s:%d names %v to a pipeline; use configdef.Ref if the file has a field for it: %s",
					m.File, m.Line, keys, text)
				break
			}
			worded[fmt.Sprintf("%q\n", text)] = true
		}
	}
	for _, part := range outsidePipelines {
		if !slices.ContainsFunc(found, func(m messages.Message) bool { return strings.Contains(m.File+m.Text, part) }) {
			t.Errorf("no message has %q any more", part)
		}
	}
	testkit.Golden(t, "testdata/messages.txt", strings.Join(slices.Sorted(maps.Keys(worded)), ""))
}

// The scan cannot see a key that a check takes from a variable, so this test refuses each key.
func TestEachExpandedKeyHasField(t *testing.T) {
	t.Parallel()
	for dir, wordings := range allWordings(t) {
		for _, w := range wordings {
			for key := range w.vocabulary().member.Config {
				got := w.DescribeRefusal(configdef.Invalid(key, "1", "it is wrong"))
				if got.Field == "" || len(foreignKeys(w, got.Message)) > 0 || strings.Contains(got.Message, "transforms.") {
					t.Errorf("%s: %s gives %+v", dir, key, got)
				}
			}
		}
	}
}

// A pipeline would show Kafka Connect's sentence, with the connector's key, for a problem without a kind.
func TestChecksUseKindsOfProblems(t *testing.T) {
	t.Parallel()
	allowed := []string{
		"connectors/configdef/problem.go",
		"internal/config/node.go", "internal/config/security.go", // the node's own settings
		"coordinator/herder/validator.go", // a null in a request
	}
	for _, m := range scanMessages(t) {
		if strings.Contains(m.Text, " for configuration ") && !slices.Contains(allowed, m.File) {
			t.Errorf("%s:%d must use configdef.Invalid or Unusable: %s", m.File, m.Line, m.Text)
		}
	}
}

func TestRefusalsComeFromFields(t *testing.T) {
	t.Parallel()
	spec := fixture.Parse(t, fixture.FileWithSteps)
	w := NewWording(spec, fixture.Expand(t, spec).End("copy"))
	unknown := func(near string) configdef.Problem {
		return configdef.Problem{Kind: configdef.UnknownKey, Key: "a.b", Suggestion: near}
	}
	advice := configdef.Errorf("set %s", configdef.Ref("drop.enabled=true"))
	for problem, want := range map[configdef.Problem]string{
		configdef.Missing("connection.url"):           "A value is missing for the URL.",
		configdef.Invalid("batch.size", "a: b", "no"): "Invalid value a: b for targets[0].config.batch.size: no",
		configdef.Unusable("batch.size", "1", "no"):   "Invalid value for targets[0].config.batch.size: no",

		configdef.InvalidBecause("connection.url", "x", advice): "set on_drop: drop",
		unknown("table.shape"): "Unknown key: a.b. Did you mean targets[0].shape?",
		unknown("batch.size"):  "Unknown key: a.b. Did you mean batch.size?",
		unknown("topics"):      "Unknown key: a.b.",
		unknown(""):            "Unknown key: a.b.",
	} {
		problem.Message = "This text must not matter."
		if got := w.DescribeRefusal(problem).Message; got != want {
			t.Errorf("%+v became %q, want %q", problem, got, want)
		}
	}
}

func TestAdvicePlacesKeysWithoutField(t *testing.T) {
	t.Parallel()
	spec := fixture.Parse(t, fixture.FileWithSteps)
	w := NewWording(spec, fixture.Expand(t, spec).End("copy"))
	for key, want := range map[configdef.Ref]string{
		"rounding.enabled=true":  "takes rounding.enabled under targets[0].config.",
		"toast.mode=read":        "takes toast.mode under the source's config.",
		"function.instances.min": "takes function.instances.min under targets[0].steps[0].config.",
		"drop.enabled=true":      "set on_drop: drop",
		"no.such.key":            "set no.such.key",
	} {
		fix := configdef.Phrasef("set %s", key)
		if got := w.WordProblem(api.PipelineProblem{Fix: fix.Text}, fix.Mentions).Fix; !strings.HasSuffix(got, want) {
			t.Errorf("%q became %q, want the end %q", fix, got, want)
		}
	}
}

func TestWordingChangesOnlyMarkedKeys(t *testing.T) {
	t.Parallel()
	spec := fixture.Parse(t, fixture.FileWithSteps)
	w := NewWording(spec, fixture.Expand(t, spec).Members[0])
	const key = "database.user"
	for want, err := range map[string]error{
		// An older release sends only a text.
		"check database.user": errors.New("check " + key),
		// The file has this key.
		"check database.password": configdef.Errorf("check %s", configdef.Ref("database.password")),

		"cannot read database.user: check database.user; check the URL's user": fmt.Errorf("cannot read %s: %w", key,
			configdef.Errorf("%s; check %s", "check "+key, configdef.Ref(key))),
		"Invalid value x for the URL's user: database.user is no name": configdef.AsError([]configdef.Problem{
			configdef.Invalid(key, "x", key+" is no name"),
		}),
	} {
		got := w.WordProblem(api.PipelineProblem{Message: configdef.PipelineText(err)}, configdef.MentionsOf(err))
		if got != (api.PipelineProblem{Message: want}) {
			t.Errorf("%q became %+v, want %q", err, got, want)
		}
	}
}
