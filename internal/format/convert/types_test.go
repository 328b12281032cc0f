package convert_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	. "github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/kafka"
)

// postgresEvent returns an insert into a table of PostgreSQL. Each column is "name|type|value"; the first is the key.
func postgresEvent(t *testing.T, columns ...string) *record.ChangeEvent {
	t.Helper()
	c := &record.ChangeEvent{Op: record.OpCreate, Table: &record.Table{
		Catalog: "shop", Database: "public", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: "postgresql"},
	}}
	for _, text := range columns {
		part := strings.Split(text, "|")
		col := record.ParsePostgresType(part[1])
		col.Name, col.Nullable = part[0], true
		d, err := record.PostgresDatum(&col, []byte(part[2]), func(n int) []byte { return make([]byte, n) })
		if err != nil {
			t.Fatal(err)
		}
		c.Table.Columns, c.After = append(c.Table.Columns, col), append(c.After, d)
	}
	return c
}

// message returns the source's message for an event, after its transforms.
func message(t *testing.T, conf Config, transforms map[string]string, c *record.ChangeEvent) kafka.Fetched {
	t.Helper()
	e, err := NewEncoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	r := record.Record{Topic: "p.shop.t", Key: &record.KeyRow{Table: c.Table, Row: c.After}, Value: c}
	chain, err := smt.New(transforms, smt.Options{Source: true, Unfold: e.Unfolder(), NamesSchemas: e.NamesSchemas()})
	if err == nil && chain != nil {
		_, err = chain.Apply(&r)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := kafka.Fetched{Topic: r.Topic}
	if m.Key, _, err = e.Key(nil, r.Topic, r.Key); err != nil {
		t.Fatal(err)
	}
	if m.Value, _, err = e.Value(nil, r.Topic, r.Value); err != nil {
		t.Fatal(err)
	}
	return m
}

// received returns the event that a sink of tables gets for a message.
func received(t *testing.T, conf Config, m kafka.Fetched) *record.ChangeEvent {
	t.Helper()
	d, err := NewDecoder(conf)
	if err != nil {
		t.Fatal(err)
	}
	out, err := d.Decode(nil, m)
	if err == nil {
		err = (&Folder{Rows: true}).Fold(&out[0])
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, m.Value)
	}
	return out[0].Value.(*record.ChangeEvent)
}

// described returns "type value" for each column of a row.
func described(table *record.Table, row record.Row) map[string]string {
	out := map[string]string{}
	for i := range row {
		c := &table.Columns[i]
		text, _ := Shown(c, row[i])
		out[c.Name] = c.Type + " " + text
	}
	return out
}

func TestLogicalTypesOfFormatsWithSchemas(t *testing.T) {
	t.Parallel()
	const id = "c0ffee00-0000-4000-8000-000000000001"
	c := postgresEvent(t, "id|text|a", "paid|boolean|t", "price|numeric(10,2)|1.50", "any|numeric|0.125", "u|uuid|"+id,
		"at|timestamp with time zone|2024-02-29 10:11:12.000001+00", "day|date|2024-02-29",
		"wall|timestamp without time zone|2024-02-29 10:11:12.000001", "clock|time with time zone|10:00:00+01",
		"ints|integer[]|{1,2}", "prices|numeric(4,1)[]|{1.5}", "reals|real[]|{0.1,NaN}",
		`times|timestamp with time zone[]|{"2024-02-29 10:11:12+00"}`)
	want := map[string]string{
		"id": "longtext a", "paid": "boolean true", "price": "decimal(10,2) 1.50", "any": "numeric 0.125", "u": "uuid " + id,
		"at": InstantType + " 2024-02-29 10:11:12.000001", "day": "date 2024-02-29",
		"wall": "datetime(6) 2024-02-29 10:11:12.000001", "clock": "time(6) with time zone 09:00:00Z",
		"ints": "int[] [1,2]", "prices": "decimal(4,1)[] [1.5]", "reals": `float[] [0.1,"NaN"]`,
		"times": InstantType + `[] ["2024-02-29T10:11:12.000000Z"]`,
	}
	for _, converter := range []string{Debezium, Avro, JSONSchema, Protobuf} {
		options := map[string]string{"schemas.enable": "true"}
		if converter != Debezium {
			options = map[string]string{"schema.registry.url": testkit.Registry(t, "", "").URL}
		}
		if converter == Protobuf {
			options[ExactSchemas] = "true"
		}
		conf := Config{Key: converter, Value: converter, KeyOptions: options, ValueOptions: options}
		got := received(t, conf, message(t, conf, nil, c))
		if diff := cmp.Diff(want, described(got.Table, got.After)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", converter, diff)
		}
	}
}

