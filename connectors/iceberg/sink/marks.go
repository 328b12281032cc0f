package sink

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
)

var _ follow.TableMarker = (*task)(nil)

// markOf returns a table's mark, which grows with the offsets in its snapshots.
func (t *task) markOf(tbl *lake.Table) int64 {
	return tbl.Progress(func(mark connectors.TopicPartition) uint64 {
		if t.tc.VoidBelow == nil {
			return 0
		}
		mark.Topic, _, _ = strings.Cut(mark.Topic, "/")
		return t.tc.VoidBelow(mark)
	})
}

// ReadTableMarks implements follow.TableMarker. It asks the catalog, also for open tables.
func (t *task) ReadTableMarks(ctx context.Context, names []string) (map[string]int64, error) {
	marks, err := readStored(ctx, t, names, func(_ string, tbl *lake.Table) (int64, error) { return t.markOf(tbl), nil })
	return marks, renewLogin(err)
}

// noteMarks notes the marks of tables after their commits.
func (t *task) noteMarks(ctx context.Context, committed []*target) error {
	marks := map[string]int64{}
	for _, tgt := range committed {
		marks[tgt.name] = t.markOf(tgt.Table)
	}
	return t.follower.NoteTableMarks(ctx, marks)
}
