package sink

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// queue has the changes of a table whose shape keeps past rows. They wait for the commit, so that the sink reads the
// stored rows of their keys only once.
type queue struct {
	shape    tables.Shape
	changes  []queued
	bytes    int64
	versions follow.Versions[lake.Key, []record.Datum]
}

type queued struct {
	follow.Change[lake.Key, []record.Datum]
	plan *plan
}

// datumBytes is the size of a record.Datum.
const datumBytes = 40

func cloneRow(row []record.Datum) []record.Datum {
	row = slices.Clone(row)
	for i := range row {
		row[i].B = bytes.Clone(row[i].B)
	}
	return row
}

func (tgt *target) enqueue(it *item) {
	q, c := &tgt.queue, queued{plan: it.plan}
	c.Key, c.Row, c.Deleted = tgt.KeyOf(it.row), cloneRow(it.row), it.op == remove
	c.TimeUS, c.Offset = it.timeUS, it.offset
	q.changes = append(q.changes, c)
	for _, d := range it.row {
		q.bytes += 2 * int64(datumBytes+len(d.B)) // the stored row takes as much again
	}
}

// drain hands the queued changes and the rows that they retire to the table.
func (tgt *target) drain(ctx context.Context) error {
	q, current := &tgt.queue, map[lake.Key][]record.Datum{}
	var keys []lake.Key
	for _, c := range q.changes {
		if q.shape == tables.History || c.Deleted {
			keys = append(keys, c.Key)
		}
	}
	err := tgt.Lookup(ctx, keys, func(row []record.Datum) error {
		current[tgt.KeyOf(row)] = cloneRow(row)
		return nil
	})
	for i := 0; i < len(q.changes) && err == nil; i++ {
		c := &q.changes[i]
		retired, write := q.versions.Apply(q.shape, c.plan, current, &c.Change)
		if retired != nil {
			err = tgt.Upsert(ctx, *retired)
		}
		switch {
		case err != nil || !write:
		case c.Deleted:
			err = tgt.Delete(c.Row)
		default:
			err = tgt.Upsert(ctx, c.Row)
		}
	}
	q.changes, q.bytes = nil, 0
	return err
}

func (p *plan) index(name string) int {
	return slices.IndexFunc(p.columns, func(c column) bool { return c.name == name })
}

// Time implements follow.Rows.
func (p *plan) Time(row []record.Datum, column string) int64 { return row[p.index(column)].Int() }

// WithTime implements follow.Rows.
func (p *plan) WithTime(row []record.Datum, column string, us int64) []record.Datum {
	row = slices.Clone(row)
	row[p.index(column)] = record.Int(us)
	return row
}

// Equal implements follow.Rows.
func (p *plan) Equal(stored, row []record.Datum) bool {
	for i, c := range p.columns {
		if c.from >= 0 && !follow.IsOwn(c.name) && !stored[i].Equal(row[i]) {
			return false
		}
	}
	return true
}

// checkShape returns an error if the table lacks a column of its shape.
func (tgt *target) checkShape() error {
	for _, c := range tgt.queue.shape.Table(&record.Table{}).Columns {
		if !slices.Contains(tgt.columnNames(), c.Name) {
			return tables.Errorf(tgt.name, "table %s lacks column %s: set %s", tgt.name, c.Name,
				configdef.Ref("schema.evolution=evolve"))
		}
	}
	return nil
}

// sweep removes or retires the stale rows.
func (tgt *target) sweep(ctx context.Context, rows follow.Stale, keys staleKeys) error {
	if err := tgt.checkShape(); err != nil {
		return err
	}
	stale, names := tgt.currentSelector(rows, keys), tgt.columnNames()
	begin, end := -1, slices.Index(names, tables.DeletedAt)
	switch tgt.queue.shape {
	case tables.Mirror:
		return tgt.update(ctx, stale, func([]record.Datum, lake.RowFunc) error { return nil })
	case tables.History:
		begin, end = slices.Index(names, tables.ValidFrom), slices.Index(names, tables.ValidTo)
	case tables.SoftDelete:
	}
	return tgt.update(ctx, stale, func(row []record.Datum, write lake.RowFunc) error {
		if row[end] = record.Int(rows.TimeUS); begin >= 0 {
			row[end] = record.Int(max(rows.TimeUS, row[begin].Int()+1))
		}
		return write(row)
	})
}
