package sink

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// confirmEvery is the time between two checks of a pipeline's target, unless they are slow.
const confirmEvery = 30 * time.Second

// confirmer is a sink that stores no offsets in its target, but can tell if it has lost writes.
type confirmer interface {
	// ConfirmTarget is called while all records are flushed. Without now, the sink decides whether it
	// looks. An error with CodeRecordsLost says that the copies need a repair.
	ConfirmTarget(ctx context.Context, now bool) error
}

// offsetHolder is a Durable sink whose Offsets writes to the target, which an idle sink must avoid.
type offsetHolder interface {
	// HoldsOffsets reports whether the task still owns the partitions in the target, with at least
	// these offsets. It is called while all records are flushed, and only reads unless it finds a
	// change. In doubt it returns false, and Offsets decides.
	HoldsOffsets(ctx context.Context, committed map[connectors.TopicPartition]int64) bool
}

// confirmTarget ends a pipeline's sink whose target has lost commits, for example by a restore.
// Without new records, nothing else would show that. It runs before the first record, and before
// each answer to a sync event.
//
// A comparison sends many sync events, so slow checks are left out for a while. The report says so,
// and a wait then requests a check.
func (l *loop) confirmTarget(ctx context.Context) error {
	if l.Pipeline == "" || l.Settings.Events || l.open.staged {
		return nil
	}
	isDue := len(l.tables.sourcesOfNewSyncs()) > 0 || time.Since(l.confirmed) >= confirmEvery
	if !l.requests.check.Load() && (!isDue || l.checkPacer.Paused()) {
		l.tables.noteSkippedCheck()
		return l.askTarget(ctx, false)
	}
	began := time.Now()
	if err := l.askTarget(ctx, true); err != nil {
		return err
	}
	l.checkPacer.Record(began)
	l.confirmed = time.Now()
	l.requests.check.Store(false)
	l.tables.noteCheck()
	return nil
}

// askTarget runs the sink's check, or else compares the offsets. now is that of confirmer.
func (l *loop) askTarget(ctx context.Context, now bool) error {
	if task, ok := l.task.(confirmer); ok {
		if err := l.Lease.Check(); err != nil {
			return connectors.Retriable(err)
		}
		defer l.Live.Call(runner.WaitFlush)()
		return task.ConfirmTarget(ctx, now)
	}
	if !now || l.offsets.own == nil || l.holdsOffsets(ctx) {
		return nil
	}
	return l.confirmOffsets(ctx)
}

func (l *loop) holdsOffsets(ctx context.Context) bool {
	task, ok := l.task.(offsetHolder)
	if !ok || len(l.offsets.done) == 0 {
		return false
	}
	committed := map[connectors.TopicPartition]int64{}
	for tp := range l.offsets.done {
		committed[connectors.TopicPartition(tp)] = l.offsets.own[tp]
	}
	defer l.Live.Call(runner.WaitFlush)()
	return task.HoldsOffsets(ctx, committed)
}

// confirmOffsets restarts a sink whose target has lower offsets than it has committed. A Gatherer's
// offsets prove nothing, but the request lets it check its target.
func (l *loop) confirmOffsets(ctx context.Context) error {
	_, gathers := l.task.(connectors.Gatherer)
	var kept map[kafka.TopicPartition]int64
	err := l.Settings.Retry.Do(ctx, func() (err error) {
		kept, err = l.offsets.targetOffsets(ctx, slices.Collect(maps.Keys(l.offsets.done)))
		return err
	})
	for tp := range l.offsets.done {
		if err == nil && !gathers && kept[tp] < l.offsets.own[tp] {
			l.Logger.Warn("the target has lost commits; the task continues at the target's offset")
			return runner.ErrAgain
		}
	}
	return err
}
