package clickhousesink

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

var (
	_ connectors.TableFollower = (*task)(nil)
	_ follow.Target            = (*task)(nil)
	_ follow.Mover             = (*task)(nil)
)

// FollowTable implements connectors.TableFollower.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	t.event = sample
	defer func() { t.event = nil }()
	defer t.notices.check(ctx)
	t.notices.checkSoon() // the event may create the table for which a view waits
	return t.follower.FollowTable(ctx, e, sample)
}

// Inspect implements follow.Target. It also drops the working copies that a crash has left.
func (t *task) Inspect(ctx context.Context, table string) (follow.Copy, error) {
	tgt, err := t.catalog.reread(ctx, table)
	if err != nil || len(tgt.names) == 0 {
		return follow.Copy{}, err
	}
	b, err := t.catalog.blueprintOf(ctx, tgt)
	if err == nil && !b.designed {
		err = t.swapper.dropScratch(ctx, table)
	}
	if err != nil {
		return follow.Copy{}, err
	}
	hasRows, err := t.db.hasRows(ctx, table)
	return follow.Copy{Exists: true, HasRows: hasRows, Columns: tgt.names, Designed: b.designed}, err
}

// Ensure implements follow.Target.
func (t *task) Ensure(ctx context.Context, table string, c *record.ChangeEvent) error {
	tgt, err := t.catalog.target(ctx, table, c.Table, true)
	if err == nil {
		_, err = t.evolver.fit(ctx, tgt, c.Table)
	}
	return err
}

// DropTable implements follow.Target.
func (t *task) DropTable(ctx context.Context, table string) error {
	if err := t.current.drop(ctx, table); err != nil {
		return err
	}
	return t.db.run(ctx, "DROP TABLE IF EXISTS "+quote(table))
}

// RenameColumn implements follow.Target.
func (t *task) RenameColumn(ctx context.Context, table, from, to string) error {
	tgt, err := t.catalog.reread(ctx, table)
	if err != nil {
		return err
	}
	if at := tgt.find(from); at < 0 || t.cfg.serverVersion >= 2004 && !tgt.columns[at].fixed {
		return t.db.run(ctx, "ALTER TABLE "+quote(table)+" RENAME COLUMN "+quote(from)+" TO "+quote(to))
	}
	b, err := t.catalog.blueprintOf(ctx, tgt)
	if err != nil {
		return err
	}
	if b.designed {
		return unsuitable(fmt.Errorf("ClickHouse needs a new table for that, and the sink does not replace a table that it "+
			"has not designed: create the table again with the column %s", to))
	}
	b.column(from).name = to
	for i, x := range b.indexes {
		b.indexes[i] = x.renamed(from, to)
	}
	return t.rebuilder.rebuild(ctx, b)
}

// DropColumn implements follow.Target. It also drops the column's skip indexes, as PostgreSQL does.
func (t *task) DropColumn(ctx context.Context, table, column string) error {
	tgt, err := t.catalog.reread(ctx, table)
	if err != nil || !slices.Contains(tgt.names, column) {
		return err
	}
	b, err := t.catalog.blueprintOf(ctx, tgt)
	if err != nil {
		return err
	}
	var drops []string
	for _, x := range b.indexesOn(column) {
		drops = append(drops, "DROP INDEX "+x.name)
	}
	drops = append(drops, "DROP COLUMN "+quote(column))
	if err := t.db.run(ctx, "ALTER TABLE "+quote(table)+" "+strings.Join(drops, ", ")); err != nil {
		return err
	}
	return t.current.update(ctx, table)
}

// ReadMark implements follow.Marker.
func (t *task) ReadMark(ctx context.Context) (int64, error) {
	return t.marks.ReadMark(ctx)
}

// WriteMark implements follow.Marker.
func (t *task) WriteMark(ctx context.Context, mark int64) error {
	return t.marks.WriteMark(ctx, mark)
}

// ReadTableMarks implements follow.TableMarker.
func (t *task) ReadTableMarks(ctx context.Context, names []string) (map[string]int64, error) {
	return t.marks.ReadTableMarks(ctx, names)
}

// ReadOwners implements follow.Ledger.
func (t *task) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	return t.ledger.ReadOwners(ctx, names)
}

// WriteOwners implements follow.Ledger.
func (t *task) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	return t.ledger.WriteOwners(ctx, owners)
}

// HasTable implements follow.Ledger.
func (t *task) HasTable(ctx context.Context, table string) (bool, error) {
	return t.ledger.HasTable(ctx, table)
}

// ReadTypes implements follow.TypeReader.
func (t *task) ReadTypes(ctx context.Context, names []string) (map[string]map[string]string, error) {
	return t.catalog.readTypes(ctx, names)
}

// RenameTable implements follow.Target.
func (t *task) RenameTable(ctx context.Context, from, to string) error {
	return t.swapper.renameTable(ctx, from, to)
}

// Convert implements follow.Target.
func (t *task) Convert(ctx context.Context, table string, change follow.Conversion) (lost bool, err error) {
	return t.rebuilder.convert(ctx, table, change)
}

// Locate implements follow.Target.
func (t *task) Locate(ctx context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	return t.router.locateSample(ctx, sample)
}

// Count implements follow.Target.
func (t *task) Count(
	ctx context.Context, table string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	return t.sweeper.count(ctx, table, rows, key)
}

// Sweep implements follow.Target.
func (t *task) Sweep(ctx context.Context, table string, rows follow.Stale) error {
	return t.sweeper.sweep(ctx, table, rows)
}
