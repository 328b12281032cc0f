package node

import "testing"

func TestHeapGrowth(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		live uint64
		rate float64
		want int
	}{{20 * mb, mb, 50}, {0, 200 * mb, 150}, {128 * mb, 200 * mb, 100}, {1000 * mb, 200 * mb, 50}} {
		if got := heapGrowth(c.live, c.rate); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