func TestBooleanOfFormatsWithoutSchemas(t *testing.T) {
	t.Parallel()
	for _, converter := range []string{CanalJSON, Debezium, JSON} {
		conf := Config{Value: converter}
		got := received(t, conf, message(t, conf, nil, postgresEvent(t, "paid|boolean|t")))
		if got.Table.Columns[0].Family != record.FamilyBoolean || !got.After[0].Equal(record.Uint(1)) {
			t.Errorf("%s: %+v in %+v", converter, got.After[0], got.Table.Columns[0])
		}
	}
	// Canal repeats the word of MySQL's DDL, and such a column holds any tinyint.
	got := received(t, Config{}, kafka.Fetched{Value: []byte(
		`{"database":"d","table":"t","type":"INSERT","mysqlType":{"b":"boolean"},"data":[{"b":"2"}]}`)})
	if text := described(got.Table, got.After)["b"]; text != "tinyint(1) 2" {
		t.Error(text)
	}
}

func TestOnlyPostgresTextIsUnbounded(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, LargeValue} {
		for connector, want := range map[string]string{"postgresql": "pg_catalog.text", "mysql": "text"} {
			c := postgresEvent(t, "id|bigint|1", "body|text|"+strings.Repeat("x", size))
			c.Table.Envelope.Connector = connector
			m := message(t, Config{}, nil, c)
			got := received(t, Config{}, m).Table.Columns[1]
			if got.Type != want || got.Family != record.FamilyText || !strings.Contains(string(m.Value), `"body":"text"`) {
				t.Errorf("%s, %d bytes: %+v", connector, size, got)
			}
		}
	}
}

func TestLogicalTypesOfAvro(t *testing.T) {
	t.Parallel()
	r := testkit.Registry(t, "", "")
	conf := Config{Value: Avro, ValueOptions: map[string]string{"schema.registry.url": r.URL}}
	for typ, want := range map[string]string{
		`{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}`: "decimal(10,2) 0.65",
		`{"type":"string","logicalType":"uuid"}`:                            "uuid A",
	} {
		id := r.Put("prices", "AVRO", `{"type":"record","name":"R","fields":[{"name":"v","type":`+typ+`}]}`)
		c := received(t, conf, kafka.Fetched{Value: append(AppendID(nil, id), 2, 'A')})
		if got := described(c.Table, c.After)["v"]; got != want {
			t.Errorf("%s: %s, want %s", typ, got, want)
		}
	}
}

// transform returns the config of one transform from its settings.
func transform(settings ...string) map[string]string {
	out := map[string]string{"transforms": "t"}
	for _, s := range settings {
		k, v, _ := strings.Cut(s, "=")
		out["transforms.t."+k] = v
	}
	return out
}

// updates returns changes of rows of all types of MySQL, and of PostgreSQL's types that Debezium's forms distort.
func updates(t *testing.T) (out []*record.ChangeEvent) {
	t.Helper()
	table, rows := NullableTypes()
	table.Envelope = &record.Envelope{Connector: "mysql"}
	for i, row := range rows {
		before := slices.Clone(rows[(i+1)%len(rows)])
		before[0] = row[0]
		out = append(out, &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: before, After: row})
	}
	c := postgresEvent(t, "id|numeric(6,2)|1.50", "span|interval|P1M", "any|numeric|1.500", "end|date|infinity",
		"paid|boolean|t", "bits|bit varying|0010")
	c.Op, c.Before = record.OpUpdate, make(record.Row, len(c.After)) // the log has only the old key
	c.Before[0] = c.After[0]
	return append(out, c)
}

