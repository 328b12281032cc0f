package clickhousesink

import (
	"context"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/connectors/internal/follow"
)

var (
	_ follow.Marker      = (*task)(nil)
	_ follow.TableMarker = (*task)(nil)
)

// marksKept is the number of marks after which the sink deletes the older ones.
const marksKept = 1000

// ConfirmTarget lets a pipeline's worker check that the target has lost no writes.
func (t *task) ConfirmTarget(ctx context.Context, now bool) error {
	t.checkNotices(ctx) // an idle sink has no other occasion
	if err := t.formerViews.check(ctx, t, now); err != nil {
		t.tc.Logger.Debug("cannot check the views of current rows", "err", err)
	}
	return t.follower.ConfirmTarget(ctx, now)
}

// isMark selects the connector's marks. They are rows of the table of versions, because that table
// is already replicated where the server has replicas.
func (t *task) isMark() string { return "connector=" + literal(t.tc.Connector) + " AND kpartition=-1" }

// ReadMark implements follow.Marker.
func (t *task) ReadMark(ctx context.Context) (int64, error) {
	rows, err := t.db.readAll(ctx, t.versions.name, "SELECT toString(max(base)) FROM "+quote(t.versions.name)+" WHERE "+t.isMark(), 1)
	const unknownTable = 60
	switch {
	case hasCode(err, unknownTable), err == nil && len(rows) == 0:
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("cannot read table %s: %w", t.versions.name, err)
	}
	return strconv.ParseInt(rows[0][0], 10, 64)
}

// WriteMark implements follow.Marker.
func (t *task) WriteMark(ctx context.Context, mark int64) error {
	if mark == 1 {
		if err := t.versions.ensureTable(ctx); err != nil {
			return err
		}
	}
	_, err := t.db.query(ctx, fmt.Sprintf("INSERT INTO %s (connector,topic,kpartition,void,epoch,base) "+
		"VALUES (%s,'',-1,0,%d,%d)", quote(t.versions.name), literal(t.tc.Connector), t.tc.Epoch, mark))
	if err != nil {
		return fmt.Errorf("cannot write to table %s: %w", t.versions.name, err)
	}
	if mark%marksKept != 0 {
		return nil
	}
	trim := fmt.Sprintf("ALTER TABLE %s DELETE WHERE %s AND base<%d", quote(t.versions.name), t.isMark(), mark)
	if _, err := t.db.query(ctx, trim); err != nil {
		t.tc.Logger.Warn("cannot delete old marks; the sink tries again later", "table", t.versions.name, "err", err)
	}
	return nil
}

// ReadTableMarks implements follow.TableMarker. A table has the mark 1 while it has rows, because a
// delete only adds a version. With a TTL, replicas or another engine, it is enough that it exists.
func (t *task) ReadTableMarks(ctx context.Context, _ []string) (map[string]int64, error) {
	q := "SELECT name FROM system.tables WHERE database=currentDatabase()"
	if t.cfg.serverVersion >= tokens { // older servers may lack total_rows
		q += " AND (ifNull(total_rows, 1)>0 OR engine!='ReplacingMergeTree' OR engine_full LIKE '% TTL %')"
	}
	rows, err := t.db.query(ctx, q)
	marks := make(map[string]int64, len(rows))
	for _, r := range rows {
		marks[r[0]] = 1
	}
	return marks, err
}
