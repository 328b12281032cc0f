package sink

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/record"
)

// simple is a table with a key and a number.
func simple() *record.Table {
	id, v := record.ParseMySQLType("bigint"), record.ParseMySQLType("bigint")
	id.Name, v.Name, v.Nullable = "id", "v", true
	return &record.Table{Database: "shop", Name: "orders", Columns: []record.Column{id, v}, Key: []int{0}}
}

// The battery of all connectors.
func TestBattery(t *testing.T) {
	tab := simple()
	value := func(key int64, v record.Datum) any {
		return &record.ChangeEvent{Table: tab, Op: record.OpUpdate, After: record.Row{record.Int(key), v}}
	}
	connectortest.Sink{
		Class:  "iceberg",
		Record: func(key, version int64) any { return value(key, record.Int(version)) },
		Poison: func(key, _ int64) any { return value(key, record.Text([]byte("no number"))) },
		Late:   true, Slow: true,
		Target: func(t testing.TB, via func(string) string) connectortest.Target {
			r := icetest.NewREST(t)
			return connectortest.Target{
				Config: connectortest.Small(
					map[string]string{
						CatalogURI: "http://" + via(r.URL[len("http://"):]), CommitInterval: "3000",
					}, CommitInterval, "0",
				),
				Contents: func(t testing.TB) (out []connectortest.Item) {
					cat, err := lake.Connect(t.Context(), map[string]string{"type": "rest", "uri": r.URL})
					if err != nil {
						t.Fatal(err)
					}
					defer cat.Close()
					tbl, err := cat.LoadTable(t.Context(), table.Identifier{"shop", "orders"})
					if err != nil {
						t.Fatal(err)
					}
					_, batches, err := tbl.Scan(table.WithSelectedFields("id", "v")).ToArrowRecords(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					for b, err := range batches {
						if err != nil {
							t.Fatal(err)
						}
						for i := range int(b.NumRows()) {
							out = append(
								out, connectortest.Item{Key: b.Column(0).(*array.Int64).Value(i), Version: b.Column(1).(*array.Int64).Value(i)},
							)
						}
						b.Release()
					}
					return out
				},
			}
		},
		Wrong: []connectortest.Wrong{
			{Key: CatalogType, Config: map[string]string{CatalogType: "oracle"}, Says: "rest"},
			{Key: CatalogURI, Config: map[string]string{CatalogURI: ""}, Says: "must be set"},
			{Key: CatalogURI, Config: map[string]string{CatalogType: "jdbc", Warehouse: "/lake"}, Says: "jdbc:postgresql"},
			{
				Key: CatalogImpl, Says: "contradicts",
				Config: map[string]string{CatalogType: "hadoop", CatalogImpl: "org.apache.iceberg.rest.RESTCatalog"},
			},
			{Key: TableFormat, Config: map[string]string{TableFormat: "${table}"}, Says: "namespace"},
			{Key: Partitions, Config: map[string]string{Partitions: "week(at)"}, Says: "week(at)"},
			{Key: DeleteMode, Config: map[string]string{DeleteMode: "merge"}, Says: "positions"},
		},
	}.Run(t)
}
