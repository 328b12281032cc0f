package convert

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// nullable is allTypes with columns that take its nulls.
func nullable() (*record.Table, []record.Row) {
	t, rows := allTypes()
	for i := range t.Columns {
		t.Columns[i].Nullable = i > 0
	}
	return t, rows
}

// dbzRoundTrip writes an event and its key as Debezium's envelope and reads them back.
func dbzRoundTrip(t *testing.T, schemas string, c *record.ChangeEvent) *record.ChangeEvent {
	t.Helper()
	opts := map[string]string{"schemas.enable": schemas}
	conf := Config{Key: Debezium, Value: Debezium, KeyOptions: opts, ValueOptions: opts}
	e, err := NewEncoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	row := c.After
	if row == nil {
		row = c.Before
	}
	k, _, err := e.Key(nil, "p.shop.t", &record.KeyRow{Table: c.Table, Row: row})
	if err != nil {
		t.Fatal(err)
	}
	v, _, err := e.Value(nil, "p.shop.t", c)
	if err != nil {
		t.Fatal(err)
	}
	d, err := NewDecoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	out, err := d.Decode(nil, kafka.Fetched{Topic: "p.shop.t", Key: k, Value: v})
	if err != nil {
		t.Fatalf("%v\n%s", err, v)
	}
	if err := (&Folder{}).Fold(&out[0]); err != nil {
		t.Fatalf("%v\n%s", err, v)
	}
	got, ok := out[0].Value.(*record.ChangeEvent)
	if !ok {
		t.Fatalf("a %T", out[0].Value)
	}
	return got
}

// What is written as Debezium's envelope with schemas is read as the same row: for each type the value that a sink writes is the same.
func TestDebeziumRoundTrip(t *testing.T) {
	t.Parallel()
	table, rows := nullable()
	table.Envelope = &record.Envelope{Connector: "mysql"}
	for _, row := range rows {
		got := dbzRoundTrip(t, "true", &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: row, After: row, Source: record.Source{TimeMS: 5, File: "f", Pos: 7, GTID: "g"}})
		if got.Op != record.OpUpdate || got.Source.TimeMS != 5 || got.Source.File != "f" || got.Source.Pos != 7 || got.Source.GTID != "g" {
			t.Errorf("event %+v", got)
		}
		if diff := cmp.Diff([]int{0}, got.Table.Key); diff != "" || got.Table.Name != "t" || got.Table.Database != "shop" {
			t.Errorf("table %+v", got.Table)
		}
		if got.Before == nil {
			t.Error("no row before")
		}
		for i := range row {
			c := &table.Columns[i]
			// The canonical text of a value, which both kinds of columns have.
			want, have := string(appendNatural(nil, c, row[i])), string(appendNatural(nil, &got.Table.Columns[i], got.After[i]))
			switch c.Name {
			case "bu": // BIGINT UNSIGNED wraps, as Debezium's default says
				want = string(appendNatural(nil, c, record.Int(int64(row[i].Uint()))))
				if row[i].IsNull() {
					want = "null"
				}
			case "ts": // scale 6 is what the envelope can have; the zero timestamp is null
				if want = string(appendNatural(nil, &got.Table.Columns[i], row[i])); row[i].Int() == 0 {
					want = "null"
				}
			case "dtm", "tm":
				want = string(appendNatural(nil, &got.Table.Columns[i], row[i]))
				if c.Name == "tm" && !row[i].IsNull() {
					want = want[:len(want)-1] + `000"`
				}
			case "b1": // BIT(1) is Debezium's boolean
				want = strings.Replace(want, "1", "true", 1)
			case "dt": // a zero date is null in nullable columns
				want = "null"
			case "j":
				if !row[i].IsNull() {
					want = `"{\"a\":1,\"b\":[1.0,\"x\"]}"`
				}
			case "geo": // the test's value is no geometry
				continue
			}
			if want != have {
				t.Errorf("column %s: %s became %s (%s)", c.Name, want, have, got.Table.Columns[i].Type)
			}
		}
	}
}

