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
func (s storedTables) markOf(tbl *lake.Table) int64 {
	return tbl.Progress(func(mark connectors.TopicPartition) uint64 {
		if s.tc.VoidBelow == nil {
			return 0
		}
		mark.Topic, _, _ = strings.Cut(mark.Topic, "/")
		return s.tc.VoidBelow(mark)
	})
}

// ReadTableMarks implements follow.TableMarker. It asks the catalog, also for open tables.
func (s storedTables) ReadTableMarks(ctx context.Context, names []string) (map[string]int64, error) {
	marks, err := readStored(ctx, s, names, func(_ string, tbl *lake.Table) (int64, error) {
		return s.markOf(tbl), nil
	})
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
