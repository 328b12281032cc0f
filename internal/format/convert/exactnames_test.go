package convert_test

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	. "github.com/millrace/millrace/internal/format/convert"
)

func TestExactNames(t *testing.T) {
	t.Parallel()
	c := postgresEvent(t, "订单|text|a", "客户|text|b", "_millrace_x61|text|c", "plain|text|d")
	for _, converter := range []string{Avro, Protobuf} {
		options := map[string]string{"schema.registry.url": testkit.Registry(t, "", "").URL}
		reader := Config{Key: converter, Value: converter, KeyOptions: options, ValueOptions: options}
		writer := reader
		writer.ExactNames = true
		got := received(t, reader, message(t, writer, nil, c))
		for i := range c.Table.Columns {
			if name := got.Table.Columns[i].Name; name != c.Table.Columns[i].Name || !got.After[i].Equal(c.After[i]) {
				t.Errorf("%s: column %d is %s=%s", converter, i, name, got.After[i].B)
			}
		}
	}
}
