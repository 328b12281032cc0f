package convert_test

import (
	"math"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	. "github.com/millrace/millrace/internal/convert"
	"github.com/millrace/millrace/internal/dev/testkit"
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
	add("note", "longtext", `"é"`, true, `"é"`)
	add("raw", "blob", "ab", true, "ab")
	add("later", "int", "7", false, "")
	add("zero", "date", "0000-00-00", true, "")
	add("changed", "decimal(5,2)", "7", true, "1.50").Filled = new(record.Text([]byte("1.5")))
	row := record.Row{record.Uint(math.MaxUint64), record.Int(1)}
	for len(row) < len(want) {
		row = append(row, record.Null())
	}
	for _, converter := range []string{Debezium, Avro, JSONSchema} {
		options := map[string]string{"schemas.enable": "true"}
		if converter != Debezium {
			options = map[string]string{"schema.registry.url": testkit.Registry(t, "", "").URL}
		}
		c := Config{Value: converter, ValueOptions: options, ExactNames: true}
		got := received(t, c, message(t, c, nil, &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row}))
		for i := range want {
			if older, _ := got.Table.Columns[i].FilledWith(); older != want[i] {
				t.Errorf("%s: older rows get %s=%q, want %q", converter, table.Columns[i].Name, older, want[i])
			}
		}
		if !got.After[0].Equal(row[0]) {
			t.Errorf("%s: id is %v", converter, got.After[0])
		}
	}
}
