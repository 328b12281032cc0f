package operations

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// ChangeTable adds, removes, pauses, resumes or reloads one table. The result has the table's full name.
func (s *Operator) ChangeTable(ctx context.Context, name string, in api.TableAction) (*api.TableAction, error) {
	if err := cmp.Or(
		definition.CheckChoice("action", cmp.Or(in.Action, "none"), "add", "remove", "pause", "resume", "reload", "approve"),
		definition.CheckPattern("table", in.Table),
	); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	in.Calls = nil
	return &in, s.rollout.Modify(ctx, name, func(p *stored.Pipeline) (err error) {
		if p.CutOver && (in.Action == "add" || in.Action == "reload" || in.Action == "approve") {
			return p.RefuseAfterCutover()
		}
		switch in.Action {
		case "add":
			in.Table, err = s.addTable(ctx, p.Spec, in.Table)
			if next, missing := s.live.Get(name); err == nil && missing == nil {
				in.Calls = s.planner.ForecastCalls(ctx, p, next)
			}
			return err
		case "approve":
			in.Table, err = s.approveTable(ctx, p.Spec, in.Table)
			return err
		}
		o := s.rollout.AwaitTables(ctx, p)
		if in.Action == "reload" {
			in.Table = creatorOf(o, in.Table)
		}
		switch table, err := resolveTable(in.Table, knownTables(o)); {
		case err == nil:
			in.Table = table
		case in.Action == "remove" && fault.KindOf(err) == fault.NotFound && !o.AllRun():
		// A table can fail the source before any target knows it.
		default:
			return err
		}
		if in.Action == "reload" {
			in.Calls = s.planner.ForecastCalls(ctx, p, p,
				revision.Load{Tables: []string{definition.Literal(p.InputOf(in.Table))}})
			return s.reloadTable(ctx, o, p.InputOf(in.Table))
		}
		spec := p.Spec
		spec.Paused = slices.DeleteFunc(slices.Clone(spec.Paused), definition.Matcher(definition.Literal(in.Table)))
		switch in.Action {
		case "pause":
			if !p.IsCopied(in.Table) {
				return fault.New(fault.Conflict, "Only the copies of a table can pause, and no target keeps a copy of %s. "+
					"To stop all targets, run %s", in.Table, shell.Command("millrace pipeline pause", name))
			}
			spec.Paused = slices.Sorted(slices.Values(append(spec.Paused, in.Table)))
		case "remove":
			spec.Exclude = append(slices.Clone(spec.Exclude), definition.Literal(in.Table))
		}
		// These changes need no plan, so they work while a database is down.
		if err := s.changeInPlace(ctx, spec, false, in.DiscardWaiting); err != nil {
			return err
		}
		// Users rely on the change as soon as the request ends, for example to alter a paused table.
		if p, err = s.live.Get(name); err == nil {
			s.rollout.AwaitTables(ctx, p)
		}
		return err
	})
}

// changeInPlace stores a spec that needs no new connectors. With plan, it first refuses one with errors.
// With discards, it gives up the waiting changes of a removed table.
func (s *Operator) changeInPlace(ctx context.Context, spec api.PipelineSpec, plan, discards bool) error {
	c, err := s.reviser.Prepare(ctx, spec)
	switch {
	case err != nil || c.Action == api.PlanUnchanged:
		return err
	case len(c.Replaced().Members) > 0:
		return fault.New(fault.Conflict, "This version of Millrace must reload tables of pipeline %s to change it: "+
			"use millrace apply", c.Spec.Name)
	case plan:
		if err := planning.Refusal(s.planner.PlanChange(ctx, c)); err != nil {
			return err
		}
	}
	c.DiscardsWaiting = discards
	_, err = s.rollout.CarryOut(ctx, c)
	return err
}

// knownTables includes the tables that have a problem at the source, and have never reached a target.
func knownTables(o status.Observation) []string {
	known := slices.Clone(o.Spec.Paused)
	for _, id := range knownCopies(o) {
		known = append(known, id.Table)
	}
	for _, m := range o.With(api.RoleSource) {
		known = append(known, status.HelperTables(o.Reports[m.Name].Tasks)...)
		for _, p := range o.Concerns(m) {
			known = append(known, p.Table)
		}
	}
	return known
}

// knownCopies includes the copies of a sink that reports none, because it has restarted while its
// target is down.
func knownCopies(o status.Observation) (ids []control.ID) {
	for _, t := range o.Tables() {
		ids = append(ids, control.ID{Source: t.Source, Target: t.Target, Table: t.Table})
	}
	isSelected, isSilent := definition.Selection(o.Spec), map[string]bool{}
	for _, sink := range o.With(api.RoleTarget) {
		isSilent[sink.Part] = len(o.ReportedTables(sink)) == 0
	}
	for id := range o.CopyStates {
		if id.Table != "" && isSilent[id.Target] && isSelected(id.Table) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, control.ID.Compare)
	return slices.Compact(ids)
}

