package snapshot

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

func TestMovedColumnsCountAsRenamed(t *testing.T) {
	columns := func(ids ...int) (list []connectors.ColumnDefinition) {
		for _, id := range ids {
			list = append(list, connectors.ColumnDefinition{ID: id, Name: fmt.Sprint("c", id)})
		}
		return list
	}
	for want, next := range map[string][]int{"map[]": {1, 3, 4}, "map[c2:[c3] c3:[c2]]": {1, 3, 2}} {
		f := cdc.Former{Columns: map[string][]string{}}
		addMovedColumns(&f, columns(1, 2, 3), columns(next...))
		if got := fmt.Sprint(f.Columns); got != want {
			t.Errorf("columns %v: got %s, want %s", next, got, want)
		}
	}
}
