package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// One connection keeps the server on one core. So a large batch is cut into slices of records that follow each other.
// Their transactions write at the same time and commit in order, each with its offsets. The target goes through the
// same states as with smaller batches (I3).
//
//	slice 0: write ──► offsets, commit
//	slice 1: write ──► wait ─────────► keys that slice 0 has too, offsets, commit
//
// A slice that meets an error rolls back, as do those after it. The task then writes the rest with one connection.

// sliceLeast is the least number of records that is worth a transaction of its own.
const sliceLeast = 500

// slicePatience is the least time that a slice waits for its turn. It must not wait for ever: the slice before it may
// wait for one of its locks, and the server can't see that deadlock. Tests change it.
var slicePatience = 250 * time.Millisecond

// connectWithin bounds the wait for a further connection: a full pooler accepts it, and then does not answer.
const connectWithin = 5 * time.Second

var (
	errBehindFailed = errors.New("an earlier transaction of the batch has failed")
	errNoTurn       = errors.New("a transaction of the batch was slow, or waited for the locks of a later one")
	errRefusedRows  = errors.New("the server refuses some rows")
)

// parallel is what a task keeps for writing slices.
type parallel struct {
	further []sqldb.Database // the connections beside the task's own
	// connect and write say when to try again after a failure.
	connect, write sqldb.Guess
	reported       string // the last reason for fewer connections in the log
}

func (p *parallel) close() (err error) {
	for _, db := range p.further {
		err = errors.Join(err, db.Close())
	}
	p.further = nil
	return err
}

// writeSlices commits as much of the batch as goes in parallel, and reports whether that was all. Otherwise the rest is
// pending.
func (t *topicSink) writeSlices(ctx context.Context) (all bool, err error) {
	n := min(int(t.v.Int(ConnectionsMax)), len(t.changes.batch)/sliceLeast)
	if n < 2 || !t.parallel.write.Due() {
		return false, nil
	}
	why, err := t.needsOrder(ctx)
	if why != "" {
		t.fewer(why)
	}
	if why != "" || err != nil {
		return false, err
	}
	list := t.slices(t.connections(ctx, n))
	if len(list) < 2 {
		return false, nil
	}
	var running sync.WaitGroup
	for _, s := range list {
		running.Go(func() { s.run(ctx) })
	}
	running.Wait()
	for _, s := range list {
		s.teach(t.changes.pending)
	}
	for i, s := range list {
		if s.err != nil {
			return false, t.resume(ctx, list[:i], s)
		}
	}
	t.parallel.write = sqldb.Guess{}
	return true, nil
}

// connections returns at most n connections, with the task's own first.
func (t *topicSink) connections(ctx context.Context, n int) []sqldb.Database {
	p := &t.parallel
	for len(p.further) < n-1 && p.connect.Due() {
		short, cancel := context.WithTimeout(ctx, connectWithin)
		db, err := t.connector.Connect(short)
		if err == nil && short.Err() != nil {
			_, err = db.Close(), short.Err()
		}
		cancel()
		if err != nil {
			p.connect.Wrong()
			t.fewer("cannot connect: " + err.Error())
			break
		}
		p.further = append(p.further, db)
	}
	return append([]sqldb.Database{t.db}, p.further[:min(n-1, len(p.further))]...)
}

// fewer logs a reason for not using all connections, unless it was the last one too.
func (t *topicSink) fewer(why string) {
	if t.parallel.reported != why {
		t.parallel.reported = why
		t.tc.Logger.Info("writing with fewer connections than "+ConnectionsMax+" allows", "reason", why)
	}
}

// resume leaves the records pending that no slice has committed. If the batch is put again, the others are passed over.
func (t *topicSink) resume(ctx context.Context, committed []*slice, failed *slice) error {
	t.parallel.write.Wrong()
	if !failed.begun {
		_ = t.parallel.close() // the next batch takes as many as it can get
	}
	for _, s := range committed {
		maps.Copy(t.offsets.known, s.offsets.next)
		maps.Copy(t.offsets.behind, s.offsets.next)
	}
	if failed.committing && t.db.Judge(failed.err) != sqldb.GaveWay {
		t.offsets.unsure = true
		return t.failure("cannot commit", failed.err)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	t.fewer(failed.err.Error())
	return t.retake(ctx, 0, len(t.changes.batch))
}

// run writes and commits the slice, or leaves the reason in err.
func (s *slice) run(ctx context.Context) {
	defer close(s.done)
	defer func() {
		if v := recover(); v != nil { // here a panic would end the node; the task's own goroutine meets it again
			s.err = fmt.Errorf("panic: %v", v)
		}
	}()
	s.err = s.transact(ctx)
}

func (s *slice) transact(ctx context.Context) error {
	began := time.Now()
	tx, err := s.db.BeginSlice(ctx)
	if err != nil {
		return s.failure("begin", err)
	}
	defer tx.Rollback()
	s.begun = true
	if err := s.writeAll(ctx, tx, s.early); err != nil {
		return err
	}
	if err := s.turn(slicePatience + time.Duration(s.place+1)*time.Since(began)); err != nil {
		return err
	}
	if err := s.writeAll(ctx, tx, s.late); err != nil {
		return err
	}
	if err := s.offsets.store(ctx, tx); err != nil {
		return err
	}
	s.committing = true
	return tx.Commit(ctx)
}

func (s *slice) writeAll(ctx context.Context, tx sqldb.Transaction, tables []*pending) error {
	for _, p := range tables {
		if guilty, err := s.writer.write(ctx, tx, p); err != nil || len(guilty) > 0 {
			return cmp.Or(err, errRefusedRows)
		}
	}
	return nil
}

// turn waits until the slice before this one has committed.
func (s *slice) turn(patience time.Duration) error {
	if s.before == nil {
		return nil
	}
	select {
	case <-s.before.done:
		if s.before.err != nil {
			return errBehindFailed
		}
		return nil
	case <-time.After(patience):
		return errNoTurn
	}
}
