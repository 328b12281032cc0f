package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// eventFile returns a pipeline with one Kafka target. edits are pairs of an old and a new text.
func eventFile(edits ...string) string {
	return strings.NewReplacer(edits...).Replace(`{pipeline: shop, steps: [],
		sources: [{url: 'postgres://cdc@127.0.0.1:1/shop'}], targets: [{url: 'kafka:///a'}]}`)
}

// effectsOnEvents describes the ended connectors, the drained targets, their loads, and the plan's problems.
func effectsOnEvents(c *change) string {
	var effects []string
	for _, m := range c.replaced().Members {
		effects = append(effects, "end "+strings.TrimSuffix(strings.TrimPrefix(m.Name, "shop."), ".id"))
	}
	for _, name := range c.switched {
		effects = append(effects, "drain "+name)
	}
	for _, m := range c.moved {
		effects = append(effects, "move "+m.Part)
	}
	for _, t := range c.targets {
		if c.loadsCopy(t, "public.orders") {
			effects = append(effects, "load "+t.Name)
		}
	}
	p := &planner{change: c, out: &api.PipelinePlan{}}
	p.checkEventGaps()
	for _, problem := range p.out.Problems {
		effects = append(effects, fmt.Sprint(problem.Severity, " ", problem.Part))
	}
	return strings.Join(effects, ", ")
}

func TestEditsKeepThePlaceOfEvents(t *testing.T) {
	t.Parallel()
	const mask = `[{mapping: 'row.without("x")'}]`
	plain := eventFile()
	target := func(more string) string { return eventFile("/a'", "/a', "+more) }
	source := func(more string) string { return eventFile("/shop'", "/shop', "+more) }
	twoSources := source("name: source}, {name: b, url: 'mysql://cdc@127.0.0.1:2/b'")
	for name, c := range map[string][3]string{
		"format":           {plain, target("config: {value.converter: json}"), ""},
		"topics":           {plain, eventFile("/a", "/b"), "load target"},
		"kind":             {plain, eventFile("kafka:///", "http://127.0.0.1/"), ""},
		"second target":    {plain, target("name: k}, {name: dw, url: 'mysql://b/b'"), "load dw"},
		"name and topics":  {plain, eventFile("/a'", "/b', name: k"), "end target, load k, warning target"},
		"own mapping":      {plain, target("steps: " + mask), ""},
		"own function":     {plain, target("steps: [{function: f}]"), "drain target"},
		"other function":   {target("steps: [{function: f}]"), target("name: k, steps: [{function: g}]"), ""},
		"no function":      {target("steps: [{function: f}]"), plain, "end target.step1, drain target"},
		"shared mapping":   {plain, eventFile("[]", mask), ""},
		"moved mapping":    {target("steps: " + mask), eventFile("[]", mask), "drain target"},
		"condition":        {plain, target("when: row.y > 1"), ""},
		"mapping and when": {plain, eventFile("[]", mask, "/a'", "/a', when: row.y > 1"), "drain target"},
		"shard column":     {plain, eventFile("steps: []", "shard_column: shard"), ""},
		"source's format":  {plain, source("config: {value.converter: json}"), "drain target"},
		"second source":    {plain, twoSources, ""},
		"removed source":   {twoSources, plain, "end b, drain target"},
		"source's server":  {plain, eventFile(":1", ":3"), "move source"},
		"another database": {plain, eventFile("/shop", "/other"), "end source, drain target, warning source"},
		"source's name":    {plain, source("name: eu"), "end source, drain target, error eu"},
	} {
		change, err := NewService(storedOnly{stored: healing(t, c[0])}).prepare(t.Context(), mustParse(t, c[1]))
		if err != nil {
			t.Fatal(name, err)
		}
		if got := effectsOnEvents(change); got != c[2] {
			t.Errorf("%s: %q, want %q", name, got, c[2])
		}
		// The stored connectors must give the same layout again.
		if work := workFor(t, change.next, mustParse(t, "{retention: 9h, "+c[1][1:])); work != "" {
			t.Errorf("%s: the next change needs %q", name, work)
		}
	}
}

