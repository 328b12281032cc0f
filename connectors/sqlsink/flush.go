package sqlsink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/network/backoff"
)

// flushes is how often a transaction is tried that the server gave up for another one's sake.
const flushes = 6

// commit commits rows and offsets in one transaction (I3). Tasks that write to one table get
// into each other's way: the server then rolls one of them back, and it begins again.
func (t *topicSink) commit(ctx context.Context) error {
	defer t.reset() // what fails is put again
	if len(t.offsets.next) == 0 {
		return nil
	}
	behind := maps.Clone(t.offsets.behind)
	err := t.flushWaiting(ctx, t.flushBatch(ctx, false))
	if err == nil {
		t.offsets.behind = behind // the batch does not come again
	}
	return err
}

// flushBatch commits the pending changes. If a unique index rejects rows, it tries smaller parts of the batch, down to
// the source's order. With persist it does so for foreign keys, too.
func (t *topicSink) flushBatch(ctx context.Context, persist bool) error {
	cuts, err := t.cuts(ctx)
	if err != nil {
		return err
	}
	if len(cuts) == 0 && t.limits == nil {
		all, err := t.commitRuns(ctx)
		if all {
			t.flushed()
		}
		if all || err != nil {
			return err
		}
	}
	together, inOrder, began := len(t.changes.batch), !t.mixes(), time.Now()
	for n := 1; ; n++ {
		err := t.flush(ctx, together, cuts)
		if tp, ok := errors.AsType[notMine](err); ok { // its transaction, with its locks, has ended
			return t.offsets.whose(ctx, tp.TopicPartition)
		}
		if err == nil {
			t.parallel.observeMerged(t.changes.tables(), began)
			t.flushed()
			return nil
		}
		if !inOrder && together > 1 && t.clashes(err) && (persist || !t.orphans(err)) {
			together = max(together/16, 1)
			n--
			continue
		}
		se, ok := errors.AsType[*serverError](err)
		if ok && se.verdict == sqldb.Outdated {
			clear(t.schema.tables) // somebody has changed the table; the next put looks at it again
		}
		if n == flushes || !ok || se.verdict != sqldb.GaveWay {
			return err
		}
		t.tc.Logger.Debug("repeating a transaction that the database has rolled back",
			"err", err, "attempt", n)
		retry := backoff.Policy{Min: 10 * time.Millisecond, Max: 10 * time.Second}
		if err := retry.Wait(ctx, n); err != nil {
			return err
		}
	}
}

// flush writes what was put: the last change of each key of so many records that follow each other, with no cut between
// them.
func (t *topicSink) flush(ctx context.Context, together int, cuts []int) error {
	tx, err := t.db.Begin(ctx)
	if err != nil {
		return t.failure("begin", err)
	}
	defer tx.Rollback()
	gone := t.counts.rowsGone
	// The offsets' rows first: their locks keep two owners apart, and a fenced one writes nothing.
	if err := t.offsets.store(ctx, tx); err != nil {
		return err
	}
	var guilty []error
	var refusing []*sqldb.Table
	for from := 0; from < len(t.changes.batch); {
		to := min(from+together, len(t.changes.batch))
		if len(cuts) > 0 && cuts[0] <= to {
			to, cuts = cuts[0], cuts[1:]
		}
		if to-from < len(t.changes.batch) {
			if err := t.retake(ctx, from, to); err != nil {
				t.counts.rowsGone = gone
				return err
			}
			t.moved()
		}
		err := t.writeTogether(ctx, tx, func(p *pending) error {
			found, err := t.writer.write(ctx, tx, p)
			if err != nil {
				return t.blocks(p, err)
			}
			guilty = append(guilty, found...)
			if len(found) > 0 && !slices.Contains(refusing, p.t) {
				refusing = append(refusing, p.t)
			}
			return nil
		})
		if err != nil {
			t.counts.rowsGone = gone
			return err
		}
		from = to
	}
	if len(guilty) > 0 {
		// Nothing is kept: a change that a refused one of the same key had replaced must be written now.
		t.counts.rowsGone = gone
		if err := t.schema.unchanged(ctx, refusing); err != nil {
			return err
		}
		return errors.Join(guilty...)
	}
	if err := tx.Commit(ctx); err != nil {
		t.counts.rowsGone = gone
		if t.db.ForeignKey(err) { // a deferred one: the missing change may come with a later batch
			return connectors.Retriable(t.failure("cannot commit", err))
		}
		err = t.failure("cannot commit", err)
		t.offsets.unsure = connectors.IsRetriable(err)
		return err
	}
	return nil
}

// retake has only the changes of some records pending.
func (t *topicSink) retake(ctx context.Context, from, to int) error {
	t.changes.forget()
	left, counted := t.counts.valuesLeft, t.counts.uncommitted
	defer func() { t.counts.valuesLeft, t.counts.uncommitted = left, counted }() // they are counted
	for i := from; i < to; i++ {
		r := &t.changes.batch[i]
		if t.skips(r, partitionOf(r)) {
			continue
		}
		if err := t.take(ctx, r, i); err != nil {
			return err
		}
	}
	return nil
}

// blocks marks an error of a table's statement as the table's, unless it is an outage or a conflict.
func (t *topicSink) blocks(p *pending, err error) error {
	if se, ok := errors.AsType[*serverError](err); ok && se.verdict == sqldb.Lasting {
		err = tables.OfTable(p.t.Name, err)
	}
	first := p.index
	if !p.emptied {
		first = p.changes[0].Index
	}
	r := &t.changes.batch[first]
	return tables.Blocks(partitionOf(r), r.Offset, err)
}

// flushed notes the committed offsets, and updates the status.
func (t *topicSink) flushed() {
	maps.Copy(t.offsets.known, t.offsets.next)
	t.counts.report(t.tc)
}
