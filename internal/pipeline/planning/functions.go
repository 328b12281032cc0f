package planning

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// QueueingMembers returns the names of the connectors that may queue the changes of a slow table.
func (s *Planner) QueueingMembers(p *stored.Pipeline) (names []string) {
	for _, f := range s.live.FunctionsOf(p) {
		if f.MayQueue() {
			names = append(names, f.Host.Name)
		}
	}
	return names
}

// checkOrderColumns checks an order_by against the tables with some indexes.
func (p stepTrial) checkOrderColumns(part string, columns []string, indexes []int) {
	if len(columns) == 0 {
		return
	}
	var lacking []string
	for _, i := range indexes {
		isMissing := func(name string) bool { return !hasColumn(p.rows[i], name) }
		if p.rows[i] != nil && slices.ContainsFunc(columns, isMissing) {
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
		if ordersBy(p.Old, part, columns) { // a dropped column must not prevent other changes
			severity = api.SeverityWarning
		}
		p.add(severity, part, connectors.Finding{
			Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No table has all columns of order_by (%s).", names),
			Fix: "Correct order_by. The case of names matters.",
		})
	default:
		p.note(part, fmt.Sprintf("These tables lack a column of order_by (%s), and keep only the order of each key: %s.",
			names, definition.Enumerate(lacking)))
	}
}

// ordersBy reports whether the step with a label, or the target with a name, has an order_by.
func ordersBy(p *stored.Pipeline, part string, columns []string) bool {
	return slices.ContainsFunc(definition.EveryStep(p.Spec), func(s definition.Step) bool {
		return s.Label == part && slices.Equal(s.OrderBy, columns)
	}) || slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == part && slices.Equal(t.OrderBy, columns)
	})
}

func (p stepTrial) checkOrderOfDeletes(part string, columns []string, index int) {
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

// checkQueueing tells the plan whether a slow step's tables can queue.
func (p *planRun) checkQueueing(f status.HostedFunction) {
	if !f.WantsQueue() || f.Own[transform.Destination] != "" {
		return
	}
	if f.MayQueue() {
		p.noteRoutine(f.Label, "While the step is slow, a table's changes queue in Kafka, and the other tables continue. "+
			"The table is outside whole transactions meanwhile. To prevent that, set on_slow: wait.")
		return
	}
	problem := api.PipelineProblem{
		Severity: api.SeverityNote, Part: f.Label,
		Message: "The step cannot queue a slow table, because " + f.QueueObstacle() + ". All tables behind it wait for it.",
	}
	if f.Own[transform.OnSlow] == definition.OnSlowQueue {
		problem.Severity, problem.Code = api.SeverityWarning, string(connectors.CodeInvalidConfig)
		problem.Fix = "Remove on_slow, which has no effect here."
	}
	p.out.Problems = append(p.out.Problems, problem)
}

// noteLaterCalls names the events that send all rows through a function again.
func (p *planRun) noteLaterCalls() {
	for _, step := range definition.EveryStep(p.Spec) {
		isCopied := slices.ContainsFunc(p.Targets, func(t definition.Target) bool {
			return !t.Endpoint.Target.Events && (step.Owner == "" || step.Owner == t.Name)
		})
		getsRows := slices.ContainsFunc(p.out.Calls, func(c api.PlannedCalls) bool { return c.Step == step.Label })
		if !getsRows || step.Owner != "" && !isCopied {
			continue
		}
		message := "When the source adds or drops a column, all rows of that table can go through the function again."
		if isCopied && p.Next.Verify().Every != "off" {
			message += " If the function is declared deterministic, each comparison calls it for all rows too; " +
				"verify.every sets how often. It then also gets each changed row again, for the check of its key."
		}
		p.noteRoutine(step.Label, message)
	}
}

// notePolledTables names the tables that a source follows by reloads, which the forecast cannot count.
func (s *Planner) notePolledTables(p *planRun) {
	for _, c := range expansion.Callers(&p.Change.Blueprint.Definition) {
		if c.Alias == definition.AliasFunction && !c.Target.Reloads() {
			continue
		}
		var polled []string
		for _, m := range p.Old.With(api.RoleSource) {
			polled = append(polled, status.Marked(s.cluster.Report(m.Name).Tasks, connectors.MarkPolled)...)
		}
		polled = slices.DeleteFunc(polled, func(table string) bool { return !c.Gets(p.Next, table) })
		if len(polled) > 0 {
			p.note(c.Label, "The source's log lacks "+definition.Enumerate(polled)+". The function also gets all their rows "+
				"whenever they change or the source restarts.")
		}
	}
}
