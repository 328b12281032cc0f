package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api/recordfault"
)

// Kafka has no order between partitions. So a foreign key can reject a valid row whose parent comes later, or the
// delete of a parent whose children go later. A unique index can reject a value that another row gives up later. Such
// a record waits: it is never blamed, since errors.tolerance would drop it. The sink commits the records that do not
// wait, because the missing change may be among them.

// taken is the error of a source table's row whose value another row has in a unique index.
type taken struct{ error }

func (e taken) Unwrap() error { return e.error }

// orphans reports whether a foreign key has rejected one of the records that err blames.
func (t *topicSink) orphans(err error) bool {
	return slices.ContainsFunc(connectors.Blamed(err), func(b *connectors.RecordError) bool {
		return t.db.ForeignKey(b.Err)
	})
}

// waiting returns the blames in err whose records wait for a change of another row.
func (t *topicSink) waiting(err error) []*connectors.RecordError {
	return slices.DeleteFunc(connectors.Blamed(err), func(b *connectors.RecordError) bool {
		_, unique := errors.AsType[taken](b.Err)
		return !unique && !t.db.ForeignKey(b.Err)
	})
}

// skips reports whether a record is committed already, or behind one that waits.
func (t *topicSink) skips(r *record.Record, tp connectors.TopicPartition) bool {
	if r.Offset < t.offsets.behind[tp] {
		return true // committed by a run, beside a waiting record, or by a commit whose answer was lost
	}
	limit, waits := t.limits[tp]
	return waits && r.Offset >= limit
}

// flushWaiting writes a batch whose flush has failed with err, in as many transactions as its constraints need.
func (t *topicSink) flushWaiting(ctx context.Context, err error) error {
	if len(t.waiting(err)) == 0 {
		return err
	}
	batch, valuesLeft := t.changes.batch, t.counts.valuesLeft
	defer func() { t.limits = nil }()
	// Writing each record by itself is slow, so inOrder is the last resort.
	for inOrder := false; ; {
		waiting := t.waiting(err)
		switch {
		case len(waiting) > 0:
			if t.limits == nil {
				t.limits = map[connectors.TopicPartition]int64{}
			}
			for _, b := range slices.Backward(waiting) { // the first of each partition counts
				t.limits[partitionOf(&batch[b.Index])] = batch[b.Index].Offset
			}
		case err != nil:
			return err
		case t.limits == nil:
			return nil
		default:
			maps.Copy(t.offsets.behind, t.offsets.next)
			t.limits, inOrder = nil, false
		}
		if !slices.ContainsFunc(batch, func(r record.Record) bool { return !t.skips(&r, partitionOf(&r)) }) {
			if inOrder {
				r := &batch[waiting[0].Index]
				cause := fmt.Errorf("a constraint of the target needs a change of another row first. If that change "+
					"never comes, drop the constraint or skip the record: %w", waiting[0].Err)
				return connectors.Retriable(recordfault.At(r.From(), r.Partition, r.Offset, cause))
			}
			t.limits, inOrder = nil, true
		}
		t.reset()
		t.moved()
		if err := t.offsets.settle(ctx, batch); err != nil {
			return err
		}
		if err := t.put(ctx, batch); err != nil {
			return err
		}
		t.counts.valuesLeft = valuesLeft // they are counted
		err = t.flushBatch(ctx, inOrder)
	}
}
