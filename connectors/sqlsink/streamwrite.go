package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// streamWriter writes the pending changes of stream topics.
type streamWriter struct {
	*session
	schema    *schema
	changes   *changeSet
	writer    *writer
	txn       *streamTx
	cascades  *cascader
	displacer displacer
	// differ reports a copy as wrong. why completes "… because".
	differ func(c *follow.State, why string)
}

// drain writes the pending changes, and then runs their cascades.
func (s *streamWriter) drain(ctx context.Context) error {
	all, err := s.prepare(ctx)
	if err != nil {
		return err
	}
	return s.writePrepared(ctx, all)
}

// prepare returns the tables with pending changes, after it has checked them.
func (s *streamWriter) prepare(ctx context.Context) (all []*pending, _ error) {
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
			return nil, s.txn.blocked(name, &s.changes.batch[p.changes[0].Index], err)
		}
		p.t.Rows, all = min(len(p.changes), len(s.changes.batch)/len(s.changes.order)), append(all, p)
	}
	if s.txn.interrupted {
		s.txn.interrupted = false
		return nil, errWriteAgain
	}
	return all, nil
}

// writePrepared is the rest of drain after prepare.
func (s *streamWriter) writePrepared(ctx context.Context, all []*pending) error {
	var small, large []*pending
	isFirst := s.txn.tx == nil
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
	if err := s.writePipelined(ctx, small, isFirst); err != nil {
		return err
	}
	large, err := s.writeScripted(ctx, large)
	if err != nil {
		return err
	}
	if err := s.writeTables(ctx, large); err != nil {
		return err
	}
	s.changes.forget()
	return s.cascades.runCascades(ctx, s.changes.batch)
}

// pipelines reports whether a table's changes suit writePipelined.
func (s *streamWriter) pipelines(p *pending) bool {
	tx, ok := s.txn.tx.(sqldb.Pipeliner)
	return ok && s.mode == sqldb.DoUpsert && !p.versions && !(p.keyless && p.deletes) && tx.Pipelines(p.t, p.changes)
}

// writePipelined writes tables in one round trip. After an error it halves the list, and writeTable finds the cause.
// isFirst means that the transaction has only stored its offsets.
func (s *streamWriter) writePipelined(ctx context.Context, list []*pending, isFirst bool) error {
	if len(list) == 0 {
		return nil
	}
	changes := make([]sqldb.TableChanges, len(list))
	for i, p := range list {
		changes[i] = p.forPipeline()
	}
	var locked bool
	attempt := s.txn.attempt
	if isFirst {
		attempt = s.txn.attemptFirst
	}
	undone, err := attempt(ctx, func() (bool, error) {
		complete, err := s.txn.tx.(sqldb.Pipeliner).SendPipeline(ctx, changes)
		locked = err != nil && s.db.CauseOf(err) == sqldb.LockTimeout
		return complete, s.endsTransaction(err)
	})
	switch {
	case err != nil:
		return err
	case !undone:
		s.noteMissedDeletes(changes)
		return nil
	case len(list) == 1 || locked: // each half with the locked table would wait again
		return s.writeTables(ctx, list)
	}
	if err := s.writePipelined(ctx, list[:len(list)/2], false); err != nil {
		return err
	}
	return s.writePipelined(ctx, list[len(list)/2:], false)
}

func (s *streamWriter) noteMissedDeletes(changes []sqldb.TableChanges) {
	for _, one := range changes {
		if one.MissedDelete {
			s.missDelete(one.Table.Name)
		}
	}
}

// refit renews the shapes of pending changes if a later row has changed a table's columns.
func (s *streamWriter) refit(ctx context.Context, p *pending) (err error) {
	for i := 0; s.changes.stale && i < len(p.changes) && err == nil; i++ {
		c := &p.changes[i]
		if c.Row == nil && c.Table.HasKey() {
			c.Shape, err = p.t.Deletes(c.Table)
		} else if c.Shape, err = s.schema.fit(ctx, p.t, c.Table); err == nil && c.Partial {
			c.Shape = p.t.Piece(c.Shape, c.Row)
		}
	}
	return err
}

