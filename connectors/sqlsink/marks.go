package sqlsink

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// A reload marks and sweeps. From its beginning on, a partition writes the key of each row to a table of marks, in the
// row's transaction. When the reload has ended in all partitions, the sink deletes the rows without a mark. So readers
// never see an empty table, and an abandoned reload removes nothing.
//
// The table of marks is created once. If it is missing, the reload is over or has failed, and nothing is deleted.

// marker writes the keys of reloaded rows of ordinary topics to the table of marks.
type marker struct {
	*session
	schema   *schema
	changes  *changeSet
	markings map[marked]*marking
}

// marked names the rows that a partition writes to a target.
type marked struct {
	tp     connectors.TopicPartition
	target string
}

// marking is a reload in progress.
type marking struct {
	table string // of the marks
	// ended means that another task can finish the reload at any time.
	ended bool
	// keys is src with only the columns of its key.
	src, keys *record.Table
}

// setMarking notes whether a partition marks the rows of a table.
func (t *marker) setMarking(tp connectors.TopicPartition, s *follow.State) {
	if delete(t.markings, marked{tp, s.Target}); s.Side() != "" {
		t.markings[marked{tp, s.Target}] = &marking{table: marksOf(s), ended: !s.Loading()}
	}
}

// mark adds the key of a row to the pending changes, if its partition is in a reload of the target.
func (t *marker) mark(ctx context.Context, r *record.Record, target string, c *record.ChangeEvent, index int) error {
	id := marked{partitionOf(r), target}
	m := t.markings[id]
	if m == nil {
		return nil
	}
	p := t.changes.pending[m.table]
	if p == nil {
		tgt, err := t.marksTarget(ctx, m)
		if err != nil || tgt == nil {
			if err == nil {
				delete(t.markings, id)
			}
			return err
		}
		p = &pending{t: tgt, last: map[string]int{}}
		t.changes.pending[m.table], t.changes.order = p, append(t.changes.order, m.table)
	}
	if m.src != c.Table {
		keys := keyColumns(c.Table)
		other := func(c record.Column) bool { return !lists(p.t.Names, c.Name) }
		if len(keys.Columns) != len(p.t.Names) || slices.ContainsFunc(keys.Columns, other) || t.mode != sqldb.DoUpsert {
			// The row cannot be marked. The source begins a new reload after a change of the key.
			err := t.db.Define(ctx, "DROP TABLE IF EXISTS "+t.dialect.Quote(m.table))
			if err == nil {
				err = connectors.Restart(fmt.Errorf("the key of table %s has changed during a reload", target))
			}
			return tables.OfTable(target, err)
		}
		m.src, m.keys = c.Table, keys
	}
	key := make(record.Row, len(c.Table.Key))
	for i, at := range c.Table.Key {
		key[i] = c.After[at]
	}
	return t.changes.takeRow(ctx, p, &record.ChangeEvent{Table: m.keys, Op: c.Op, After: key}, index)
}

func keyColumns(src *record.Table) *record.Table {
	keys := &record.Table{Database: src.Database, Name: src.Name}
	for i, at := range src.Key {
		keys.Columns, keys.Key = append(keys.Columns, src.Columns[at]), append(keys.Key, i)
	}
	return keys
}

// marksTarget returns the table of marks, or nil if it does not exist.
func (t *marker) marksTarget(ctx context.Context, m *marking) (*sqldb.Table, error) {
	tgt := t.schema.tables[m.table]
	if tgt != nil && !m.ended {
		return tgt, nil
	}
	if tgt == nil {
		tgt = &sqldb.Table{Name: m.table}
	}
	if err := t.schema.columns(ctx, tgt); err != nil || len(tgt.Columns) == 0 {
		delete(t.schema.tables, m.table)
		return nil, tables.OfTable(m.table, err)
	}
	t.schema.tables[m.table] = tgt
	return tgt, nil
}

// dropMarks drops a table of marks that is no longer in use.
func (t *marker) dropMarks(ctx context.Context, name string) {
	for id, m := range t.markings {
		if m.table == name {
			delete(t.markings, id)
		}
	}
	delete(t.schema.tables, name)
	if err := t.db.Define(ctx, "DROP TABLE IF EXISTS "+t.dialect.Quote(name)); err != nil {
		t.tc.Logger.Warn("the sink cannot drop a table that it no longer needs; drop it yourself", "table", name, "err", err)
	}
}
