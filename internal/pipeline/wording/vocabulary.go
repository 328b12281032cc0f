package wording

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// term is the place in a pipeline's file that sets a connector's key.
type term struct {
	Kind termKind
	// field is the path in the file, as in targets[0].shape.
	field string
	// Detail is the URL's part or parameter, or the value of a switch that sets the key to true.
	Detail string
}

type termKind int

const (
	termUnknown  termKind = iota
	termInternal          // only the pipeline sets the key
	termField             // a field is compiled to the key
	termSwitch
	TermURL
	termParam
	termConfig  // users can write the key under config
	termWritten // the user has done so
)

// Vocabulary is the reverse of the expansion of one member. It takes its terms from the functions and
// tables that expand and check a spec, so a new endpoint needs no entry here.
type Vocabulary struct {
	member stored.Member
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

// NewVocabulary maps a member's keys to the fields of the pipeline's file.
func NewVocabulary(spec api.PipelineSpec, m stored.Member) *Vocabulary {
	v := &Vocabulary{member: m, terms: map[string]term{}, steps: map[string]placedStep{}}
	for i, s := range spec.Sources {
		if cmp.Or(s.Name, api.RoleSource) == m.Part {
			v.path = definition.Item("sources", i)
			v.addSteps("steps", spec.Steps)
			v.addPart(s.URL, connectors.KindSource, s.Config)
		}
	}
	for i, t := range spec.Targets {
		if definition.NameOf(t) == m.Part {
			v.path = definition.Item("targets", i)
			v.addSteps(v.path+".steps", t.Steps)
			v.steps[definition.AliasSelect] = placedStep{path: v.path}
			if t.Function != "" || strings.HasPrefix(t.URL, definition.FunctionScheme+":") {
				v.steps[definition.AliasFunction] = placedStep{api.PipelineStep{Config: t.Config}, v.path}
			}
			v.addPart(t.URL, connectors.KindSink, t.Config)
		}
	}
	return v
}

func (v *Vocabulary) addSteps(path string, steps []api.PipelineStep) {
	for i, step := range definition.StepsOf(definition.AnySource, "", steps) {
		v.steps[step.Alias] = placedStep{step.PipelineStep, definition.Item(path, i)}
	}
}

// addPart adds the keys of a source or target. As in the expansion, the user's own keys come last.
func (v *Vocabulary) addPart(url string, kind connectors.Kind, given definition.Settings) {
	v.addFields(definition.ManagedKeys)
	if kind == connectors.KindSource {
		delete(v.terms, config.TasksMax)
		v.addFields(definition.Settings{
			connectors.ContextTableKey: "context.table", connectors.ContextPrefixKey: "context.prefix",
			connectors.ContextExcludeKey: "context.exclude",
		})
	} else if v.member.AsTarget().Events {
		v.addFields(definition.Settings{definition.KeySinkOrder: "order_by"})
	}
	if a, err := definition.ParseAddress(url, kind); err == nil { // a function or class has no URL
		v.addFields(a.Endpoint.Managed)
		v.addURLParts(a)
		v.addSwitches(a)
		if v.member.AsSource().Records {
			v.addFields(definition.ManagedRecordKeys)
			v.addFields(definition.Settings{
				connectors.TableNameKey: "table", connectors.TableKeyKey: "key", config.TableComplete: "complete",
			})
		}
		v.addParams(a)
	}
	for key := range given {
		v.terms[key] = term{Kind: termWritten, field: v.path + ".config." + key}
	}
}

// addFields adds a table with the form of ManagedKeys.
func (v *Vocabulary) addFields(fields definition.Settings) {
	for key, field := range fields {
		switch {
		case field == "":
			v.terms[key] = term{Kind: termInternal, field: v.path}
		case field == "url":
			v.terms[key] = term{Kind: TermURL, field: v.path + ".url"}
		case isTopLevel(field) && key != config.StreamTables:
			v.terms[key] = term{Kind: termField, field: field}
		default:
			v.terms[key] = term{Kind: termField, field: v.path + "." + field}
		}
	}
}

// addURLParts expands addresses whose parts are markers, and finds the keys that get them.
func (v *Vocabulary) addURLParts(a *definition.Location) {
	for _, key := range a.Endpoint.URLKeys {
		v.terms[key] = term{Kind: TermURL, field: v.path + ".url"}
	}
	const marker = "marked0"
	location := connectors.Address{Scheme: a.Scheme, Host: marker + "host", Port: marker + "port", Path: marker + "path"}
	location.Params = definition.Settings{}
	for _, p := range a.Endpoint.Params {
		location.Params[p.Names] = marker + "?" + p.Names
	}
	login := connectors.Address{Scheme: a.Scheme, User: marker + "user", Password: marker + "password"}
	for _, probe := range []*connectors.Address{&location, &login} {
		var keys definition.Settings
		if source := a.Endpoint.Source; source != nil {
			keys = source.Config(connectors.SourceRequest{Address: probe, Database: probe.Path})
		} else {
			keys = a.Endpoint.Target.Config(connectors.TargetRequest{Address: probe})
		}
		for key, value := range keys {
			switch part, begins := strings.CutPrefix(value, marker); {
			case !strings.Contains(value, marker):
			case !begins || strings.Contains(part, marker):
				v.terms[key] = term{Kind: TermURL, field: v.path + ".url"}
			case strings.HasPrefix(part, "?"):
				v.terms[key] = term{termParam, v.path + ".url", part[1:]}
			default:
				v.terms[key] = term{TermURL, v.path + ".url", part}
			}
		}
	}
}

// addSwitches finds the keys that a field of a target sets to true.
func (v *Vocabulary) addSwitches(a *definition.Location) {
	if a.Endpoint.Target == nil {
		return
	}
	plain := a.Endpoint.Target.Config(connectors.TargetRequest{Address: &a.Address})
	for t, request := range map[term]connectors.TargetRequest{
		{termSwitch, v.path + ".on_drop", "drop"}:                           {Drop: true},
		{termSwitch, v.path + ".on_existing", definition.OnExistingReplace}: {Replace: true},
		{termSwitch, "shard_column", "NAME"}:                                {ShardColumn: "NAME"},
	} {
		request.Address = &a.Address
		for key, value := range a.Endpoint.Target.Config(request) {
			if value == "true" && plain[key] != value {
				v.terms[key] = t
			}
		}
	}
}

func (v *Vocabulary) addParams(a *definition.Location) {
	var names []string
	for _, p := range a.Endpoint.Params {
		name, _, _ := strings.Cut(p.Names, " ")
		names = append(names, name)
	}
	for _, name := range append(names, slices.Sorted(maps.Keys(a.Params))...) { // the user's spelling wins
		if p, _ := a.Param(name); p.Key != "" && !strings.HasSuffix(name, ".") {
			v.terms[p.Key] = term{termParam, v.path + ".url", name}
		}
	}
}

// LookUp returns the term for a key of the member.
func (v *Vocabulary) LookUp(key string) term {
	if v.member.Role == api.RoleStep {
		return v.steps[v.member.StepAlias()].lookUp(key)
	}
	if t, ok := v.terms[key]; ok {
		return t
	}
	if rest, ok := strings.CutPrefix(key, definition.TransformsKey+"."); ok {
		alias, name, _ := strings.Cut(rest, ".")
		if step, ok := v.steps[alias]; ok {
			return cmp.Or(step.lookUp(stepKeyOf(name)), term{Kind: termInternal, field: step.path})
		}
		if alias == definition.AliasRouter {
			return term{Kind: TermURL, field: v.path + ".url"}
		}
	}
	if column, ok := strings.CutPrefix(key, config.TableColumns); ok && v.member.AsSource().Records {
		return term{Kind: termField, field: v.path + ".columns." + column}
	}
	for _, alias := range slices.Sorted(maps.Keys(v.steps)) { // a function names its keys without its alias
		if v.member.Config[definition.TransformsKey+"."+alias+".type"] == "function" &&
			strings.HasPrefix(key, definition.FunctionPrefix) {
			return v.steps[alias].lookUp(key)
		}
	}
	return configTerm(v.member.Config[config.ConnectorClass], v.path, key)
}

// parentOf returns the config under which the file takes a key that has no field, or "". The advice
// of a target can name a key of the source.
func (v *Vocabulary) parentOf(key string) string {
	switch t := v.LookUp(key); {
	case t.Kind == termConfig:
		return strings.TrimSuffix(t.field, "."+key)
	case t.Kind == termUnknown && v.member.Role == api.RoleTarget && isSourceKey(key):
		return "the source's config"
	}
	return ""
}

func isSourceKey(key string) bool {
	return slices.ContainsFunc(connectors.Endpoints(), func(e *connectors.Endpoint) bool {
		return e.Source != nil && configTerm(e.Class, "", key).Kind == termConfig
	})
}

// stepKeyOf is the reverse of StageNames.
func stepKeyOf(stageKey string) string {
	for key, name := range definition.StageNames {
		if name == stageKey {
			return key
		}
	}
	return stageKey
}

func configTerm(class, path, key string) term {
	if plugin, ok := connectors.Lookup(class); ok {
		if _, declared := config.Full(plugin).Lookup(key); declared {
			return term{Kind: termConfig, field: path + ".config." + key}
		}
	}
	return term{}
}

// lookUp returns the term for a key of a transform connector.
func (s placedStep) lookUp(key string) term {
	if _, ok := s.Config[key]; ok {
		return term{Kind: termWritten, field: s.path + ".config." + key}
	}
	field, managed := definition.ManagedKeys[key]
	if field = cmp.Or(field, s.fields()[key]); field != "" {
		return term{Kind: termField, field: s.path + "." + field}
	}
	if managed || key == definition.KeyOutputTopic {
		return term{Kind: termInternal, field: s.path}
	}
	return configTerm(definition.StepClass(), s.path, key)
}

// fields returns the field for each key. It expands a step in which each value is its field's name.
func (s placedStep) fields() definition.Settings {
	join := &api.PipelineJoin{Table: "join.table", With: map[string]api.JoinPart{}}
	for name := range cmp.Or(s.Join, &api.PipelineJoin{}).With {
		at := "join.with." + name
		join.With[name] = api.JoinPart{
			Table: at + ".table", On: at + ".on", As: at + ".as", Columns: []string{at + ".columns"}, Missing: at + ".missing",
		}
	}
	fields := definition.StepConfig("", api.PipelineStep{
		Mapping: "mapping", Join: join,
		Sum: &api.PipelineSum{Table: "sum.table", By: []string{"sum.by"}, Columns: []string{"sum.columns"}, Into: "sum.into"},
	})
	return definition.Merge(fields, definition.Settings{
		definition.KeyFunction: "function", definition.KeyStepTables: "tables", definition.SelectPrefix + "when": "when",
		definition.SelectPrefix + "origins": "origins",
	})
}

var TopLevelFields, _ = definition.FieldsOf(reflect.TypeFor[api.PipelineSpec]())

func isTopLevel(field string) bool { return slices.Contains(TopLevelFields, field) }
