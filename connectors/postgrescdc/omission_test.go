package postgrescdc

import (
	"math"
	"slices"
	"strconv"
	"testing"
)

func TestTransactionsThatMayLackALateTable(t *testing.T) {
	t.Parallel()
	const next = 1<<32 + 2 // the ids wrap around
	for name, c := range map[string]struct {
		published, isOurs   bool
		hadRows, publishing string
		wantAges            []int64
	}{
		"empty":                {false, true, "f", "", nil},
		"unpublished":          {false, true, "t", "", []int64{0, 1, 2, 3, 4}},
		"published by us":      {true, true, "t", "3", []int64{1, 2, 3, 4}},
		"published by its DBA": {true, false, "t", "3", []int64{3, 4}},
		"published at once":    {true, false, "t", "", nil},
	} {
		table := lateTable{surveyed: &surveyed{published: c.published}, isOurs: c.isOurs, until: math.MaxInt64}
		table.update([]string{strconv.FormatInt(next, 10), c.hadRows, "4", c.publishing})
		var ages []int64
		for age := range int64(7) {
			if table.mayLack(uint32(next-age), next) {
				ages = append(ages, age)
			}
		}
		if !slices.Equal(ages, c.wantAges) {
			t.Errorf("%s: the marked transactions have the ages %v, want %v", name, ages, c.wantAges)
		}
	}
}
