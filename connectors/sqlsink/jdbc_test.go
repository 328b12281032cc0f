package sqlsink

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/format/convert"
)

// Configs of the JDBC sinks run as they are: their names, their defaults, and the keys that they take from the records.
func TestJDBCConfigs(t *testing.T) {
	row := func(key any, value map[string]any) record.Record { return record.Record{Key: key, Value: value} }
	gone := func(key any) record.Record { return record.Record{Key: key} }
	n := func(s string) json.Number { return json.Number(s) }
	typed := func(typ record.Type, v any) any {
		return &record.Typed{Schema: &record.Schema{Type: typ}, Value: v}
	}
	decimal := func(unscaled byte) any {
		return &record.Typed{Schema: &record.Schema{Type: record.TypeBytes, Name: record.LogicalDecimal, Params: [][2]string{{"scale", "0"}}}, Value: []byte{unscaled}}
	}
	byID := map[string]string{"pk.mode": "record_key", "pk.fields": "id", "insert.mode": "upsert", "delete.enabled": "true", "auto.create": "true"}
	for name, c := range map[string]struct {
		class, topic string
		config       map[string]string
		before       string // a statement that makes the table, where the config does not
		records      []record.Record
		query, want  string
	}{
		"Confluent, a bare key": {
			class: confluentClass, topic: "orders",
			config: map[string]string{"pk.mode": "record_key", "pk.fields": "id", "insert.mode": "upsert", "delete.enabled": "true", "auto.create": "true", "max.retries": "3", "dialect.name": ""},
			records: []record.Record{
				row(n("1"), map[string]any{"v": "a"}), row(n("2"), map[string]any{"v": "b"}), row(n("1"), map[string]any{"v": "c"}), gone(n("2")), row(n("3"), map[string]any{"v": "d"}),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(id),MAX(id),MIN(v),MAX(v)) FROM orders", want: "213cd",
		},
		"Confluent, keys of the long and Avro converters": {
			class: confluentClass, topic: "orders", config: byID,
			records: []record.Record{
				row(typed(record.TypeInt64, int64(1)), map[string]any{"id": n("1"), "v": "a"}), row(typed(record.TypeInt64, int64(2)), map[string]any{"id": n("2"), "v": "b"}), gone(typed(record.TypeInt64, int64(1))),
				row(decimal(3), map[string]any{"id": n("3"), "v": "c"}), gone(decimal(3)), row(typed(record.TypeString, "4"), map[string]any{"v": "d"}), gone(typed(record.TypeString, "4")),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(v)) FROM orders", want: "1b",
		},
		"Confluent, a key of more than pk.fields": {
			class: confluentClass, topic: "orders", config: byID,
			records: []record.Record{
				row(map[string]any{"id": n("1"), "shard": "s1"}, map[string]any{"v": "a"}), row(map[string]any{"id": n("2"), "shard": "s1"}, map[string]any{"v": "b"}), gone(map[string]any{"id": n("1"), "shard": "s1"}),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(id),MIN(v),(SELECT COUNT(*) FROM information_schema.columns WHERE table_name='orders' AND table_schema=TABLE_SCHEMA_NOW)) FROM orders", want: "12b2",
		},
		"a key that the row has a part of": {
			class: "sql", topic: "p.shop.orders",
			records: []record.Record{
				row(map[string]any{"id": n("5"), "tenant": n("1")}, map[string]any{"id": n("5"), "name": "a"}), row(map[string]any{"id": n("5"), "tenant": n("2")}, map[string]any{"id": n("5"), "name": "b"}),
				row(map[string]any{"id": n("5"), "tenant": n("3")}, map[string]any{"id": n("5"), "name": "c"}), gone(map[string]any{"id": n("5"), "tenant": n("1")}),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(tenant),MIN(name)) FROM orders", want: "22b",
		},
		"a key that history is not told apart by": {
			class: "sql", topic: "orders", config: map[string]string{"insert.mode": "insert"},
			records: []record.Record{row(map[string]any{"who": "x"}, map[string]any{"v": "a"}), row(map[string]any{"who": "x"}, map[string]any{"v": "b"})},
			query:   "SELECT CONCAT(COUNT(*),MIN(v)) FROM orders", want: "2a",
		},
		"Confluent, fields of the row": {
			class: confluentClass, topic: "orders",
			config: map[string]string{"pk.mode": "record_value", "pk.fields": "a,b", "insert.mode": "upsert", "auto.create": "true", "fields.whitelist": "v", "table.name.format": "kafka_${topic}"},
			records: []record.Record{
				row(nil, map[string]any{"a": n("1"), "b": n("1"), "v": "x", "w": "no"}), row(nil, map[string]any{"a": n("1"), "b": n("2"), "v": "y", "w": "no"}), row(nil, map[string]any{"a": n("1"), "b": n("1"), "v": "z", "w": "no"}),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(v),MAX(v),(SELECT COUNT(*) FROM information_schema.columns WHERE table_name='kafka_orders' AND table_schema=TABLE_SCHEMA_NOW)) FROM kafka_orders", want: "2yz3",
		},
		"Confluent, the records' places": {
			class: confluentClass, topic: "orders", config: map[string]string{"pk.mode": "kafka", "auto.create": "true"},
			records: []record.Record{row("k", map[string]any{"v": "x"}), row("k", map[string]any{"v": "x"})},
			query:   "SELECT CONCAT(COUNT(*),MIN(__connect_topic),MAX(__connect_offset)) FROM orders", want: "2orders1",
		},
		"Confluent, defaults": {
			class: confluentClass, topic: "orders", before: "CREATE TABLE orders (id int, v varchar(9))",
			records: []record.Record{row(map[string]any{"id": n("1")}, map[string]any{"id": n("1"), "v": "x"}), row(map[string]any{"id": n("1")}, map[string]any{"id": n("1"), "v": "y"}), gone(map[string]any{"id": n("1")})},
			query:   "SELECT CONCAT(COUNT(*),MIN(v),MAX(v)) FROM orders", want: "2xy",
		},
		"Debezium, columns of one topic": {
			class: debeziumClass, topic: "orders", config: map[string]string{
				"primary.key.mode":   "record_value",
				"primary.key.fields": "id", "insert.mode": "upsert", "schema.evolution": "basic",
				"field.exclude.list": "orders:secret,other:v", "hibernate.connection.isolation": "2",
			},
			records: []record.Record{row(nil, map[string]any{"id": n("1"), "v": "x", "secret": "s"})},
			query:   "SELECT CONCAT(MIN(v),(SELECT COUNT(*) FROM information_schema.columns WHERE table_name='orders' AND table_schema=TABLE_SCHEMA_NOW)) FROM orders", want: "x2",
		},
		"Debezium, an include list": {
			class: debeziumClass, topic: "orders", config: map[string]string{
				"primary.key.mode":   "record_key",
				"primary.key.fields": "id", "insert.mode": "upsert", "schema.evolution": "basic", "field.include.list": "v",
			},
			records: []record.Record{row(n("1"), map[string]any{"v": "x", "secret": "s"})},
			query:   "SELECT CONCAT(MIN(v),MIN(id),(SELECT COUNT(*) FROM information_schema.columns WHERE table_name='orders' AND table_schema=TABLE_SCHEMA_NOW)) FROM orders", want: "x12",
		},
		"Debezium": {
			class: debeziumClass, topic: "p.shop.orders",
			config: map[string]string{"primary.key.mode": "record_key", "insert.mode": "upsert", "delete.enabled": "true", "schema.evolution": "basic", "use.time.zone": "UTC", "connection.pool.max_size": "9"},
			records: []record.Record{
				row(map[string]any{"id": n("1")}, map[string]any{"op": "c", "before": nil, "after": map[string]any{"id": n("1"), "v": "x"}, "source": map[string]any{"db": "shop", "table": "orders"}}),
				row(map[string]any{"id": n("2")}, map[string]any{"op": "c", "before": nil, "after": map[string]any{"id": n("2"), "v": "y"}, "source": map[string]any{"db": "shop", "table": "orders"}}),
				row(map[string]any{"id": n("2")}, map[string]any{"op": "d", "before": map[string]any{"id": n("2"), "v": "y"}, "after": nil, "source": map[string]any{"db": "shop", "table": "orders"}}),
				gone(map[string]any{"id": n("2")}),
			},
			query: "SELECT CONCAT(COUNT(*),MIN(v)) FROM p_shop_orders", want: "1x",
		},
	} {
		t.Run(name, func(t *testing.T) {
			servers(t, func(t *testing.T, s server) {
				if c.before != "" {
					s.exec(t, c.before)
				}
				config := maps.Clone(c.config)
				if config == nil {
					config = map[string]string{}
				}
				config["connector.class"] = c.class
				var more []string
				for k, v := range config {
					more = append(more, k, v)
				}
				k := s.sink(t, 1, more...)
				if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: c.topic}}); err != nil {
					t.Fatal(err)
				}
				fold := &convert.Folder{Rows: true}
				var list []record.Record
				for i, r := range c.records {
					r.Topic, r.Offset = c.topic, int64(i)
					if r.Value != nil {
						r.Value = any(maps.Clone(r.Value.(map[string]any)))
					}
					if err := fold.Fold(&r); err != nil {
						t.Fatal(err)
					}
					list = append(list, r)
				}
				for i := range list {
					if err := k.Put(t.Context(), list[i:i+1]); err != nil {
						t.Fatal(err)
					}
					if err := k.Flush(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				schema := "DATABASE()"
				if s.kind == "postgres" {
					schema = "current_schema()"
				}
				if got := s.value(t, strings.ReplaceAll(c.query, "TABLE_SCHEMA_NOW", schema)); got != c.want {
					t.Errorf("%s, want %s", got, c.want)
				}
			})
		})
	}
	for _, c := range []struct{ key, value, says string }{
		{"db.timezone", "Asia/Tokyo", "UTC"},
		{"pk.mode", "magic", "record_key"},
		{"insert.mode", "upsert", "pk.mode"},
		{"timestamp.fields.list", "at", "TimestampConverter"},
	} {
		p, _ := connectors.Lookup(confluentClass)
		_, problems := p.Spec.Parse(map[string]string{URL: "mysql://h/d", c.key: c.value})
		if len(problems) != 1 || problems[0].Key != c.key || !strings.Contains(problems[0].Message, c.says) {
			t.Errorf("%s=%s: %v, want an error that says %s", c.key, c.value, problems, c.says)
		}
	}
}

