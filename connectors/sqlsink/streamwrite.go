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

// drain writes the pending changes, and then runs their cascades.
func (s *stream) drain(ctx context.Context) error {
	var small, large []*pending
	for _, name := range s.order {
		p := s.pending[name]
		if len(p.changes) == 0 {
			continue
		}
		err := s.refit(ctx, p)
		if err == nil && p.deletes {
			err = s.checkDeletes(ctx, name)
		}
		if err != nil {
			return s.blocked(name, &s.batch[p.changes[0].index], err)
		}
		if p.t.rows = min(len(p.changes), len(s.batch)/len(s.order)); s.pipelines(p) {
			small = append(small, p)
		} else {
			large = append(large, p)
		}
	}
	if s.interrupted {
		s.interrupted = false
		return errWriteAgain
	}
	if len(small)+len(large) > 0 {
		if err := s.begin(ctx); err != nil {
			return err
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
	s.forget()
	return s.runCascades(ctx)
}

// refit renews the shapes of pending changes if a later row has changed a table's columns.
func (s *stream) refit(ctx context.Context, p *pending) (err error) {
	for i := 0; s.stale && i < len(p.changes) && err == nil; i++ {
		c := &p.changes[i]
		if c.row == nil && c.table.HasKey() {
			c.shape, err = p.t.deletes(c.table)
		} else if c.shape, err = s.fit(ctx, p.t, c.table); err == nil && c.partial {
			c.shape = p.t.piece(c.shape, c.row)
		}
	}
	return err
}

// writeTable writes the changes of one table. Its error blames records, or blocks the table.
func (s *stream) writeTable(ctx context.Context, p *pending) error {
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
		guilty, err = s.write(ctx, s.tx, p)
	}
	s.moved()
	if clash := s.firstClash(guilty); err == nil && clash != nil {
		fix := "drop the constraint or index that the source does not have, or reload the table"
		if s.db.foreignKey(clash) {
			fix = s.replicaFix()
		}
		err = fmt.Errorf("%s: %s", clash.Err.Error(), fix) // in commit order, waiting cannot help
	}
	if err == nil && len(guilty) > 0 {
		err = s.unchanged(ctx, []*target{p.t})
	}
	if err != nil {
		return s.blocked(p.t.name, &s.batch[p.changes[0].index], err)
	}
	return errors.Join(guilty...)
}

// firstClash returns the first record that the server has refused because of another row, or nil.
func (s *stream) firstClash(guilty []error) *connectors.RecordError {
	for _, b := range connectors.Blamed(errors.Join(guilty...)) {
		if s.db.clash(b.Err) {
			return b
		}
	}
	return nil
}

// writeInOrder writes consecutive changes of a table with a second unique index. If rows exchange values, the last
// change of each key is not enough. It then writes each half by itself, down to the source's own order.
func (s *stream) writeInOrder(ctx context.Context, p *pending, list []change) (guilty []error, err error) {
	first, last := list[0].index, list[len(list)-1].index
	part := &pending{t: p.t, deletes: p.deletes, replaced: p.replaced, changes: slices.Clone(list)}
	for i := range part.changes {
		if part.changes[i].until > last {
			part.changes[i].until = 0
		}
	}
	undone, err := s.attempt(ctx, func() (bool, error) {
		guilty, err = s.write(ctx, s.tx, part)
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
		return s.write(ctx, s.tx, part)
	}
	half := slices.IndexFunc(list, func(c change) bool { return c.index > (first+last)/2 })
	if guilty, err = s.writeInOrder(ctx, p, list[:half]); err != nil || len(guilty) > 0 {
		return guilty, err
	}
	return s.writeInOrder(ctx, p, list[half:])
}

// attempt runs write in a savepoint, and undoes it unless it returns true.
func (s *stream) attempt(ctx context.Context, write func() (keep bool, err error)) (undone bool, err error) {
	if err := s.tx.exec(ctx, "SAVEPOINT attempt"); err != nil {
		return false, s.failure("set a savepoint", err)
	}
	pg, _ := s.tx.(*pgTransaction)
	stages := 0
	if pg != nil {
		stages = len(pg.fresh)
	}
	keep, err := write()
	if err != nil {
		return false, err
	}
	if !keep {
		err = s.tx.exec(ctx, "ROLLBACK TO SAVEPOINT attempt")
		for i := stages; pg != nil && i < len(pg.fresh); i++ {
			pg.p.forget(pg.fresh[i])
		}
	}
	if err == nil && pg != nil { // MySQL replaces a savepoint of the same name
		err = s.tx.exec(ctx, "RELEASE SAVEPOINT attempt")
	}
	s.moved()
	return !keep, s.failed("end a savepoint", err)
}

// evict deletes the rows that have one of a row's unique values during a reload. The source has the same index, so
// these rows are from another time, and the reload or a later change brings their present values.
func (s *stream) evict(ctx context.Context, p *pending, c change) error {
	if len(p.copies) != 1 || p.copies[0].Reload == nil || c.row == nil || s.following.Shape != tables.Mirror {
		return nil
	}
	for _, index := range p.copies[0].Unique {
		fields := slices.DeleteFunc(slices.Clone(c.shape.fields), func(f field) bool { return !lists(index, f.to.name) })
		if len(fields) != len(index) || len(index) == 0 {
			continue
		}
		own, errOwn := s.hasKey(c.shape.keys, c.row)
		indexed, errIndexed := s.hasKey(fields, c.row)
		exact, err := s.hasValues(fields, c.row)
		if err = errors.Join(errOwn, errIndexed, err, s.checkDeletes(ctx, p.t.name)); err == nil {
			_, err = s.exec(ctx, p.t.name, "DELETE FROM "+s.dialect.quote(p.t.name)+" WHERE "+
				strings.Join([]string{indexed, exact, s.ofShard(p.copies[0]), "NOT (" + own + ")"}, " AND "))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// missRows notes that changes have not found their rows. During a load of a table with a key, the rows come later.
func (s *stream) missRows(p *pending) {
	for _, c := range p.copies {
		if c.Reload == nil || p.keyless {
			s.differ(c, "it lacks a row that the source has changed or deleted")
		}
	}
}

// execAll runs statements in order. PostgreSQL gets them in one round trip.
func (s *stream) execAll(ctx context.Context, table string, statements []string) error {
	if s.postgres() && len(statements) > 1 {
		statements = []string{strings.Join(statements, ";\n")}
	}
	for _, statement := range statements {
		if _, err := s.exec(ctx, table, statement); err != nil {
			return err
		}
	}
	return nil
}
