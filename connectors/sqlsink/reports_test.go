package sqlsink

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
)

// What users of other sinks have reported as broken: values that their targets refused, or that
// came out as others. Each case is a field of a struct with its schema, and the column that it goes
// to.
func TestReportedValues(t *testing.T) {
	of := func(typ record.Type, name string, params ...[2]string) *record.Schema {
		return &record.Schema{Type: typ, Name: name, Optional: true, Params: params}
	}
	array := func(items *record.Schema) *record.Schema {
		return &record.Schema{Type: record.TypeArray, Items: items, Optional: true}
	}
	defaulted := of(record.TypeString, "")
	defaulted.Default = "x"
	inner := &record.Struct{
		Schema: &record.Schema{
			Type:   record.TypeStruct,
			Fields: []record.Field{{Name: "city", Schema: of(record.TypeString, "")}},
		},
		Values: []any{`Köln "K"`},
	}
	decimal := of(record.TypeBytes, record.LogicalDecimal, [2]string{"scale", "2"})
	for _, c := range []struct {
		name            string
		schema          *record.Schema
		value           any
		postgres, mysql string // the columns' types; empty: not tried there
		want            string
	}{
		{"an array of numbers", array(of(record.TypeInt32, "")), []any{int64(1), nil, int64(3)}, "int[]", "", "{1,NULL,3}"},
		{
			"an array of decimals", array(decimal),
			[]any{[]byte{0x30, 0x39}, []byte{0xff}},
			"numeric(8,2)[]", "",
			"{123.45,-0.01}",
		},
		{"an array of days", array(of(record.TypeInt32, record.LogicalDate)), []any{int64(19782), int64(0)}, "date[]", "", "{2024-02-29,1970-01-01}"},
		{
			"an array of times", array(of(record.TypeInt64, "io.debezium.time.MicroTimestamp")),
			[]any{int64(1)},
			"timestamp[]", "", `{"1970-01-01 00:00:00.000001"}`,
		},
		{
			"an array of texts", array(of(record.TypeString, "")),
			[]any{`a "b"`, `c,d\`, "NULL", nil},
			"text[]", "",
			`{"a \"b\"","c,d\\","NULL",NULL}`,
		},
		{
			"an array of UUIDs", array(of(record.TypeString, "io.debezium.data.Uuid")),
			[]any{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"},
			"uuid[]", "", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}",
		},
		{"an array of decimals as JSON", array(decimal), []any{[]byte{0x30, 0x39}}, "json", "json", "[123.45]"},
		{"JSON as text", of(record.TypeString, "io.debezium.data.Json"), `{"a":"é"}`, "jsonb", "json", `{"a":"é"}`},
		{"JSON as bytes", of(record.TypeBytes, ""), []byte(`{"a":"é"}`), "jsonb", "json", `{"a":"é"}`},
		{"the largest float", of(record.TypeFloat, ""), float64(math.MaxFloat32), "", "float", "3.40282e38"},
		{"a struct within the row", inner.Schema, inner, "json", "json", `{"city":"Köln \"K\""}`},
		{"null where the schema has a default", defaulted, nil, "text", "varchar(9)", "NULL"},
		{
			"text into a UUID", of(record.TypeString, ""), "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "uuid", "char(36)",
			"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
		},
		{"text into an enum", of(record.TypeString, ""), "b", "mood", "enum('a','b')", "b"},
		{"text into an address", of(record.TypeString, ""), "10.0.0.1", "inet", "", "10.0.0.1/32"},
		{
			"lexemes with blanks and apostrophes", of(record.TypeString, "io.debezium.data.Tsvector"),
			`'it''s' 'new york':2`, "tsvector", "", `'it''s' 'new york':2`,
		},
		{"a boolean", of(record.TypeBoolean, ""), true, "boolean", "tinyint(1)", "1"},
		{"a boolean into a bit", of(record.TypeBoolean, ""), true, "", "bit(1)", "\x01"},
		{"a small number into a boolean", of(record.TypeInt16, ""), int64(0), "boolean", "tinyint(1)", "0"},
		{"a day before the calendar's reform", of(record.TypeInt32, record.LogicalDate), int64(-354285), "date", "date", "1000-01-01"},
		{"a time before the calendar's reform", of(record.TypeInt64, record.LogicalTimestamp), int64(-30582511138000), "timestamp", "datetime", "1000-11-17 18:01:02"},
		{
			"infinity as a time with a zone", of(record.TypeString, "io.debezium.time.ZonedTimestamp"), "-infinity",
			"timestamptz", "", "-infinity",
		},
		{
			"a duration with a fraction", of(record.TypeInt64, "io.debezium.time.MicroDuration"), int64(3_723_000_001),
			"interval", "", "01:02:03.000001",
		},
		{"bytes", of(record.TypeBytes, ""), []byte{0, 255, 92}, "bytea", "", `\x00ff5c`},
		{
			"many bits", of(record.TypeBytes, "io.debezium.data.Bits", [2]string{"length", "12"}),
			[]byte{0x01, 0x08},
			"bit(12)", "", "100000000001",
		},
		{
			"a time of day", of(record.TypeInt64, "io.debezium.time.MicroTime"), int64(86_399_999_999), "time", "time(6)",
			"23:59:59.999999",
		},
		{"a name with other letters", of(record.TypeString, ""), "🎁 ' \\ \" ;--", "text", "varchar(20)", "🎁 ' \\ \" ;--"},
	} {
		t.Run(c.name, func(t *testing.T) {
			servers(t, func(t *testing.T, s server) {
				typ, show := c.mysql, "CONCAT(v,'')"
				if s.kind == "postgres" {
					typ, show = c.postgres, "v::text"
					s.exec(t, "CREATE TYPE mood AS ENUM ('a','b')")
				}
				if typ == "" {
					t.Skip("SKIP: this server has no such type")
				}
				s.exec(t, "CREATE TABLE x (id int PRIMARY KEY, v "+typ+")")
				id := &record.Schema{Type: record.TypeInt32}
				key := &record.Struct{
					Schema: &record.Schema{Type: record.TypeStruct, Fields: []record.Field{{Name: "id", Schema: id}}},
					Values: []any{int64(1)},
				}
				r := record.Record{Topic: "x", Key: key, Value: &record.Struct{
					Schema: &record.Schema{
						Type:   record.TypeStruct,
						Fields: []record.Field{{Name: "id", Schema: id}, {Name: "v", Schema: c.schema}},
					},
					Values: []any{int64(1), c.value},
				}}
				if err := (&convert.Folder{Rows: true}).Fold(&r); err != nil {
					t.Fatal(err)
				}
				if err := put(t, s.sink(t, 1), r.Value.(*record.ChangeEvent)); err != nil {
					t.Fatal(err)
				}
				got := s.value(t, "SELECT "+show+" FROM x")
				if s.kind == "postgres" && typ == "boolean" {
					got = map[string]string{"true": "1", "false": "0"}[got]
				}
				if blank := strings.NewReplacer(`": `, `":`, `, "`, `,"`); blank.Replace(got) != blank.Replace(c.want) {
					t.Errorf("%s, want %s", got, c.want)
				}
			})
		})
	}
}

// Records beside the rows, and configs that change, as others have stumbled over them.
func TestReportedRecords(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		f := &convert.Folder{Rows: true}
		fold := func(r record.Record) record.Record {
			t.Helper()
			r.Topic = "shop"
			if err := f.Fold(&r); err != nil {
				t.Fatal(err)
			}
			return r
		}
		write := func(k *task, list ...record.Record) error {
			for i := range list {
				list[i].Offset = int64(i)
			}
			if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: "shop"}}); err != nil {
				t.Fatal(err)
			}
			if err := k.Put(t.Context(), list); err != nil {
				return err
			}
			return k.Flush(t.Context())
		}
		// The topic of a source's statements, which a pattern of topics takes in, makes no table.
		history := fold(
			record.Record{
				Value: map[string]any{
					"source":       map[string]any{},
					"databaseName": "shop",
					"ddl":          "CREATE TABLE x (id int)",
					"tableChanges": []any{},
				},
			},
		)
		none := s.sink(t, 1, "connector.class", confluentClass, "auto.create", "true", "auto.evolve", "true")
		if err := write(none, history, fold(record.Record{Value: map[string]any{"v": "a"}})); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT COUNT(*) FROM shop"); got != "1" {
			t.Errorf("%s rows, want the one of the table", got)
		}
		// A table without a key gets the columns of pk.mode=kafka.
		kafka := s.sink(
			t, 2, "connector.class", confluentClass, "auto.create", "true", "auto.evolve", "true", KeyMode, "kafka",
		)
		if err := write(kafka, fold(record.Record{Value: map[string]any{"v": "b", "w": "c", "x": "d"}})); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT CONCAT(__connect_topic,__connect_offset,w,x) FROM shop WHERE v='b'"); got != "shop0cd" {
			t.Errorf("the row's place is %s", got)
		}
		// Rows of nothing but a key, twice; and a tombstone whose key is text for a column that is
		// none.
		typ := map[bool]string{true: "uuid", false: "char(36)"}[s.kind == "postgres"]
		s.exec(t, "DROP TABLE shop", "CREATE TABLE shop (a int, b "+typ+", PRIMARY KEY (a,b))")
		key := func(a int) map[string]any {
			return map[string]any{"a": int64(a), "b": fmt.Sprintf("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a%02d", a)}
		}
		keyed := s.sink(t, 3)
		for range 2 {
			if err := write(
				keyed, fold(record.Record{Key: key(1), Value: key(1)}),
				fold(record.Record{Key: key(2), Value: key(2)}), fold(record.Record{Key: key(1), Value: key(1)}),
				fold(record.Record{Key: key(2)}),
			); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.value(t, "SELECT CONCAT(COUNT(*),MIN(a)) FROM shop"); got != "11" {
			t.Errorf("keys: %s, want one row, 1", got)
		}
	})
}