func (s *streamWriter) writeTables(ctx context.Context, list []*pending) error {
	for _, p := range list {
		if err := s.writeTable(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// writeChanges writes the changes of one table, and returns the blame for the records that the server refuses.
func (s *streamWriter) writeChanges(ctx context.Context, p *pending) (guilty []error, err error) {
	switch {
	case p.keyless:
		return s.writeKeyless(ctx, p)
	case p.versions:
		return s.writeVersions(ctx, p)
	case p.t.Columns[0].Astray && s.mode != sqldb.DoInsert:
		return s.writeInOrder(ctx, p, p.changes)
	}
	return s.writer.write(ctx, s.txn.tx, p)
}

// writeTable writes the changes of one table. Its error blames records, or blocks the table.
func (s *streamWriter) writeTable(ctx context.Context, p *pending) error {
	guilty, err := s.writeChanges(ctx, p)
	s.moved()
	if err == nil && len(guilty) > 0 { // a unique index may be new, too
		err = s.schema.unchanged(ctx, []*sqldb.Table{p.t})
	}
	if clash := s.firstClash(guilty); err == nil && clash != nil {
		fix := "reload the table. If the source does not have that constraint or index, drop it instead"
		if s.db.ForeignKey(clash) {
			fix = s.db.ForeignKeyFix()
		} else if s.choices.installed != nil {
			fix = "correct the rows at the source and reload the table, or change the index or collation in the target"
		}
		if !s.db.ForeignKey(clash) { // the sink does not know the pipeline's steps
			fix = "if a step masks a unique column, keep its values distinct, as sha256 does. Otherwise " + fix
		}
		err = fmt.Errorf("%s: %s", clash.Err.Error(), fix) // in commit order, waiting cannot help
	}
	if err != nil {
		return s.txn.blocked(p.t.Name, &s.changes.batch[p.changes[0].Index], err)
	}
	return errors.Join(guilty...)
}

// firstClash returns the first record that the server has refused because of another row, or nil.
func (s *streamWriter) firstClash(guilty []error) *connectors.RecordError {
	for _, b := range connectors.Blamed(errors.Join(guilty...)) {
		if s.db.Clash(b.Err) {
			return b
		}
	}
	return nil
}

// writeInOrder writes consecutive changes of a table with a second unique index. If rows exchange values, the last
// change of each key is not enough. It then writes each half by itself, down to the source's own order.
func (s *streamWriter) writeInOrder(ctx context.Context, p *pending, list []sqldb.Change) (guilty []error, err error) {
	first, last := list[0].Index, list[len(list)-1].Index
	part := &pending{t: p.t, deletes: p.deletes, replaced: p.replaced, changes: slices.Clone(list)}
	for i := range part.changes {
		if part.changes[i].Until > last {
			part.changes[i].Until = 0
		}
	}
	undone, err := s.txn.attempt(ctx, func() (bool, error) {
		guilty, err = s.writer.write(ctx, s.txn.tx, part)
		clash := s.firstClash(guilty)
		return clash == nil || s.db.ForeignKey(clash), err
	})
	if err != nil || !undone {
		return guilty, err
	}
	if first == last {
		if err := s.displacer.makeWay(ctx, p, part); err != nil {
			return nil, err
		}
		if err := s.evict(ctx, p, list[len(list)-1]); err != nil {
			return nil, err
		}
		return s.writer.write(ctx, s.txn.tx, part)
	}
	half := slices.IndexFunc(list, func(c sqldb.Change) bool { return c.Index > (first+last)/2 })
	if guilty, err = s.writeInOrder(ctx, p, list[:half]); err != nil || len(guilty) > 0 {
		return guilty, err
	}
	return s.writeInOrder(ctx, p, list[half:])
}

// evict deletes the rows that have one of a row's unique values during a reload. The source has the same index, so
// these rows are from another time, and the reload or a later change brings their present values.
func (s *streamWriter) evict(ctx context.Context, p *pending, c sqldb.Change) error {
	if len(p.copies) != 1 || !p.copies[0].Loading() || c.Row == nil || s.following.Shape != tables.Mirror {
		return nil
	}
	for _, index := range detailsOf(p.copies[0]).Unique {
		fields := slices.DeleteFunc(slices.Clone(c.Shape.Fields), func(f sqldb.Field) bool {
			return !lists(index, f.To.Name)
		})
		if len(fields) != len(index) || len(index) == 0 {
			continue
		}
		own, errOwn := s.sql.hasKey(c.Shape.Keys, c.Row)
		indexed, errIndexed := s.sql.hasKey(fields, c.Row)
		exact, err := s.sql.hasValues(fields, c.Row)
		if err = errors.Join(errOwn, errIndexed, err, s.writer.checkDeletes(ctx, p.t.Name)); err == nil {
			_, err = s.txn.exec(ctx, p.t.Name, "DELETE FROM "+s.dialect.Quote(p.t.Name)+" WHERE "+
				indexed+" AND "+exact+" AND "+s.sql.inShard(shardOf(s.session, p.copies[0]))+" AND NOT ("+own+")")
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
			s.differ(c, "it lacks a row that the source has changed or deleted")
		}
	}
}

// missTable is missRows for some of a table's pending updates. It reports whether they belong to a copy. A soft delete
// may find no row, as a delete may: a filter sends one for each change of a row that it leaves out.
func (s *streamWriter) missTable(table string, updates []sqldb.Change) bool {
	p := s.changes.pending[table]
	if p == nil {
		return false
	}
	isLive := func(c sqldb.Change) bool { return c.Row[len(c.Row)-1].IsNull() } // its time of the delete
	if s.following.Shape != tables.SoftDelete || slices.ContainsFunc(updates, isLive) {
		s.missRows(p)
	}
	return len(p.copies) > 0
}

// missDelete counts a delete without a row, unless a load or the same batch explains it. That proves
// no difference, because a filter has the same effect.
func (s *streamWriter) missDelete(table string) {
	p := s.changes.pending[table]
	if p == nil || p.replaced {
		return
	}
	for _, c := range p.copies {
		if !c.Loading() {
			s.writer.counts.missDelete(c.Name)
		}
	}
}
