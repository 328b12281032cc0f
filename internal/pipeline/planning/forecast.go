package planning

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// forecastTime limits the survey for a table's reload, which does not depend on it.
const forecastTime = 10 * time.Second

// forecast predicts the existing rows that a change sends through functions. It reads the loads and
// repairs from which the change makes its requests to the sources.
type forecast struct{ plan *planRun }

// isFiltered reports whether an earlier step is known to drop some rows of a table.
func isFiltered(c expansion.Caller, table string) bool {
	return slices.ContainsFunc(c.Earlier, func(s definition.Step) bool {
		if !s.Applies(table) {
			return false
		}
		m, err := mapping.Compile(s.Mapping, definition.SampleCostMax)
		return err == nil && m.IsFilter() || s.Keys[definition.SelectPrefix+"when"] != ""
	})
}

func (f forecast) calls() (all []api.PlannedCalls) {
	p := f.plan
	var former []expansion.Caller
	if before, err := definition.Define(p.Old.Spec); err == nil {
		former = expansion.Callers(before)
	}
	wasCopied := definition.Selection(p.Old.Spec)
	for _, c := range expansion.Callers(&p.Change.Blueprint.Definition) {
		calls := api.PlannedCalls{Function: c.Keys[definition.KeyFunction], Step: c.Label}
		for i, t := range p.out.Tables {
			if !c.Gets(p.Next, t.Table) {
				continue
			}
			passes := f.passes(c, i, !wasCopied(p.Next.InputOf(t.Table)))
			if passes == 0 {
				continue
			}
			calls.Tables, calls.AtMost = append(calls.Tables, t.Table), calls.AtMost || passes > 1 || isFiltered(c, t.Table)
			if t.Rows < 0 {
				calls.Uncounted = append(calls.Uncounted, t.Table)
				continue
			}
			calls.Rows += passes * t.Rows
			hadTable := func(old expansion.Caller) bool {
				return old.Keys[definition.KeyFunction] == calls.Function && old.Gets(p.Old, t.Table)
			}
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
func (f forecast) passes(c expansion.Caller, index int, isAdded bool) (n int64) {
	p := f.plan
	table := p.out.Tables[index].Table
	if f.isLoaded(c, index, isAdded) {
		n++
	}
	for _, name := range p.Repaired {
		isBehind := c.Target == nil || c.Target.Name == name
		isCompared := !isAdded && p.Next.Delivers(name, table) && !p.LoadsCopy(p.Target(name), p.Next.InputOf(table))
		if isBehind && isCompared {
			n++
		}
	}
	return n
}

// isLoaded reports whether a load of the change brings a table's rows to a function.
func (f forecast) isLoaded(c expansion.Caller, index int, isAdded bool) bool {
	p := f.plan
	table := p.out.Tables[index]
	if p.Action != api.PlanCreate && p.Next.End(table.Source).Reloads() == connectors.ReloadsNever {
		return false
	}
	takesLoads, takesReloads := true, true
	if c.Alias == definition.AliasFunction {
		takesLoads, takesReloads = c.Target.Loads(), c.Target.Reloads()
	}
	switch {
	case p.LoadsAll() && p.HasLoad(c.Owner):
		return takesReloads
	case p.LoadsAll() && p.Action == api.PlanReload:
		return takesLoads || takesReloads
	case p.LoadsAll() || isAdded && !p.loadsOnly(table):
		return takesLoads
	}
	// A source reloads a table without a key for all targets.
	seesAll := !c.InSink || !hasOwnKey(p.surveyed[index].Table)
	return slices.ContainsFunc(p.Loads, func(l revision.Load) bool {
		switch {
		case !definition.Matcher(l.Tables...)(p.Next.InputOf(table.Table)):
			return false
		case l.Target == c.Owner:
			return takesLoads || takesReloads
		}
		return takesReloads && (l.Target == "" || seesAll)
	})
}

func describeCalls(c api.PlannedCalls) string {
	function := "The function of " + c.Step
	if c.Function != "" {
		function = fmt.Sprintf("Function %s (%s)", c.Function, c.Step)
	}
	if len(c.Uncounted) == len(c.Tables) {
		return fmt.Sprintf("%s gets all rows of %s. The source has no estimate of their number.",
			function, definition.Enumerate(c.Tables))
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
		function, bound, english.Plural(int(c.Rows), "row", ""), again, definition.Enumerate(c.Tables))
	if len(c.Uncounted) > 0 {
		text += " That number lacks the rows of " + definition.Enumerate(c.Uncounted) +
			", for which the source has no estimate."
	}
	return text
}

// ForecastCalls surveys the sources, and predicts the calls of the change from one stored pipeline to
// another with further loads. It leaves out a source that does not answer.
func (s *Planner) ForecastCalls(
	ctx context.Context, old, next *stored.Pipeline, loads ...revision.Load,
) []api.PlannedCalls {
	d, err := definition.Define(next.Spec)
	if err != nil || len(expansion.Callers(d)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.live.WithHome(ctx), forecastTime)
	defer cancel()
	c := &revision.Change{Blueprint: expansion.NewBlueprint(d), Old: old, Next: next, Action: api.PlanChange, Loads: loads}
	p := &planRun{Change: c, out: &api.PipelinePlan{}}
	for _, m := range next.With(api.RoleSource) {
		// The status reports the problems of a source.
		_ = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
			return p.survey(ctx, m, plugin, resolved)
		})
	}
	p.addSums()
	return forecast{p}.calls()
}
