package join

import "testing"

func TestSmallestGroupsAreEmptiedFirst(t *testing.T) {
	t.Parallel()
	sizes := groupSizes{2: 3, 10: 2}
	for rows, want := range map[int64]int64{1: 0, 5: 2, 15: 3, 16: 4, 99: 5} {
		if got := sizes.countEmptied(rows); got != want {
			t.Errorf("%d rows empty %d groups, want %d", rows, got, want)
		}
	}
}
