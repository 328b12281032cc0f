package clickhousesink

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// deliver writes one message of the JSON converter, and tries once more if the sink asks for it.
func deliver(t *testing.T, s *task, f *convert.Folder, topic string, offset int, value string) error {
	t.Helper()
	options := map[string]string{"schemas.enable": fmt.Sprint(strings.Contains(value, `"payload"`))}
	dec, err := convert.NewDecoder(convert.Config{Key: convert.JSON, Value: convert.JSON, ValueOptions: options})
	must(t, err)
	m := kafka.Fetched{Topic: topic, Offset: int64(offset)}
	if value != "" {
		m.Value = []byte(value)
	}
	records, err := dec.Decode(nil, m)
	must(t, err)
	must(t, f.Fold(&records[0]))
	for range 2 {
		if err = s.Put(t.Context(), records); err == nil {
			err = s.Flush(t.Context())
		}
		if !connectors.IsRetriable(err) {
			break
		}
	}
	return err
}

// TestPeerValues writes a field into each kind of column that ClickHouse's own sink tests. The
// column must equal what the server makes of a literal.
func TestPeerValues(t *testing.T) {
	const (
		str     = `"type":"string"`
		decimal = `"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}`
		moment  = `"type":"int64","name":"org.apache.kafka.connect.data.Timestamp"`
		day     = `"type":"int32","name":"org.apache.kafka.connect.data.Date"`
	)
	array := func(items string) string { return `"type":"array","items":{"optional":true,` + items + `}` }
	mapOf := func(keys, values string) string {
		return `"type":"map","keys":{` + keys + `},"values":{` + values + `}`
	}
	pair := `"type":"struct","fields":[{"field":"n",` + decimal + `},{"field":"at",` + moment + `}]`
	cases := []struct {
		// since is the first version that is tried. An empty schema: plain JSON. A literal "!": an error
		// of the record.
		since                       int
		typ, schema, value, literal string
	}{
		{0, "Array(Nullable(String))", "", `["a",null,"null",""]`, "['a',NULL,'null','']"},
		{0, "Array(Array(String))", "", `[["a'"],[]]`, `[['a\''],[]]`},
		{0, "Array(Int32)", "", `null`, "[]"},
		{0, "Array(Int32)", "", `[1,null]`, "!"},
		{0, "Array(UInt8)", "", `[true,false]`, "[1,0]"},
		{0, "Array(String)", array(`"type":"bytes"`), `["AAE="]`, `['\x00\x01']`},
		{0, "Array(Date)", array(day), `[1]`, "['1970-01-02']"},
		{0, "Array(DateTime('UTC'))", "", `[86400]`, "['1970-01-02 00:00:00']"},
		{2300, "Array(DateTime64(3,'UTC'))", array(moment), `[1001]`, "['1970-01-01 00:00:01.001']"},
		{2300, "Array(DateTime64(3,'UTC'))", array(`"type":"int64"`), `[1001]`, "['1970-01-01 00:00:01.001']"},
		{2300, "Array(Nullable(Decimal(9,2)))", array(decimal), `["MDk=",null]`, "[123.45,NULL]"},
		{2300, "Array(LowCardinality(Nullable(String)))", "", `["a",null]`, "['a',NULL]"},
		{2300, "Map(String,Int64)", "", `{"a":9007199254740993}`, "{'a':9007199254740993}"},
		{2300, "Map(String,String)", "", `{"a'":"x\\ \"é\"\n"}`, `{'a\'':'x\\ "é"\n'}`},
		{2300, "Map(String,Nullable(String))", "", `{"a":null}`, "{'a':NULL}"},
		{2300, "Map(String,String)", "", `{}`, "{}"},
		{2300, "Map(String,String)", "", `null`, "{}"},
		{2300, "Map(String,String)", "", `"{'a':'b'}"`, "{'a':'b'}"},
		{2300, "Map(String,UInt8)", "", `{"a":256}`, "!"},
		{2300, "Map(String,UInt8)", "", `"{'a':1"`, "!"},
		{2300, "Map(String,UInt8)", "", `[1]`, "!"},
		{2300, "Map(Int32,String)", "", `{"1":"a"}`, "{1:'a'}"},
		{2300, "Map(String,Decimal(9,2))", mapOf(str, decimal), `{"a":"MDk="}`, "{'a':123.45}"},
		{2300, "Map(LowCardinality(String),Array(String))", "", `{"a":["b"]}`, "{'a':['b']}"},
		{2300, "Map(String,Map(String,Int8))", "", `{"a":{"b":1}}`, "{'a':{'b':1}}"},
		{2300, "Tuple(b String, a Nullable(Int8))", "", `{"a":null,"b":"x"}`, "('x',NULL)"},
		{2300, "Tuple(b String, a Nullable(Int8))", "", `{"b":"x"}`, "('x',NULL)"},
		{2300, "Tuple(b String, a Int8)", "", `{"b":"x"}`, "!"},
		{2300, "Tuple(b String)", "", `{"b":"x","c":1}`, "!"},
		{0, "Tuple(String, Int8)", "", `["x",1]`, "('x',1)"},
		{2300, "Tuple(`a, b` Tuple(c Map(String,Int8)))", "", `{"a, b":{"c":{"d":1}}}`, "tuple(tuple(map('d',1)))"},
		{
			2300, "Tuple(at DateTime64(6,'UTC'), n Decimal(9,2))", pair, `{"n":"MDk=","at":1001}`,
			"('1970-01-01 00:00:01.001',123.45)",
		},
		{2300, "Array(Tuple(a Int8, b String))", "", `[{"a":1,"b":"x"}]`, "[(1,'x')]"},
		{2300, "Array(Map(String,Int8))", "", `[{"a":1},{}]`, "[{'a':1},{}]"},
		{2300, "Point", "", `[1.5,2]`, "(1.5,2)"},
		{2300, "SimpleAggregateFunction(max, Nullable(Int32))", "", `null`, "NULL"},
		{2300, "SimpleAggregateFunction(max, DateTime64(3,'UTC'))", moment, `1001`, "'1970-01-01 00:00:01.001'"},
		{2300, "SimpleAggregateFunction(sum, Int64)", "", `7`, "7"},
		{2500, "JSON", "", `{"a":{"b":"x\\y"}}`, `'{"a":{"b":"x\\\\y"}}'`},
		{2500, "JSON", str, `"{\"a\":1}"`, `'{"a":1}'`},
		{2500, "Nullable(JSON)", "", `null`, "NULL"},
		{2500, "Variant(String, Int32)", "", `7`, "7"},
		{2500, "Variant(String, Int32)", "", `"a"`, "'a'"},
		{2500, "Variant(String, Int32)", "", `null`, "!"},
		{0, `Enum8('a, b'=1, 'c=\'d'=2)`, "", `"c='d"`, `'c=\'d'`},
		{0, `Enum8('a\tb'=1)`, "", `"a\tb"`, `'a\tb'`},
		{0, "Enum8('a'=1, 'b'=2)", "", `2`, "'b'"},
		{0, "Enum8('a'=1)", "", `"z"`, "!"},
		{0, "FixedString(3)", "", `"ab"`, "'ab'"},
		{0, "FixedString(3)", "", `"abcd"`, "!"},
		{0, "String", "", `"🎁"`, "'🎁'"},
		{0, "String", "", `{"a":"b"}`, `'{"a":"b"}'`},
		{0, "UInt64", "", `18446744073709551615`, "18446744073709551615"},
		{0, "UInt8", "", `-1`, "!"},
		{0, "Int64", `"type":"boolean"`, `true`, "1"},
		{0, "Float64", `"type":"boolean"`, `true`, "1"},
		{0, "Float32", "", `1e300`, "!"},
		{0, "Nullable(Decimal(9,2))", decimal, `null`, "NULL"},
		{0, "Date", moment, `86400000`, "'1970-01-02'"},
		{0, "Date", `"type":"int32"`, `1`, "'1970-01-02'"},
		{0, "DateTime('UTC')", day, `1`, "'1970-01-02 00:00:00'"},
		{2300, "DateTime64(9,'UTC')", str, `"2024-05-01T12:00:00.123456789+02:00"`, "'2024-05-01 10:00:00.123456789'"},
		{2300, "DateTime64(3,'UTC')", "", `1714557600123`, "'2024-05-01 10:00:00.123'"},
		{0, "Int32 DEFAULT 7", "", `null`, "!"},
	}
	kitchens(t, func(t *testing.T, k kitchen) {
		s, f := k.sink(t, connectors.TaskContext{}, "connector.class", official), &convert.Folder{Rows: true}
		// All cases share one table, and those that fit share two messages: statements are slow.
		var columns, literals, schemas, plain, typed, refused []string
		var fitting []int
		names := "id"
		for i, c := range cases {
			if k.version < c.since {
				continue
			}
			name := fmt.Sprint("c", i)
			columns = append(columns, name+" "+c.typ)
			field := fmt.Sprintf(`"%s":%s`, name, c.value)
			switch {
			case c.literal == "!":
				refused = append(refused, field)
				continue
			case c.schema == "":
				plain = append(plain, field)
			default:
				typed = append(typed, field)
				schemas = append(schemas, fmt.Sprintf(`{"field":%q,"optional":true,%s}`, name, c.schema))
			}
			fitting, names, literals = append(fitting, i), names+","+name, append(literals, c.literal)
		}
		list := func(parts []string) string { return strings.Join(parts, ",") }
		k.rows(t, "CREATE TABLE x (id Int32,"+list(columns)+") ENGINE = Memory")
		k.rows(t, "INSERT INTO x ("+names+") VALUES (0,"+list(literals)+")")
		must(t, deliver(t, s, f, "x", 1, `{"id":1,`+list(plain)+`}`))
		must(t, deliver(t, s, f, "x", 2, `{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"},`+
			list(schemas)+`]},"payload":{"id":2,`+list(typed)+`}}`))
		rows := k.rows(t, "SELECT "+names+" FROM x ORDER BY id")
		for at, i := range fitting {
			c, row := cases[i], rows[1]
			if c.schema != "" {
				row = rows[2]
			}
			if got, want := strings.Split(row, "\t")[at+1], strings.Split(rows[0], "\t")[at+1]; got != want {
				t.Errorf("%s into %s: %s, want %s", c.value, c.typ, got, want)
			}
		}
		for i, field := range refused {
			if err := deliver(t, s, f, "x", 3+i, "{"+field+"}"); connectors.Blamed(err) == nil {
				t.Errorf("%s: %v, want an error of the record", field, err)
			}
		}
	})
}