func TestCanalAfterTransforms(t *testing.T) {
	t.Parallel()
	const shard = "__dbz__physicalTableIdentifier"
	router := transform("type=io.debezium.transforms.ByLogicalTableRouter", "topic.regex=.*", "topic.replacement=all")
	stamp := transform("type=InsertField$Value", "static.field=origin", "static.value=eu")
	for _, c := range updates(t) {
		plain := received(t, Config{}, message(t, Config{}, nil, c))
		routed := received(t, Config{}, message(t, Config{}, router, c))
		m := message(t, Config{}, stamp, c)
		stamped := received(t, Config{}, m)
		if !strings.HasSuffix(string(m.Value), `,"origin":"eu"}`) {
			t.Errorf("the added field is missing: %s", m.Value)
		}
		if key := routed.Table.Key; len(key) != 2 || routed.Table.Columns[key[1]].Name != shard {
			t.Errorf("the key does not keep shards apart: %v", key)
		}
		for _, got := range []*record.ChangeEvent{routed, stamped} {
			for _, rows := range [][2]record.Row{{plain.Before, got.Before}, {plain.After, got.After}} {
				have := described(got.Table, rows[1])
				delete(have, shard)
				if diff := cmp.Diff(described(plain.Table, rows[0]), have); diff != "" {
					t.Errorf("(-without +with the transform):\n%s", diff)
				}
			}
		}
	}
}

func TestPlainRowsAfterTransforms(t *testing.T) {
	t.Parallel()
	unwrap := transform("type=io.debezium.transforms.ExtractNewRecordState")
	maps.Copy(unwrap, map[string]string{
		"transforms": "t,k", "transforms.k.type": "ValueToKey", "transforms.k.fields": "id",
	})
	for _, c := range updates(t) {
		plain := message(t, Config{Value: JSON}, nil, c)
		want := received(t, Config{}, plain)
		for _, converter := range []string{CanalJSON, JSON} {
			m := message(t, Config{Value: converter}, unwrap, c)
			got := received(t, Config{}, m)
			if string(m.Key) != string(plain.Key) {
				t.Errorf("%s: the key %s became %s", converter, plain.Key, m.Key)
			}
			a, b := described(want.Table, want.After), described(got.Table, got.After)
			for _, name := range []string{"b1", "f", "g", "j", "geo", "ts"} { // readable without a schema as they are
				delete(a, name)
				delete(b, name)
			}
			if diff := cmp.Diff(a, b); diff != "" {
				t.Errorf("%s (-without +with the transforms):\n%s", converter, diff)
			}
		}
	}
}

func TestSinkTransformsSeeTheTimeOfACanalMessage(t *testing.T) {
	t.Parallel()
	d, err := NewDecoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second message takes the fast path
		out, err := d.Decode(nil, kafka.Fetched{Value: []byte(
			`{"database":"d","table":"t","type":"INSERT","mysqlType":{"a":"int"},"data":[{"a":"1"}],"es":5,"ts":7}`)})
		if err != nil {
			t.Fatal(err)
		}
		v, err := NewUnfolder().Value("t", out[0].Value.(*record.ChangeEvent))
		if err != nil {
			t.Fatal(err)
		}
		if st := v.(*record.Struct); st.Values[st.Schema.Index("ts_ms")] != int64(7) {
			t.Errorf("ts_ms is not 7: %v", st.Values)
		}
	}
}

// A value that a transform has changed must not be restored.
func TestMaskedValuesStayMasked(t *testing.T) {
	t.Parallel()
	mask := transform("type=io.debezium.transforms.ExtractNewRecordState")
	maps.Copy(mask, map[string]string{
		"transforms": "t,m", "transforms.m.type": "MaskField$Value", "transforms.m.fields": "born,name",
	})
	c := postgresEvent(t, "id|integer|1", "born|date|1984-05-06", "name|text|Ada", "pay|numeric(6,2)|1.50")
	got := string(message(t, Config{}, mask, c).Value)
	if want := `{"id":1,"born":"1970-01-01","name":"","pay":"1.50"}`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