// Members that look like numbers are not taken for indexes where names are written: of ENUM('0','1') each would become the other.
func TestMembersThatAreNumbers(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{column("id", "int"), column("e", "enum('0','1','')"), column("s", "set('0','1','2')")}}
	for _, want := range []record.Row{
		{record.Int(1), record.Uint(1), record.Uint(1)}, {record.Int(1), record.Uint(2), record.Uint(2)}, {record.Int(1), record.Uint(3), record.Uint(4)}, {record.Int(1), record.Uint(2), record.Uint(0)},
	} {
		c := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: want}
		got := []record.Row{dbzRoundTrip(t, "true", c).After}
		conf := Config{Key: JSON, Value: CanalJSON, ValueOptions: map[string]string{"canal.enum.mode": "name"}}
		e, err := NewEncoder(conf)
		if err != nil {
			t.Fatal(err)
		}
		v, _, err := e.Value(nil, "t", c)
		if err != nil {
			t.Fatal(err)
		}
		d, err := NewDecoder(conf)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second of a shape is read another way
			out, err := d.Decode(nil, kafka.Fetched{Value: v})
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, out[0].Value.(*record.ChangeEvent).After)
		}
		for i, row := range got {
			for at := range want {
				if a, b := string(appendNatural(nil, &table.Columns[at], want[at])), string(appendNatural(nil, &table.Columns[at], row[at])); a != b {
					t.Errorf("reader %d: column %s: %s became %s", i, table.Columns[at].Name, a, b)
				}
			}
		}
	}
}

// PostgreSQL's NUMERIC without precision has in Debezium's events a scale with each value. It is a number all the same.
func TestDebeziumVariableDecimal(t *testing.T) {
	t.Parallel()
	numeric := record.ParsePostgresType("numeric")
	numeric.Name, numeric.Nullable = "n", true
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: postgresql}, Columns: []record.Column{column("id", "int"), numeric}}
	for _, want := range []string{"12.5", "-1234567890123456789012.5", "100", "0", "-0.001"} {
		got := dbzRoundTrip(t, "true", &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), record.Text([]byte(want))}})
		if c := &got.Table.Columns[1]; c.Family != record.FamilyNumeric || string(got.After[1].B) != want {
			t.Errorf("%s became %s, a %s", want, got.After[1].B, c.Type)
		}
	}
	schema := &record.Schema{Type: record.TypeStruct, Name: variableDecimal, Fields: []record.Field{{Name: "scale", Schema: &record.Schema{Type: record.TypeInt32}}, {Name: "value", Schema: &record.Schema{Type: record.TypeBytes}}}}
	if d, err := variableDatum(&record.Struct{Schema: schema, Values: []any{int64(-2), []byte{12}}}); err != nil || string(d.B) != "1200" { // as Oracle's may be
		t.Errorf("%s, %v", d.B, err)
	}
}

// Rows of Canal's messages become structs on their way through a sink's transforms, and are rows again behind them: the same ones.
func TestCanalThroughTransforms(t *testing.T) {
	t.Parallel()
	at := record.ParseCanalType("timestamp(6) with time zone")
	at.Name, at.Nullable = "at", true
	clock := record.ParseCanalType("time with time zone")
	clock.Name = "clock"
	numeric := record.ParseCanalType("numeric")
	numeric.Name = "numeric"
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{column("id", "bigint(20) unsigned"), column("n", "bigint"), at, column("ts", "timestamp(6)"), clock, numeric}}
	want := record.Row{record.Uint(math.MaxUint64), record.Int(-1), record.Int(0), record.Int(0), record.Text([]byte("01:02:03+02")), record.Text([]byte("12.5"))}
	u, err := NewUnfolder().Value("shop.t", &record.ChangeEvent{Table: table, Op: record.OpCreate, After: want})
	if err != nil {
		t.Fatal(err)
	}
	after := u.(*record.Struct).Values[1] // what ExtractNewRecordState leaves of it
	for _, v := range []any{u, after} {
		r := record.Record{Topic: "shop.t", Value: v}
		if err := (&Folder{Rows: true}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		got := r.Value.(*record.ChangeEvent)
		for i := range want {
			if a, b := &table.Columns[i], &got.Table.Columns[i]; a.Type != b.Type || !want[i].Equal(got.After[i]) {
				t.Errorf("%s: %s became %s, a %s", a.Name, appendNatural(nil, a, want[i]), appendNatural(nil, b, got.After[i]), b.Type)
			}
		}
	}
}

