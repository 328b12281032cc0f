package clickhousesink

import (
	"testing"

	"github.com/ClickHouse/ch-go/proto"
)

// The sink learns a column's type from the server. For these types, the library cannot create a
// column from the type's name, so buffer encodes the values itself.
func TestLibraryLacksColumns(t *testing.T) {
	for _, name := range []string{"FixedString(3)", "Map(String, Int64)", "Tuple(a Int32, b String)"} {
		typ := parseType(name)
		if typ.kind == kindOther {
			t.Errorf("the sink has no encoding of %s", name)
		}
		if new(proto.ColAuto).Infer(proto.ColumnType(typ.wire)) == nil {
			t.Errorf("the library now has %s: check whether its columns can replace buffer", name)
		}
	}
}
