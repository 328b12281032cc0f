package pipeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

// term is the place in a pipeline's file that sets a connector's key.
type term struct {
	kind termKind
	// field is the path in the file, as in targets[0].shape.
	field string
	// detail is the URL's part or parameter, or the value of a switch that sets the key to true.
	detail string
}

type termKind int

const (
	termUnknown  termKind = iota
	termInternal          // only the pipeline sets the key
	termField             // a field is compiled to the key
	termSwitch
	termURL
	termParam
	termConfig  // users can write the key under config
	termWritten // the user has done so
)

// vocabulary is the reverse of the expansion of one member. It takes its terms from the functions and
// tables that expand and check a spec, so a new endpoint needs no entry here.
type vocabulary struct {
	member Member
	// path is the field of the source or target.
	path  string
	terms map[string]term
	// steps has the steps that the member may run, by alias.
	steps map[string]placedStep
}

// placedStep is a step with its field. For a step that the pipeline adds, that is the target's.
type placedStep struct {
	api.PipelineStep
	path string
}

func newVocabulary(spec api.PipelineSpec, m Member) *vocabulary {
	v := &vocabulary{member: m, terms: map[string]term{}, steps: map[string]placedStep{}}
	for i, s := range spec.Sources {
		if cmp.Or(s.Name, api.RoleSource) == m.Part {
			v.path = item("sources", i)
			v.addSteps("steps", spec.Steps)
			v.addPart(s.URL, connectors.KindSource, s.Config)
		}
	}
	for i, t := range spec.Targets {
		if nameOf(t) == m.Part {
			v.path = item("targets", i)
			v.addSteps(v.path+".steps", t.Steps)
			v.steps[aliasSelect] = placedStep{path: v.path}
			if t.Function != "" || strings.HasPrefix(t.URL, functionScheme+":") {
				v.steps[aliasFunction] = placedStep{api.PipelineStep{Config: t.Config}, v.path}
			}
			v.addPart(t.URL, connectors.KindSink, t.Config)
		}
	}
	return v
}

func (v *vocabulary) addSteps(path string, steps []api.PipelineStep) {
	for i, step := range stepsOf(anySource, "", steps) {
		v.steps[step.alias] = placedStep{step.PipelineStep, item(path, i)}
	}
}

// addPart adds the keys of a source or target. As in the expansion, the user's own keys come last.
func (v *vocabulary) addPart(url string, kind connectors.Kind, given settings) {
	v.addFields(managedKeys)
	if kind == connectors.KindSource {
		delete(v.terms, config.TasksMax)
		v.addFields(settings{
			connectors.ContextTableKey: "context.table", connectors.ContextPrefixKey: "context.prefix",
			connectors.ContextExcludeKey: "context.exclude",
		})
	} else if v.member.AsTarget().Events {
		v.addFields(settings{keySinkOrder: "order_by"})
	}
	if a, err := parseAddress(url, kind); err == nil { // a function or class has no URL
		v.addFields(a.endpoint.Managed)
		v.addURLParts(a)
		v.addSwitches(a)
		if v.member.AsSource().Records {
			v.addFields(managedRecordKeys)
			v.addFields(settings{
				connectors.TableNameKey: "table", connectors.TableKeyKey: "key", config.TableComplete: "complete",
			})
		}
		v.addParams(a)
	}
	for key := range given {
		v.terms[key] = term{kind: termWritten, field: v.path + ".config." + key}
	}
}

// addFields adds a table with the form of managedKeys.
func (v *vocabulary) addFields(fields settings) {
	for key, field := range fields {
		switch {
		case field == "":
			v.terms[key] = term{kind: termInternal, field: v.path}
		case field == "url":
			v.terms[key] = term{kind: termURL, field: v.path + ".url"}
		case isTopLevel(field) && key != config.StreamTables:
			v.terms[key] = term{kind: termField, field: field}
		default:
			v.terms[key] = term{kind: termField, field: v.path + "." + field}
		}
	}
}

// addURLParts expands addresses whose parts are markers, and finds the keys that get them.
func (v *vocabulary) addURLParts(a *address) {
	for _, key := range a.endpoint.URLKeys {
		v.terms[key] = term{kind: termURL, field: v.path + ".url"}
	}
	const marker = "marked0"
	location := connectors.Address{Scheme: a.Scheme, Host: marker + "host", Port: marker + "port", Path: marker + "path"}
	location.Params = settings{}
	for _, p := range a.endpoint.Params {
		location.Params[p.Names] = marker + "?" + p.Names
	}
	login := connectors.Address{Scheme: a.Scheme, User: marker + "user", Password: marker + "password"}
	for _, probe := range []*connectors.Address{&location, &login} {
		var keys settings
		if source := a.endpoint.Source; source != nil {
			keys = source.Config(connectors.SourceRequest{Address: probe, Database: probe.Path})
		} else {
			keys = a.endpoint.Target.Config(connectors.TargetRequest{Address: probe})
		}
		for key, value := range keys {
			switch part, begins := strings.CutPrefix(value, marker); {
			case !strings.Contains(value, marker):
			case !begins || strings.Contains(part, marker):
				v.terms[key] = term{kind: termURL, field: v.path + ".url"}
			case strings.HasPrefix(part, "?"):
				v.terms[key] = term{termParam, v.path + ".url", part[1:]}
			default:
				v.terms[key] = term{termURL, v.path + ".url", part}
			}
		}
	}
}

