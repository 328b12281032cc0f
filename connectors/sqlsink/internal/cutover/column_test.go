package cutover

import "testing"

func TestColumnDifferences(t *testing.T) {
	table := newCopy("t", catalogColumn{name: "a", declared: "text", collation: "utf8mb4_general_ci"})
	table.target.list = []catalogColumn{{name: "a", declared: "text"}, {name: "b"}}
	m := columnMover{Databases: mysqlToPostgres, report: &report{}}
	m.listColumnDifferences(table)
	if got := m.report.objects; m.caseless != 1 || len(got) != 1 || got[0].Name != "shop.t.b" {
		t.Errorf("got %d caseless columns, and %+v", m.caseless, got)
	}
}
