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
	// pausedLagEvery is how often a paused task measures its lag.
	pausedLagEvery = 3 * time.Second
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

// WatchPausedLag reports the lag while the task is paused, because its consumer then fetches nothing. It returns nil
// when ctx ends.
func (d Deps) WatchPausedLag(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	tick := time.NewTicker(pausedLagEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if !d.Gate.Paused() {
			continue
		}
		if err := d.measureLag(ctx, a, mine); err != nil { // no reason to fail a paused task
			d.Logger.Debug("cannot measure the lag of the paused task", "err", err)
		}
	}
}

// measureLag reports how much input follows the group's offsets.
func (d Deps) measureLag(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	if len(mine) == 0 {
		d.Progress.Lag(0)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	stored, err := a.GroupOffsets(ctx, d.Settings.Group)
	if err != nil {
		return err
	}
	var sum int64
	ends, firsts := map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition]int64{}
	for _, tp := range mine {
		if _, known := ends[tp]; !known {
			all, err := a.CommittedEnds(ctx, tp.Topic)
			if err != nil {
				return fmt.Errorf("cannot read the end of topic %s: %w", tp.Topic, err)
			}
			maps.Copy(ends, all)
		}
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
