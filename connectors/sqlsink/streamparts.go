package sqlsink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// orderedRecordsMin is the least size of a part that the task's own transaction writes because of a
// cascade. It keeps frequent cascades from causing a commit each.
const orderedRecordsMin = 100

// commitPoints has the offsets of the messages after which the sink may commit, in ascending order.
type commitPoints map[connectors.TopicPartition][]int64

// batchParts commits a stream's batch part by part. Runs write most parts over several connections.
// The task's own transaction writes a part with a cascade or an error, or if runs would be no faster.
type batchParts struct {
	*stream
	// whole finds the ends of the source's transactions.
	whole schedule.Batch
	// next is the position of the first record that is not committed.
	next int
}

// mayCommitInParts reports whether the batch is large, and is all that the next commit needs.
func (s *stream) mayCommitInParts() bool {
	isAlone := s.txn.tx == nil && !s.txn.staged && len(s.offsets.next) == 0 && len(s.copies.saved) == 0
	canCut := s.mode == sqldb.DoUpsert && len(s.seams) > 0
	return isAlone && canCut && s.parallel.planner.MayUseRuns(len(s.changes.batch), time.Now())
}

// commitInParts commits the batch. After an error, offsets.behind tells the committed records.
func (s *stream) commitInParts(ctx context.Context) error {
	behind := maps.Clone(s.offsets.behind)
	s.reader.counted = 0
	b := &batchParts{stream: s, whole: schedule.Batch{End: len(s.changes.batch), CanCut: s.endsTransaction}}
	for b.next < b.whole.End {
		if err := b.commitNext(ctx); err != nil {
			return err
		}
	}
	s.offsets.behind = behind // the batch does not come again
	return nil
}

// endsTransaction reports whether a transaction of the source ends before a record of the batch.
func (s *stream) endsTransaction(position int) bool {
	home := func(at int) connectors.TopicPartition {
		r := &s.changes.batch[at]
		return connectors.TopicPartition{Topic: r.From(), Partition: connectors.HomePartition(r.Partition)}
	}
	seams := s.seams[home(position-1)]
	i, _ := slices.BinarySearch(seams, s.changes.batch[position-1].Offset)
	// The worker interrupts no transaction by records of another partition.
	return i < len(seams) && (home(position) != home(position-1) || seams[i] < s.changes.batch[position].Offset)
}

// commitNext commits some of the remaining records. It commits none if the planner must choose other runs.
func (b *batchParts) commitNext(ctx context.Context) error {
	end := b.whole.End
	all, err := b.take(ctx, end, !b.parallel.planner.IsFast(time.Now()))
	if ordered, ok := errors.AsType[orderError](err); ok {
		b.cascades.queue, b.cascades.affected = nil, nil
		for end = ordered.position; end > b.next && !b.endsTransaction(end); {
			end--
		}
		if end-b.next < orderedRecordsMin {
			return b.commitAlone(ctx, b.whole.CutFrom(max(ordered.position+1, b.next+orderedRecordsMin)))
		}
		all, err = b.take(ctx, end, false)
	}
	if err != nil {
		return err
	}
	if b.txn.tx != nil || len(b.cascades.queue) > 0 || len(b.copies.saved) > 0 {
		return b.commitTaken(ctx, all, end)
	}
	work := b.parallel.describe(all, end, b.endsTransaction)
	work.alsoStores = b.helpedOffsets()
	done, err := b.parallel.commitRuns(ctx, work, b.next)
	if err != nil { // the outcome of a commit is unknown, and a new task reads it from the database
		return connectors.Restart(err)
	}
	if done.next == b.next && !done.hasFailed {
		return b.commitTaken(ctx, all, end)
	}
	b.next = done.next
	clear(b.offsets.next)
	b.finishBatch()
	switch {
	case done.failedEnd > b.next:
		return b.commitAlone(ctx, done.failedEnd)
	case !done.hasFailed && b.next < end:
		return b.commitAlone(ctx, end)
	}
	return nil
}

// take makes the uncommitted records before end pending.
func (b *batchParts) take(ctx context.Context, end int, stopsAtOrder bool) ([]*pending, error) {
	clear(b.offsets.next)
	b.requireHelped()
	if err := b.reader.takeRange(ctx, b.next, end, stopsAtOrder); err != nil {
		return nil, err
	}
	return b.reader.output.prepare(ctx)
}

// commitAlone commits the records before end in the task's own transaction.
func (b *batchParts) commitAlone(ctx context.Context, end int) error {
	all, err := b.take(ctx, end, false)
	if err != nil {
		return err
	}
	return b.commitTaken(ctx, all, end)
}

func (b *batchParts) commitTaken(ctx context.Context, all []*pending, end int) error {
	if err := b.commitMerged(ctx, all); err != nil {
		return err
	}
	maps.Copy(b.offsets.behind, b.parallel.offsetsAfter(schedule.Run{From: b.next, To: end}))
	b.next = end
	return nil
}
