package clickhousesink

import (
	"slices"
	"testing"
)

func TestDesignerRekeys(t *testing.T) {
	designer := &tableDesigner{cfg: parseConfig(t, tokens)}
	for at, wantLost := range map[int]bool{1: false, 2: true} {
		b := &blueprint{columns: []*plannedColumn{{name: "id", typ: "Int32"}, {name: "val", typ: "Nullable(Int32)"}}}
		b.key = b.columns[:1]
		src := shop("t", "id int", "val int", "added int")
		src.Key = []int{at}
		lost, err := designer.rekey(b, src)
		must(t, err)
		if name := src.Columns[at].Name; lost != wantLost || !slices.Equal(b.keySQL(), []string{quote(name)}) {
			t.Errorf("key %s: lost %t, ORDER BY %v", name, lost, b.keySQL())
		}
		if typ := b.column("id").typ; typ != "Nullable(Int32)" {
			t.Errorf("the former key has type %s", typ)
		}
	}
}
