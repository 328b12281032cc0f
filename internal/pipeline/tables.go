package pipeline

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// restartTime limits the wait for tasks that restart with a new config.
const restartTime = 15 * time.Second

// ChangeTable adds, removes, pauses, resumes or reloads one table. The result has the table's full name.
func (s *Service) ChangeTable(ctx context.Context, name string, in api.TableAction) (*api.TableAction, error) {
	if err := cmp.Or(
		checkChoice("action", cmp.Or(in.Action, "none"), "add", "remove", "pause", "resume", "reload", "approve"),
		checkPattern("table", in.Table),
	); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	in.Calls = nil
	return &in, s.modify(ctx, name, func(p *Pipeline) (err error) {
		if p.CutOver && (in.Action == "add" || in.Action == "reload" || in.Action == "approve") {
			return p.RefuseAfterCutover()
		}
		switch in.Action {
		case "add":
			in.Table, err = s.addTable(ctx, p.Spec, in.Table)
			if next, missing := s.Get(name); err == nil && missing == nil {
				in.Calls = s.forecastCalls(ctx, p, next)
			}
			return err
		case "approve":
			in.Table, err = s.approveTable(ctx, p.Spec, in.Table)
			return err
		}
		o := s.awaitTables(ctx, p)
		if in.Action == "reload" {
			in.Table = o.creatorOf(in.Table)
		}
		switch table, err := resolveTable(in.Table, o.knownTables()); {
		case err == nil:
			in.Table = table
		case in.Action == "remove" && fault.KindOf(err) == fault.NotFound && !o.allRun():
		// A table can fail the source before any target knows it.
		default:
			return err
		}
		if in.Action == "reload" {
			in.Calls = s.forecastCalls(ctx, p, p, load{tables: []string{literal(p.inputOf(in.Table))}})
			return s.reloadTable(ctx, o, p.inputOf(in.Table))
		}
		spec := p.Spec
		spec.Paused = slices.DeleteFunc(slices.Clone(spec.Paused), matcher(literal(in.Table)))
		switch in.Action {
		case "pause":
			if !p.isCopied(in.Table) {
				return fault.New(fault.Conflict, "Only the copies of a table can pause, and no target keeps a copy of %s. "+
					"To stop all targets, run %s", in.Table, shell.Command("millrace pipeline pause", name))
			}
			spec.Paused = slices.Sorted(slices.Values(append(spec.Paused, in.Table)))
		case "remove":
			spec.Exclude = append(slices.Clone(spec.Exclude), literal(in.Table))
		}
		// These changes need no plan, so they work while a database is down.
		if err := s.changeInPlace(ctx, spec, false); err != nil {
			return err
		}
		// Users rely on the change as soon as the request ends, for example to alter a paused table.
		if p, err = s.Get(name); err == nil {
			s.awaitTables(ctx, p)
		}
		return err
	})
}

// awaitTables observes a pipeline. It first waits a while for tasks that restart, as they do after the previous change
// of a table, because these report no tables.
func (s *Service) awaitTables(ctx context.Context, p *Pipeline) observation {
	ctx, cancel := context.WithTimeout(ctx, restartTime)
	defer cancel()
	for {
		o := s.observe(p)
		silent := func(m Member) bool { return len(o.reportedTables(m)) == 0 }
		if o.allRun() && !slices.ContainsFunc(o.With(api.RoleTarget), silent) || o.status().State == api.PipelineFailed ||
			o.isPaused() || backoff.Sleep(ctx, syncPoll) != nil {
			return o
		}
	}
}

// changeInPlace stores a spec that needs no new connectors. With plan, it first refuses one with errors.
func (s *Service) changeInPlace(ctx context.Context, spec api.PipelineSpec, plan bool) error {
	c, err := s.prepare(ctx, spec)
	switch {
	case err != nil || c.action == api.PlanUnchanged:
		return err
	case len(c.replaced().Members) > 0:
		return fault.New(fault.Conflict, "This version of Millrace must reload tables of pipeline %s to change it: "+
			"use millrace apply", c.spec.Name)
	case plan:
		if err := Refusal(s.plan(ctx, c)); err != nil {
			return err
		}
	}
	_, err = s.carryOut(ctx, c)
	return err
}

