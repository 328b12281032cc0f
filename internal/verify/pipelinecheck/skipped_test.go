package pipelinecheck

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/verify"
)

// Advice to except columns must not hide missing rows, and must not name columns if rows are extra.
func TestAdviceBehindASkippedStep(t *testing.T) {
	changed := []verify.Difference{
		{Kind: verify.Changed, Columns: []verify.CellPair{{Column: "name"}, {Column: "email"}}},
		{Kind: verify.Changed, Columns: []verify.CellPair{{Column: "email"}}},
	}
	for want, report := range map[string]*verify.Report{
		"If it changes users.email,users.name on purpose": {Changed: 2, Differences: changed},
		"rows are lost unless a step filters them":        {Missing: 1, Changed: 2, Differences: changed},
		"list the columns that a step changes":            {Extra: 1, Changed: 2, Differences: changed},
	} {
		got := describeSkipped("step 1 has side effects", "rows differ", "users", report)
		if !strings.HasPrefix(got, "step 1 has side effects") || !strings.Contains(got, want) {
			t.Errorf("%q lacks %q, or does not begin with the cause", got, want)
		}
	}
}
