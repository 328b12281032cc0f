package planning

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// oldValueCheck finds the readers of old values that the source or an earlier step does not provide.
type oldValueCheck struct {
	// undeclared has the functions whose old rows are needed, but which are not deterministic.
	undeclared map[string]bool
}

// newOldValueCheck asks the workers about the functions. If none can describe one, the status reports its gap.
func (s *Planner) newOldValueCheck(ctx context.Context, c *revision.Change) oldValueCheck {
	ctx, cancel := context.WithTimeout(ctx, describeTime)
	defer cancel()
	undeclared := map[string]bool{}
	for _, step := range definition.EveryStep(c.Spec) {
		if step.Function != "" && s.IsDeterministic != nil && c.OldRowTables(step) != "" {
			is, err := s.IsDeterministic(ctx, step.Keys)
			undeclared[step.Function] = err == nil && !is
		}
	}
	return oldValueCheck{undeclared}
}

// oldValueReader is a condition, template, step or target that uses old values.
type oldValueReader struct {
	exprcolumns.Usage
	part, severity string
	// need begins a problem's message.
	need string
	// behind has the steps between the source and the reader.
	behind []definition.Step
}

// oldValueGap says why a reader lacks old values, as a clause, and how it gets them.
type oldValueGap struct{ cause, fix string }

// checkTable reports the old values of a table that do not reach a reader.
func (c oldValueCheck) checkTable(p *planRun, r oldValueReader, table int) {
	if !r.NeedsOldValues() {
		return
	}
	var gaps []oldValueGap
	surveyed, name := p.surveyed[table], p.out.Tables[table].Table
	if surveyed.PartialOldRows {
		gaps = append(gaps, oldValueGap{"the source does not log them", surveyed.OldRowsFix})
	}
	for _, step := range r.behind {
		if root := step.Keys[definition.KeyJoinTable]; root != "" && strings.HasSuffix("."+name, "."+root) {
			gaps = nil // the join has stored the rows
		} else if gap := c.gapOf(step, r.Usage); gap.cause != "" && step.Applies(name) {
			gaps = append(gaps, gap)
		}
	}
	for _, gap := range gaps {
		p.add(r.severity, r.part, connectors.Finding{
			Code: connectors.CodeOldValuesMissing, Table: name, Fix: gap.fix,
			Message: fmt.Sprintf("%s, but %s for table %s. A column with an unknown old value counts as changed.",
				r.need, gap.cause, name),
		})
	}
}

// gapOf returns the zero value if a step gives a reader all its old values.
func (c oldValueCheck) gapOf(step definition.Step, reads exprcolumns.Usage) oldValueGap {
	if c.undeclared[step.Function] {
		return oldValueGap{
			"the function of " + step.Label + " is not declared deterministic, and so does not compute them",
			"If the function has no state or side effects, set its option deterministic, and deploy it again. " +
				"Otherwise move the step to the targets that need it.",
		}
	}
	m, err := mapping.Compile(step.Mapping, definition.SampleCostMax)
	if err != nil || !m.OnRows() || m.IsFilter() {
		return oldValueGap{}
	}
	const fix = "Let the mapping compute these columns only from row, key and table."
	columns := slices.Clone(m.Usage().Volatile)
	columns = slices.DeleteFunc(columns, func(name string) bool { return !reads.NeedsOld(name) })
	switch {
	case m.Usage().AllVolatile:
		return oldValueGap{step.Label + " depends on more than the row, and cannot compute them", fix}
	case len(columns) > 0:
		return oldValueGap{step.Label + " cannot compute those of " + definition.Enumerate(columns), fix}
	}
	return oldValueGap{}
}

// checkMapping checks the old values that a step's mapping reads.
func (c oldValueCheck) checkMapping(p *planRun, step definition.Step) {
	route := (&stored.Pipeline{Spec: p.Spec}).Route("", step.Owner)
	r := oldValueReader{
		Usage: exprcolumns.Analyze(step.Mapping), part: step.Label, severity: api.SeverityWarning,
		need:   "The expression needs old values",
		behind: route[:slices.IndexFunc(route, func(s definition.Step) bool { return s.Label == step.Label })],
	}
	for _, i := range p.tablesThrough(step) {
		c.checkTable(p, r, i)
	}
}

// checkTarget checks the old values that a target reads.
func (c oldValueCheck) checkTarget(p *planRun, t definition.Target, reads exprcolumns.Usage, severity, need string) {
	r := oldValueReader{Usage: reads, part: t.Name, severity: severity, need: need, behind: p.Next.Route("", t.Name)}
	for _, i := range p.tablesFor(t) {
		c.checkTable(p, r, i)
	}
}

// checkWholeChanges checks a target that passes on old values, which its receiver may not need.
func (c oldValueCheck) checkWholeChanges(p *planRun, t definition.Target) {
	switch all := (exprcolumns.Usage{AllOld: true}); {
	case !onlyPassesOldValues(t):
	case t.Function != "": // it would repeat its side effect at each update
		c.checkTarget(p, t, all, api.SeverityWarning, "The function needs old values if it reads changed or before")
	default:
		c.checkTarget(p, t, all, api.SeverityNote, "The target passes on old values")
	}
}

// onlyPassesOldValues reports whether a target gets whole changes, and has no condition on old values.
func onlyPassesOldValues(t definition.Target) bool {
	return t.Endpoint.Target.Events && t.Endpoint.Target.Templates == nil &&
		!exprcolumns.Analyze(t.When).NeedsOldValues()
}
