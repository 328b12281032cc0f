package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// streamWriter writes the pending changes of stream topics.
type streamWriter struct {
	*session
	schema   *schema
	changes  *changeSet
	writer   *writer
	txn      *streamTx
	copies   *copyStore
	cascades *cascader
}

// drain writes the pending changes, and then runs their cascades.
func (s *streamWriter) drain(ctx context.Context) error {
	var all, small, large []*pending
	for _, name := range s.changes.order {
		p := s.changes.pending[name]
		if len(p.changes) == 0 {
			continue
		}
		err := s.refit(ctx, p)
		if err == nil && p.deletes {
			err = s.writer.checkDeletes(ctx, name)
		}
		if err != nil {
			return s.txn.blocked(name, &s.changes.batch[p.changes[0].index], err)
		}
		p.t.rows, all = min(len(p.changes), len(s.changes.batch)/len(s.changes.order)), append(all, p)
	}
	if s.txn.interrupted {
		s.txn.interrupted = false
		return errWriteAgain
	}
	if len(all) > 0 {
		if err := s.txn.begin(ctx); err != nil {
			return err
		}
	}
	for _, p := range all {
		if s.pipelines(p) {
			small = append(small, p)
		} else {
			large = append(large, p)
		}
	}
	if err := s.writePipelined(ctx, small); err != nil {
		return err
	}
	for _, p := range large {
		if err := s.writeTable(ctx, p); err != nil {
			return err
		}
	}
	s.changes.forget()
	return s.cascades.runCascades(ctx, s.changes.batch)
}

// pipelines reports whether a table's changes suit writePipelined.
func (s *streamWriter) pipelines(p *pending) bool {
	tx, ok := s.txn.tx.(pipeliner)
	return ok && s.mode == doUpsert && !p.versions && !(p.keyless && p.deletes) && tx.pipelines(p.t, p.changes)
}

// writePipelined writes tables in one round trip. After an error it halves the list, and writeTable finds the cause.
func (s *streamWriter) writePipelined(ctx context.Context, list []*pending) error {
	if len(list) == 0 {
		return nil
	}
	changes := make([]tableChanges, len(list))
	for i, p := range list {
		changes[i].table = p.t
		changes[i].deletes, changes[i].rows = p.split(doUpsert)
	}
	undone, err := s.txn.attempt(ctx, func() (bool, error) {
		complete, err := s.txn.tx.(pipeliner).sendPipeline(ctx, changes)
		if v := s.db.judge(err); err != nil && (v == passing || v == gaveWay) {
			return false, s.failure("write rows", err)
		}
		return complete, nil
	})
	switch {
	case err != nil || !undone:
		return err
	case len(list) == 1:
		return s.writeTable(ctx, list[0])
	}
	if err := s.writePipelined(ctx, list[:len(list)/2]); err != nil {
		return err
	}
	return s.writePipelined(ctx, list[len(list)/2:])
}

// refit renews the shapes of pending changes if a later row has changed a table's columns.
func (s *streamWriter) refit(ctx context.Context, p *pending) (err error) {
	for i := 0; s.changes.stale && i < len(p.changes) && err == nil; i++ {
		c := &p.changes[i]
		if c.row == nil && c.table.HasKey() {
			c.shape, err = p.t.deletes(c.table)
		} else if c.shape, err = s.schema.fit(ctx, p.t, c.table); err == nil && c.partial {
			c.shape = p.t.piece(c.shape, c.row)
		}
	}
	return err
}

// writeTable writes the changes of one table. Its error blames records, or blocks the table.
func (s *streamWriter) writeTable(ctx context.Context, p *pending) error {
	var guilty []error
	var err error
	switch {
	case p.keyless:
		guilty, err = s.writeKeyless(ctx, p)
	case p.versions:
		guilty, err = s.writeVersions(ctx, p)
	case p.t.read[0].astray && s.mode != doInsert:
		guilty, err = s.writeInOrder(ctx, p, p.changes)
	default:
		guilty, err = s.writer.write(ctx, s.txn.tx, p)
	}
	s.moved()
	if clash := s.firstClash(guilty); err == nil && clash != nil {
		fix := "drop the constraint or index that the source does not have, or reload the table"
		if s.db.foreignKey(clash) {
			fix = s.db.foreignKeyFix()
		}
		err = fmt.Errorf("%s: %s", clash.Err.Error(), fix) // in commit order, waiting cannot help
	}
	if err == nil && len(guilty) > 0 {
		err = s.schema.unchanged(ctx, []*target{p.t})
	}
	if err != nil {
		return s.txn.blocked(p.t.name, &s.changes.batch[p.changes[0].index], err)
	}
	return errors.Join(guilty...)
}

