package pipeline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
)

// checkOrderColumns checks an order_by against the tables with some indexes. rows has their columns
// behind the earlier steps.
func (p *planner) checkOrderColumns(part string, columns []string, indexes []int, rows [][]mapping.Column) {
	if len(columns) == 0 {
		return
	}
	var lacking []string
	for _, i := range indexes {
		if rows[i] != nil && slices.ContainsFunc(columns, func(name string) bool { return !hasColumn(rows[i], name) }) {
			lacking = append(lacking, p.out.Tables[i].Table)
		} else {
			p.checkOrderOfDeletes(part, columns, i)
		}
	}
	names := strings.Join(columns, ", ")
	switch len(lacking) {
	case 0:
	case len(indexes):
		severity := api.SeverityError
		if p.old.ordersBy(part, columns) { // a dropped column must not prevent other changes
			severity = api.SeverityWarning
		}
		p.add(severity, part, connectors.Finding{
			Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No table has all columns of order_by (%s).", names),
			Fix: "Correct order_by. The case of names matters.",
		})
	default:
		p.note(part, fmt.Sprintf("These tables lack a column of order_by (%s), and keep only the order of each key: %s.",
			names, enumerate(lacking)))
	}
}

// ordersBy reports whether the step with a label, or the target with a name, has an order_by.
func (p *Pipeline) ordersBy(part string, columns []string) bool {
	return slices.ContainsFunc(everyStep(p.Spec), func(s Step) bool {
		return s.Label == part && slices.Equal(s.OrderBy, columns)
	}) || slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return nameOf(t) == part && slices.Equal(t.OrderBy, columns)
	})
}

func (p *planner) checkOrderOfDeletes(part string, columns []string, index int) {
	table, surveyed := p.out.Tables[index], p.surveyed[index]
	isValue := func(name string) bool { return slices.Contains(table.ValueColumns, name) }
	if surveyed.PartialOldRows && slices.ContainsFunc(columns, isValue) {
		p.add(api.SeverityNote, part, connectors.Finding{
			Code: connectors.CodeOldValuesMissing, Table: table.Table, Fix: surveyed.OldRowsFix,
			Message: fmt.Sprintf("The source logs only the key of a deleted row of %s, so a delete lacks the columns of "+
				"order_by. It waits for all earlier changes of the table.", table.Table),
		})
	}
}

// tablesThrough returns the indexes of the tables that pass a step and reach its targets.
func (p *planner) tablesThrough(step Step) (indexes []int) {
	for i, t := range p.out.Tables {
		isDelivered := step.owner == "" || p.next.delivers(step.owner, t.Table)
		if step.Applies(t.Table) && isDelivered && p.existsAt(step, i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// checkQueueing tells the plan whether a slow step's tables can queue.
func (p *planner) checkQueueing(f hostedFunction) {
	if !f.wantsQueue() || f.Own[transform.Destination] != "" {
		return
	}
	if f.mayQueue() {
		p.noteRoutine(f.label, "While the step is slow, a table's changes queue in Kafka, and the other tables continue. "+
			"The table is outside whole transactions meanwhile. To prevent that, set on_slow: wait.")
		return
	}
	problem := api.PipelineProblem{
		Severity: api.SeverityNote, Part: f.label,
		Message: "The step cannot queue a slow table, because " + f.queueObstacle() + ". All tables behind it wait for it.",
	}
	if f.Own[transform.OnSlow] == onSlowQueue {
		problem.Severity, problem.Code = api.SeverityWarning, string(connectors.CodeInvalidConfig)
		problem.Fix = "Remove on_slow, which has no effect here."
	}
	p.out.Problems = append(p.out.Problems, problem)
}

// noteLaterCalls names the events that send all rows through a function again.
func (p *planner) noteLaterCalls() {
	for _, step := range everyStep(p.spec) {
		isCopied := slices.ContainsFunc(p.targets, func(t target) bool {
			return !t.endpoint.Target.Events && (step.owner == "" || step.owner == t.Name)
		})
		getsRows := slices.ContainsFunc(p.out.Calls, func(c api.PlannedCalls) bool { return c.Step == step.Label })
		if !getsRows || step.owner != "" && !isCopied {
			continue
		}
		message := "When the source adds or drops a column, all rows of that table can go through the function again."
		if isCopied && p.next.Verify().Every != "off" {
			message += " If the function is declared deterministic, each comparison calls it for all rows too; " +
				"verify.every sets how often. It then also gets each changed row again, for the check of its key."
		}
		p.noteRoutine(step.Label, message)
	}
}

// notePolledTables names the tables that a source follows by reloads, which the forecast cannot count.
func (s *Service) notePolledTables(p *planner) {
	for _, c := range p.callers() {
		if c.alias == aliasFunction && !c.target.reloads() {
			continue
		}
		var polled []string
		for _, m := range p.old.With(api.RoleSource) {
			polled = append(polled, marked(s.cluster.Report(m.Name).Tasks, connectors.MarkPolled)...)
		}
		polled = slices.DeleteFunc(polled, func(table string) bool { return !c.gets(p.next, table) })
		if len(polled) > 0 {
			p.note(c.Label, "The source's log lacks "+enumerate(polled)+". The function also gets all their rows "+
				"whenever they change or the source restarts.")
		}
	}
}

// noteRoutine adds a note that every pipeline with such a part gets.
func (p *planner) noteRoutine(part, message string) {
	p.out.Problems = append(p.out.Problems, api.PipelineProblem{
		Severity: api.SeverityNote, Part: part, Message: message, Routine: true,
	})
}

func (p *planner) note(part, message string) {
	p.out.Problems = append(p.out.Problems, api.PipelineProblem{Severity: api.SeverityNote, Part: part, Message: message})
}
