package rollout

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// carrierDrainTime limits the wait of an edit that removes the reports.
const carrierDrainTime = 15 * time.Second

const carrierStartTime = 30 * time.Second

// refuseCarrier refuses the edit or deletion of a carrier that its owner still needs.
func (s *Runner) refuseCarrier(name string) error {
	ownerName, isCarrier := strings.CutSuffix(name, definition.CarrierSuffix)
	if owner, err := s.live.Get(ownerName); isCarrier && err == nil && len(owner.Spec.Reports) > 0 {
		return fault.New(fault.Conflict, "Pipeline %s carries the reports of %s; change the key reports there",
			name, ownerName)
	}
	return nil
}

// putCarrier creates or changes the carrier of a pipeline with reports, before any function can report.
func (s *Runner) putCarrier(ctx context.Context, c *revision.Change) error {
	spec, isNew := c.Next.Spec, len(c.Old.Spec.Reports) == 0
	if len(spec.Reports) == 0 {
		return nil
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return fmt.Errorf("cannot create the topic of the reports: %w", err)
	}
	defer admin.Close()
	topic := definition.ReportsTopic(s.cluster.TopicPrefix(), spec.Name)
	if err := admin.EnsureTopic(ctx, topic, kafka.PipelineTopicConfig()); err != nil {
		return fmt.Errorf("cannot create the topic of the reports: %w", err)
	}
	carrier := definition.CarrierSpec(spec, s.cluster.TopicPrefix())
	if _, err := s.put(ctx, carrier, PutOptions{DiscardsWaiting: c.DiscardsWaiting}); err != nil || !isNew {
		return err
	}
	return s.awaitCarrier(ctx, spec.Name)
}

// awaitCarrier waits until a new carrier reads its topic. Earlier reports would count as its first
// load, which notifications leave out.
func (s *Runner) awaitCarrier(ctx context.Context, owner string) error {
	ctx, cancel := context.WithTimeout(ctx, carrierStartTime)
	defer cancel()
	for {
		if p := s.live.CarrierOf(owner); p != nil && s.live.Observe(p).Runs(p.With(api.RoleSource)[0]) {
			return nil
		}
		if backoff.Sleep(ctx, live.SyncPoll) != nil {
			return fault.New(fault.Unavailable, "Pipeline %s%s, which carries the reports, has not started. Apply "+
				"again when it runs", owner, definition.CarrierSuffix)
		}
	}
}

// retireCarrier deletes the carrier of a pipeline that no longer has reports, after it has delivered
// the earlier ones. If that takes too long, the carrier stays as an ordinary pipeline.
func (s *Runner) retireCarrier(ctx context.Context, owner string) []api.Leftover {
	if s.live.CarrierOf(owner) == nil {
		return nil
	}
	if s.drainCarrier(ctx, owner) {
		return s.deleteCarrier(ctx, owner, Removal{})
	}
	name := owner + definition.CarrierSuffix
	return []api.Leftover{{
		Message: fmt.Sprintf("The pipeline %s still exists, because it may have reports to deliver.", name),
		Fix: fmt.Sprintf("Run %s, and then %s.", shell.Command("millrace pipeline wait", name),
			shell.Command("millrace pipeline delete", name)),
	}}
}

// drainCarrier reports whether the last reports of a pipeline arrive in time.
func (s *Runner) drainCarrier(ctx context.Context, owner string) bool {
	ctx, cancel := context.WithTimeout(ctx, carrierDrainTime)
	defer cancel()
	for s.mayStillReport(owner) {
		if backoff.Sleep(ctx, live.SyncPoll) != nil {
			return false
		}
	}
	for token := int64(0); ctx.Err() == nil; {
		carried, err := s.waiter.Sync(ctx, owner+definition.CarrierSuffix, token)
		if err != nil {
			return false
		}
		if carried.Done || carried.Final {
			return carried.Done
		}
		token = carried.Token
	}
	return false
}

// mayStillReport reports whether a task may still call a target's function with its former config.
func (s *Runner) mayStillReport(owner string) bool {
	p, err := s.live.Get(owner)
	if err != nil {
		return true
	}
	o := s.live.Observe(p)
	return slices.ContainsFunc(p.Members, func(m stored.Member) bool {
		_, calls := m.TargetFunctionPrefix()
		return calls && m.State == stored.Running && !o.Reports[m.Name].Current
	})
}

// deleteCarrier deletes the carrier of a pipeline, if there is one.
func (s *Runner) deleteCarrier(ctx context.Context, owner string, r Removal) []api.Leftover {
	carrier := s.live.CarrierOf(owner)
	if carrier == nil {
		return nil
	}
	deleted, err := s.delete(ctx, carrier.Spec.Name, r)
	if err != nil {
		return []api.Leftover{{
			Message: fmt.Sprintf("The pipeline %s still exists: %v", carrier.Spec.Name, err), Fix: "Delete it.",
		}}
	}
	topic := definition.ReportsTopic(s.cluster.TopicPrefix(), owner)
	if r.Clean && s.cluster.DeleteTopic(ctx, topic) == nil {
		return deleted.Leftovers
	}
	_ = s.cluster.ExpireTopic(ctx, topic) // the user is told to delete it
	return append(deleted.Leftovers, api.Leftover{
		Message: "Topic " + topic + " still has the reports.", Fix: "Delete it with Kafka's tools.",
	})
}
