package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// keyRetry is one turn of the parked keys of one topic. It reads their changes again, and delivers them.
//
// A Durable sink gets them in a virtual partition whose offset is not beyond them. The keys' notes name
// that partition before the Put. After a crash, its offset tells whether the Put has happened (I3).
type keyRetry struct {
	*retrier
	tp kafka.TopicPartition
	// keys has the due keys by the offsets of their changes.
	keys map[int64][]*parkedKey
	// stopped are the keys that have failed in this turn.
	stopped map[*parkedKey]bool
}

// retriedRow is a parked change with the index of its record.
type retriedRow struct {
	index int
	key   *parkedKey
	at    parked.Place
}

func (r *keyRetry) run(ctx context.Context) error {
	l := r.l
	// A change that leaves its key must never come again in the normal reading.
	if err := l.offsets.commit(ctx); err != nil {
		return err
	}
	if err := r.resolveAttempts(ctx); err != nil {
		return err
	}
	r.chooseKeys()
	msgs, err := r.read(ctx)
	if err != nil {
		return err
	}
	var size portion
	for end := time.Now().Add(catchUpTurn); len(msgs) > 0 && !l.windsDown(); {
		began, n := time.Now(), cutAtRows(msgs, size.rows())
		if err := r.deliver(ctx, msgs[:n]); err != nil {
			return err
		}
		size.note(countRows(msgs[:n]), time.Since(began))
		msgs = msgs[n:]
		if time.Since(end) > slowRetryFactor*size.fastest {
			break
		}
	}
	if len(r.stopped) == 0 { // a table may wait for these keys
		l.holder.retryAt = time.Time{}
	}
	return l.tables.save(ctx)
}

// storedOffset returns the target's offset in a virtual partition.
func (r *keyRetry) storedOffset(ctx context.Context, tp kafka.TopicPartition) (int64, error) {
	stored, err := r.l.offsets.targetOffsets(ctx, []kafka.TopicPartition{tp})
	return stored[tp], err
}

// resolveAttempts removes the changes that an earlier task has delivered before it could store that.
func (r *keyRetry) resolveAttempts(ctx context.Context) (err error) {
	lot, stored := &r.l.tables.parked, map[kafka.TopicPartition]int64{}
	for k := range lot.all() {
		for i := len(k.Changes) - 1; i >= 0; i-- {
			c := &k.Changes[i]
			if c.Partition == 0 {
				continue
			}
			tp := kafka.TopicPartition{Topic: k.Topic, Partition: c.Partition}
			if _, known := stored[tp]; !known {
				stored[tp], err = r.storedOffset(ctx, tp)
			}
			if err != nil {
				return err
			}
			c.Partition = 0
			lot.touch(k)
			if c.Offset < stored[tp] {
				lot.remove(k, c.Place)
			}
		}
	}
	return nil
}

// chooseKeys lists the due changes. A change that has failed goes without the later ones of its key,
// because a sink may send them before it has the answer.
func (r *keyRetry) chooseKeys() {
	r.keys, r.stopped = map[int64][]*parkedKey{}, map[*parkedKey]bool{}
	now := time.Now()
	for k := range r.l.tables.parked.all() {
		if !r.isDue(k, now) || len(r.keys) > 0 && k.table.tp != r.tp {
			continue
		}
		r.tp = k.table.tp
		end := r.passedOffset(k.table)
		if k.Cause != "" {
			end = k.Changes[0].Offset + 1
		}
		for i, c := range k.Changes {
			if c.Offset < end && (i == 0 || k.Changes[i-1].Offset != c.Offset) {
				r.keys[c.Offset] = append(r.keys[c.Offset], k)
			}
		}
	}
}

// read returns the first of the due messages, and the others in the same response of Kafka.
func (r *keyRetry) read(ctx context.Context) ([]kafka.Fetched, error) {
	if len(r.keys) == 0 {
		return nil, nil
	}
	defer r.l.Live.Enter(runner.WaitBroker)()
	first := slices.Min(slices.Collect(maps.Keys(r.keys)))
	in := &reader{deps: r.l.Deps}
	defer in.close()
	if err := in.seek(ctx, map[kafka.TopicPartition]int64{r.tp: first}); err != nil {
		return nil, err
	}
	for !r.l.windsDown() {
		msgs, err := in.poll(ctx, commitEvery)
		if errors.Is(err, kafka.ErrOutOfRange) || len(msgs) > 0 && msgs[0].Offset > first {
			r.noteLost(first)
			break
		}
		if err != nil || len(msgs) > 0 {
			return slices.DeleteFunc(msgs, func(m kafka.Fetched) bool { return r.keys[m.Offset] == nil }), err
		}
	}
	return nil, nil
}

// noteLost fails the changes of a message that Kafka no longer has. Only a skip removes them (I5).
func (r *keyRetry) noteLost(offset int64) {
	for _, k := range r.keys[offset] {
		cause := fmt.Errorf("%s: a change of the row %s of table %s can only be skipped", causeLost, k.Row, k.Table)
		r.fail(k, k.Changes[0].Place, k.SinceMS, &rowError{error: cause, row: k.Row})
	}
}

// fail discards a change if a user has asked for that, and otherwise stops its key.
func (r *keyRetry) fail(k *parkedKey, at parked.Place, timeMS int64, failure *rowError) {
	if at.Offset < k.discardsBefore {
		r.l.holder.noteSkip(k.Table, failure)
		r.l.tables.parked.remove(k, at)
		return
	}
	r.stopped[k] = true
	r.noteFailure(k, timeMS, failure)
}

