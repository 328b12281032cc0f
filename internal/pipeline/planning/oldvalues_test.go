package planning

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

func TestStepsThatLoseOldValues(t *testing.T) {
	t.Parallel()
	check := oldValueCheck{undeclared: map[string]bool{"lookup": true, "mask": false}}
	const stamps = `row.with({"seen": op})`
	for _, c := range []struct{ function, mapping, reader, cause string }{
		{function: "mask", reader: "before.price > 0"},
		{function: "lookup", reader: "before.price > 0", cause: "is not declared deterministic"},
		{function: "lookup", reader: `"price" in changed`},
		{mapping: `row.without("card")`, reader: "before.price > 0"},
		{mapping: stamps, reader: "before.price > 0"},
		{mapping: stamps, reader: `before.seen != ""`, cause: "cannot compute those of seen"},
	} {
		step := definition.Step{Label: "step 1"}
		step.Function, step.Mapping = c.function, c.mapping
		gap := check.gapOf(step)
		isUnknown := func(name string) bool { return gap.columns == nil || slices.Contains(gap.columns, name) }
		lack := exprcolumns.Gap{Op: "update", IsUnknown: isUnknown, KnowsChanged: gap.knowsChanged}
		if exprcolumns.NeededOld(c.reader, lack) == "" {
			gap.cause = ""
		}
		if !strings.Contains(gap.cause, c.cause) || (gap.cause == "") != (c.cause == "") {
			t.Errorf("%+v: the cause is %q", c, gap.cause)
		}
	}
}
