package convert_test

import (
	"math"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	. "github.com/millrace/millrace/internal/format/convert"
)

func TestStreamSchemasKeepAddedAndUnsignedValues(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Envelope: &record.Envelope{Connector: "mysql"}}
	var want []string
	add := func(name, typ, declared string, added bool, older string) *record.Column {
		c := record.ParseMySQLType(typ)
		c.Name = name
		c.Default, c.HasDefault, c.Nullable, c.Added = declared, declared != "", declared != "", added
		table.Columns, want = append(table.Columns, c), append(want, older)
		return &table.Columns[len(want)-1]
	}
	add("id", "bigint unsigned", "", false, "")
	add("required", "int", "", true, "0")
	add("count", "bigint unsigned", "", true, "").Nullable = true
	add("note", "longtext", `"é"`, true, `"é"`)
	add("raw", "blob", "ab", true, "ab")
	add("later", "int", "7", false, "")
	add("zero", "date", "0000-00-00", true, "")
	add("changed", "decimal(5,2)", "7", true, "1.50").Filled = new(record.Text([]byte("1.5")))
	row := record.Row{record.Uint(math.MaxUint64), record.Int(1), record.Uint(math.MaxUint64)}
	for len(row) < len(want) {
		row = append(row, record.Null())
	}
	for _, converter := range []string{Debezium, Avro, JSONSchema, Protobuf} {
		options := map[string]string{"schemas.enable": "true"}
		if converter != Debezium {
			options = map[string]string{"schema.registry.url": testkit.Registry(t, "", "").URL}
		}
		c := Config{Value: converter, ValueOptions: options, ExactNames: true}
		event := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row}
		unwrap := transform("type=io.debezium.transforms.ExtractNewRecordState")
		for _, transforms := range []map[string]string{nil, unwrap} {
			got := received(t, c, message(t, c, transforms, event))
			for i := range want {
				if older, _ := got.Table.Columns[i].FilledWith(); older != want[i] {
					t.Errorf("%s: older rows get %s=%q, want %q", converter, table.Columns[i].Name, older, want[i])
				}
			}
			if !got.After[0].Equal(row[0]) || !got.After[2].Equal(row[2]) {
				t.Errorf("%s: id is %v, count is %v", converter, got.After[0], got.After[2])
			}
		}
	}
}

// A sink's transforms and a function's results write a decoded table as an envelope again.
func TestDecodedTablesKeepAddedValues(t *testing.T) {
	t.Parallel()
	c := postgresEvent(t, "id|integer|1", "paid|boolean|t", "any|numeric|0.125", "day|date|2024-02-29", "s|text|é",
		"u|uuid|c0ffee00-0000-4000-8000-000000000001", "at|timestamp with time zone|2024-02-29 10:11:12+00")
	for i := range c.After {
		c.Table.Columns[i].Added, c.Table.Columns[i].Filled = true, &c.After[i]
	}
	exact := Config{Value: Debezium, ValueOptions: map[string]string{"schemas.enable": "true"}, ExactNames: true}
	for _, envelope := range []*record.Envelope{nil, c.Table.Envelope} {
		first := received(t, Config{}, message(t, Config{}, nil, c))
		first.Table.Envelope = envelope
		second := received(t, exact, message(t, exact, nil, first))
		for i, want := range first.Table.Columns {
			if got, ok := second.Table.Columns[i].FilledWith(); !ok || got != want.Default {
				t.Errorf("envelope %v: older rows get %s=%q, want %q", envelope, want.Name, got, want.Default)
			}
		}
	}
}
