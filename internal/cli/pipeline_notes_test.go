package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestPlanFoldsNotesOfManyTables(t *testing.T) {
	plan := &api.PipelinePlan{Tables: []api.PlannedTable{{Table: "t0", Copies: []api.PlannedCopy{{Name: "t0"}}}}}
	for _, severity := range []string{api.SeverityNote, api.SeverityWarning} {
		for i := range 20 {
			plan.Problems = append(plan.Problems, api.PipelineProblem{
				Severity: severity, Part: "source", Code: "no-key", Table: fmt.Sprint("t", i), Message: "It has no key.",
			})
		}
	}
	for columns, notes := range map[bool]int{false: 6, true: 20} {
		var out strings.Builder
		showPipelinePlan(&out, plan, planDetail{columns: columns})
		text := out.String()
		if strings.Count(text, "note: ") != notes || strings.Count(text, "warning: ") != 20 ||
			columns == strings.Contains(text, "15 more such notes (plan --notes) concern t5, t6,") {
			t.Errorf("with columns=%v:\n%s", columns, text)
		}
	}
}

func TestPlanLeadsWithDecisions(t *testing.T) {
	problems := []api.PipelineProblem{
		{Severity: api.SeverityNote, Message: "ROUTINE", Routine: true},
		{Severity: api.SeverityNote, Message: "SPECIFIC"},
		{Severity: api.SeverityWarning, Message: "DECISION"},
		{Severity: api.SeverityError},
	}
	parts := regexp.MustCompile(`ROUTINE|SPECIFIC|DECISION|TABLE|--notes`)
	for _, c := range []struct {
		problems []api.PipelineProblem
		detail   planDetail
		want     string
	}{
		{problems[:3], planDetail{}, "DECISION TABLE SPECIFIC --notes"},
		{problems[:3], planDetail{notes: true}, "DECISION TABLE ROUTINE SPECIFIC"},
		{problems, planDetail{}, "DECISION SPECIFIC"},
		{problems, planDetail{columns: true}, "DECISION TABLE SPECIFIC"},
	} {
		var out strings.Builder
		tables := []api.PlannedTable{{Table: "t", Copies: []api.PlannedCopy{{Name: "t"}}}}
		showPipelinePlan(&out, &api.PipelinePlan{Tables: tables, Problems: c.problems}, c.detail)
		if strings.Join(parts.FindAllString(out.String(), -1), " ") != c.want {
			t.Errorf("want %s:\n%s", c.want, &out)
		}
	}
}
