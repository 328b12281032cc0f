package sqlsink

import (
	"errors"
	"maps"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/kafka"
)

// Each form of message that is read leads to the same rows on all three: what a source writes with a converter comes back from the bytes, makes its table, and fills it; with updates, a
// changed key, a delete and the tombstone behind it.
func TestFormats(t *testing.T) {
	table := &record.Table{Database: "d", Name: "orders", Key: []int{0}, Envelope: &record.Envelope{Connector: "mysql", Name: "p"}}
	for _, c := range [][2]string{
		{"id", "bigint"}, {"v", "varchar(20)"}, {"price", "decimal(12,2)"}, {"at", "datetime(6)"}, {"seen", "timestamp(3)"}, {"doc", "json"}, {"raw", "varbinary(8)"}, {"flag", "tinyint(1)"}, {"big", "bigint unsigned"},
	} {
		x := col(c[0], c[1])
		x.Nullable = c[0] != "id"
		table.Columns = append(table.Columns, x)
	}
	row := func(id int64, v string) record.Row {
		return record.Row{record.Int(id), text(v), text("19.99"), text("2024-02-29 10:11:12.000001"), record.Int(1700000000123000), text(`{"a": 1}`), record.Bytes([]byte{0, 255}), record.Int(1), record.Uint(1 << 62)}
	}
	events := []*record.ChangeEvent{
		{Op: record.OpRead, After: row(1, "a")},
		{Op: record.OpCreate, After: row(2, "b")},
		{Op: record.OpCreate, After: row(3, "c")},
		{Op: record.OpUpdate, Before: row(1, "a"), After: row(1, "a2")},
		{Op: record.OpDelete, Before: row(3, "c")},
		nil, // its tombstone
		// A changed key is a delete and a create.
		{Op: record.OpDelete, Before: row(2, "b")},
		nil,
		{Op: record.OpCreate, After: row(4, "b")},
	}
	keys := []int64{1, 2, 3, 1, 3, 3, 2, 2, 4}
	const topic = "p.d.orders"
	registry := testkit.Registry(t, "", "")
	exact := []string{"price = 19.99", "at = '2024-02-29 10:11:12.000001'", "big = 4611686018427387904", "flag = 1"}
	formats := map[string]struct {
		key, value string
		options    map[string]string
		want       []string // that hold for each row
	}{
		"canal-json":               {convert.JSON, convert.CanalJSON, nil, exact},
		"debezium-json, schemas":   {convert.Debezium, convert.Debezium, map[string]string{"schemas.enable": "true"}, exact},
		"debezium-json, no schema": {convert.Debezium, convert.Debezium, map[string]string{"schemas.enable": "false"}, nil},
		"avro":                     {convert.Avro, convert.Avro, map[string]string{"schema.registry.url": registry.URL}, exact},
		"protobuf":                 {convert.Protobuf, convert.Protobuf, map[string]string{"schema.registry.url": registry.URL}, nil}, // decimals are what is beneath them
		"plain rows":               {convert.JSON, convert.JSON, nil, []string{"big = 4611686018427387904"}},
	}
	read := map[string][]record.Record{}
	for name, c := range formats {
		conf := convert.Config{Key: c.key, Value: c.value, KeyOptions: maps.Clone(c.options), ValueOptions: c.options}
		enc, err := convert.NewEncoder(conf)
		if err != nil {
			t.Fatal(err)
		}
		dec, err := convert.NewDecoder(conf)
		if err != nil {
			t.Fatal(err)
		}
		fold := &convert.Folder{Rows: true}
		var records []record.Record
		for i, e := range events {
			m := kafka.Fetched{Topic: topic, Offset: int64(i)}
			var some bool
			if m.Key, some, err = enc.Key(nil, topic, &record.KeyRow{Table: table, Row: row(keys[i], "")}); err != nil || !some {
				t.Fatal(some, err)
			}
			if e != nil {
				e.Table = table
				if m.Value, some, err = enc.Value(nil, topic, e); err != nil {
					t.Fatal(err)
				}
				if !some {
					m.Value = nil
				}
			}
			if records, err = dec.Decode(records, m); err != nil {
				t.Fatal(err)
			}
		}
		for i := range records {
			if err := fold.Fold(&records[i]); err != nil {
				t.Fatal(err)
			}
		}
		read[name] = records
	}
	servers(t, func(t *testing.T, s server) {
		for name, c := range formats {
			t.Run(name, func(t *testing.T) {
				s.exec(t, "DROP TABLE IF EXISTS orders")
				k := s.sink(t, 1)
				if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: topic}}); err != nil {
					t.Fatal(err)
				}
				if err := k.Put(t.Context(), read[name]); err != nil {
					t.Fatal(err)
				}
				if err := k.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				if got := contents(t, s.db); got != "1=a2 4=b" {
					t.Errorf("the table holds %q", got)
				}
				for _, w := range c.want {
					if got := s.value(t, "SELECT COUNT(*) FROM orders WHERE "+w); got != "2" {
						t.Errorf("%s: holds for %s of 2 rows", w, got)
					}
				}
			})
		}
	})
}

