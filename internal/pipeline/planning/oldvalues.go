package planning

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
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
	// needs returns the column or variable that it lacks in the changes of a gap, or "".
	needs func(exprcolumns.Gap) string
	// ops are the operations whose old values it may read.
	ops            []string
	part, severity string
	// subject begins a problem's message, and effect ends it.
	subject, effect string
	// decides means that the reader cannot do without the values.
	decides bool
	// behind has the steps between the source and the reader.
	behind []definition.Step
}

// oldValueGap is a loss of old values on the way to a reader.
type oldValueGap struct {
	// cause is a clause, and fix says how the reader gets the values.
	cause, fix string
	// columns are the only ones that lack old values. Nil means all but the key.
	columns []string
	// knowsChanged means that the columns which pass unchanged still tell whether they have
	// changed.
	knowsChanged bool
}

const rowsWait = " A change whose result depends on them would wait."

// expressionReader describes an expression that decides about changes. isRunning means that the
// pipeline has it already; it must then not prevent other edits.
func expressionReader(text, subject string, isRunning bool) oldValueReader {
	r := oldValueReader{
		needs: func(gap exprcolumns.Gap) string { return exprcolumns.NeededOld(text, gap) },
		ops:   []string{change.Update}, severity: api.SeverityError, subject: subject, effect: rowsWait, decides: true,
	}
	if isRunning {
		r.severity = api.SeverityWarning
	}
	return r
}

// needsOfUsage returns oldValueReader.needs for a reader of which only the columns are known.
func needsOfUsage(reads exprcolumns.Usage) func(exprcolumns.Gap) string {
	return func(gap exprcolumns.Gap) string {
		if at := slices.IndexFunc(reads.Old, gap.IsUnknown); at >= 0 {
			return reads.Old[at]
		}
		if reads.AllOld {
			return "before"
		}
		return ""
	}
}

// gapsOf returns the losses of a table's old values before a reader.
func (c oldValueCheck) gapsOf(surveyed connectors.SurveyedTable, name string, behind []definition.Step,
) (gaps []oldValueGap) {
	if surveyed.PartialOldRows {
		gaps = append(gaps, oldValueGap{cause: "the source does not log them", fix: surveyed.OldRowsFix})
	}
	for _, step := range behind {
		if storesRows(step, name) {
			gaps = nil
		} else if gap := c.gapOf(step); gap.cause != "" && step.Applies(name) {
			gaps = append(gaps, gap)
		}
	}
	return gaps
}

// storesRows reports whether a step is a join that has the old rows of a schema.table in its state.
func storesRows(step definition.Step, table string) bool {
	root := step.Keys[definition.KeyJoinTable]
	return root != "" && strings.HasSuffix("."+table, "."+root)
}

// checkTable reports the old values of a table that do not reach a reader.
func (c oldValueCheck) checkTable(p *planRun, r oldValueReader, table int) {
	surveyed, name := p.surveyed[table], p.out.Tables[table].Table
	key := change.KeyOf(surveyed.Table)
	if len(key) == 0 { // a log has its whole rows, or only its inserts
		return
	}
	for _, gap := range c.gapsOf(surveyed, name, r.behind) {
		isUnknown := func(column string) bool {
			return !slices.Contains(key, column) && (gap.columns == nil || slices.Contains(gap.columns, column))
		}
		for _, op := range r.ops {
			need := r.needs(exprcolumns.Gap{
				Op: op, Schema: surveyed.Table.Database, Table: surveyed.Table.Name, IsUnknown: isUnknown,
				KnowsChanged: gap.knowsChanged,
			})
			if need != "" {
				p.add(r.severity, r.part, r.describe(gap, name, op, need))
				break
			}
		}
	}
}