// TestPeerTables writes into the kinds of tables that ClickHouse's own sink tests, with its class
// name.
func TestPeerTables(t *testing.T) {
	const engine = ") ENGINE = MergeTree ORDER BY id"
	cases := []struct {
		since int
		name  string
		// steps are statements and messages. The last one is a query. @ is the table.
		steps []string
		want  string
	}{
		{0, "defaults", []string{
			"CREATE TABLE @ (id Int32, v Int32 DEFAULT id+6, w String" + engine, `{"id":1}`, "", `{"id":2,"v":0}`,
			"SELECT v, w FROM @ ORDER BY id",
		}, "7\t;0\t"},
		{0, "computed", []string{
			"CREATE TABLE @ (id Int32, m Int32 MATERIALIZED id+1, a Int32 ALIAS id+2" + engine, `{"id":1,"m":0,"a":0}`,
			"SELECT m, a FROM @",
		}, "2\t3"},
		{2300, "ephemeral", []string{
			"CREATE TABLE @ (id Int32, e String EPHEMERAL, v String DEFAULT upper(e)" + engine, `{"id":1,"e":"a"}`,
			"SELECT v FROM @",
		}, "A"},
		{0, "nested", []string{
			"CREATE TABLE @ (id Int32, n Nested(a Int8, b String)" + engine, `{"id":1,"n.a":[1],"n.b":["x"]}`,
			"SELECT n.a, n.b FROM @",
		}, "[1]\t['x']"},
		{2300, "nested, not flattened", []string{
			"CREATE TABLE @ (id Int32, n Nested(a Int8, b String)" + engine + " SETTINGS flatten_nested=0",
			`{"id":1,"n":[{"a":1,"b":"x"}]}`, "SELECT n FROM @",
		}, "[(1,'x')]"},
		{0, "a-b.c d`e", []string{"CREATE TABLE @ (id Int32" + engine, `{"id":1}`, "SELECT id FROM @"}, "1"},
		{0, "source", []string{
			"CREATE TABLE @ (id Int32) ENGINE = Null",
			"CREATE MATERIALIZED VIEW doubled ENGINE = Memory AS SELECT id*2 AS v FROM source", `{"id":1}`,
			"SELECT v FROM doubled",
		}, "2"},
		{0, "column before field", []string{
			"CREATE TABLE @ (id Int32" + engine, `{"id":1}`, "ALTER TABLE @ ADD COLUMN v Int32 DEFAULT 7", `{"id":2}`,
			`{"id":3,"v":3}`, "SELECT v FROM @ ORDER BY id",
		}, "7;7;3"},
		{0, "field before column", []string{
			"CREATE TABLE @ (id Int32" + engine, `{"id":1,"v":1}`, "ALTER TABLE @ ADD COLUMN v Int32", `{"id":2,"v":2}`,
			"SELECT v FROM @ ORDER BY id",
		}, "0;2"},
		{0, "column dropped", []string{
			"CREATE TABLE @ (id Int32, v Int32" + engine, `{"id":1,"v":1}`, "ALTER TABLE @ DROP COLUMN v", `{"id":2,"v":2}`,
			"SELECT id FROM @ ORDER BY id",
		}, "1;2"},
		{0, "column widened", []string{
			"CREATE TABLE @ (id Int32, v Int8" + engine, `{"id":1,"v":1}`, "ALTER TABLE @ MODIFY COLUMN v Int32",
			`{"id":2,"v":300}`, "SELECT v FROM @ ORDER BY id",
		}, "1;300"},
		{2300, "column of another type", []string{
			"CREATE TABLE @ (id Int32, v Decimal(9,2)" + engine, `{"id":1,"v":1}`, "ALTER TABLE @ MODIFY COLUMN v String",
			`{"id":2,"v":2}`, "SELECT v FROM @ ORDER BY id",
		}, "1;2"},
	}
	kitchens(t, func(t *testing.T, k kitchen) {
		for _, c := range cases {
			if k.version < c.since {
				continue
			}
			t.Run(c.name, func(t *testing.T) {
				s, f := k.sink(t, connectors.TaskContext{}, "connector.class", official), &convert.Folder{Rows: true}
				var got []string
				for i, step := range c.steps {
					if step == "" || step[0] == '{' {
						must(t, deliver(t, s, f, c.name, i, step))
						s.current.catalog.targets[c.name].seen = time.Time{} // time passes
					} else {
						got = k.rows(t, strings.ReplaceAll(step, "@", quote(c.name)))
					}
				}
				if want := strings.Split(c.want, ";"); !slices.Equal(got, want) {
					t.Errorf("%q, want %q", got, want)
				}
			})
		}
	})
}
