package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors/internal/follow"
)

func TestSweeperRemovesTheCountedRows(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int", "shard int")
	b.add(src, 1, 7)
	b.add(src, 2, 8)
	sweeper, stale := b.editor.sweeper, follow.Stale{Column: "shard", Value: "7"}
	for _, want := range []int64{1, 0} {
		if found, err := sweeper.count(t.Context(), "t", stale, nil); found.Rows != want || err != nil {
			t.Errorf("%d stale rows, want %d: %v", found.Rows, want, err)
		}
		must(t, sweeper.sweep(t.Context(), "t", stale))
		b.expect("SELECT id FROM t FINAL WHERE NOT _deleted", "2")
	}
}
