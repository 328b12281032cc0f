package definition

import (
	"fmt"
	"strings"
	"testing"
)

// fileWith returns a pipeline with some steps, a copy, and further targets.
func fileWith(steps, targets string) string {
	return fmt.Sprintf(`{pipeline: p, sources: [{name: db, url: 'postgres://u@db/shop'}], steps: [%s],
		targets: [{name: dw, url: 'postgres://u@dw/copy'}, %s]}`, steps, targets)
}

func TestInvalidOrderAndSlowPolicy(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{`{function: f, order_by: [a], on_error: suspend-row}`, "", "would overtake"},
		{"", `{function: f, order_by: [a], on_error: suspend-row}`, "would overtake"},
		{`{function: f, order_by: []}`, "", "1 to 16 entries"},
		{`{function: f, order_by: ["a,b"]}`, "", "one column in each entry"},
		{`{function: f, on_slow: que}`, "", "queue"},
		{`{mapping: row, on_slow: queue}`, "", "only a function"},
		{`{mapping: row, order_by: [a]}`, "", "only a function"},
		{`{function: f, config: {function.order.by: a}}`, "", "use order_by"},
		{"", `{url: 'clickhouse://h/d', order_by: [a]}`, "use layout"},
	} {
		if _, err := ParseFile([]byte(fileWith(c[0], c[1]))); !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s%s: %v, want %s", c[0], c[1], err, c[2])
		}
	}
}
