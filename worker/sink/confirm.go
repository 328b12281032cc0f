package sink

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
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

// targetCheck finds out whether a pipeline's target has lost commits. It belongs to the loop's goroutine.
type targetCheck struct {
	runner.Deps
	task    connectors.SinkTask
	tables  *catalog
	offsets *offsetKeeper
	// requested is true if a wait needs a check.
	requested *atomic.Bool

	// confirmed is the time of the last check of the target.
	confirmed  time.Time
	checkPacer backoff.Pacer
}

// confirmTarget ends a pipeline's sink whose target has lost commits, for example by a restore.
// Without new records, nothing else would show that. It runs before the first record, and before
// each answer to a sync event.
//
// A comparison sends many sync events, so slow checks are left out for a while. The report says so,
// and a wait then requests a check.
func (c *targetCheck) confirmTarget(ctx context.Context, isStaged bool) error {
	if c.Pipeline == "" || c.Settings.Events || isStaged {
		return nil
	}
	isDue := len(c.tables.sourcesOfNewSyncs()) > 0 || time.Since(c.confirmed) >= confirmEvery
	if !c.requested.Load() && (!isDue || c.checkPacer.Paused()) {
		c.tables.noteSkippedCheck()
		return c.askTarget(ctx, false)
	}
	began := time.Now()
	if err := c.askTarget(ctx, true); err != nil {
		return err
	}
	c.checkPacer.Record(began)
	c.confirmed = time.Now()
	c.requested.Store(false)
	c.tables.noteCheck()
	return nil
}

// askTarget runs the sink's check, or else compares the offsets. now is that of confirmer.
func (c *targetCheck) askTarget(ctx context.Context, now bool) error {
	if task, ok := c.task.(confirmer); ok {
		if err := c.Lease.Check(); err != nil {
			return connectors.Retriable(err)
		}
		defer c.Live.Call(runner.WaitFlush)()
		return task.ConfirmTarget(ctx, now)
	}
	if !now || c.offsets.own == nil || c.holdsOffsets(ctx) {
		return nil
	}
	return c.confirmOffsets(ctx)
}

func (c *targetCheck) holdsOffsets(ctx context.Context) bool {
	task, ok := c.task.(offsetHolder)
	if !ok || len(c.offsets.done) == 0 {
		return false
	}
	committed := map[connectors.TopicPartition]int64{}
	for tp := range c.offsets.done {
		committed[connectors.TopicPartition(tp)] = c.offsets.own[tp]
	}
	defer c.Live.Call(runner.WaitFlush)()
	return task.HoldsOffsets(ctx, committed)
}

// confirmOffsets restarts a sink whose target has lower offsets than it has committed. A Gatherer's
// offsets prove nothing, but the request lets it check its target.
func (c *targetCheck) confirmOffsets(ctx context.Context) error {
	_, gathers := c.task.(connectors.Gatherer)
	var kept map[kafka.TopicPartition]int64
	err := c.Settings.Retry.Do(ctx, func() (err error) {
		kept, err = c.offsets.targetOffsets(ctx, slices.Collect(maps.Keys(c.offsets.done)))
		return err
	})
	for tp := range c.offsets.done {
		if err == nil && !gathers && kept[tp] < c.offsets.own[tp] {
			c.Logger.Warn("the target has lost commits; the task continues at the target's offset")
			return runner.ErrAgain
		}
	}
	return err
}
