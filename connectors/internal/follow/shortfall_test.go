package follow

import "testing"

func TestKeptRowsDoNotHideTheNextShortfall(t *testing.T) {
	g := Guard{Kept: true}
	for _, lost := range []int64{85, 15} {
		g = g.withShortfall(lost, 100)
		if !g.SkipsDeletes || g.asks() {
			t.Errorf("after the loss of %d rows: got %+v, want that they stay without a question", lost, g)
		}
	}
}
