package convert

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// nameFor is a column's name for its type: Protobuf takes no [].
func nameFor(decl string) string { return strings.ReplaceAll(decl, "[]", "Array") }

// lacking is an update of a table of PostgreSQL's whose log has the key alone.
func lacking(decls ...string) *record.ChangeEvent {
	t := &record.Table{Catalog: "shopdb", Database: "eu", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: postgresql}, Columns: []record.Column{column("id", "int")}}
	for _, decl := range decls {
		c := record.ParsePostgresType(decl)
		c.Name, c.Nullable = nameFor(decl), true
		t.Columns = append(t.Columns, c)
	}
	row := make(record.Row, len(t.Columns))
	row[0] = record.Int(1)
	return &record.ChangeEvent{Table: t, Op: record.OpUpdate, After: row}
}

// bytesOfMark are those of the text, as numbers.
var bytesOfMark = strings.Trim(jsonOf([]rune(unavailable)), "[]")

func jsonOf(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// What the log lacks is not NULL: where Debezium has a form for that it is written, and a sink leaves the column as it is.
func TestAbsentInEnvelope(t *testing.T) {
	t.Parallel()
	const text = `"__debezium_unavailable_value"`
	debezium := map[string]string{ // what its connector 3.4 writes
		"text": text, "jsonb": text, "bytea": jsonOf([]byte(unavailable)), "text[]": "[" + text + "]", "character varying(9)[]": "[" + text + "]", "jsonb[]": "[" + text + "]",
		"integer[]": "[" + bytesOfMark + "]", "date[]": "[" + bytesOfMark + "]", "bigint[]": "[" + bytesOfMark + "]", "uuid[]": `["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]`,
		"bytea[]": jsonOf([][]byte{[]byte(unavailable)}), "hstore": jsonOf(`{` + text + `:` + text + `}`),
	}
	decls := []string{"double precision[]", "real[]", "smallint[]", "numeric[]", "numeric(6,2)[]", "timestamp with time zone[]", "timestamp without time zone[]", "inet[]", "xml"}
	for decl := range debezium {
		decls = append(decls, decl)
	}
	c := lacking(decls...)
	url := testkit.Registry(t, "", "").URL
	for _, converter := range []string{Debezium, Avro, Protobuf} {
		for _, o := range []string{"", "schemas.enable=true", "schemas.enable=true;decimal.format=NUMERIC"} {
			opts := map[string]string{}
			for s := range strings.SplitSeq(o, ";") {
				if k, v, ok := strings.Cut(s, "="); ok {
					opts[k] = v
				}
			}
			if converter != Debezium {
				opts = map[string]string{"schema.registry.url": url}
			}
			conf := Config{Key: JSON, Value: converter, ValueOptions: opts}
			e, err := NewEncoder(conf)
			if err != nil {
				t.Fatal(err)
			}
			d, err := NewDecoder(conf)
			if err != nil {
				t.Fatal(err)
			}
			st, err := NewUnfolder().Value("p.eu.t", c) // as transforms get it
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range []any{c, st} {
				b, _, err := e.Value(nil, "p.eu.t", v)
				if err != nil {
					t.Fatalf("%s %s: %v", converter, o, err)
				}
				if converter == Debezium && o == "" {
					var got struct{ After map[string]json.RawMessage }
					if err := json.Unmarshal(b, &got); err != nil {
						t.Fatal(err)
					}
					for decl, want := range debezium {
						if got := string(got.After[nameFor(decl)]); got != want {
							t.Errorf("%s: %s, want %s", decl, got, want)
						}
					}
				}
				out, err := d.Decode(nil, kafka.Fetched{Topic: "p.eu.t", Value: b})
				if err != nil {
					t.Fatalf("%s %s: %v", converter, o, err)
				}
				if err := (&Folder{}).Fold(&out[0]); err != nil {
					t.Fatalf("%s %s: %v", converter, o, err)
				}
				got := out[0].Value.(*record.ChangeEvent)
				for i, d := range got.After {
					if c := &got.Table.Columns[i]; c.Name != "id" && d.Kind != record.KindAbsent {
						t.Errorf("%s %s: column %s is %s", converter, o, c.Name, appendNatural(nil, c, d))
					}
				}
			}
		}
	}
	var odd map[string]any // with hstore.handling.mode=map
	if err := unmarshalNumbers([]byte(`{`+text+`:`+text+`}`), &odd); err != nil || !isAbsent(odd) {
		t.Errorf("%v, %v", odd, err)
	}
	for _, v := range []any{nil, "", []any{}, []any{nil}, []any{"x"}, []any{json.Number("95")}, map[string]any{"a": unavailable}, make([]any, len(unavailable)), []byte("x"), int64(95)} {
		if isAbsent(v) {
			t.Errorf("%v counts as absent", v)
		}
	}
}

// Where the envelope can't say that a value is not known, the event is refused: null would be written to the target.
func TestAbsentWithoutForm(t *testing.T) {
	t.Parallel()
	mysql := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: "mysql"}, Columns: []record.Column{
		column("id", "int"), column("name", "varchar(9)"), column("n", "int"), column("f", "double"), column("d", "date"), column("price", "decimal(9,2)"),
	}}
	full := record.Row{record.Int(1), record.Text([]byte("a")), record.Int(2), record.Float64(3), record.Text([]byte("2024-02-29")), record.Text([]byte("4.00"))}
	for i := range full {
		row := append(record.Row(nil), full...)
		row[i] = record.Datum{}
		c := &record.ChangeEvent{Table: mysql, Op: record.OpUpdate, Before: record.Row{record.Int(1), {}, {}, {}, {}, {}}, After: row}
		e := encoder(t, Debezium, nil)
		_, _, err := e.Value(nil, "p.shop.t", c)
		_, unfolded := NewUnfolder().Value("p.shop.t", c)
		for _, err := range []error{err, unfolded} {
			if name := mysql.Columns[i].Name; name == "name" && err != nil ||
				name != "name" && (err == nil || !strings.Contains(err.Error(), "column "+name+" of table shop.t") || !strings.Contains(err.Error(), "binlog_row_image=FULL") || connectors.IsRetriable(err)) {
				t.Errorf("without %s: %v", name, err)
			}
		}
	}
	if _, _, err := encoder(t, Debezium, nil).Value(nil, "p.eu.t", lacking("boolean[]")); err == nil {
		t.Error("an array of booleans without values was written")
	}
	gone := &record.ChangeEvent{Table: mysql, Op: record.OpDelete, Before: record.Row{record.Int(1), {}, {}, {}, {}, {}}}
	if _, _, err := encoder(t, Debezium, nil).Value(nil, "p.shop.t", gone); err != nil {
		t.Errorf("a delete, which its key is enough for: %v", err)
	}
}

