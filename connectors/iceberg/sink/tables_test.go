package sink

import (
	"testing"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

// The library reads the tables here, since a process of DuckDB for each case would take too long.
func TestTableCases(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"2", "3"} {
		t.Run(format, func(t *testing.T) { testTableCases(t, format) })
	}
}

func testTableCases(t *testing.T, format string) {
	r := icetest.NewREST(t)
	reader := open(t, r)
	connectortest.Tables{
		Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
			k := &task{}
			tc.Config[CatalogURI], tc.Config[TableFormat] = r.URL, "lake.${table}"
			tc.Config[FormatVersion] = format
			if err := k.Open(t.Context(), tc); err != nil {
				t.Fatal(err)
			}
			return k
		},
		Column: func(t testing.TB, name, column string) (values []string) {
			tbl, err := reader.cat.LoadTable(t.Context(), table.Identifier{"lake", name})
			if err != nil {
				t.Fatal(err)
			}
			_, batches, err := tbl.Scan().ToArrowRecords(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for b, err := range batches {
				if err != nil {
					t.Fatal(err)
				}
				array := b.Column(b.Schema().FieldIndices(column)[0])
				for i := range array.Len() {
					if array.IsNull(i) {
						values = append(values, "NULL")
					} else {
						values = append(values, array.ValueStr(i))
					}
				}
				b.Release()
			}
			return values
		},
		Columns: func(t testing.TB, name string) []string {
			found, err := reader.Inspect(t.Context(), "lake."+name)
			if err != nil {
				t.Fatal(err)
			}
			return found.Columns
		},
		Skip: map[string]string{"missing_key": "the sink appends the rows of a table without a key"},
	}.Run(t)
}
