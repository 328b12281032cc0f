package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// rowCollector turns records into rows of the batch, and makes their tables fit them.
type rowCollector struct {
	cfg      *taskConfig
	follower *follow.Follower
	matcher  *columnMatcher
	versions *versionTable
	catalog  *tableCatalog
	evolver  *tableEvolver
	router   *recordRouter
	batch    *rowBatch
	left     *tables.Left
	counts   *follow.Counts
}

// collect adds the rows of records to the batch. After an error, the batch is empty.
func (rc *rowCollector) collect(ctx context.Context, records []record.Record) error {
	for i := range records {
		if err := rc.take(ctx, &records[i], i); err != nil {
			rc.batch.reset()
			if table, ok := errors.AsType[*tables.TableError](err); ok {
				rc.catalog.forgetTable(table.Table) // the retry follows the user's fix
			} else if passes(err) {
				return err
			}
			return tables.BlameRecord(i, &records[i], err)
		}
	}
	return nil
}

func (rc *rowCollector) take(ctx context.Context, r *record.Record, index int) error {
	c, err := rc.router.events.Read(r)
	if c == nil || err != nil || c.Op == record.OpDelete && !rc.cfg.mode.deletes {
		return err
	}
	part := c
	if !rc.cfg.mode.insert {
		c = rc.router.keys.Event(r, c)
	}
	name, err := rc.router.targetName(ctx, r, c.Table)
	if err != nil {
		return err
	}
	whole := c != part && part.KeyOnly != nil
	if c, err = rc.follower.Row(ctx, name, r, c); c == nil || err != nil {
		return err
	}
	key := c.Table.Key
	tombstone := tables.IsTombstone(c)
	if tombstone {
		key = c.Table.MessageKey
	}
	switch {
	case c.Op == record.OpTruncate:
		return fmt.Errorf("table %s.%s was truncated at the source, but the clickhouse sink applies truncations only as table events: truncate %s yourself and skip the record", c.Table.Database, c.Table.Name, name)
	case rc.cfg.mode.insert && c.Op == record.OpDelete:
		return tables.Errorf(name, "the sink cannot append a delete to %s: set %s=false to ignore deletes, or %s=upsert",
			name, configdef.Ref(keyDeletes), configdef.Ref(keyMode))
	case !rc.cfg.mode.insert && len(key) == 0:
		return tables.NoKey(name, c.Table, configdef.Errorf("table %s.%s has no primary key, which this mode needs to "+
			"replace rows (%s=insert appends rows without a key)", c.Table.Database, c.Table.Name, configdef.Ref(keyMode)))
	}
	tgt, err := rc.catalog.target(ctx, name, c.Table, !tombstone)
	if tgt == nil || err != nil {
		return tables.OfTable(name, err) // a tombstone for what was never written
	}
	if whole && !rc.keeps(tgt, part.KeyOnly.Table) {
		if c, err = rc.follower.Row(ctx, name, r, part); c == nil || err != nil {
			return err
		}
		if key = c.Table.Key; len(key) == 0 {
			return tables.Errorf(name, "the sink cannot find the key of table %s.%s: it has no primary key, and ORDER BY of %s does not match the fields of its records' keys",
				c.Table.Database, c.Table.Name, name)
		}
	}
	from := rc.versions.partitionOf(connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}, r.Offset)
	one := row{from: from, offset: r.Offset, nth: r.Nth, index: index, timeUS: c.Source.TimeUS}
	one.read = c.Op == record.OpRead
	if c.Op == record.OpDelete {
		return rc.remove(ctx, tgt, c, key, one)
	}
	if len(c.After) != len(c.Table.Columns) {
		return fmt.Errorf("a row of table %s has %d values for %d columns", tgt.name, len(c.After), len(c.Table.Columns))
	}
	one.shape, err = rc.evolver.fitRow(ctx, tgt, c.Table, c.After)
	if err != nil {
		return err
	}
	one.data = rc.evolver.roundNumerics(tgt, one.shape, c.After)
	one.partial, err = one.lacks(tgt, c.Op == record.OpUpdate && !rc.cfg.mode.insert)
	if err != nil {
		return err
	}
	for _, at := range one.shape.lost {
		if c.After[at].Kind > record.KindNull {
			rc.counts.LeftOut++
		}
	}
	if c.Op == record.OpUpdate && !rc.cfg.mode.insert {
		if err := rc.moved(ctx, tgt, c, one); err != nil {
			return err
		}
	}
	rc.batch.add(tgt, one)
	return nil
}

// keeps reports whether a table tells rows apart by fields that only their records' keys have. One
// that somebody has ordered without them is written as it is.
func (rc *rowCollector) keeps(tgt *target, key *record.Table) bool {
	for _, c := range key.Columns {
		if at := tgt.find(c.Name); tgt.sorted && (at < 0 || !tgt.columns[at].sorting) {
			rc.left.Out(tgt.name, c.Name, "the column is not in ORDER BY: rows that differ only in this column replace each other")
			return false
		}
	}
	return true
}

// moved removes the row that an update has left: one whose columns of ORDER BY were others.
func (rc *rowCollector) moved(ctx context.Context, tgt *target, c *record.ChangeEvent, one row) error {
	for _, to := range one.shape.identity {
		at := one.shape.at[to]
		switch {
		case c.Before != nil && c.Before[at].Kind != record.KindAbsent:
			if !c.Before[at].Equal(c.After[at]) {
				return rc.remove(ctx, tgt, c, c.Table.Key, one)
			}
		case !slices.Contains(c.Table.Key, at):
			return tables.Errorf(tgt.name, "ORDER BY of table %s has column %q, which is not in the source's primary key, and the update lacks its old value: order the table by the primary key only, or configure the source database to log whole rows", tgt.name, c.Table.Columns[at].Name)
		}
	}
	return nil
}

// remove adds the last version of a row.
func (rc *rowCollector) remove(
	ctx context.Context, tgt *target, c *record.ChangeEvent, key []int, one row,
) (err error) {
	if c.Before == nil {
		return errors.New("the delete has no key")
	}
	if tgt.deleted < 0 {
		return tables.Errorf(tgt.name, "table %s lacks the column %s that marks deletes: add it as UInt8, set %s to "+
			"the name of an existing one, or set %s=false", tgt.name, rc.cfg.deleted, configdef.Ref(keyDeleted),
			configdef.Ref(keyDeletes))
	}
	if one.shape == nil {
		one.shape, err = rc.matcher.place(tgt, c.Table, key)
		if err != nil {
			return err
		}
	}
	for to, col := range tgt.columns {
		if col.sorting && one.shape.at[to] < 0 {
			return tables.NoKey(tgt.name, c.Table, fmt.Errorf("the delete lacks column %q, which is in ORDER BY of table %s: order the table by the primary key only", col.name, tgt.name))
		}
	}
	for _, to := range one.shape.identity {
		if at := one.shape.at[to]; c.Before[at].Kind == record.KindAbsent {
			return tables.Errorf(tgt.name, "the delete lacks column %q, which is in ORDER BY of table %s: order the table by the primary key only, or configure the source database to log whole rows", c.Table.Columns[at].Name, tgt.name)
		}
	}
	if err := rc.catalog.readPlacing(ctx, tgt); err != nil {
		return err
	}
	one.deleted = true
	rc.placeDelete(tgt, &one, c.Before)
	rc.batch.add(tgt, one)
	return nil
}

// passes reports an error that is not the record's fault.
func passes(err error) bool {
	_, own := errors.AsType[*serverError](err)
	return own || connectors.IsRetriable(err) || errors.Is(err, context.Canceled)
}
