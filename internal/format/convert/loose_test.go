package convert

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

func eventOf(t *testing.T, d *Decoder, value string) *record.ChangeEvent {
	t.Helper()
	out, err := d.Decode(nil, kafka.Fetched{Topic: "t", Value: []byte(value)})
	if err != nil || len(out) != 1 {
		t.Fatalf("%d records, %v", len(out), err)
	}
	f := &Folder{Rows: true}
	if err := f.Fold(&out[0]); err != nil {
		t.Fatal(err)
	}
	return out[0].Value.(*record.ChangeEvent)
}

// A number of plain JSON keeps all of its digits: it is a double only where that has the same ones.
func TestNumbersOfPlainJSON(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]struct{ typ, least, text string }{
		"5":                              {"bigint", "", "5"},
		"3000000000":                     {"bigint", "int unsigned", "3000000000"},
		"-3000000000":                    {"bigint", "bigint", "-3000000000"},
		"18446744073709551615":           {"bigint unsigned", "bigint unsigned", "18446744073709551615"},
		"5.5":                            {"double", "decimal(2,1)", "5.5"},
		"5.0":                            {"double", "", "5"},
		"1e3":                            {"double", "", "1000"},
		"0.30000000000000004":            {"double", "decimal(2,1)", "0.30000000000000004"},
		"123456789012345.678901":         {"numeric", "decimal(21,6)", "123456789012345.678901"},
		"123456789012345678901234567890": {"numeric", "decimal(30,0)", "123456789012345678901234567890"},
		"1.50000000000000000000000001E2": {"numeric", "decimal(27,24)", "150.000000000000000000000001"},
	} {
		r := record.Record{Topic: "t", Value: map[string]any{"n": json.Number(in)}}
		if err := (&Folder{Rows: true}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		c := r.Value.(*record.ChangeEvent)
		text, _ := textOf(&c.Table.Columns[0], c.After[0])
		if got := c.Table.Columns[0]; got.Type != want.typ || got.Least != want.least || text != want.text {
			t.Errorf("%s: %s, at least %q, %s; want %v", in, got.Type, got.Least, text, want)
		}
	}
}

// Avro's own types of time mean what they say, also where the schema was not written by Kafka
// Connect.
func TestTimesOfAvro(t *testing.T) {
	t.Parallel()
	r := testkit.Registry(t, "", "")
	_, d := registryPair(t, Avro, r.URL)
	for typ, want := range map[string]string{
		`{"type":"long","logicalType":"timestamp-millis"}`:       instantMillisType + " 1970-01-01 00:00:00.030000",
		`{"type":"long","logicalType":"timestamp-micros"}`:       instantType + " 1970-01-01 00:00:00.000030",
		`{"type":"long","logicalType":"timestamp-nanos"}`:        "datetime(6) 1970-01-01 00:00:00.000000030",
		`{"type":"long","logicalType":"local-timestamp-micros"}`: "datetime(6) 1970-01-01 00:00:00.000030",
		`{"type":"long","logicalType":"time-micros"}`:            "time(6) 00:00:00.000030",
		`{"type":"int","logicalType":"date"}`:                    "date 1970-01-31",
		`{"type":"long"}`:                                        "bigint 30",
	} {
		id := r.Put("visits", "AVRO", `{"type":"record","name":"Visit","fields":[{"name":"at","type":`+typ+`}]}`)
		c := eventOf(t, d, string([]byte{0, 0, 0, 0, byte(id), 0x3c})) // 30
		text, _ := textOf(&c.Table.Columns[0], c.After[0])
		if got := c.Table.Columns[0].Type + " " + text; got != want {
			t.Errorf("%s: %s, want %s", typ, got, want)
		}
	}
}

