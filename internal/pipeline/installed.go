package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// The plan of a new target for an application looks for a schema that the application has installed.
// It stores the result in the sink's config, from which later changes of the pipeline inherit it.

func (m Member) hasInstalledSchema() bool {
	return strings.EqualFold(strings.TrimSpace(m.Config[contract.InstalledSchemaKey]), "true")
}

// installedKeysBack returns the keys for the sink of the pipeline back. Its plan finds the others.
func (m Member) installedKeysBack() settings {
	const durations = contract.InstalledSchemaKey + ".durations"
	keys := settings{contract.InstalledSchemaKey: "true"}
	if unit := m.Config[durations]; unit != "" {
		keys[durations] = unit
	}
	return keys
}

// continuesDatabase reports whether an earlier pipeline has a sink's target, with the same database
// and purpose.
func (c *change) continuesDatabase(earlier *Pipeline, sink Member) bool {
	if earlier.member(sink.Name).Name != "" {
		return true
	}
	now := c.spec.Targets[slices.Index(c.targetNames(), sink.Part)]
	return earlier.End(sink.Part).Name != "" && slices.ContainsFunc(earlier.Spec.Targets, func(t api.PipelineTarget) bool {
		return t.URL == now.URL && t.Schema == now.Schema && t.For == now.For
	})
}

// inheritInstalled copies the keys of installed schemas from an earlier form of the pipeline.
func (c *change) inheritInstalled(earlier *Pipeline) {
	for _, m := range c.next.With(api.RoleTarget) {
		old := earlier.End(m.Part)
		if !old.hasInstalledSchema() || !c.continuesDatabase(earlier, m) {
			continue
		}
		for key, value := range old.Config {
			if _, set := m.Config[key]; !set && strings.HasPrefix(key, contract.InstalledSchemaKey) {
				m.Config[key] = value
			}
		}
	}
}

// installationPlanner plans one target that may have an installed schema.
type installationPlanner struct {
	*planner
	sink Member
}

// decide completes the sink's config. The sources are surveyed.
func (p installationPlanner) decide(ctx context.Context) error {
	const key = contract.InstalledSchemaKey
	m, t := p.sink, p.target(p.sink.Part)
	isMirror := t.Shape == shapeMirror && p.spec.ShardColumn == ""
	if undecided := t.isForApplication() && isMirror && m.Config[key] == ""; !undecided && !m.hasInstalledSchema() {
		return nil
	}
	found, err := p.find(ctx)
	if err != nil {
		return fmt.Errorf("cannot read the existing tables: %w", err)
	}
	if !m.hasInstalledSchema() {
		if !found.OtherEngine || len(found.Tables) == 0 {
			return nil
		}
		// A user may create a few tables by hand, and leave the others to Millrace.
		if 2*len(found.Tables) < len(p.tablesFor(t)) || p.continuesDatabase(p.old, m) {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeCopyDiffers,
				Message: "These tables may be the application's own, but they get the source's types, defaults and " +
					"indexes: " + enumerate(found.Tables) + ".",
				Fix: "To keep their definitions, set " + key + ": true in the target's config.",
			})
			return nil
		}
		m.Config[key] = "true"
	}
	for name, value := range found.Keys {
		if p.action != api.PlanUnchanged && t.Config[name] == "" { // a stored config must not change
			m.Config[name] = value
		}
	}
	p.add(api.SeverityNote, m.Part, connectors.Finding{
		Code:    connectors.CodeCopyDiffers,
		Message: "The target keeps the application's own schema. Millrace replaces only its rows and counters.",
		Fix:     "If Millrace should create and change the tables, set " + key + ": false in the target's config.",
	})
	return nil
}

// find combines the installations of all SQL sources.
func (p installationPlanner) find(ctx context.Context) (all contract.Installation, err error) {
	all.Keys = settings{}
	err = p.sink.withEnd(ctx, func(to *pairing.End) error {
		finder, ok := to.Task.(contract.InstallationFinder)
		for _, source := range p.next.With(api.RoleSource) {
			if !ok {
				break
			}
			copies := contract.Copies{Target: to.DB, Config: p.sink.Config, Tables: p.copiedTables(source, to)}
			if len(copies.Tables) == 0 {
				continue
			}
			if err := source.withEnd(ctx, func(from *pairing.End) error {
				copies.Source = from.DB
				found, err := finder.FindInstallation(ctx, copies)
				all.Tables, all.OtherEngine = append(all.Tables, found.Tables...), all.OtherEngine || found.OtherEngine
				for key, value := range found.Keys {
					all.Keys[key] = joinList(slices.Compact([]string{all.Keys[key], value})...)
				}
				return err
			}); err != nil {
				return err
			}
		}
		return nil
	})
	return all, err
}

func (p installationPlanner) copiedTables(source Member, to *pairing.End) (list []contract.CopiedTable) {
	for _, i := range p.tablesFor(p.target(p.sink.Part)) {
		if t := p.surveyed[i]; p.out.Tables[i].Source == source.Part && t.Definition != nil {
			schema, name := to.Tables.Target(t.Table, t.Topic)
			list = append(list, contract.CopiedTable{SurveyedTable: t, Schema: schema, Name: name})
		}
	}
	return list
}

// severityOf returns the severity of a table's finding. A new sink could not load an installed table
// with an obstacle, unless a step changes the table.
func (p installationPlanner) severityOf(table *api.PlannedTable, f connectors.Finding, usual string) string {
	if !p.sink.hasInstalledSchema() || p.old.member(p.sink.Name).Name != "" {
		return usual
	}
	stepped := slices.ContainsFunc(p.next.Route(table.Source, p.sink.Part), func(s Step) bool {
		return s.Applies(table.Table)
	})
	own := p.sources[max(slices.Index(p.sourceNames(), table.Source), 0)]
	changed := stepped || cmp.Or(own.Config[transformsKey], p.target(p.sink.Part).Config[transformsKey]) != ""
	misfit := f.Code == connectors.CodeTableNotWritable || f.Code == connectors.CodeTableUnsuitable
	if f.Code == connectors.CodeMissingPrivilege || misfit && !changed {
		return api.SeverityError
	}
	return usual
}