func TestReloadReplacesOnlyCopiesAndBrokenParts(t *testing.T) {
	t.Parallel()
	file := eventFile("/a'", "/a', name: k, steps: [{function: f}]}, {name: dw, url: 'mysql://b/b'")
	for broken, want := range map[string]string{
		"":       "end dw, load dw",
		"source": "end source, end k.step1, end dw, drain k, load dw, warning source",
		"k":      "end source, end k.step1, end k, end dw, load k, load dw, warning k",
	} {
		old := healing(t, file)
		c := &change{
			definition: defined(t, old.Spec), old: old, next: new(*old), action: api.PlanReload,
			broken: map[string]bool{broken: true},
		}
		NewService(storedOnly{stored: old}).renew(t.Context(), c)
		if got := effectsOnEvents(c); got != want {
			t.Errorf("with %q broken: %q, want %q", broken, got, want)
		}
	}
}

func TestMappingsOfEarlierReleasesKeepTheirConnectors(t *testing.T) {
	t.Parallel()
	file := eventFile("/a'", `/a', steps: [{mapping: 'row.without("x")'}]`)
	old, l := expanded(t, mustParse(t, file)), fixedLayout("millrace.")
	l.events["target"] = eventLayout{outsideMin: 1}
	old.Members = defined(t, old.Spec).expand(l)
	if !slices.ContainsFunc(old.Members, func(m Member) bool { return m.Name == "shop.target.step1.id" }) {
		t.Fatal("the mapping has no connector")
	}
	if work := workFor(t, old, mustParse(t, strings.Replace(file, `"x"`, `"y"`, 1))); work != "" {
		t.Errorf("the change needs %q", work)
	}
}