// decode runs messages through the steps, and returns the records of their parked changes in order.
func (r *keyRetry) decode(ctx context.Context, decoded *rows, msgs []kafka.Fetched) (list []retriedRow, _ error) {
	outcomes := make([]pipe.Outcome, len(msgs))
	for i := range msgs {
		o, err := r.courier.rows.apply(msgs[i])
		if err != nil {
			return nil, err
		}
		outcomes[i] = *o
	}
	r.l.noteLostValues(ctx, msgs, outcomes)
	r.l.decoder.decodeOutcomes(decoded, msgs, outcomes, nil)
	if len(decoded.unread) > 0 {
		return nil, decoded.unread[0].err
	}
	for n := range msgs {
		first, end := decoded.span(n, 1)
		free := make([]retriedRow, 0, end-first)
		for i := first; i < end; i++ {
			at, err := r.courier.rows.place(decoded, i)
			if err != nil {
				return nil, err
			}
			free = append(free, retriedRow{index: i, at: at})
		}
		for _, k := range r.keys[msgs[n].Offset] {
			list = append(list, r.claim(k, msgs[n].Offset, free)...)
		}
	}
	slices.SortStableFunc(list, func(a, b retriedRow) int { return a.index - b.index })
	return list, r.l.Throttle.Wait(ctx, r.l.Live, len(msgs))
}

// claim returns a key's records in one message. The steps may have changed, so a parked
// row can now have no record or several.
func (r *keyRetry) claim(k *parkedKey, offset int64, records []retriedRow) (own []retriedRow) {
	if r.stopped[k] {
		return nil
	}
	var changes []parked.Change
	for _, row := range records {
		first, _ := k.Find(row.at)
		for i := first; i < len(k.Changes) && k.Changes[i].Compare(row.at) == 0; i++ {
			at := row.at
			at.Part = max(at.Part, k.Changes[i].Part)
			own, changes = append(own, retriedRow{row.index, k, at}), append(changes, parked.Change{Place: at})
		}
	}
	first, _ := k.Find(parked.Place{Offset: offset})
	end, _ := k.Find(parked.Place{Offset: offset + 1})
	r.l.tables.parked.replace(k, first, end, changes...)
	return own
}

// deliver retries the parked changes in some messages.
func (r *keyRetry) deliver(ctx context.Context, msgs []kafka.Fetched) error {
	var decoded rows
	list, err := r.decode(ctx, &decoded, msgs)
	if err != nil {
		return err
	}
	partition, err := r.choosePartition(ctx, msgs[0].Offset)
	if err != nil {
		return err
	}
	for {
		ready := leadingRows(&decoded, list)
		blames, err := r.attempt(ctx, &decoded, ready, partition)
		if err != nil {
			return err
		}
		if len(blames) == 0 {
			return r.failFirst(ctx, &decoded, list)
		}
		for _, b := range blames {
			decoded.states[b.index].failure = b.rejection
		}
	}
}

// leadingRows returns the unfinished rows before the first failure of each key.
func leadingRows(decoded *rows, list []retriedRow) (ready []retriedRow) {
	failed := map[*parkedKey]bool{}
	for _, row := range list {
		state := &decoded.states[row.index]
		failed[row.key] = failed[row.key] || state.failure != nil
		if !failed[row.key] && !state.isDone {
			ready = append(ready, row)
		}
	}
	return ready
}

// failFirst handles the first failure of each key. The later changes of a key wait for the next turn.
func (r *keyRetry) failFirst(ctx context.Context, decoded *rows, list []retriedRow) error {
	for _, row := range list {
		m, b := &decoded.from[row.index], blame{row.index, decoded.states[row.index].failure}
		switch {
		case b.rejection == nil, r.stopped[row.key]:
			continue
		case r.courier.tolerates(m, b):
			if err := errors.Join(r.courier.tolerate(ctx, decoded, b), r.l.letters.buried(ctx)); err != nil {
				return err
			}
			r.l.tables.parked.remove(row.key, row.at)
		default:
			r.fail(row.key, row.at, m.TimestampMS, r.courier.describe(row.key.table, decoded, b))
		}
		r.stopped[row.key] = true
	}
	return nil
}

// choosePartition returns the first partition in which the target takes a record at an offset.
func (r *keyRetry) choosePartition(ctx context.Context, offset int64) (int32, error) {
	if !r.l.holder.hasVirtualPartitions {
		return r.tp.Partition, nil
	}
	for tp := (kafka.TopicPartition{Topic: r.tp.Topic, Partition: connectors.RetryPartitions}); ; tp.Partition++ {
		if stored, err := r.storedOffset(ctx, tp); err != nil || stored <= offset {
			return tp.Partition, err
		}
	}
}

// attempt puts rows once, and takes the accepted ones out of their keys.
func (r *keyRetry) attempt(ctx context.Context, decoded *rows, list []retriedRow, partition int32) ([]blame, error) {
	l, picked := r.l, make([]int, len(list))
	for i, row := range list {
		picked[i] = row.index
	}
	r.notePartition(list, partition)
	if err := l.tables.save(ctx); err != nil {
		return nil, err
	}
	if err := l.Lease.Check(); err != nil {
		return nil, connectors.Retriable(err)
	}
	partitionFor := func(*kafka.Fetched) int32 { return partition }
	blames, err := r.courier.put(ctx, decoded, slices.Compact(picked), partitionFor, true)
	if err != nil {
		return nil, err
	}
	r.notePartition(list, 0)
	for _, row := range list {
		if decoded.states[row.index].isDone {
			l.tables.parked.remove(row.key, row.at)
		}
	}
	return blames, nil
}

// notePartition notes where a Durable sink gets some rows.
func (r *keyRetry) notePartition(list []retriedRow, partition int32) {
	for _, row := range list {
		if i, found := row.key.Find(row.at); found && r.l.offsets.own != nil {
			row.key.Changes[i].Partition = partition
			r.l.tables.parked.touch(row.key)
		}
	}
}