// knownTables includes the tables that have a problem at the source, and have never reached a target.
func (o observation) knownTables() []string {
	known := slices.Clone(o.Spec.Paused)
	for _, t := range o.tables() {
		known = append(known, t.Table)
	}
	for _, m := range o.With(api.RoleSource) {
		known = append(known, HelperTables(o.reports[m.Name].Tasks)...)
		for _, p := range o.concerns(m) {
			known = append(known, p.Table)
		}
	}
	return known
}

// creatorOf returns the table of which a function makes the named one. It returns other names unchanged.
func (o observation) creatorOf(name string) string {
	if _, err := resolveTable(name, o.knownTables()); fault.KindOf(err) == fault.NotFound {
		for id, proof := range o.proofs {
			if _, err := resolveTable(name, proof.Created); err == nil {
				return id.table
			}
		}
	}
	return name
}

// resolveTable returns the one known schema.table that a name means.
func resolveTable(name string, known []string) (string, error) {
	matches := matcher(literal(name), "*."+literal(name)) // a table's own name can contain a dot
	found := slices.DeleteFunc(slices.Sorted(slices.Values(known)), func(table string) bool { return !matches(table) })
	switch found = slices.Compact(found); len(found) {
	case 0:
		return "", fault.New(fault.NotFound, "Table %s not found; check its spelling and case", name)
	case 1:
		return found[0], nil
	}
	return "", fault.New(fault.Invalid, "Several schemas have a table %s: write %s", name, strings.Join(found, " or "))
}

func (s *Service) addTable(ctx context.Context, spec api.PipelineSpec, name string) (table string, err error) {
	probe := spec
	probe.Tables, probe.Exclude = []string{literal(name), "*." + literal(name)}, nil
	plan, err := s.Plan(ctx, probe)
	if err != nil {
		return "", err
	}
	var known []string
	for _, t := range plan.Tables {
		known = append(known, t.Table)
	}
	if table, err = resolveTable(name, known); err != nil {
		return "", cmp.Or(Refusal(plan), err)
	}
	spec.Exclude = slices.DeleteFunc(slices.Clone(spec.Exclude), func(pattern string) bool {
		return pattern == literal(table) || pattern == literal(name)
	})
	if i := slices.IndexFunc(spec.Exclude, func(pattern string) bool { return matcher(pattern)(table) }); i >= 0 {
		return "", fault.New(fault.Conflict, "The pattern %q excludes %s: change it with millrace apply",
			spec.Exclude[i], table)
	}
	if !selection(spec)(table) {
		spec.Tables = append(slices.Clone(spec.Tables), literal(table))
	}
	return table, s.changeInPlace(ctx, spec, true)
}

// reloadTable orders the reload of a source's table for all targets.
func (s *Service) reloadTable(ctx context.Context, o observation, table string) error {
	var ids []control.ID
	sources, tables := o.With(api.RoleSource), o.tables()
	for _, m := range sources {
		var copies []control.ID
		for _, t := range tables {
			if t.Source == m.Part && o.inputOf(t.Table) == table {
				copies = append(copies, control.ID{Source: t.Source, Target: t.Target, Table: t.Table})
			}
		}
		if len(sources) > 1 && len(copies) == 0 {
			continue
		}
		isOrdered := len(copies) > 0 && s.cluster.KnowsOrders() && !m.AsSource().Records
		isStarting := m.State == running && !o.hasFailed(m) // an order waits for it
		if !o.runs(m) && !(isOrdered && isStarting) {
			return fault.New(fault.Conflict, "The source %q is not running; try again when it runs", m.Part)
		}
		if isOrdered {
			ids = append(ids, copies...)
			continue
		}
		// No sink knows the table yet, a node is of an earlier release, or the source may refuse.
		request := map[string][]string{"data-collections": {anyOf(literal(table))}}
		if err := s.cluster.Signal(ctx, m.Name, signalOf("execute-snapshot", request)); err != nil {
			return err
		}
	}
	return s.request(ctx, o.Spec.Name, control.ReloadTable, func(*control.Pipeline) ([]control.ID, error) {
		return ids, nil
	})
}
