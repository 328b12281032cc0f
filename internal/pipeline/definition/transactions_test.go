package definition

import (
	"fmt"
	"strings"
	"testing"
)

func TestInputsThatTearTransactions(t *testing.T) {
	t.Parallel()
	const whole = `{function: f, per: transaction}`
	for _, c := range [][3]string{
		{`{mapping: row}`, whole, "<nil>"},
		{"", `{function: f, per: batch}`, "transaction"},
		{"", `{url: 'kafka:///t', per: transaction}`, "only a function"},
		{"", `{function: f, per: transaction, origins: [log, load]}`, "belong to no transaction"},
		{`{sum: {table: lines, by: [order_id], columns: [id]}}`, whole, "mix transactions"},
		{`{mapping: row, config: {errors.tolerance: all}}`, whole, "can tear"},
	} {
		if _, err := ParseFile([]byte(fileWith(c[0], c[1]))); !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s%s: %v, want %s", c[0], c[1], err, c[2])
		}
	}
}
