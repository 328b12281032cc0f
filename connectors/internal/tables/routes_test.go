package tables

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestRoutes(t *testing.T) {
	routes, err := parseRoutes(`s\.public\.old_(.*) => archive_$1` + "\n" + `s\.public\..* => ${table}`)
	if err != nil {
		t.Fatal(err)
	}
	namer := Namer{Format: "${database}_${table}", Routes: routes}
	for _, c := range []struct{ schema, table, want string }{
		{"public", "old_订单", "archive_订单"},
		{"public", "old_${topic}", "archive_${topic}"},
		{"public", "orders", "orders"},
		{"sales", "orders", "sales_orders"},
	} {
		got := namer.Name(&record.Table{Database: c.schema, Name: c.table}, "s."+c.schema+"."+c.table)
		if got != c.want {
			t.Errorf("%s.%s goes to %s, want %s", c.schema, c.table, got, c.want)
		}
	}
	for _, text := range []string{"a", "a => ", "( => b"} {
		if _, err := parseRoutes(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