// Rows of Canal's messages that ExtractNewRecordState unwraps in the sink go by tombstones, whose keys have the types of the rows: also those that JSON has not, and within one flush.
func TestCanalUnwrapped(t *testing.T) {
	conf := convert.Config{Key: convert.JSON, Value: convert.CanalJSON}
	enc, err := convert.NewEncoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	dec, err := convert.NewDecoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	unwrap, err := smt.New(map[string]string{"transforms": "u", "transforms.u.type": "ExtractNewRecordState"}, smt.Options{Unfold: convert.NewUnfolder(), Fold: (&convert.Folder{Rows: true}).Fold})
	if err != nil {
		t.Fatal(err)
	}
	read := func(table *record.Table, op record.Op, row record.Row, offset int64) record.Record {
		t.Helper()
		m := kafka.Fetched{Topic: "shop." + table.Name, Offset: offset}
		var errs [2]error
		m.Key, _, errs[0] = enc.Key(nil, m.Topic, &record.KeyRow{Table: table, Row: row})
		m.Value, _, errs[1] = enc.Value(nil, m.Topic, event(op, table, row...))
		list, err := dec.Decode(nil, m)
		if err := errors.Join(errs[0], errs[1], err); err != nil {
			t.Fatal(err)
		}
		if keep, err := unwrap.Apply(&list[0]); !keep || err != nil {
			t.Fatal(keep, err)
		}
		return list[0]
	}
	servers(t, func(t *testing.T, s server) {
		for name, c := range map[string]struct {
			decl string
			key  record.Datum
		}{
			"big": {"bigint unsigned", record.Uint(5)}, "raw": {"binary(16)", record.Bytes([]byte("\x00\xff23456789abcdef"))}, "day": {"date", text("2024-02-29")},
		} {
			table := tableOf(name, "id", c.decl, "v", "varchar(9)")
			row := record.Row{c.key, text("a")}
			k := s.sink(t, 1)
			if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: "shop." + name}}); err != nil {
				t.Fatal(err)
			}
			for offset, ops := range [][]record.Op{{record.OpCreate}, {record.OpDelete}, {record.OpCreate, record.OpDelete}} {
				var list []record.Record
				for i, op := range ops {
					list = append(list, read(table, op, row, int64(10*offset+i)))
				}
				if err := errors.Join(k.Put(t.Context(), list), k.Flush(t.Context())); err != nil {
					t.Fatal(err)
				}
				want := "0"
				if offset == 0 {
					want = "1"
				}
				if got := s.value(t, "SELECT COUNT(*) FROM "+name); got != want {
					t.Errorf("%s, after %v: %s rows, want %s", c.decl, ops, got, want)
				}
			}
		}
	})
}

// What only the schemas of Debezium's events say comes as what it was: a duration into a column of intervals, and a label that the schema does not list, since PostgreSQL got it later.
func TestDebeziumMeanings(t *testing.T) {
	field := func(name string, typ record.Type, meaning string, params ...[2]string) record.Field {
		return record.Field{Name: name, Schema: &record.Schema{Type: typ, Optional: name != "id", Name: meaning, Params: params}}
	}
	const span = "io.debezium.time.MicroDuration"
	id := field("id", record.TypeInt32, "")
	schema := &record.Schema{Type: record.TypeStruct, Fields: []record.Field{
		id, field("status", record.TypeString, "io.debezium.data.Enum", [2]string{"allowed", "new,paid"}), field("took", record.TypeInt64, span), field("back", record.TypeInt64, span),
		field("longest", record.TypeInt64, span), field("flags", record.TypeBytes, "io.debezium.data.Bits", [2]string{"length", "2147483647"}),
		field("whole", record.TypeBytes, "io.debezium.data.Bits", [2]string{"length", "2147483647"}), field("large", record.TypeBytes, "io.debezium.data.Bits", [2]string{"length", "80"}),
	}}
	r := record.Record{
		Topic: "jobs", Key: &record.Struct{Schema: &record.Schema{Type: record.TypeStruct, Fields: []record.Field{id}}, Values: []any{int64(1)}},
		Value: &record.Struct{Schema: schema, Values: []any{int64(1), "archived", int64(60_000_000), int64(-90_000_500_000), int64(3_000_000_000_000_000), []byte{5}, []byte{5}, []byte{5, 0, 0, 0, 0, 0, 0, 0, 0, 0}}},
	}
	if err := (&convert.Folder{Rows: true}).Fold(&r); err != nil {
		t.Fatal(err)
	}
	servers(t, func(t *testing.T, s server) {
		span, bits, large, want := "bigint", "varchar(80)", "bit(64)", "archived 60000000 -90000500000 3000000000000000 00000101 5 5"
		if s.kind == "postgres" {
			span, bits, large, want = "interval", "bit varying", "numeric", "archived 00:01:00 -25:00:00.5 833333:20:00 00000101 5 5"
		}
		s.exec(t, "CREATE TABLE jobs (id int PRIMARY KEY, status varchar(20), took "+span+", back "+span+", longest "+span+", flags "+bits+", whole bigint, large "+large+")")
		if err := put(t, s.sink(t, 1), r.Value.(*record.ChangeEvent)); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT concat_ws(' ', status, took, back, longest, flags, whole, large + 0) FROM jobs"); got != want {
			t.Errorf("the table holds %q, want %q", got, want)
		}
	})
}
