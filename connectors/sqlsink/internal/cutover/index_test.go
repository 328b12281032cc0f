package cutover

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestIndexOfLongTextInMySQL(t *testing.T) {
	m, table := indexMover{Databases: postgresToMySQL}, newCopy("t", catalogColumn{name: "a", declared: "longtext"})
	for unique, fallback := range map[bool]string{false: "(`a`(191))", true: "((SHA2(`a`, 256)))"} {
		got := m.indexBodies(table, connectors.Index{Unique: unique, Columns: []string{"a"}})
		if !slices.Equal(got, []string{"(`a`)", fallback}) {
			t.Errorf("unique %t gives %q", unique, got)
		}
	}
}