// Nor do dates change there that no number stands for: MySQL's zero dates, PostgreSQL's infinity and years BC. A converter that has nothing but the number refuses infinity.
func TestDaysThroughTransforms(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t"}
	var want record.Row
	for _, c := range []struct {
		decl string
		d    record.Datum
	}{
		{"date", record.Text([]byte("infinity"))},
		{"timestamp with time zone", record.Int(record.InfinityMax)},
		{"timestamp with time zone", record.Int(record.InfinityMin)},
		{"timestamp with time zone", record.Int(0)},
		{"timestamp without time zone", record.Text([]byte("-infinity"))},
		{"date", record.Text([]byte("0044-03-15 BC"))},
		{"date", record.Text([]byte("0000-00-00"))},
		{"date", record.Text([]byte("2024-02-00"))},
		{"datetime(6)", record.Text([]byte("0000-00-00 00:00:00.000000"))},
		{"timestamp(6)", record.Int(0)},
		{"date", record.Text([]byte("2024-02-29"))},
		{"date", record.Null()},
	} {
		x := record.ParseMySQLType(c.decl)
		if strings.HasSuffix(c.decl, "time zone") {
			x = record.ParsePostgresType(c.decl)
		}
		x.Name, x.Nullable = fmt.Sprintf("c%02d", len(want)), true
		table.Columns, want = append(table.Columns, x), append(want, c.d)
	}
	table.Key = []int{0, 7}
	decoded := encodeDecode(t, &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: want, After: want})
	u := NewUnfolder()
	v, err := u.Value("shop.t", decoded)
	if err != nil {
		t.Fatal(err)
	}
	k, err := u.Key("shop.t", &record.KeyRow{Table: decoded.Table, Row: decoded.After})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []record.Record{{Topic: "shop.t", Key: k, Value: v}, {Topic: "shop.t", Key: k, Value: v.(*record.Struct).Values[1]}, {Topic: "shop.t", Key: k}} {
		if err := (&Folder{Rows: true}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		c := r.Value.(*record.ChangeEvent)
		for _, row := range []record.Row{c.Before, c.After} {
			for i, d := range row {
				at := i
				if len(row) < len(want) { // the tombstone's key
					at = table.Key[i]
				}
				if !d.Equal(want[at]) {
					t.Errorf("%s %s became %s", table.Columns[at].Type, appendNatural(nil, &table.Columns[at], want[at]), appendNatural(nil, &c.Table.Columns[i], d))
				}
			}
		}
	}
	u.forConverter = true
	if v, err := u.Value("shop.t", decoded); err == nil || !strings.Contains(err.Error(), "c00") {
		t.Errorf("for a converter, infinity became %v, %v", v, err)
	}
}

// PostgreSQL's ends of time, as Debezium writes them, are no days of the years 5881580 and 294247.
func TestDebeziumInfinity(t *testing.T) {
	t.Parallel()
	for _, decl := range []string{"date", "timestamp(3) without time zone", "timestamp without time zone", "timestamp with time zone"} {
		for text, instant := range map[string]int64{"infinity": record.InfinityMax, "-infinity": record.InfinityMin} {
			for _, mode := range []string{"", "isostring"} {
				at := record.ParsePostgresType(decl)
				at.Name, at.Nullable = "at", true
				want := record.Text([]byte(text))
				if at.Family == record.FamilyInstant {
					want = record.Int(instant)
				}
				table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: postgresql, TimePrecision: mode}, Columns: []record.Column{column("id", "int"), at}}
				got := dbzRoundTrip(t, "true", &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), want}})
				if !got.After[1].Equal(want) {
					t.Errorf("%s %s: %s became %s", decl, mode, text, appendNatural(nil, &got.Table.Columns[1], got.After[1]))
				}
			}
		}
	}
}

// A value of PostgreSQL's bit varying, which Debezium gives the length 2147483647, has as many digits as it has bits.
func TestDebeziumLongBits(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("10", 40)
	for decl, c := range map[string][2]string{"bit varying": {"101", "00000101"}, "bit varying(70)": {long[:70], long[:70]}, "bit(80)": {long, long}} {
		bits := record.ParsePostgresType(decl)
		bits.Name, bits.Nullable = "b", true
		table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: postgresql}, Columns: []record.Column{column("id", "int"), bits}}
		got := dbzRoundTrip(t, "true", &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), record.Text([]byte(c[0]))}})
		if x := &got.Table.Columns[1]; x.Family != record.FamilyBits || string(got.After[1].B) != c[1] {
			t.Errorf("%s: %s became %s, a %s", decl, c[0], got.After[1].B, x.Type)
		}
	}
}

// A plain row's number beyond 1<<63 is no double, which would be another one.
func TestPlainRowsLargeNumbers(t *testing.T) {
	t.Parallel()
	r := record.Record{Topic: "t", Value: map[string]any{"hash": json.Number("18446744073709551615")}}
	if err := (&Folder{Rows: true}).Fold(&r); err != nil {
		t.Fatal(err)
	}
	if c := r.Value.(*record.ChangeEvent); !c.After[0].Equal(record.Uint(math.MaxUint64)) || c.Table.Columns[0].Type != "bigint unsigned" {
		t.Errorf("%s, a %s", appendNatural(nil, &c.Table.Columns[0], c.After[0]), c.Table.Columns[0].Type)
	}
}