func (r oldValueReader) describe(gap oldValueGap, table, op, need string) connectors.Finding {
	f := connectors.Finding{
		Code: connectors.CodeOldValuesMissing, Table: table, Fix: gap.fix,
		Message: fmt.Sprintf("%s, but %s for table %s.%s", r.subject, gap.cause, table, r.effect),
	}
	switch {
	case !r.decides:
	case op == change.Delete:
		f.Message += fmt.Sprintf(" It reads %s of a deleted row: to decide about deletes without it, begin with "+
			"op != 'delete' && or with op == 'delete' ||.", need)
	default:
		f.Message += fmt.Sprintf(" It reads %s; has(before.COLUMN) tests whether an old value is known.", need)
	}
	return f
}

// gapOf returns the zero value if a step passes on all old values.
func (c oldValueCheck) gapOf(step definition.Step) oldValueGap {
	if c.undeclared[step.Function] {
		return oldValueGap{
			cause: "the function of " + step.Label + " is not declared deterministic, and so does not compute them",
			fix: "If the function has no state or side effects, set its option deterministic, and deploy it again. " +
				"Otherwise move the step to the targets that need it.",
			knowsChanged: true,
		}
	}
	m, err := mapping.Compile(step.Mapping, definition.SampleCostMax)
	if err != nil || !m.OnRows() || m.IsFilter() {
		return oldValueGap{}
	}
	const fix = "Let the mapping compute these columns only from row, key and table."
	switch usage := m.Usage(); {
	case usage.AllVolatile:
		cause := step.Label + " depends on more than the row, and cannot compute them"
		return oldValueGap{cause: cause, fix: fix, knowsChanged: true}
	case len(usage.Volatile) > 0:
		cause := step.Label + " cannot compute those of " + definition.Enumerate(usage.Volatile)
		return oldValueGap{cause: cause, fix: fix, columns: usage.Volatile}
	}
	return oldValueGap{}
}

// checkMapping checks the old values that a step's mapping reads.
func (c oldValueCheck) checkMapping(p *planRun, step definition.Step) {
	if !exprcolumns.Analyze(step.Mapping).NeedsOldValues() {
		return
	}
	route := (&stored.Pipeline{Spec: p.Spec}).Route("", step.Owner)
	r := expressionReader(step.Mapping, "The expression needs old values", hasMapping(p, step))
	r.part = step.Label
	r.behind = route[:slices.IndexFunc(route, func(s definition.Step) bool { return s.Label == step.Label })]
	for _, i := range p.tablesThrough(step) {
		c.checkTable(p, r, i)
	}
}

// hasMapping reports whether the pipeline already has a step's mapping, for the same tables.
func hasMapping(p *planRun, step definition.Step) bool {
	return slices.ContainsFunc(definition.EveryStep(p.Old.Spec), func(s definition.Step) bool {
		return s.Mapping == step.Mapping && slices.Equal(s.Tables, step.Tables)
	})
}

// checkTarget checks the old values that a target reads. Loaded rows have none.
func (c oldValueCheck) checkTarget(p *planRun, t definition.Target, r oldValueReader) {
	if !slices.Contains(t.WantedOrigins(), tableevent.OriginLog) {
		return
	}
	r.part, r.behind = t.Name, p.Next.Route("", t.Name)
	for _, i := range p.tablesFor(t) {
		c.checkTable(p, r, i)
	}
}

// isRunning reports whether the pipeline already has a target with the same tables and expressions.
func isRunning(p *planRun, t definition.Target) bool {
	return slices.ContainsFunc(p.Old.Spec.Targets, func(old api.PipelineTarget) bool {
		return definition.NameOf(old) == t.Name && old.When == t.When && slices.Equal(old.Tables, t.Tables)
	})
}

// checkCondition checks a target's when.
func (c oldValueCheck) checkCondition(p *planRun, t definition.Target) {
	r := expressionReader(t.When, "The condition needs old values", isRunning(p, t))
	r.ops = []string{change.Update, change.Delete}
	c.checkTarget(p, t, r)
}

