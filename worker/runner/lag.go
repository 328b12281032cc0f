package runner

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// behindEvery is how often Behind asks Kafka, at most.
	behindEvery = time.Minute
	// watchLagEvery is how often a task that fetches nothing measures its lag.
	watchLagEvery = 3 * time.Second
	// idleLagEvery is the same for a task without an attempt, which connects for each measurement.
	idleLagEvery = 10 * time.Second
	// measureWithin limits one measurement.
	measureWithin = 30 * time.Second
	// refreshAfterError is long, because failed logins can lock an account.
	refreshAfterError = 2 * time.Minute
)

// Lag sums the records that a consumer has not read yet. It returns -1 if a partition has not been fetched yet.
func Lag(positions map[kafka.TopicPartition]kafka.Position) int64 {
	var sum int64
	for _, p := range positions {
		if p.Lag < 0 {
			return -1
		}
		sum += p.Lag
	}
	return sum
}

// Behind reports the lag of a task that starts. If its target or function is down, the task fails before it reads
// anything, and its lag would stay unknown.
func (d Deps) Behind(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	d.Progress.mu.Lock()
	d.Progress.measure = d.measureAlone
	d.Progress.mu.Unlock()
	if len(mine) > 0 && time.Since(time.UnixMilli(d.Progress.lagAt.Load())) < behindEvery {
		return nil
	}
	return d.measureLag(ctx, a, mine)
}

// WatchLag reports the lag while the task's consumer fetches nothing: the task is paused, or waits for its target or
// function. It returns nil when ctx ends.
func (d Deps) WatchLag(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition, b *Backlog) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-backoff.Tick(watchLagEvery):
		}
		var err error
		switch {
		case d.Gate.Paused():
			err = d.measureLag(ctx, a, mine)
		case b.stands():
			err = b.measureEnd(ctx, a, mine)
		}
		if err != nil { // no reason to fail the task
			d.Logger.Debug("cannot measure the lag", "err", err)
		}
	}
}

// measureAlone measures the lag with its own connection, and with the input's current partitions.
func (d Deps) measureAlone(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, measureWithin)
	defer cancel()
	a, err := kafka.NewAdmin(ctx, d.Kafka)
	if err != nil {
		return err
	}
	defer a.Close()
	mine, err := d.Input(ctx, a)
	if err != nil {
		return err
	}
	return d.measureLag(ctx, a, mine)
}

// RefreshDetail has read update some of the task's details between two attempts. They would
// otherwise keep their last values for as long as the task has failed.
func (d Deps) RefreshDetail(read func(context.Context) (map[string]string, error)) {
	p, resume := d.Progress, time.Time{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measure = func(ctx context.Context) error {
		if time.Now().Before(resume) {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, measureWithin)
		defer cancel()
		detail, err := read(ctx)
		if err != nil {
			resume = time.Now().Add(refreshAfterError)
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		merged := map[string]string{} // messages may still use the old map
		maps.Copy(merged, p.detail)
		maps.Copy(merged, detail)
		p.detail = merged
		return nil
	}
}

// watchLag reports the lag between two attempts, while input keeps arriving. stop waits for its goroutine.
func (u *Unit) watchLag(ctx context.Context) (stop func()) {
	p := u.Progress
	p.mu.Lock()
	measure := p.measure
	p.mu.Unlock()
	if measure == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		// The first wait is shorter, so that a task that fails again and again is measured too.
		for wait := idleLagEvery - time.Since(time.UnixMilli(p.lagAt.Load())); ; wait = idleLagEvery {
			select {
			case <-ctx.Done():
				return
			case <-time.After(wait):
			}
			if err := Guard(u.Logger, func() error { return measure(ctx) })(); err != nil {
				u.Logger.Debug("cannot measure the lag", "err", err)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// inputEnds returns the ends of all partitions of the task's topics.
func inputEnds(
	ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition,
) (map[kafka.TopicPartition]int64, error) {
	ends := map[kafka.TopicPartition]int64{}
	for _, tp := range mine {
		if _, known := ends[tp]; known {
			continue
		}
		all, err := a.CommittedEnds(ctx, tp.Topic)
		if err != nil {
			return nil, fmt.Errorf("cannot read the end of topic %s: %w", tp.Topic, err)
		}
		maps.Copy(ends, all)
	}
	return ends, nil
}

// measureLag reports how much input follows the group's offsets.
func (d Deps) measureLag(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	if len(mine) == 0 {
		d.Progress.Lag(0)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureWithin)
	defer cancel()
	stored, err := a.GroupOffsets(ctx, d.Settings.Group)
	if err != nil {
		return err
	}
	ends, err := inputEnds(ctx, a, mine)
	if err != nil {
		return err
	}
	var sum int64
	firsts := map[kafka.TopicPartition]int64{}
	for _, tp := range mine {
		at, ok := stored[tp]
		if !ok && d.Settings.FromLatest {
			continue
		}
		if _, known := firsts[tp]; !ok && !known {
			all, err := a.ListOffsets(ctx, tp.Topic, kafka.Earliest)
			if err != nil {
				return fmt.Errorf("cannot read the start of topic %s: %w", tp.Topic, err)
			}
			maps.Copy(firsts, all)
		}
		sum += max(0, ends[tp]-max(at, firsts[tp]))
	}
	d.Progress.Lag(sum)
	return nil
}