// PostgreSQL's instants before our era are written as it writes them, and read in all forms in
// which they have been written.
func TestInstantsBeforeOurEra(t *testing.T) {
	t.Parallel()
	e, err := NewEncoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	at := record.ParsePostgresType("timestamp with time zone")
	at.Name = "at"
	us, err := record.ParsePostgresTime([]byte("0044-03-15 00:00:00 BC"))
	if err != nil {
		t.Fatal(err)
	}
	b, _, err := e.Value(
		nil,
		"t",
		&record.ChangeEvent{
			Op:    record.OpCreate,
			Table: &record.Table{Database: "d", Name: "t", Columns: []record.Column{at}},
			After: record.Row{record.Int(us)},
		},
	)
	if err != nil || !strings.Contains(string(b), `"0044-03-15 00:00:00.000000 BC"`) {
		t.Errorf("%s, %v", b, err)
	}
	d, err := NewDecoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		"0044-03-15 00:00:00.000000 BC", "-0043-03-15 00:00:00.000000",
		"-0043-03-15T00:00:00Z",
	} {
		c := eventOf(
			t,
			d,
			`{"data":[{"at":"`+text+`"}],"database":"d","table":"t","type":"INSERT","mysqlType":{"at":"timestamp with time zone"}}`,
		)
		if got := c.After[0].Int(); got != us {
			t.Errorf("%s: %d, want %d", text, got, us)
		}
	}
}

// What rows got for a column that was added to them goes with the messages, for the log has nothing
// else that says it.
func TestAddedColumns(t *testing.T) {
	t.Parallel()
	column := func(name, decl, def string, has, nullable bool) record.Column {
		c := declared(decl)
		c.Name, c.Default, c.HasDefault, c.Nullable, c.Added = name, def, has, nullable, true
		return c
	}
	id := declared("int")
	id.Name, id.Default, id.HasDefault = "id", "7", true
	// The default has changed since, and rows keep what they got.
	active, yes := record.ParsePostgresType("boolean"), record.Uint(1)
	active.Name, active.Default, active.HasDefault, active.Added, active.Filled = "active", "false", true, true, &yes
	tab := &record.Table{Database: "d", Name: "t", Key: []int{0}, Columns: []record.Column{
		id,
		column("coupon", "varchar(20)", "NONE", true, false),
		column("n", "int", "", false, false),
		column("none", "int", "", false, true),
		column("now", "datetime", record.DefaultNow, true, false),
		active,
	}}
	e, err := NewEncoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	d, err := NewDecoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time by the faster way
		b, _, err := e.Value(
			nil,
			"t",
			&record.ChangeEvent{
				Op:    record.OpCreate,
				Table: tab,
				After: record.Row{
					record.Int(1), record.Text([]byte("X")), record.Int(2), record.Null(), record.Null(),
					record.Uint(0),
				},
			},
		)
		if err != nil {
			t.Fatal(err)
		}
		var out []string
		for _, c := range eventOf(t, d, string(b)).Table.Columns {
			if c.Added {
				out = append(out, c.Name+"="+c.Default)
			}
		}
		if got := strings.Join(out, " "); got != "coupon=NONE n=0 active=1" {
			t.Errorf("%s\n%s", got, b)
		}
	}
}

// A function adds members to rows without telling their types, and makes floats of whole numbers.
func TestValuesWithoutType(t *testing.T) {
	t.Parallel()
	d, err := NewDecoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	const known = `,"database":"d","table":"t","type":"INSERT","mysqlType":{"id":"int","n":"bigint"},"pkNames":["id"]}`
	for data, want := range map[string]string{
		`{"id":"1","n":"2","size":"small"}`:    "id=int:1 n=bigint:2 size=longtext:small",
		`{"id":"1","n":"2","size":5}`:          "id=int:1 n=bigint:2 size=bigint:5",
		`{"id":"1","n":"2","size":5.25}`:       "id=int:1 n=bigint:2 size=double:5.25",
		`{"id":"1","n":"2","size":true}`:       "id=int:1 n=bigint:2 size=boolean:1",
		`{"id":"1","n":"2","size":{"w":1.10}}`: `id=int:1 n=bigint:2 size=json:{"w":1.10}`,
		`{"id":"1","n":"2","size":null}`:       "id=int:1 n=bigint:2 size=longtext:",
		`{"id":1.0,"n":2e3,"a":"x","b":"y"}`:   "id=int:1 n=bigint:2000 a=longtext:x b=longtext:y",
	} {
		c := eventOf(t, d, `{"data":[`+data+`]`+known)
		var out []string
		for i, col := range c.Table.Columns {
			text, _ := textOf(&col, c.After[i])
			out = append(out, col.Name+"="+col.Type+":"+text)
		}
		if got := strings.Join(out, " "); got != want {
			t.Errorf("%s: %s, want %s", data, got, want)
		}
	}
}