// checkFilters checks the filters before a target of events. It gets a delete when a row stops
// passing one, and only the old row tells whether it has passed before.
func (c oldValueCheck) checkFilters(ctx context.Context, p *planRun, t definition.Target) {
	when, err := mapping.CompileWhen(t.When)
	if err != nil || !t.Endpoint.Target.Events || tableevent.KeepsRows(t.WantedOrigins()) {
		return
	}
	route := p.Next.Route("", t.Name)
	for at, step := range route {
		r, isFilter := filterReader(step)
		if !isFilter {
			continue
		}
		r.part, r.behind = t.Name, route[:at]
		for _, i := range p.tablesFor(t) {
			name, table := p.out.Tables[i].Table, p.surveyed[i].Table
			isJoined := slices.ContainsFunc(route[at:], func(s definition.Step) bool { return storesRows(s, name) })
			if step.Applies(name) && !isJoined && when.MaySelectDeletes(ctx, table.Database, table.Name) {
				c.checkTable(p, r, i)
			}
		}
	}
}

// filterReader describes a step that drops rows for their values. isFilter is false for any other
// step, and for one that selects changes.
func filterReader(step definition.Step) (r oldValueReader, isFilter bool) {
	m, err := mapping.Compile(step.Mapping, definition.SampleCostMax)
	if err != nil || !m.OnRows() || !m.IsFilter() && !m.Usage().Drops {
		return r, false
	}
	if m.UsesOp() || m.UsesChanged() || m.UsesContext() || step.Keys[definition.KeyMapping+".deletes"] != "" {
		return r, false
	}
	r = oldValueReader{
		ops: []string{change.Update}, severity: api.SeverityWarning,
		subject: "The target needs old values to learn that a row stops passing the filter of " + step.Label,
		effect:  " It gets the changes that pass, and no delete for such a row, unless its origins include load.",
	}
	r.needs = func(gap exprcolumns.Gap) string {
		gap.Op = change.Delete // the filter gets the old row as its row, as in a delete
		return exprcolumns.NeededOld(step.Mapping, gap)
	}
	return r, true
}

// checkTemplate checks an expression in a target's URL or config. subject names it.
func (c oldValueCheck) checkTemplate(p *planRun, t definition.Target, x connectors.Template, subject string) {
	r := oldValueReader{
		needs: needsOfUsage(exprcolumns.Usage{Old: x.OldColumns, AllOld: x.AllOld}), ops: []string{change.Update},
		severity: api.SeverityWarning, subject: subject + " needs old values",
		effect: " The messages show " + mapping.Unknown + " for them.",
	}
	if x.Name == templateCondition {
		r.effect, r.decides = rowsWait, true
		if !isRunning(p, t) {
			r.severity = api.SeverityError
		}
	}
	c.checkTarget(p, t, r)
}

// templateCondition is the name of a connectors.Template that decides, where the others only show
// values.
const templateCondition = "condition"

// checkWholeChanges checks a target that passes on old values, which its receiver may not need.
func (c oldValueCheck) checkWholeChanges(p *planRun, t definition.Target) {
	if !onlyPassesOldValues(t) {
		return
	}
	r := oldValueReader{
		needs: needsOfUsage(exprcolumns.Usage{AllOld: true}), ops: []string{change.Update},
		severity: api.SeverityNote, subject: "The target passes on old values", effect: " It marks them as unknown.",
	}
	if t.Function != "" {
		r.severity, r.subject = api.SeverityWarning, "The function needs old values if it reads changed or before"
		r.effect = " An update would wait if the handler asks whether such a column has changed."
	}
	c.checkTarget(p, t, r)
}

// onlyPassesOldValues reports whether a target gets whole changes, and has no condition on old values.
func onlyPassesOldValues(t definition.Target) bool {
	return t.Endpoint.Target.Events && t.Endpoint.Target.Templates == nil &&
		!exprcolumns.Analyze(t.When).NeedsOldValues()
}
