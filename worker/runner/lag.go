package runner

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

const (
	// behindEvery is how often Behind asks Kafka, at most.
	behindEvery = time.Minute
	// watchLagEvery is how often a task that fetches nothing measures its lag.
	watchLagEvery = 3 * time.Second
	// measureWithin limits one measurement.
	measureWithin = 30 * time.Second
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
	if len(mine) > 0 && time.Since(time.UnixMilli(d.Progress.lagAt.Load())) < behindEvery {
		return nil
	}
	return d.measureLag(ctx, a, mine)
}

// WatchLag reports the lag while the task's consumer fetches nothing: the task is paused, or waits for its target or
// function. It returns nil when ctx ends.
func (d Deps) WatchLag(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition, b *Backlog) error {
	tick := time.NewTicker(watchLagEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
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
