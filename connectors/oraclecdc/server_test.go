package oraclecdc

import (
	"context"
	"testing"
)

// A statement renames the key's column between any two queries.
func TestKeyFitsColumnsDuringRename(t *testing.T) {
	for renamedAt := range 4 {
		queries := 0
		name := func() string {
			if queries++; queries > renamedAt {
				return "NEW"
			}
			return "OLD"
		}
		tables, err := readConsistently(t.Context(),
			func(context.Context) (map[string][]string, error) { return map[string][]string{"S.T": {name()}}, nil },
			func(context.Context) ([]*catalogTable, error) {
				return []*catalogTable{{owner: "S", name: "T", columns: []catalogColumn{{name: name()}}}}, nil
			})
		if err != nil || tables[0].key[0] != tables[0].columns[0].name {
			t.Errorf("a rename after %d queries gives %+v, %v", renamedAt, tables, err)
		}
	}
}