// creatorOf returns the table of which a function makes the named one. It returns other names unchanged.
func creatorOf(o status.Observation, name string) string {
	if _, err := resolveTable(name, knownTables(o)); fault.KindOf(err) == fault.NotFound {
		for id, proof := range o.Proofs {
			if _, err := resolveTable(name, proof.Created); err == nil {
				return id.Table
			}
		}
	}
	return name
}

// resolveTable returns the one known schema.table that a name means.
func resolveTable(name string, known []string) (string, error) {
	// A table's own name can contain a dot.
	matches := definition.Matcher(definition.Literal(name), "*."+definition.Literal(name))
	found := slices.DeleteFunc(slices.Sorted(slices.Values(known)), func(table string) bool { return !matches(table) })
	switch found = slices.Compact(found); len(found) {
	case 0:
		return "", fault.New(fault.NotFound, "Table %s not found; check its spelling and case", name)
	case 1:
		return found[0], nil
	}
	return "", fault.New(fault.Invalid, "Several schemas have a table %s: write %s", name, strings.Join(found, " or "))
}

func (s *Operator) addTable(ctx context.Context, spec api.PipelineSpec, name string) (table string, err error) {
	probe := spec
	probe.Tables, probe.Exclude = []string{definition.Literal(name), "*." + definition.Literal(name)}, nil
	plan, err := s.planner.Plan(ctx, probe)
	if err != nil {
		return "", err
	}
	var known []string
	for _, t := range plan.Tables {
		known = append(known, t.Table)
	}
	if table, err = resolveTable(name, known); err != nil {
		return "", cmp.Or(planning.Refusal(plan), err)
	}
	spec.Exclude = slices.DeleteFunc(slices.Clone(spec.Exclude), func(pattern string) bool {
		return pattern == definition.Literal(table) || pattern == definition.Literal(name)
	})
	excludes := func(pattern string) bool { return definition.Matcher(pattern)(table) }
	if i := slices.IndexFunc(spec.Exclude, excludes); i >= 0 {
		return "", fault.New(fault.Conflict, "The pattern %q excludes %s: change it with millrace apply",
			spec.Exclude[i], table)
	}
	if !definition.Selection(spec)(table) {
		spec.Tables = append(slices.Clone(spec.Tables), definition.Literal(table))
	}
	return table, s.changeInPlace(ctx, spec, true, false)
}

// reloadTable orders the reload of a source's table for all targets.
func (s *Operator) reloadTable(ctx context.Context, o status.Observation, table string) error {
	var ids []control.ID
	sources, known := o.With(api.RoleSource), knownCopies(o)
	for _, m := range sources {
		var copies []control.ID
		for _, id := range known {
			if id.Source == m.Part && o.InputOf(id.Table) == table {
				copies = append(copies, id)
			}
		}
		if len(sources) > 1 && len(copies) == 0 {
			continue
		}
		isOrdered := len(copies) > 0 && !m.AsSource().Records
		isStarting := m.State == stored.Running && !o.HasFailed(m) // an order waits for it
		if !o.Runs(m) && !(isOrdered && isStarting) {
			return fault.New(fault.Conflict, "The source %q is not running; try again when it runs", m.Part)
		}
		if isOrdered {
			ids = append(ids, copies...)
			continue
		}
		// No sink knows the table yet, or the source may refuse.
		request := map[string][]string{"data-collections": {definition.AnyOf(definition.Literal(table))}}
		if err := s.cluster.Signal(ctx, m.Name, live.SignalOf("execute-snapshot", request)); err != nil {
			return err
		}
	}
	return s.live.Request(ctx, o.Spec.Name, control.ReloadTable, func(*control.Pipeline) ([]control.ID, error) {
		return ids, nil
	})
}

// approveTable approves a table with its present columns, and returns its full name.
func (s *Operator) approveTable(ctx context.Context, spec api.PipelineSpec, name string) (table string, err error) {
	if spec.Approved == nil {
		return "", fault.New(fault.Conflict, "Pipeline %s holds nothing back; that needs on_new: hold", spec.Name)
	}
	present, err := s.planner.PresentColumns(ctx, spec)
	if err == nil {
		table, err = resolveTable(name, slices.Collect(maps.Keys(present)))
	}
	if err != nil {
		return "", err
	}
	spec.Approved = maps.Clone(spec.Approved)
	spec.Approved[table] = present[table]
	return table, s.changeInPlace(ctx, spec, true, false)
}
