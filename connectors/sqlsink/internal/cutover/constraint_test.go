package cutover

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestNarrowKeyFindsTheNarrowerEnd(t *testing.T) {
	for declared, want := range map[string]string{"smallint": "child int", "int(11)": "", "bigint": "parent bigint"} {
		parent := newCopy("parent", catalogColumn{name: "id", declared: "int"})
		child, key := newCopy("child", catalogColumn{name: "id", declared: declared}), []string{"id"}
		child.Definition.ForeignKeys = []connectors.ForeignKey{{Parent: "shop.parent", Columns: key, ParentColumns: key}}
		c, got := constraintMover{copies: copyList{parent, child}}, ""
		if table, _, wider := c.narrowKey(); table != nil {
			got = table.Name + " " + wider
		}
		if got != want {
			t.Errorf("a child of %s gives %q, want %q", declared, got, want)
		}
	}
}