// A row and the tombstone of its key are of one row also where they come together and say its key in other types, or in another order.
func TestRowAndTombstoneTogether(t *testing.T) {
	n := func(s string) json.Number { return json.Number(s) }
	servers(t, func(t *testing.T, s server) {
		for i, c := range []struct {
			config     []string
			key, value any
		}{
			{[]string{KeyMode, "record_key", KeyFields, "id"}, "5", map[string]any{"id": n("5"), "v": "a"}},
			{nil, map[string]any{"a": n("1"), "z": n("2")}, map[string]any{"v": "a", "z": n("2")}},
		} {
			topic := fmt.Sprint("t", i)
			k := s.sink(t, 1, c.config...)
			if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: topic}}); err != nil {
				t.Fatal(err)
			}
			fold := &convert.Folder{Rows: true}
			list := []record.Record{{Topic: topic, Key: c.key, Value: c.value}, {Topic: topic, Offset: 1, Key: c.key}}
			for i := range list {
				if err := fold.Fold(&list[i]); err != nil {
					t.Fatal(err)
				}
			}
			if err := errors.Join(k.Put(t.Context(), list), k.Flush(t.Context())); err != nil {
				t.Fatal(err)
			}
			if got := s.value(t, "SELECT COUNT(*) FROM "+topic); got != "0" {
				t.Errorf("%s of the row with the key %v is there", got, c.key)
			}
		}
	})
}