// editOf returns the change between two files.
func editOf(t *testing.T, before, after string) *change {
	t.Helper()
	c, err := NewService(storedOnly{stored: healing(t, before)}).prepare(t.Context(), mustParse(t, after))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTargetWithoutLoadsAwaitsNone(t *testing.T) {
	t.Parallel()
	c := editOf(t, eventFile("/a'", "/a', tables: [a]"), eventFile("/a'", "/a', tables: [a, b], origins: [log]"))
	if c.next.End("target").Config[config.StreamLate] != "" {
		t.Error("the sink would skip the changes of table b until a load")
	}
}

func TestReloadKeepsRecordSourcesWithKeys(t *testing.T) {
	t.Parallel()
	const event = `{"database":"d","table":"t","type":"INSERT","pkNames":["id"],"mysqlType":{"id":"int"},` +
		`"isDdl":false,"sqlType":{"id":4},"data":[{"id":"1"}]}`
	path := filepath.Join(t.TempDir(), "t.jsonl")
	if err := os.WriteFile(path, []byte(event+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for fields, want := range map[string]bool{
		"table: t": false, "key: [type]": true, "key: [_millrace_row]": false, "config: {record.format: changes}": true,
	} {
		old := healing(t, eventFile("postgres://cdc@127.0.0.1:1/shop'", "file://"+path+"', "+fields,
			"/a'", "/a', name: k}, {name: dw, url: 'mysql://b/b'"))
		c := &change{definition: defined(t, old.Spec), old: old, next: new(*old), action: api.PlanReload}
		NewService(storedOnly{stored: old}).renew(t.Context(), c)
		if kept := !c.isNew(c.next.End("source")); kept != want {
			t.Errorf("%s: the source is kept: %v", fields, kept)
		}
	}
}

func TestReloadRescuesADamagedSource(t *testing.T) {
	t.Parallel()
	p, tables := healing(t, eventFile()), []api.TableProgress{{Table: "public.orders"}}
	damage := health.Problem{Kind: health.Failed, Code: connectors.CodeStateDamaged, Action: connectors.ActionReset}
	o := observation{Pipeline: p, reports: map[string]Report{
		p.End("source").Name: {Problems: []health.Problem{damage}, Tasks: []api.TaskProgress{{State: "FAILED"}}},
		p.End("target").Name: {Tasks: []api.TaskProgress{{Tables: tables}}},
	}}
	for _, isEmpty := range []bool{false, true} {
		if broken := o.brokenParts(func(Member) bool { return isEmpty }); !broken["source"] || broken["target"] == isEmpty {
			t.Errorf("the queues are empty: %v; broken are %v", isEmpty, broken)
		}
	}
	for state, want := range map[api.TableState]bool{
		api.TableLoading: false, api.TableReloading: false, api.TableSuspended: true,
	} {
		tables[0].State = state
		if got := o.holdsChanges([]string{"target"}, map[string]bool{"source": true}); got != want {
			t.Errorf("a %s table refuses the reload: %v", state, got)
		}
	}
	if len(o.keptFailures(p)) != 1 || len(o.keptFailures(&Pipeline{})) != 0 {
		t.Error("only a kept source needs advice")
	}
}

// parkingCluster gives each sink one parked key.
type parkingCluster struct {
	Cluster
	key parked.Key
}

func (c parkingCluster) SinkNotes(context.Context, string) (map[string]json.RawMessage, error) {
	note, err := json.Marshal(c.key)
	return map[string]json.RawMessage{c.key.Note(): note}, err
}

func TestParkedKeysDoNotPassToAFunction(t *testing.T) {
	t.Parallel()
	for target, isRefused := range map[string]bool{"function: f": true, "url: 'http://127.0.0.1/a'": false} {
		c := editOf(t, eventFile(), eventFile("url: 'kafka:///a'", target))
		s := NewService(parkingCluster{key: parked.Key{Topic: c.old.End("source").Topic()}})
		if err := s.refuseOrphanedKeys(t.Context(), c); (err != nil) != isRefused {
			t.Errorf("%s: %v", target, err)
		}
	}
}

func TestNewStateIsReported(t *testing.T) {
	t.Parallel()
	const join = "[{join: {table: a, with: {b: {table: b, on: b=id, as: object}}}}]"
	for _, file := range []string{eventFile("[]", join), eventFile("/a'", "/a', steps: "+join)} {
		for edit, want := range map[[2]string]int{{"b=id", "c=id"}: 1, {"/a'", "/a', when: before.x != row.x"}: 0} {
			c := editOf(t, file, strings.Replace(file, edit[0], edit[1], 1))
			var h history
			h.addReplacedSinks(c.old, time.Now())
			h.addReplacedSinks(c.next, time.Now())
			if effects := effectsOnEvents(c); strings.Count(effects, "warning") != want || len(h.Incidents) != want {
				t.Errorf("%q: %q, and the incidents %v", edit, effects, h.Incidents)
			}
		}
	}
}

func TestSomeEditsAwaitTheUpgrade(t *testing.T) {
	t.Parallel()
	for edit, want := range map[string]int{"/b'": 1, "/a', steps: [{function: f}]": 1, "/a', when: row.x > 1": 0} {
		p := &planner{change: editOf(t, eventFile(), eventFile("/a'", edit)), out: &api.PipelinePlan{}}
		p.checkContinuityRelease(func() bool { return false })
		if len(p.out.Problems) != want {
			t.Errorf("%s: %v", edit, p.out.Problems)
		}
	}
}

func TestReceiversKeepTheirSinksWhenNamesAreReused(t *testing.T) {
	t.Parallel()
	file := func(a, b, more string) string {
		return eventFile("/a'", "/a', name: "+a+"}, {url: 'kafka:///b', name: "+b+more)
	}
	for _, c := range []struct{ a, b, more, effects string }{
		{"two", "one", "", ""},
		{"legacy", "two", "}, {name: one, url: 'kafka:///c'", "load one"},
		{"legacy", "two", "}, {name: one, url: 'mysql://b/b'", "load one"},
	} {
		old, spec := healing(t, file("one", "two", "")), mustParse(t, file(c.a, c.b, c.more))
		change, err := NewService(storedOnly{stored: old}).prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		var h history
		h.addReplacedSinks(old, time.Now())
		h.addReplacedSinks(change.next, time.Now())
		keeps := change.next.End(c.a).Name == old.End("one").Name && change.next.End(c.b).Name == old.End("two").Name
		if got := effectsOnEvents(change); !keeps || got != c.effects || len(h.Incidents) > 0 {
			t.Errorf("%+v: keeps the sinks: %v, effects %q, incidents %v", c, keeps, got, h.Incidents)
		}
	}
}

func TestMaskBehindStepOfEarlierRelease(t *testing.T) {
	t.Parallel()
	file := func(more string) string {
		return eventFile("/a'", `/a', steps: [{mapping: 'row.without("x")'}`+more+"]")
	}
	old := healing(t, file(""))
	d, err := define(old.Spec)
	if err != nil {
		t.Fatal(err)
	}
	l := layoutOf(old, storedOnly{}.TopicPrefix())
	l.events["target"], d.heals = eventLayout{outsideMin: 1}, true
	old.Members = d.expand(l)
	masked := mustParse(t, file(`, {mapping: 'row.without("y")'}`))
	c, err := NewService(storedOnly{stored: old}).prepare(t.Context(), masked)
	if err != nil {
		t.Fatal(err)
	}
	stored, inSink := c.next.splitRoute(c.next.End("target"))
	if effects := effectsOnEvents(c); effects != "" || len(stored) != 1 || len(inSink) != 1 {
		t.Errorf("effects %q, %d steps before the sink, %d inside", effects, len(stored), len(inSink))
	}
}
