package pipeline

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

func TestWiderTransactionsDrainFirst(t *testing.T) {
	t.Parallel()
	file := func(keys string) string { return eventFile("url: 'kafka:///a'", "function: f, "+keys) }
	const all, one, two = "per: transaction", "per: transaction, tables: [a]", "per: transaction, tables: [a, b]"
	for _, c := range [][3]string{
		{"tables: [a]", one, "drain target"},
		{one, two, "drain target"},
		{one, all, "drain target"},
		{two, one, ""},
		{all, one, ""},
		{one, one + ", name: renamed", ""},
		{"tables: [a]", "tables: [a, b]", ""},
	} {
		edit, err := NewService(storedOnly{stored: healing(t, file(c[0]))}).prepare(t.Context(), mustParse(t, file(c[1])))
		if err != nil {
			t.Fatal(err)
		}
		if got := effectsOnEvents(edit); got != c[2] {
			t.Errorf("from %q to %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
