package clickhousesink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

var (
	_ connectors.TableFollower = (*task)(nil)
	_ follow.Target            = (*task)(nil)
)

func (t *task) newFollower() *follow.Follower {
	o := follow.Options{Format: t.mode.format, Evolves: t.policy.Evolve, FillsItself: true, EndOfTime: endOfTime}
	if t.mode.insert || !t.mode.deletes {
		o.Keeps = "the sink has " + keyMode + "=insert or " + keyDeletes + "=false"
	}
	for _, table := range t.byTopic {
		o.Fixed = append(o.Fixed, table)
	}
	return follow.New(t.tc, t, o)
}

// FollowTable implements connectors.TableFollower.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	return t.follower.FollowTable(ctx, e, sample)
}

// Locate implements follow.Target.
func (t *task) Locate(ctx context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	c, err := follow.ReadSample(&t.events, sample)
	if err != nil {
		return "", nil, err
	}
	if !t.mode.insert {
		if c = t.keys.Event(sample, c); !c.Table.HasKey() {
			return "", nil, follow.ErrNoKey
		}
	}
	name, err := t.targetName(ctx, sample, c.Table)
	return name, c, err
}

// reread forgets a table, and returns its present columns.
func (t *task) reread(ctx context.Context, table string) (*target, error) {
	delete(t.targets, table)
	delete(t.engines, table)
	tgt := &target{name: table}
	return tgt, t.read(ctx, tgt)
}

// Inspect implements follow.Target.
func (t *task) Inspect(ctx context.Context, table string) (follow.Copy, error) {
	tgt, err := t.reread(ctx, table)
	if err != nil || len(tgt.names) == 0 {
		return follow.Copy{}, err
	}
	rows, err := t.readAll(ctx, table, "SELECT '' FROM "+quote(table)+" LIMIT 1", 1)
	return follow.Copy{Exists: true, HasRows: len(rows) > 0, Columns: tgt.names}, err
}

// Ensure implements follow.Target.
func (t *task) Ensure(ctx context.Context, table string, c *record.ChangeEvent) error {
	tgt, err := t.target(ctx, table, c.Table, true)
	if err == nil {
		_, err = t.fit(ctx, tgt, c.Table)
	}
	return err
}

// RenameTable implements follow.Target.
func (t *task) RenameTable(ctx context.Context, from, to string) error {
	return t.run(ctx, "RENAME TABLE "+quote(from)+" TO "+quote(to))
}

// DropTable implements follow.Target.
func (t *task) DropTable(ctx context.Context, table string) error {
	return t.run(ctx, "DROP TABLE IF EXISTS "+quote(table))
}

// RenameColumn implements follow.Target.
func (t *task) RenameColumn(ctx context.Context, table, from, to string) error {
	tgt, err := t.reread(ctx, table)
	if err != nil {
		return err
	}
	if at := tgt.find(from); at < 0 || t.serverVersion >= 2004 && !tgt.columns[at].fixed {
		return t.run(ctx, "ALTER TABLE "+quote(table)+" RENAME COLUMN "+quote(from)+" TO "+quote(to))
	}
	b, err := t.blueprintOf(ctx, tgt)
	if err != nil {
		return err
	}
	b.column(from).name = to
	return t.rebuild(ctx, b)
}

// DropColumn implements follow.Target.
func (t *task) DropColumn(ctx context.Context, table, column string) error {
	return t.run(ctx, "ALTER TABLE "+quote(table)+" DROP COLUMN "+quote(column))
}

// Sweep implements follow.Target. It inserts a delete for each stale row, one version after the row. Any later record
// of that key has a higher version, because the reload's events lie between them.
func (t *task) Sweep(ctx context.Context, table string, rows follow.Stale) error {
	tgt, err := t.reread(ctx, table)
	if err != nil {
		return err
	}
	var names []string
	for i, c := range tgt.columns {
		if (c.fixed || !tgt.sorted) && !c.generated && i != tgt.version && i != tgt.deleted {
			names = append(names, quote(c.name))
		}
	}
	from := t.liveRows(table)
	if rows.Stamp > 0 {
		from += fmt.Sprintf(" AND ifNull(%s, 0) < %d", follow.StampColumn, rows.Stamp)
	}
	if rows.Column != "" {
		from += " AND " + quote(rows.Column) + " = " + literal(rows.Value)
	}
	switch t.follower.Shape {
	case tables.SoftDelete:
		return t.retire(ctx, tgt, from+" AND isNull("+tables.DeletedAt+")", tables.DeletedAt, rows.TimeUS)
	case tables.History:
		from += " AND " + tables.ValidTo + " = " + literal(timeText(endOfTime))
		if err := t.closeVersions(ctx, tgt, from, rows.TimeUS); err != nil {
			return err
		}
	case tables.Mirror:
	}
	values := append(slices.Clone(names), quote(t.version)+" + 1", "1")
	return t.insertFrom(ctx, quote(table), append(names, quote(t.version), quote(t.deleted)), values, from)
}

func (t *task) insertFrom(ctx context.Context, table string, names, values []string, from string) error {
	q := "INSERT INTO " + table + " (" + strings.Join(names, ", ") + ") SELECT " + strings.Join(values, ", ") +
		" FROM " + from
	err := t.run(ctx, q)
	if tooManyPartitions(err) && t.server.anyPartitions() {
		err = t.run(ctx, q)
	}
	return err
}

// run executes statements that can take as long as a scan of a table. The task does not count as hanging meanwhile:
// TCP's keep-alive finds a dead server.
func (t *task) run(ctx context.Context, statements ...string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() { // ends with ctx
		for t.tc.Moved != nil && backoff.Sleep(ctx, time.Second) == nil {
			t.tc.Moved()
		}
	}()
	for _, q := range statements {
		if _, err := t.server.query(ctx, q); err != nil {
			return err
		}
	}
	return nil
}
