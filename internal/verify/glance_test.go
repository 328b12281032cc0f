package verify

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/verify/contract"
)

// glancePlace returns a function for the tables of a database that Glance can read.
func (d *database) glancePlace() func(table string) Place {
	plugin, _ := connectors.Lookup("sql")
	db, err := plugin.NewSink().(contract.DatabaseOpener).OpenDatabase(d.t.Context(), connectors.Database{URL: d.url})
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = db.Close() })
	return func(table string) Place {
		return Place{DB: db.SQL, QueryAll: db.QueryAll, Postgres: db.Postgres, Server: d.kind, Table: table}
	}
}

// A glance reports only equal tables. All others need their own comparison.
func TestGlance(t *testing.T) {
	const rows = "(1, 'a'), (2, ''), (3, NULL)"
	cases := []struct {
		table, copied string
		// key is the only one that is compared, unless it is empty.
		key     string
		isEqual bool
	}{
		{"same", rows, "", true},
		{"changed", "(1, 'b'), (2, ''), (3, NULL)", "", false},
		{"emptied", "(1, 'a'), (2, NULL), (3, NULL)", "", false},
		{"extra", rows + ", (4, 'a')", "", false},
		{"absent", "", "", false},
		{"same_key", "(1, 'b'), (2, '')", "2", true},
		{"emptied_key", "(2, NULL)", "2", false},
		{"extra_key", "(9, 'a')", "9", false},
		{"last", rows, "", true},
	}
	for _, kinds := range [][2]string{{"mysql", "postgres"}, {"postgres", "mariadb"}} {
		t.Run(kinds[0]+"-"+kinds[1], func(t *testing.T) {
			source, copied := empty(t, kinds[0]), empty(t, kinds[1])
			from, to := source.glancePlace(), copied.glancePlace()
			var list []Options
			for _, c := range cases {
				create := "CREATE TABLE " + c.table + " (id int PRIMARY KEY, v text)"
				insert := "INSERT INTO " + c.table + " VALUES "
				source.exec(create, insert+rows)
				if c.copied != "" {
					copied.exec(create, insert+c.copied)
				}
				o := Options{Source: from(c.table), Copy: to(c.table), Small: true}
				if c.key != "" {
					id := &change.Field{Name: "id", Type: change.Integer, Value: []byte(c.key)}
					o.Only = slices.Values([]change.Row{{id}})
				}
				list = append(list, o)
			}
			large := Options{Source: from("same"), Copy: to("same"), Small: true, ChunkRows: 2}
			reports := Glance(t.Context(), append(list, large))
			for i, c := range cases {
				if got := reports[i]; (got != nil) != c.isEqual {
					t.Errorf("table %s: got %+v", c.table, got)
				} else if got != nil && (got.Rows != run(t, list[i]).Rows || !got.Complete) {
					t.Errorf("table %s: %s", c.table, got.Summary)
				}
			}
			if got := reports[len(cases)]; got != nil {
				t.Errorf("a table of more than a chunk has the report %s", got.Summary)
			}
		})
	}
}
