package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

// OutsideEvery is how often the group's offsets are compared with those that a task has stored.
const OutsideEvery = 10 * time.Second

// WatchOutside notices when somebody sets the group's offsets while the task runs. The group has no members, so
// Kafka's own tools take it for one that nobody uses, and report success. The task goes on where it is. undo compares
// the group with what the task has stored, has the task store what differs again, so that the change does not come into
// force at some later restart either, and returns the differences. It returns when ctx ends.
func (d Deps) WatchOutside(ctx context.Context, every time.Duration,
	undo func(context.Context) ([]string, error),
) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-backoff.Tick(every):
		}
		bounded, cancel := context.WithTimeout(ctx, 10*time.Second)
		changed, err := undo(bounded)
		cancel()
		if err != nil {
			d.Logger.Debug("cannot compare the group's offsets", "err", err)
			continue
		}
		if len(changed) == 0 {
			continue
		}
		text := fmt.Sprintf(
			"offsets of consumer group %s (%s) were changed while the connector runs, which has no effect: stop the connector, and use millrace connector offsets set",
			d.Settings.Group,
			strings.Join(changed, ", "),
		)
		d.Logger.Warn("changes of offsets by another program have no effect", "reason", text)
		d.Progress.Notice(text)
	}
}

// ChangedOutside removes from stored, which the task has committed, what the group has otherwise by now, and returns
// the differences for people.
func ChangedOutside(stored map[kafka.TopicPartition]int64, now map[kafka.TopicPartition]kafka.Committed) []string {
	var changed []string
	maps.DeleteFunc(stored, func(tp kafka.TopicPartition, ours int64) bool {
		c, there := now[tp]
		if !there || c.Offset == ours {
			return false
		}
		changed = append(changed, fmt.Sprintf("%s-%d: %d instead of %d", tp.Topic, tp.Partition, c.Offset, ours))
		return true
	})
	slices.Sort(changed)
	return changed
}
