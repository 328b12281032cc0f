package upgrade

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Each function in this file finds a choice that only a pipeline's connectors show, and states it in
// the pipeline's definition. d is the present result of definition.Define.

// formerOnError has the values of on_error that files could have up to release 0.6.
var formerOnError = map[string]string{"wait": definition.SuspendTable, "park": definition.SuspendRow}

func renameOnError(spec *api.PipelineSpec) {
	rename := func(value *string) { *value = cmp.Or(formerOnError[*value], *value) }
	for i := range spec.Steps {
		rename(&spec.Steps[i].OnError)
	}
	for _, targets := range [][]api.PipelineTarget{spec.Targets, spec.Reports} {
		for i, t := range targets {
			rename(&targets[i].OnError)
			for j := range t.Steps {
				rename(&t.Steps[j].OnError)
			}
		}
	}
}

// stateNoHealing keeps the defaults of release 0.3, which neither repaired copies nor trimmed topics.
// Its users may have rows of their own in the copies, and readers of their own on the topics.
func stateNoHealing(p *stored.Pipeline) {
	p.Spec.Verify = cmp.Or(p.Spec.Verify, &api.VerifySettings{})
	p.Spec.Verify.Repair = cmp.Or(p.Spec.Verify.Repair, new(false))
	if p.CanReload() {
		p.Spec.Retention = cmp.Or(p.Spec.Retention, "off")
	}
}

// stateEnums keeps the numbers of ENUM and SET values for the steps and audit logs that got them up to
// release 0.5. Their code may compare these numbers.
func stateEnums(p *stored.Pipeline, d *definition.Definition) {
	if p.Spec.Enums != "" || definition.ChooseEnums(p.Spec) == "" {
		return
	}
	p.Spec.Enums = definition.EnumNames
	hasReadingStep := !reflect.DeepEqual(definition.WithEnumKeys(p.Spec), p.Spec)
	isReader := func(t definition.Target) bool { return t.HasKey(definition.KeyEnumNames) }
	if hasReadingStep || slices.ContainsFunc(d.Targets, isReader) {
		p.Spec.Enums = definition.EnumNumbers
	}
}

// statePlacement keeps the steps in their connectors, whose topics may have unread changes. Release 0.3
// ran at most one step inside a source, and 0.4 none before a target of events. Up to 0.6, a mapping
// also kept the connector of a function that it replaced.
func statePlacement(p *stored.Pipeline, d *definition.Definition) {
	stepConnectors := func(part string) int { return len(stored.MembersOf(p.With(api.RoleStep), part)) }
	shared := definition.StepsOf(definition.AnySource, "", d.Spec.Steps)
	inside := len(shared) - stepConnectors(d.Sources[0].Name)
	if inside >= 0 && inside < definition.InsideSource(shared) {
		p.Spec.Steps[inside].OwnConnector = true
	}
	for i, t := range d.Targets {
		steps, outside := t.AllSteps(definition.AnySource), stepConnectors(t.Name)/len(d.Sources)
		if outside <= len(t.Steps) && outside > len(steps)-t.InsideSink(steps) {
			p.Spec.Targets[i].Steps[outside-1].OwnConnector = true
		}
	}
}

// reloadModes are the keys with which a source of release 0.3 served steps and most targets by reloads.
var reloadModes = definition.Settings{
	"keyless.mode": "reload", "cascade.mode": "reload", "alter.mode": "reload", "toast.mode": "read",
}

// stateReloadModes keeps these keys. Complete changes would give the copies of some tables another key.
func stateReloadModes(p *stored.Pipeline, d *definition.Definition) {
	for i, s := range d.Sources {
		m, hidden := p.End(s.Name), definition.Settings{}
		for key, value := range reloadModes {
			if m.Config[key] == value && s.Config[key] == "" {
				hidden[key] = value
			}
		}
		if len(hidden) > 0 && m.Config[connectors.CompleteChangesKey] == "" {
			hidden[connectors.CompleteChangesKey] = "false"
			stateKeys(&p.Spec.Sources[i].Config, m, hidden)
		}
	}
}

// stateParallel keeps the four connections and the single task that a target had up to release 0.5.
// Its server may allow no more.
func stateParallel(p *stored.Pipeline, d *definition.Definition) {
	for i, t := range d.Targets {
		if m := p.End(t.Name); m.Config[connectors.StreamParallelKey] == "" && expansion.CanSpread(t.Endpoint.Class) {
			stateKeys(&p.Spec.Targets[i].Config, m, definition.Settings{connectors.StreamParallelKey: "false"})
		}
	}
}

// statePadding states the form of char(n) where it is not the default of a target's purpose. Release
// 0.4 kept the padding for analytics, so that filters and joins miss rows.
func statePadding(p *stored.Pipeline, d *definition.Definition) {
	for i, t := range d.Targets {
		m, isForAnalytics := p.End(t.Name), t.For == connectors.PurposeAnalytics
		if t.Config[config.TrimChar] != "" || m.TrimsChar() == isForAnalytics {
			continue
		}
		stateKeys(&p.Spec.Targets[i].Config, m, definition.Settings{config.TrimChar: strconv.FormatBool(m.TrimsChar())})
		if isForAnalytics {
			p.Corrections = append(p.Corrections, stored.Correction{Target: t.Name, Key: config.TrimChar})
		}
	}
}

// stateSchemas finds the sinks of release 0.4 whose steps write inexact schemas. These lose non-ASCII
// names of columns, and the values of added columns.
func stateSchemas(p *stored.Pipeline, d *definition.Definition) {
	expanded := expand(p, d)
	for i, t := range d.Targets {
		m := p.End(t.Name)
		for _, converter := range []string{config.KeyConverter, config.ValueConverter} {
			key := converter + "." + convert.ExactSchemas
			exact := expanded.End(t.Name).Config[key]
			switch {
			case exact == "" || m.Config[key] != "" || m.Name == "":
			case m.Config[definition.TransformsKey] == "": // the sink encodes nothing
				m.Config[key] = exact
			default:
				stateKeys(&p.Spec.Targets[i].Config, m, definition.Settings{key: "false"})
				hasSteps := t.InsideSink(t.AllSteps(definition.AnySource)) > 0
				// Exact Protobuf has other types, which the existing copies and receivers would reject.
				if hasSteps && convert.NameOf(m.Config[converter]) != convert.Protobuf {
					p.Corrections = append(p.Corrections, stored.Correction{Target: t.Name, Key: key})
				}
			}
		}
	}
}

// stateKeys adds keys to the config of a source or target in the definition, and to its connector.
func stateKeys(inSpec *definition.Settings, m stored.Member, keys definition.Settings) {
	if m.Name == "" { // only a damaged backup lacks the connector
		return
	}
	if *inSpec == nil {
		*inSpec = definition.Settings{}
	}
	maps.Copy(*inSpec, keys)
	maps.Copy(m.Config, keys)
}