// firstClash returns the first record that the server has refused because of another row, or nil.
func (s *streamWriter) firstClash(guilty []error) *connectors.RecordError {
	for _, b := range connectors.Blamed(errors.Join(guilty...)) {
		if s.db.clash(b.Err) {
			return b
		}
	}
	return nil
}

// writeInOrder writes consecutive changes of a table with a second unique index. If rows exchange values, the last
// change of each key is not enough. It then writes each half by itself, down to the source's own order.
func (s *streamWriter) writeInOrder(ctx context.Context, p *pending, list []change) (guilty []error, err error) {
	first, last := list[0].index, list[len(list)-1].index
	part := &pending{t: p.t, deletes: p.deletes, replaced: p.replaced, changes: slices.Clone(list)}
	for i := range part.changes {
		if part.changes[i].until > last {
			part.changes[i].until = 0
		}
	}
	undone, err := s.txn.attempt(ctx, func() (bool, error) {
		guilty, err = s.writer.write(ctx, s.txn.tx, part)
		clash := s.firstClash(guilty)
		return clash == nil || s.db.foreignKey(clash), err
	})
	if err != nil || !undone {
		return guilty, err
	}
	if first == last {
		if err := s.evict(ctx, p, list[len(list)-1]); err != nil {
			return nil, err
		}
		return s.writer.write(ctx, s.txn.tx, part)
	}
	half := slices.IndexFunc(list, func(c change) bool { return c.index > (first+last)/2 })
	if guilty, err = s.writeInOrder(ctx, p, list[:half]); err != nil || len(guilty) > 0 {
		return guilty, err
	}
	return s.writeInOrder(ctx, p, list[half:])
}

// evict deletes the rows that have one of a row's unique values during a reload. The source has the same index, so
// these rows are from another time, and the reload or a later change brings their present values.
func (s *streamWriter) evict(ctx context.Context, p *pending, c change) error {
	if len(p.copies) != 1 || !p.copies[0].Loading() || c.row == nil || s.following.Shape != tables.Mirror {
		return nil
	}
	for _, index := range detailsOf(p.copies[0]).Unique {
		fields := slices.DeleteFunc(slices.Clone(c.shape.fields), func(f field) bool { return !lists(index, f.to.name) })
		if len(fields) != len(index) || len(index) == 0 {
			continue
		}
		own, errOwn := s.sql.hasKey(c.shape.keys, c.row)
		indexed, errIndexed := s.sql.hasKey(fields, c.row)
		exact, err := s.sql.hasValues(fields, c.row)
		if err = errors.Join(errOwn, errIndexed, err, s.writer.checkDeletes(ctx, p.t.name)); err == nil {
			_, err = s.txn.exec(ctx, p.t.name, "DELETE FROM "+s.dialect.quote(p.t.name)+" WHERE "+
				strings.Join([]string{indexed, exact, s.sql.inShard(shardOf(s.session, p.copies[0])), "NOT (" + own + ")"}, " AND "))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// missRows notes that changes have not found their rows. During a load of a table with a key, the rows come later.
func (s *streamWriter) missRows(p *pending) {
	for _, c := range p.copies {
		if !c.Loading() || p.keyless {
			s.copies.differ(c, "it lacks a row that the source has changed or deleted")
		}
	}
}

// missTable is missRows for a table's pending changes. It reports whether they belong to a copy.
func (s *streamWriter) missTable(table string) bool {
	p := s.changes.pending[table]
	if p != nil {
		s.missRows(p)
	}
	return p != nil && len(p.copies) > 0
}
