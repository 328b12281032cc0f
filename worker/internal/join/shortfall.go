package join

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// shortfallOfGroups turns the shortfall of a sum's input, or nil, into that of its results.
func shortfallOfGroups(tx Transaction, input *connectors.Shortfall) (*connectors.Shortfall, error) {
	if input == nil {
		return nil, nil
	}
	sizes, prefix := groupSizes{}, stateKey("g", "")
	for groups := tx.Scan(prefix, "", chunkRows); len(groups) > 0; {
		for _, group := range groups {
			var t struct{ Count int64 }
			if err := json.Unmarshal(group.Value, &t); err != nil {
				return nil, fmt.Errorf("cannot read the state: %w", err)
			}
			sizes[max(t.Count, 1)]++
		}
		groups = tx.Scan(prefix, groups[len(groups)-1].Key, chunkRows)
	}
	out := &connectors.Shortfall{RowsMax: map[string]int64{}}
	for sink, rows := range input.RowsMax {
		out.RowsMax[sink] = sizes.countEmptied(rows)
	}
	return out, nil
}

// groupSizes has the number of groups for each number of rows.
type groupSizes map[int64]int64

// countEmptied returns the most groups that the deletes of some rows can empty.
func (s groupSizes) countEmptied(rows int64) (groups int64) {
	for _, size := range slices.Sorted(maps.Keys(s)) {
		n := min(s[size], rows/size)
		groups, rows = groups+n, rows-n*size
	}
	return groups
}