// Rows of Canal's messages lack columns, too, and do so behind a sink's transforms.
func TestAbsentThroughTransforms(t *testing.T) {
	t.Parallel()
	table, rows := allTypes() // no column takes null
	row := make(record.Row, len(rows[0]))
	row[0] = rows[0][0]
	u, err := NewUnfolder().Value("shop.t", &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: row, After: row})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []any{u, u.(*record.Struct).Values[1]} { // the other is what ExtractNewRecordState leaves of it
		r := record.Record{Topic: "shop.t", Value: v}
		if err := (&Folder{Rows: true}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		got := r.Value.(*record.ChangeEvent)
		for i := range row {
			if !row[i].Equal(got.After[i]) {
				t.Errorf("%s became %s", table.Columns[i].Name, appendNatural(nil, &got.Table.Columns[i], got.After[i]))
			}
		}
	}
}

// Two schemas of PostgreSQL's may have a table of one name, with one shape.
func TestDebeziumSchemas(t *testing.T) {
	t.Parallel()
	f := &Folder{}
	for _, want := range []record.Table{{Catalog: "shopdb", Database: "eu"}, {Catalog: "shopdb", Database: "us"}, {Catalog: "other", Database: "us"}, {Database: "shopdb"}} {
		source := map[string]any{"db": want.Catalog, "schema": want.Database, "table": "orders"}
		if want.Catalog == "" { // MySQL's
			source = map[string]any{"db": want.Database, "table": "orders"}
		}
		for _, op := range []string{"c", "t"} {
			value := map[string]any{"op": op, "before": nil, "after": nil, "source": source}
			if op == "c" {
				value["after"] = map[string]any{"id": json.Number("1")}
			}
			r := record.Record{Topic: "p.x.orders", Value: value}
			if err := f.Fold(&r); err != nil {
				t.Fatal(err)
			}
			got := r.Value.(*record.ChangeEvent).Table
			if diff := cmp.Diff([]string{want.Catalog, want.Database, "orders"}, []string{got.Catalog, got.Database, got.Name}); diff != "" {
				t.Errorf("%s: %s", op, diff)
			}
		}
	}
}
