package sink

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// The library reads the tables here, since a process of DuckDB for each case would take too long.
func TestTableCases(t *testing.T) {
	t.Parallel()
	t.Run("rest", func(t *testing.T) {
		props := map[string]string{"uri": icetest.NewREST(t).URL}
		for pair := range strings.FieldsSeq(os.Getenv("ICEBERG_CATALOG")) { // an empty catalog, as name=value
			name, value, _ := strings.Cut(pair, "=")
			props[name] = value
		}
		testTableCases(t, "2", props)
	})
	t.Run("jdbc", func(t *testing.T) { testTableCases(t, "3", icetest.Postgres(t).Props) })
}

func testTableCases(t *testing.T, format string, props map[string]string) {
	config := map[string]string{TableFormat: "lake.${table}", FormatVersion: format}
	for name, value := range props {
		config[catalogPrefix+name] = value
	}
	reader, err := reader(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	connectortest.Tables{
		Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
			k := &task{}
			maps.Copy(tc.Config, config)
			if err := k.Open(t.Context(), tc); err != nil {
				t.Fatal(err)
			}
			return k
		},
		Column: columnIn(reader),
		Columns: func(t testing.TB, name string) []string {
			found, err := reader.Inspect(t.Context(), "lake."+name)
			if err != nil {
				t.Fatal(err)
			}
			return found.Columns
		},
		Drop: func(t testing.TB, name, column string) {
			drop := func() error { return reader.DropColumn(t.Context(), "lake."+name, column) }
			if column == "" {
				drop = func() error { return reader.DropTable(t.Context(), "lake."+name) }
			}
			if err := drop(); err != nil {
				t.Fatal(err)
			}
		},
		Crashes: true,
		Skip:    map[string]string{"missing_key": "the sink appends the rows of a table without a key"},
	}.Run(t)
}

// columnIn returns connectortest.Tables.Column.
func columnIn(reader *task) func(t testing.TB, name, column string) []string {
	return func(t testing.TB, name, column string) (values []string) {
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
	}
}

func TestRoundTrips(t *testing.T) {
	catalog := icetest.NewREST(t).URL
	config := map[string]string{TableFormat: "lake.${table}", catalogPrefix + "uri": catalog}
	reader, err := reader(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	connectortest.RoundTrips{
		Server: strings.TrimPrefix(catalog, "http://"), Column: columnIn(reader), Tables: 32,
		RequestsPerTable: 3, WholeRows: true,
		Open: func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask {
			maps.Copy(tc.Config, config)
			tc.Config[catalogPrefix+"uri"] = "http://" + addr
			k := &task{}
			if err := k.Open(t.Context(), tc); err != nil {
				t.Fatal(err)
			}
			return k
		},
	}.Run(t)
}

func TestPlanAndScan(t *testing.T) {
	t.Parallel()
	k, ctx := open(t, icetest.NewREST(t)), t.Context()
	tab := source("id int", "a decimal(30,2)", "b datetime(6)", "c date", "d text", "e blob", "f double")
	scan := func() (got []string) {
		if err := k.ScanTable(ctx, k.tc.Config, "shop.orders",
			func(list []connectors.ScannedColumn) error { got = append(got, fmt.Sprint(len(list))); return nil },
			func(v [][]byte) error {
				got = append(got, fmt.Sprintf("%q %t %t", v, v[4] == nil, v[6] == nil))
				return nil
			},
		); err != nil {
			t.Fatal(err)
		}
		return got
	}
	plans, err := k.PlanTargets(ctx, k.tc.Config, []connectors.SurveyedTable{{Table: tab}})
	if err != nil || plans[0].Exists || plans[0].Columns[1].TargetType != "decimal(30, 2)" || scan()[0] != "0" {
		t.Fatalf("plans: %v, %v", plans, err)
	}
	for i, price := range []string{"1.00", "-12345678901234567890.50"} {
		mustWrite(t, k, int64(i), created(tab, record.Int(1), text(price), text("1969-12-31 23:59:59.5"),
			text("1969-12-31"), text(""), record.Bytes([]byte{0xff}), record.Null()))
	}
	const want = `[7 ["1" "-12345678901234567890.50" "1969-12-31 23:59:59.5" "1969-12-31" "" "\xff" ""] false true]`
	if got := fmt.Sprint(scan()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, foreign := range []bool{false, true} {
		plans, err := k.PlanTargets(ctx, k.tc.Config, []connectors.SurveyedTable{{Table: tab}})
		if err != nil || plans[0].Foreign != foreign {
			t.Errorf("plans: %+v, %v", plans, err)
		}
		_ = k.tables["shop.orders"].RemoveProperties(ctx, "millrace.offsets.test")
	}
}

// DuckDB reads a table after the sink has replaced its key's type and its rows. Nested values survive.
func TestRewrittenTable(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"2", "3"} {
		r, ctx := icetest.NewREST(t), t.Context()
		k := open(t, r)
		createOwn(t, k, map[string]string{"format-version": format, createdBy: "test"}, `
			{"id":1,"name":"id","type":"int","required":true},
			{"id":2,"name":"doc","required":false,"type":{"type":"map","key-id":3,"key":"string","value-id":4,
				"value-required":false,"value":{"type":"struct","fields":[{"id":5,"name":"n","required":false,
				"type":{"type":"list","element-id":6,"element":"int","element-required":false}}]}}}`)
		tab := source("id int", "doc json", follow.StampColumn+" bigint")
		for i, id := range []int64{1, 2, 2} {
			mustWrite(t, k, int64(i), created(tab, record.Int(id), text(`{"a":{"n":[7,null]}}`), record.Int(id)))
		}
		_, err := k.Convert(ctx, "shop.orders", follow.Conversion{Table: source("id text"), Columns: []int{0}})
		if err := errors.Join(err, k.Sweep(ctx, "shop.orders", follow.Stale{Stamp: 2})); err != nil {
			t.Fatal(err)
		}
		checkRows(t, r, "shop/orders", "[[2 VARCHAR map[a:map[n:[7 <nil>]]]]]", "id", "typeof(id)", "doc")
	}
}
