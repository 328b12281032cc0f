package source

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/worker/runner"
)

// commitAll gathers bundles into transactions, until in is closed.
func (l *loop) commitAll(ctx context.Context, in <-chan *bundle) error {
	for {
		b := l.next
		if l.next = nil; b == nil {
			select {
			case b = <-in:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if b == nil {
			return nil
		}
		whole, err := l.gather(ctx, b, in)
		if err != nil {
			return err
		}
		if !whole { // the source gives no more; what it gave of its transaction comes again
			return nil
		}
		if err := l.commit(ctx); err != nil {
			return err
		}
		if l.stream != nil && len(in) > 0 {
			if err := l.begin(ctx); err != nil {
				return err
			}
		}
	}
}

// begin opens the next transaction of a busy stream, whose partitions rarely change. Bundles that
// arrive while Kafka ends the previous transaction then join this one, and not the one after it.
func (l *loop) begin(ctx context.Context) error {
	defer l.Live.Enter(runner.WaitBroker)()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return l.producer.Begin(ctx)
}

// gather fills a transaction with b and further bundles, until it is full, the linger time is over, or no bundle waits.
// If the source's transactions must stay whole, it does not end inside one. whole is false if the source itself ended
// inside one.
func (l *loop) gather(ctx context.Context, b *bundle, in <-chan *bundle) (whole bool, err error) {
	l.last, l.taken, l.records, l.bytes, l.newest, l.used = nil, 0, 0, 0, 0, l.used[:0]
	l.offsets, l.notes, l.after = map[string]connectors.Offset{}, map[string]connectors.Offset{}, nil
	l.changes, l.sampled = delay.Changes{}, 0
	began := time.Now()
	var linger <-chan time.Time
	if l.Settings.Linger > 0 {
		t := time.NewTimer(l.Settings.Linger)
		defer t.Stop()
		linger = t.C
	}
	for {
		within := l.Settings.Whole && b.within
		if err := l.take(ctx, b); err != nil {
			return false, err
		}
		switch {
		case within:
			select {
			case b = <-in:
			case <-ctx.Done():
				return false, ctx.Err()
			}
		case l.records >= l.Settings.MaxRecords || l.bytes >= l.Settings.MaxBytes:
			return true, nil
		case linger == nil:
			var isNext bool
			if b, isNext, err = l.nextReady(ctx, in, began); !isNext {
				return err == nil, err
			}
		default:
			select {
			case b = <-in:
			case <-linger:
				return true, nil
			case <-l.Gate.Shuts(): // nothing more comes until the task is resumed
				return true, nil
			case <-ctx.Done():
				return false, ctx.Err()
			}
		}
		if b == nil {
			return !within, nil
		}
		if l.Settings.Whole && b.within && !within { // what is whole does not wait for it, nor fail with it
			l.next = b
			return true, nil
		}
	}
}

const (
	// backlogRecords is the smallest batch that suggests a backlog.
	backlogRecords = 256
	// stepsWaitMax is the age up to which a transaction waits for a backlog's batches in the steps.
	stepsWaitMax = 100 * time.Millisecond
)

// nextReady receives a waiting bundle, or one that fast steps are making of a backlog. Steps are
// slower than commits, so each batch would otherwise get its own transaction: six times as many as
// without steps. began is the start of the transaction. ok is false if there is no such bundle.
func (l *loop) nextReady(ctx context.Context, in <-chan *bundle, began time.Time) (_ *bundle, ok bool, _ error) {
	isComing := l.isBacklogInSteps.Load() && time.Since(began) < stepsWaitMax
	select {
	case b := <-in:
		return b, true, nil
	default:
	}
	if !isComing {
		return nil, false, nil
	}
	if err := l.sendHeld(ctx); err != nil { // the next bundle may need its budget
		return nil, false, err
	}
	limit := time.NewTimer(stepsWaitMax - time.Since(began))
	defer limit.Stop()
	select {
	case b := <-in:
		return b, true, nil
	case <-limit.C:
		return nil, false, nil
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
}

// sendHeld sends the transaction's last bundle without waiting for the offset.
func (l *loop) sendHeld(ctx context.Context) error {
	defer l.Live.Enter(runner.WaitBroker)()
	held := l.last
	l.last = nil
	return l.send(ctx, held)
}

// take adds a bundle to the transaction. It sends the previous one, unless both fit into one small
// request. The last bundle is sent together with the offset, which saves a quiet stream two round trips.
func (l *loop) take(ctx context.Context, b *bundle) error {
	for _, o := range append([]connectors.Offset{b.offset}, b.more...) {
		if o.Partition == nil {
			continue
		}
		key, err := kafka.OffsetKey(l.Connector, o.Partition)
		if err != nil {
			return fmt.Errorf("source partition %v: %w", o.Partition, err)
		}
		l.offsets[string(key)] = o
	}
	if b.done != nil {
		l.after = append(l.after, b.done)
	}
	for _, note := range b.notes {
		key, err := kafka.OffsetKey(l.Connector, note.Partition)
		if err != nil {
			return fmt.Errorf("cannot store note %v: %w", note.Partition, err)
		}
		l.notes[string(key)] = note
	}
	l.taken++
	l.sampled += b.sampled
	l.changes.Merge(b.changes)
	l.Progress.Delay.Observe(delay.Batched, b.changes, time.Now())
	l.newest = max(l.newest, b.newest)
	for _, t := range b.topics {
		if !slices.Contains(l.used, t) {
			l.used = append(l.used, t)
		}
	}
	l.records += len(b.msgs) - b.marks
	l.bytes += b.bytes
	within := l.Settings.Whole && b.within
	defer l.Live.Enter(runner.WaitBroker)()
	if l.last != nil && l.last.hasRoomFor(b) {
		b = l.merge(l.last, b)
	} else if l.last != nil {
		if err := l.send(ctx, l.last); err != nil {
			return err
		}
	}
	l.last = b
	if !within && (l.Settings.Linger == 0 || b.weight <= int64(l.Settings.MaxBytes)/2) {
		return nil
	}
	// Send the bundle now to free its budget. Otherwise the next bundle would wait until the linger time is over, or for
	// ever if this transaction waits for that bundle.
	return l.sendHeld(ctx)
}