// Tombstones whose keys can't be the table's are no deletes that may be passed over, unless none is asked for, or the delete has come before them.
func TestTombstonesOfOtherKeys(t *testing.T) {
	t.Parallel()
	day := &record.Typed{Schema: &record.Schema{Type: record.TypeInt32, Name: record.LogicalDate}, Value: int64(1)}
	envelope := &record.ChangeEvent{Table: tableOf("t", "id", "int"), Op: record.OpDelete, Before: record.Row{record.Int(1)}}
	for _, c := range []struct {
		fields, deletes string
		before          *record.ChangeEvent
		key             any
		says            string
	}{
		{"id", "true", nil, day, "column id"},
		{"id", "true", nil, &record.Typed{Schema: &record.Schema{Type: record.TypeDouble}, Value: 1.5}, "column id"},
		{"a,b", "true", nil, "x", "pk.fields"},
		{"id", "false", nil, day, ""},
		{"id", "true", envelope, day, ""},
		{"id", "true", nil, nil, ""},
	} {
		v, problems := spec.Parse(map[string]string{URL: "mysql://h/d", KeyMode: "record_key", KeyFields: c.fields, DeleteEnabled: c.deletes})
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		k := newKeyer(v)
		if c.before != nil {
			if _, err := k.event(&record.Record{Topic: "t"}, c.before); err != nil {
				t.Fatal(err)
			}
		}
		if e, err := k.event(&record.Record{Topic: "t", Key: c.key}, nil); e != nil || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: %v, %v", c, e, err)
		}
	}
}

