package pipeline

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// oldRowTables returns transform.old.rows for a step: the tables whose old rows a later step or
// target can read. It is empty if there are none.
func (d *definition) oldRowTables(step Step) string {
	var patterns []string
	for _, t := range d.targets {
		route := slices.Concat(stepsOf(anySource, "", d.spec.Steps), stepsOf(anySource, t.Name, t.Steps))
		at := slices.IndexFunc(route, func(s Step) bool { return s.Label == step.Label })
		if at < 0 {
			continue
		}
		add := func(tables []string, earlier []Step) {
			if len(tables) == 0 || slices.ContainsFunc(earlier, Step.mayRenameTables) {
				tables = allTables
			}
			patterns = append(patterns, tables...)
		}
		if t.endpoint.Target.Events {
			add(t.Tables, route[:at])
		}
		for i := at + 1; i < len(route); i++ {
			if route[i].readsChangesOf(step) {
				add(route[i].Tables, route[:i])
			}
		}
	}
	if len(patterns) == 0 {
		return ""
	}
	slices.Sort(patterns)
	return cmp.Or(anyOf(slices.Compact(patterns)...), ".*")
}

func (s Step) isOperator() bool { return s.Keys[keyJoinTable] != "" || s.Keys[keySumTable] != "" }

func (s Step) mayRenameTables() bool { return s.Mapping == "" && !s.isOperator() }

// readsChangesOf reports whether a step may need more of an earlier step than its new rows. Nothing
// tells which fields a function reads. A join or sum passes on transactions only with old rows.
func (s Step) readsChangesOf(earlier Step) bool {
	if s.Mapping == "" {
		return !s.isOperator()
	}
	return exprcolumns.Analyze(s.Mapping).NeedsOldValues() ||
		earlier.isOperator() && !mapping.IsDeterministic(s.Mapping)
}

// withOldRows returns members whose steps have transform.old.rows, and whether any has lacked it.
func (d *definition) withOldRows(members []Member) (_ []Member, changed bool) {
	members = slices.Clone(members)
	for _, step := range everyStep(d.spec) {
		tables := d.oldRowTables(step)
		for i, m := range members {
			if key := d.oldRowsKey(m, step); key != "" && tables != "" && m.Config[key] == "" {
				members[i].Config = maps.Clone(m.Config)
				members[i].Config[key], changed = tables, true
			}
		}
	}
	return members, changed
}

// oldRowsKey returns the name of transform.old.rows in a member, or "" if it does not run the step.
func (d *definition) oldRowsKey(m Member, step Step) string {
	stage := transformsKey + "." + step.alias + "."
	switch isShared := step.owner == "" && slices.Contains(d.sourceNames(), m.Part); {
	case !isShared && m.Part != step.owner:
	case m.Config[stage+"type"] != "":
		return stage + "old.rows"
	case m.Role == api.RoleStep && m.stepAlias() == step.alias:
		return transform.OldRows
	}
	return ""
}

func lacksOldValues(p health.Problem) bool { return p.Code == connectors.CodeOldValuesMissing }

// notesOldValues reports whether a member lacks old values that it only passes on, marked as unknown.
// Its receiver may not need them, so the pipeline is not degraded.
func (o observation) notesOldValues(m Member) bool {
	if !slices.ContainsFunc(o.reports[m.Name].Problems, lacksOldValues) {
		return false
	}
	if templates := m.AsTarget().Templates; templates != nil {
		if slices.ContainsFunc(templates(m.Config), func(t connectors.Template) bool { return len(t.OldColumns) > 0 }) {
			return false
		}
	}
	return !slices.ContainsFunc(o.Spec.Targets, func(t api.PipelineTarget) bool {
		return nameOf(t) == m.Part && exprcolumns.Analyze(t.When).NeedsOldValues()
	})
}

// oldValueNotes returns one note for each member with such problems.
func (o observation) oldValueNotes() (notes []string) {
	for _, m := range o.Members {
		var tables []string
		for _, p := range o.reports[m.Name].Problems {
			if lacksOldValues(p) {
				tables = append(tables, p.Table)
			}
		}
		if o.notesOldValues(m) {
			notes = append(notes, m.Part+": Updates of "+enumerate(tables)+" have unknown old values. "+
				o.oldRowsAdvice(tables)+mapping.UnknownOldFix+".")
		}
	}
	return notes
}

// oldRowsAdvice returns a source's advice for the first few tables and a space, or "" if it has none.
func (p *Pipeline) oldRowsAdvice(tables []string) string {
	const tablesMax = 5
	tables = slices.Compact(slices.Sorted(slices.Values(tables)))
	for _, m := range p.With(api.RoleSource) {
		if advise := m.AsSource().OldRowsAdvice; advise != nil {
			return advise(tables[:min(len(tables), tablesMax)]) + " "
		}
	}
	return ""
}

// oldRowUpgrade gives transform.old.rows, table.step.columns and stream.contracts to a pipeline of an
// earlier release. Its connectors restart at their offsets.
type oldRowUpgrade struct {
	// checked is the last Pipeline.Index that has needed nothing.
	checked uint64
}

func (u *oldRowUpgrade) run(ctx context.Context, s *Service, p *Pipeline) error {
	if p.Index == u.checked || p.Changing() {
		return nil
	}
	next, changed := *p, false
	if d, err := define(p.Spec); err == nil {
		members, lackedOldRows := d.withOldRows(p.Members)
		members, lackedColumns := d.withStepColumns(members)
		next.Members, changed = d.withContracts(members, layoutOf(p, s.cluster.TopicPrefix()).secret)
		changed = changed || lackedOldRows || lackedColumns
	}
	if !changed {
		u.checked = p.Index
		return nil
	}
	return s.modify(ctx, p.Spec.Name, func(*Pipeline) error {
		return s.cluster.Store(ctx, &next, "steps get the keys of this release")
	})
}
