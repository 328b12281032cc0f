package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// closeEras is WithEras for a pipeline whose old connectors have stopped.
func (s *Runner) closeEras(ctx context.Context, c *revision.Change, next *stored.Pipeline) ([]stored.Member, error) {
	var topics []string
	for _, e := range slices.Concat(stored.InputEdits(c.Old, next), revision.ParkedEdits(c.Old, next)) {
		if e.EndsEra(c.Old, next) || c.Old.Member(e.Reader.Name).Config[config.StreamMasks] != "" {
			topics = revision.AppendNew(topics, e.Topic)
		}
	}
	ranges, err := s.rangesOf(ctx, topics)
	if err != nil {
		return nil, fault.New(fault.Unavailable, "Cannot find the records from before the change: %v", err)
	}
	return revision.WithEras(c.Old, next, ranges, c.Shapes, func(m stored.Member) bool {
		if m.Role == api.RoleTarget || definition.KeepsState(m.Config) {
			return m.Role != api.RoleTarget
		}
		log := parked.NewLog(m.Topic(), m.Config[config.ParkSecret])
		return s.cluster.LoadParked(ctx, log) != nil || len(log.Tables) > 0
	})
}

// rangesOf has no entry for a topic whose writer has never run.
func (s *Runner) rangesOf(ctx context.Context, topics []string) (map[string]revision.TopicRange, error) {
	ranges := map[string]revision.TopicRange{}
	for _, topic := range topics {
		first, end, err := s.cluster.TopicRange(ctx, topic)
		if errors.Is(err, kafka.ErrUnknownTopic) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("topic %s: %w", topic, err)
		}
		ranges[topic] = revision.TopicRange{First: first, End: end}
	}
	return ranges, nil
}

// deliverUnmaskable stops the sources, and gives the running targets time for the records that no
// reader could mask after the edit. It never refuses the edit: the plan has warned of the rest.
func (s drainer) deliverUnmaskable(ctx context.Context, c *revision.Change) error {
	o, waiting := s.live.Observe(c.Old), map[string]bool{}
	for _, sink := range c.Next.With(api.RoleTarget) {
		needsFormerSteps := len(revision.UnmaskableFor(c.Old, c.Next, sink)) > 0 || revision.MovesMask(c.Old, c.Next, sink)
		if old := c.Old.Member(sink.Name); o.Runs(old) && needsFormerSteps {
			waiting[old.Part] = true
		}
	}
	if len(waiting) == 0 || c.Old.Outdated != nil {
		return nil
	}
	if err := s.stopSources(ctx, c.Old); err != nil {
		return err
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	deadline := time.Now().Add(revision.HandOverTime)
	for _, m := range c.Old.Members { // each comes after the writers of its topics
		isOnTheWay := waiting[m.Part] || m.Role == api.RoleStep && c.Old.IsShared(m)
		for isOnTheWay && o.Runs(m) && time.Now().Before(deadline) {
			if done, err := hasReadAll(ctx, m, admin); err != nil {
				return err
			} else if done {
				break
			}
			time.Sleep(live.SyncPoll)
		}
	}
	return nil
}
