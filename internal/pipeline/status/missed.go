package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// causeMissed is the PipelineTable.Cause of a table whose target of events has an open question.
const causeMissed = "The target has missed changes of the table."

// MissedTable is the open question of one table in a target of events.
type MissedTable struct {
	control.ID
	control.Missed
	// Replacement describes the rows to send now. It can change while IsRepairing.
	Replacement control.Replacement
	IsRepairing bool
}

// ProblemsOfMissed words the questions of one target. A lost log concerns all its tables, so tables
// with the same reason share a problem.
func ProblemsOfMissed(pipeline string, tables []MissedTable) (problems []health.Problem) {
	groups := map[string][]MissedTable{}
	for _, t := range tables {
		key := fmt.Sprint(t.IsSending, t.Reason)
		groups[key] = append(groups[key], t)
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		group := groups[key]
		var names []string
		for _, t := range group {
			names = append(names, t.Table)
		}
		p := health.Problem{
			Code: connectors.CodeChangesMissed, ByLeader: true,
			Message: fmt.Sprintf("The target has missed changes of %s. %s Later changes arrive.",
				definition.Enumerate(names), group[0].Reason),
		}
		if len(group) == 1 {
			p.Table = names[0]
		}
		command := func(verb string) string {
			words := []string{pipeline}
			if p.Table != "" {
				words = append(words, p.Table)
			}
			target := " --target " + shell.Word(group[0].Target)
			return shell.Command("millrace pipeline missed "+verb, words...) + target
		}
		p.Fix = "No log has these changes any more. " + describeReplacement(group) +
			"\nTo send these rows: " + command("send") + "\nTo continue without them: " + command("accept")
		if group[0].RowsGone {
			p.Fix = "The source no longer has these rows. To continue without the changes: " + command("accept")
		}
		if group[0].IsSending {
			p.Fix = "Wait: Millrace sends rows in their place, as soon as all copies are repaired."
		}
		problems = append(problems, p)
	}
	return problems
}

func describeReplacement(tables []MissedTable) string {
	var rows int
	var whole []string
	for _, t := range tables {
		if t.IsRepairing {
			return "When the copies are repaired, the target can get the rows that have differed there, " +
				"or else all rows of its tables."
		}
		if t.Replacement.Rows != nil {
			rows += len(t.Replacement.Rows.Keys)
		}
		if t.Replacement.IsWhole {
			whole = append(whole, t.Table)
		}
	}
	var parts []string
	if rows > 0 || len(whole) == 0 {
		parts = append(parts, fmt.Sprintf("the rows that the repair of a copy has found to differ (%d)", rows))
	}
	if len(whole) > 0 {
		parts = append(parts, "all rows of "+definition.Enumerate(whole)+", where no repair has named the differences")
	}
	return "The target can get " + strings.Join(parts, ", and ") + "."
}

// missedReports returns the control.TableFacts.MissedReports of a sink's tables.
func (o Observation) missedReports(sink stored.Member) map[string]string {
	reports := map[string]string{}
	takesReloads := func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == sink.Part && slices.Contains(t.Origins, tableevent.OriginReload)
	}
	if slices.ContainsFunc(o.Spec.Targets, takesReloads) { // it has got the rows that an answer would send
		return reports
	}
	for _, p := range o.Reports[sink.Name].Problems {
		if p.Code == connectors.CodeChangesMissed && !p.ByLeader {
			line := strings.TrimSuffix(strings.ReplaceAll(p.Message, "\n", " "), ".")
			reports[p.Table] = strings.TrimPrefix(reports[p.Table]+"\n"+line, "\n")
		}
	}
	return reports
}
