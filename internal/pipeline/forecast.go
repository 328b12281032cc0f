package pipeline

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
)

// forecastTime limits the survey for a table's reload, which does not depend on it.
const forecastTime = 10 * time.Second

// forecast predicts the existing rows that a change sends through functions. It reads the loads and
// repairs from which the change makes its requests to the sources.
type forecast struct{ plan *planner }

// caller is a function on the way to one target, or to all.
type caller struct {
	Step
	// target is nil for a shared step.
	target *target
	// inSink means that the function gets only the target's tables and reloads. In a source or in a
	// connector of its own, it gets the whole stream.
	inSink bool
	// earlier has the steps before it.
	earlier []Step
}

// callers returns the functions of all steps and targets.
func (d *definition) callers() (all []caller) {
	shared := stepsOf(anySource, "", d.spec.Steps)
	for i, step := range shared {
		all = append(all, caller{Step: step, earlier: shared[:i]})
	}
	for _, t := range d.targets {
		steps := t.allSteps(anySource)
		outside := len(steps) - t.insideSink(steps)
		for i, step := range steps {
			if step.alias == aliasFunction {
				step.Label, step.owner = t.Name, t.Name
			}
			all = append(all, caller{Step: step, target: &t, inSink: i >= outside, earlier: slices.Concat(shared, steps[:i])})
		}
	}
	return slices.DeleteFunc(all, func(c caller) bool { return !runsFunction(c.Keys) })
}

// gets reports whether the rows of a table reach the function. The table of a sum exists only
// behind it.
func (c caller) gets(p *Pipeline, table string) bool {
	_, name, _ := strings.Cut(table, ".")
	exists := p.inputOf(table) == table ||
		slices.ContainsFunc(c.earlier, func(s Step) bool { return s.sumTable() == name })
	return exists && c.Applies(table) && (!c.inSink || p.delivers(c.target.Name, table))
}

// isFiltered reports whether an earlier step is known to drop some rows of a table.
func (c caller) isFiltered(table string) bool {
	return slices.ContainsFunc(c.earlier, func(s Step) bool {
		if !s.Applies(table) {
			return false
		}
		m, err := mapping.Compile(s.Mapping, sampleCostMax)
		return err == nil && m.IsFilter() || s.Keys[selectPrefix+"when"] != ""
	})
}

func (f forecast) calls() (all []api.PlannedCalls) {
	p := f.plan
	var former []caller
	if before, err := define(p.old.Spec); err == nil {
		former = before.callers()
	}
	wasCopied := selection(p.old.Spec)
	for _, c := range p.callers() {
		calls := api.PlannedCalls{Function: c.Keys[keyFunction], Step: c.Label}
		for i, t := range p.out.Tables {
			if !c.gets(p.next, t.Table) {
				continue
			}
			passes := f.passes(c, i, !wasCopied(p.next.inputOf(t.Table)))
			if passes == 0 {
				continue
			}
			calls.Tables, calls.AtMost = append(calls.Tables, t.Table), calls.AtMost || passes > 1 || c.isFiltered(t.Table)
			if t.Rows < 0 {
				calls.Uncounted = append(calls.Uncounted, t.Table)
				continue
			}
			calls.Rows += passes * t.Rows
			hadTable := func(old caller) bool { return old.Keys[keyFunction] == calls.Function && old.gets(p.old, t.Table) }
			if wasCopied(t.Table) && slices.ContainsFunc(former, hadTable) {
				calls.Again += passes * t.Rows
			}
		}
		if len(calls.Tables) > 0 {
			calls.Message = describeCalls(calls)
			all = append(all, calls)
		}
	}
	return all
}

// passes returns how often a function gets the rows of a table. A source reads a table once for all
// loads. Each repair compares all rows, or reloads them if the function is not deterministic.
func (f forecast) passes(c caller, index int, isAdded bool) (n int64) {
	p := f.plan
	table := p.out.Tables[index].Table
	if f.isLoaded(c, index, isAdded) {
		n++
	}
	for _, name := range p.repaired {
		isBehind := c.target == nil || c.target.Name == name
		isCompared := !isAdded && p.next.delivers(name, table) && !p.loadsCopy(p.target(name), p.next.inputOf(table))
		if isBehind && isCompared {
			n++
		}
	}
	return n
}

// isLoaded reports whether a load of the change brings a table's rows to a function.
func (f forecast) isLoaded(c caller, index int, isAdded bool) bool {
	p := f.plan
	table := p.out.Tables[index]
	if p.action != api.PlanCreate && p.next.End(table.Source).reloads() == connectors.ReloadsNever {
		return false
	}
	takesLoads, takesReloads := true, true
	if c.alias == aliasFunction {
		takesLoads, takesReloads = c.target.loads(), c.target.reloads()
	}
	switch {
	case p.loadsAll() && p.hasLoad(c.owner):
		return takesReloads
	case p.loadsAll() && p.action == api.PlanReload:
		return takesLoads || takesReloads
	case p.loadsAll() || isAdded && !p.loadsOnly(table):
		return takesLoads
	}
	// A source reloads a table without a key for all targets.
	seesAll := !c.inSink || !hasOwnKey(p.surveyed[index].Table)
	return slices.ContainsFunc(p.loads, func(l load) bool {
		switch {
		case !matcher(l.tables...)(p.next.inputOf(table.Table)):
			return false
		case l.target == c.owner:
			return takesLoads || takesReloads
		}
		return takesReloads && (l.target == "" || seesAll)
	})
}

func describeCalls(c api.PlannedCalls) string {
	function := "The function of " + c.Step
	if c.Function != "" {
		function = fmt.Sprintf("Function %s (%s)", c.Function, c.Step)
	}
	if len(c.Uncounted) == len(c.Tables) {
		return fmt.Sprintf("%s gets all rows of %s. The source has no estimate of their number.",
			function, enumerate(c.Tables))
	}
	bound, again := "about", ""
	if c.AtMost {
		bound = "up to about"
	}
	switch c.Again {
	case 0:
	case c.Rows:
		again = " again"
	default:
		again = ", " + humanize.Comma(c.Again) + " of them again"
	}
	text := fmt.Sprintf("%s gets %s %s%s, from %s.",
		function, bound, english.Plural(int(c.Rows), "row", ""), again, enumerate(c.Tables))
	if len(c.Uncounted) > 0 {
		text += " That number lacks the rows of " + enumerate(c.Uncounted) + ", for which the source has no estimate."
	}
	return text
}

// forecastCalls surveys the sources, and predicts the calls of the change from one stored pipeline to
// another with further loads. It leaves out a source that does not answer.
func (s *Service) forecastCalls(ctx context.Context, old, next *Pipeline, loads ...load) []api.PlannedCalls {
	d, err := define(next.Spec)
	if err != nil || len(d.callers()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.WithHome(ctx), forecastTime)
	defer cancel()
	c := &change{definition: d, old: old, next: next, action: api.PlanChange, loads: loads}
	p := &planner{change: c, out: &api.PipelinePlan{}}
	for _, m := range next.With(api.RoleSource) {
		// The status reports the problems of a source.
		_ = m.call(func(plugin *connectors.Plugin, resolved settings) error { return p.survey(ctx, m, plugin, resolved) })
	}
	p.addSums()
	return forecast{p}.calls()
}