// The epoch is a time like any other, but for MySQL's, whose events have it in place of the zero timestamp.
func TestDebeziumEpoch(t *testing.T) {
	t.Parallel()
	for connector, want := range map[string]string{postgresql: "timestamp(6) with time zone", "mysql": "timestamp(6)", "oracle": "timestamp(6) with time zone"} {
		at := record.ParseCanalType("timestamp(6) with time zone")
		if connector == "oracle" {
			at.Family, at.Nullable = record.FamilyInstant, true
		}
		if connector == "mysql" {
			at = record.ParseMySQLType("timestamp(6)")
		}
		at.Name = "at"
		table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: connector}, Columns: []record.Column{column("id", "int"), at}}
		got := dbzRoundTrip(t, "true", &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), record.Int(0)}})
		if c := &got.Table.Columns[1]; c.Type != want || c.Family != record.FamilyTimestamp || got.After[1].Int() != 0 {
			t.Errorf("%s: %d, a %s", connector, got.After[1].Int(), c.Type)
		}
	}
}

func TestDebeziumWithoutSchemas(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{1}, Columns: []record.Column{column("name", "varchar(10)"), column("id", "int"), column("f", "double")}}
	row := record.Row{record.Text([]byte("x")), record.Int(3), record.Float64(1.5)}
	del := dbzRoundTrip(t, "false", &record.ChangeEvent{Table: table, Op: record.OpDelete, Before: row})
	if del.Op != record.OpDelete || del.After != nil || len(del.Before) != 3 {
		t.Fatalf("event %+v", del)
	}
	// Without schemas the columns come in order of name.
	for i, want := range []string{"double f 1.5", "bigint id 3", `longtext name "x"`} {
		c := &del.Table.Columns[i]
		if got := c.Type + " " + c.Name + " " + string(appendNatural(nil, c, del.Before[i])); got != want {
			t.Errorf("column %d: %s, want %s", i, got, want)
		}
	}
	if diff := cmp.Diff([]int{1}, del.Table.Key); diff != "" {
		t.Error(diff)
	}
}

// Flat rows and tombstones become changes for sinks that ask for them, and for no others.
func TestRows(t *testing.T) {
	t.Parallel()
	key := map[string]any{"id": json.Number("1")}
	value := map[string]any{"id": json.Number("1"), "v": "x"}
	plain := record.Record{Topic: "p.shop.orders", Key: key, Value: value}
	if err := (&Folder{}).Fold(&plain); err != nil {
		t.Fatal(err)
	}
	if _, ok := plain.Value.(map[string]any); !ok {
		t.Errorf("a %T", plain.Value)
	}
	f := &Folder{Rows: true}
	if err := f.Fold(&plain); err != nil {
		t.Fatal(err)
	}
	c := plain.Value.(*record.ChangeEvent)
	if c.Op != record.OpUpdate || c.Table.Name != "orders" || len(c.Table.Key) != 1 || c.Before != nil {
		t.Errorf("event %+v of %+v", c, c.Table)
	}
	if c.KeyOnly != nil {
		t.Errorf("only the key has %+v", c.KeyOnly)
	}
	tenant := record.Record{Topic: "p.shop.orders", Key: map[string]any{"id": json.Number("1"), "tenant": json.Number("7")}, Value: value}
	if err := f.Fold(&tenant); err != nil {
		t.Fatal(err)
	}
	if o := tenant.Value.(*record.ChangeEvent).KeyOnly; o == nil || len(o.Row) != 1 || o.Row[0].Int() != 7 || o.Table.Columns[0].Name != "tenant" {
		t.Errorf("only the key has %+v, want the tenant", o)
	}
	gone := record.Record{Topic: "p.shop.orders", Key: key}
	if err := f.Fold(&gone); err != nil {
		t.Fatal(err)
	}
	c = gone.Value.(*record.ChangeEvent)
	if c.Op != record.OpDelete || c.Table.HasKey() || len(c.Table.MessageKey) != 1 || c.Before[0].Int() != 1 {
		t.Errorf("event %+v of %+v", c, c.Table)
	}
	keyless := record.Record{Topic: "x"}
	if err := f.Fold(&keyless); err != nil || keyless.Value != nil {
		t.Errorf("a tombstone without key became %v, %v", keyless.Value, err)
	}
}