// Rows of one shape may have keys of different kinds, or none: each is judged by its own.
func TestBareKeysOfSeveralKinds(t *testing.T) {
	t.Parallel()
	v, problems := spec.Parse(map[string]string{URL: "mysql://h/d", KeyMode: "record_key", KeyFields: "id"})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	k := newKeyer(v)
	visit := &record.ChangeEvent{
		Table: tableOf("visits", "n", "int"),
		Op:    record.OpUpdate,
		After: record.Row{record.Int(1)},
	}
	visit.Table.Key = nil
	for _, c := range []struct {
		key any
		typ string // of the column id; empty: an error
	}{{"a", "varchar(255)"}, {nil, ""}, {int64(7), "bigint"}, {"b", "varchar(255)"}} {
		got, err := k.event(&record.Record{Topic: "visits", Key: c.key}, visit)
		switch {
		case c.typ == "" && (err == nil || !strings.Contains(err.Error(), "pk.fields")):
			t.Errorf("key %v: %v, want an error that names pk.fields", c.key, err)
		case c.typ != "" && (err != nil || len(got.After) != 2 || got.Table.Columns[1].Type != c.typ):
			t.Errorf("key %v: %+v, %v; want a column id, a %s", c.key, got, err, c.typ)
		}
	}
}

// Keys are one where the target takes them for one, and only there.
func TestKeyOf(t *testing.T) {
	t.Parallel()
	enum, plain := col("e", "enum('2','1')"), col("p", "bigint")
	key := func(c *record.Column, row ...record.Datum) string {
		keys := make([]sqldb.Field, len(row))
		for i := range keys {
			keys[i] = sqldb.Field{At: i, From: c}
		}
		return keyOf(keys, row)
	}
	one := []string{key(&plain, record.Int(5)), key(&plain, record.Uint(5)), key(&plain, text("5")), key(&plain, record.Bytes([]byte("5"))), key(&plain, record.Float64(5))}
	if len(slices.Compact(one)) != 1 {
		t.Errorf("one key has several forms: %q", one)
	}
	if a, b := key(&enum, record.Uint(2)), key(&plain, text("1")); a != b {
		t.Errorf("a member is %q by its index, %q by its name", a, b)
	}
	seen := map[string]int{}
	for i, k := range []string{
		one[0], key(&plain, text("05")), key(&plain, record.Int(-5)), key(&plain, record.Uint(math.MaxUint64)), key(&plain, record.Int(-1)), key(&plain, record.Null()), key(&plain, record.Datum{}), key(&plain, text("n")), key(&plain, text("a")),
		key(&plain, text("")), key(&plain, text("1"), text("23")), key(&plain, text("12"), text("3")), key(&plain, text("123")), key(&plain, record.Null(), text("1")), key(&plain, text("1"), record.Null()), key(&enum, record.Uint(1)),
	} {
		if at, ok := seen[k]; ok {
			t.Errorf("keys %d and %d are both %q", at, i, k)
		}
		seen[k] = i
	}
}