// addSwitches finds the keys that a field of a target sets to true.
func (v *vocabulary) addSwitches(a *address) {
	if a.endpoint.Target == nil {
		return
	}
	plain := a.endpoint.Target.Config(connectors.TargetRequest{Address: &a.Address})
	for t, request := range map[term]connectors.TargetRequest{
		{termSwitch, v.path + ".on_drop", "drop"}:                {Drop: true},
		{termSwitch, v.path + ".on_existing", onExistingReplace}: {Replace: true},
		{termSwitch, "shard_column", "NAME"}:                     {ShardColumn: "NAME"},
	} {
		request.Address = &a.Address
		for key, value := range a.endpoint.Target.Config(request) {
			if value == "true" && plain[key] != value {
				v.terms[key] = t
			}
		}
	}
}

func (v *vocabulary) addParams(a *address) {
	var names []string
	for _, p := range a.endpoint.Params {
		name, _, _ := strings.Cut(p.Names, " ")
		names = append(names, name)
	}
	for _, name := range append(names, slices.Sorted(maps.Keys(a.Params))...) { // the user's spelling wins
		if p, _ := a.param(name); p.Key != "" && !strings.HasSuffix(name, ".") {
			v.terms[p.Key] = term{termParam, v.path + ".url", name}
		}
	}
}

// lookUp returns the term for a key of the member.
func (v *vocabulary) lookUp(key string) term {
	if v.member.Role == api.RoleStep {
		return v.steps[v.member.stepAlias()].lookUp(key)
	}
	if t, ok := v.terms[key]; ok {
		return t
	}
	if rest, ok := strings.CutPrefix(key, transformsKey+"."); ok {
		alias, name, _ := strings.Cut(rest, ".")
		if step, ok := v.steps[alias]; ok {
			return cmp.Or(step.lookUp(stepKeyOf(name)), term{kind: termInternal, field: step.path})
		}
		if alias == aliasRouter {
			return term{kind: termURL, field: v.path + ".url"}
		}
	}
	if column, ok := strings.CutPrefix(key, config.TableColumns); ok && v.member.AsSource().Records {
		return term{kind: termField, field: v.path + ".columns." + column}
	}
	for _, alias := range slices.Sorted(maps.Keys(v.steps)) { // a function names its keys without its alias
		if v.member.Config[transformsKey+"."+alias+".type"] == "function" && strings.HasPrefix(key, functionPrefix) {
			return v.steps[alias].lookUp(key)
		}
	}
	return configTerm(v.member.Config[config.ConnectorClass], v.path, key)
}

// stepAlias returns the alias of a member that is a step.
func (m Member) stepAlias() string { return cmp.Or(m.Config[config.StreamStep], m.firstAlias()) }

// firstAlias returns the alias in a step connector's name.
func (m Member) firstAlias() string {
	parts := strings.Split(m.Name, ".")
	return parts[max(len(parts)-2, 0)]
}

// stepKeyOf is the reverse of stageNames.
func stepKeyOf(stageKey string) string {
	for key, name := range stageNames {
		if name == stageKey {
			return key
		}
	}
	return stageKey
}

func configTerm(class, path, key string) term {
	if plugin, ok := connectors.Lookup(class); ok {
		if _, declared := config.Full(plugin).Lookup(key); declared {
			return term{kind: termConfig, field: path + ".config." + key}
		}
	}
	return term{}
}

// lookUp returns the term for a key of a transform connector.
func (s placedStep) lookUp(key string) term {
	if _, ok := s.Config[key]; ok {
		return term{kind: termWritten, field: s.path + ".config." + key}
	}
	field, managed := managedKeys[key]
	if field = cmp.Or(field, s.fields()[key]); field != "" {
		return term{kind: termField, field: s.path + "." + field}
	}
	if managed || key == keyOutputTopic {
		return term{kind: termInternal, field: s.path}
	}
	return configTerm(stepClass(), s.path, key)
}

// fields returns the field for each key. It expands a step in which each value is its field's name.
func (s placedStep) fields() settings {
	join := &api.PipelineJoin{Table: "join.table", With: map[string]api.JoinPart{}}
	for name := range cmp.Or(s.Join, &api.PipelineJoin{}).With {
		at := "join.with." + name
		join.With[name] = api.JoinPart{
			Table: at + ".table", On: at + ".on", As: at + ".as", Columns: []string{at + ".columns"}, Missing: at + ".missing",
		}
	}
	fields := stepConfig("", api.PipelineStep{
		Mapping: "mapping", Join: join,
		Sum: &api.PipelineSum{Table: "sum.table", By: []string{"sum.by"}, Columns: []string{"sum.columns"}, Into: "sum.into"},
	})
	return merge(fields, settings{
		keyFunction: "function", keyStepTables: "tables", selectPrefix + "when": "when", selectPrefix + "origins": "origins",
	})
}