// What is unfolded for a source's transform and written again is what the envelope's own writer gives.
func TestUnfoldedIsTheSame(t *testing.T) {
	t.Parallel()
	table, rows := nullable()
	table.Envelope = &record.Envelope{Connector: "mysql"}
	table.Columns[3].HasDefault, table.Columns[3].Default, table.Columns[3].Nullable = true, "5", true
	table.Columns[6].HasDefault, table.Columns[6].Default = true, "1.50"
	for _, schemas := range []string{"true", "false"} {
		for _, numeric := range []string{"BASE64", "NUMERIC"} {
			opts := map[string]string{"schemas.enable": schemas, "replace.null.with.default": "true", "decimal.format": numeric}
			e, err := NewEncoder(Config{Key: Debezium, Value: Debezium, KeyOptions: opts, ValueOptions: opts})
			if err != nil {
				t.Fatal(err)
			}
			u := NewUnfolder()
			for _, row := range rows {
				row[18] = record.Bytes([]byte{0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0})
				c := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row}
				s, err := u.Value("p.shop.t", c)
				if err != nil {
					t.Fatal(err)
				}
				want, _, _ := e.Value(nil, "p.shop.t", c)
				got, _, err := e.Value(nil, "p.shop.t", s)
				if err != nil {
					t.Fatal(err)
				}
				if diff := cmp.Diff(timeless(want), timeless(got)); diff != "" {
					t.Fatalf("schemas %s, %s (-want +got):\n%s", schemas, numeric, diff)
				}
				k, err := u.Key("p.shop.t", &record.KeyRow{Table: table, Row: row})
				if err != nil {
					t.Fatal(err)
				}
				want, _, _ = e.Key(nil, "p.shop.t", &record.KeyRow{Table: table, Row: row})
				if got, _, _ = e.Key(nil, "p.shop.t", k); string(got) != string(want) {
					t.Errorf("key %s, want %s", got, want)
				}
			}
		}
	}
}

// timeless is an envelope without the time at which it was written.
func timeless(b []byte) any {
	var v map[string]any
	if err := json.Unmarshal(b, &v); err != nil {
		return string(b)
	}
	m := v
	if p, ok := v["payload"].(map[string]any); ok {
		m = p
	}
	for _, k := range []string{"ts_ms", "ts_us", "ts_ns"} {
		delete(m, k)
	}
	return v
}

// A decimal is the same number however many digits of its fraction are written: Oracle leaves out zeros at the end, a function writes 5. What the column can't hold is an error.
func TestDecimalsOfOtherWriters(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{column("id", "int"), column("price", "decimal(10,2)"), column("long", "decimal(30,2)")}}
	event := func(text string) *record.ChangeEvent {
		return &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), record.Text([]byte(text)), record.Text([]byte(text))}}
	}
	for text, want := range map[string]string{"12.5": "12.50", "5": "5.00", "-0.5": "-0.50", "12.50": "12.50", "12.500": "12.50", "0": "0.00", "-7": "-7.00"} {
		v, err := NewUnfolder().Value("shop.t", event(text))
		if err != nil {
			t.Fatal(err)
		}
		r := record.Record{Topic: "shop.t", Value: v}
		if err := (&Folder{}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		for how, c := range map[string]*record.ChangeEvent{"Debezium's envelope": dbzRoundTrip(t, "true", event(text)), "transforms": r.Value.(*record.ChangeEvent)} {
			if a, b := string(c.After[1].B), string(c.After[2].B); a != want || b != want {
				t.Errorf("%s through %s is %s and %s, want %s", text, how, a, b, want)
			}
		}
	}
	for _, text := range []string{"1.005", "1e3", "1.2.3", "12345678901234567890123456789e9"} {
		if v, err := NewUnfolder().Value("shop.t", event(text)); err == nil {
			t.Errorf("%s became %v", text, v)
		}
	}
}

// Kafka Connect's converters for single values write a Debezium key as they do there: as a struct's text, or not at all.
func TestDebeziumKeysAsText(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{column("id", "int")}}
	for class, want := range map[string]string{"org.apache.kafka.connect.storage.StringConverter": "Struct{id=1}", "org.apache.kafka.connect.converters.LongConverter": ""} {
		e, err := NewEncoder(Config{Key: class, Value: Debezium, JSONConverter: Debezium})
		if err != nil {
			t.Fatal(err)
		}
		if got, _, err := e.Key(nil, "p.shop.t", &record.KeyRow{Table: table, Row: record.Row{record.Int(1)}}); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%s: %s, %v", class, got, err)
		}
	}
	e, err := NewEncoder(Config{Key: String, Value: Debezium})
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := e.Key(nil, "p.shop.t", &record.KeyRow{Table: table, Row: record.Row{record.Int(1)}}); err != nil || string(got) != `{"id":1}` {
		t.Errorf("of a class of our own: %s, %v", got, err)
	}
}
