package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Reload loads all tables again, through new connectors. It needs nothing of their state, so it also
// works after lost records or a lost position. The connectors that carry events stay, unless they are
// broken. discardsWaiting gives up the changes that the reload cannot deliver first.
func (s *Runner) Reload(ctx context.Context, name string, discardsWaiting bool) (*api.Pipeline, error) {
	unlock, err := s.lockSettled(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	if err := p.RefuseAfterCutover(); err != nil {
		return nil, err
	}
	c, err := s.reviser.Prepare(ctx, p.Spec)
	if err != nil {
		return nil, err
	}
	next := *p
	c.Action, c.Changes, c.Next = api.PlanReload, []api.KeyChange{{Key: "connectors"}}, &next
	c.IsUsersReload, c.DiscardsWaiting = true, discardsWaiting
	o := s.live.Observe(p)
	c.Broken, c.Repaired = brokenParts(o, func(source stored.Member) bool { return s.hasEmptyQueues(ctx, source) }), nil
	cutOff, err := s.cutOffTargets(ctx, p)
	if err != nil {
		return nil, fault.New(fault.Unavailable, "Cannot check the topics of the targets of events: %v", err)
	}
	maps.Copy(c.Broken, cutOff)
	s.reviser.Renew(ctx, c)
	plan := s.planner.PlanChange(ctx, c)
	if err := planning.Refusal(plan); err != nil {
		return nil, err
	}
	out := c.Next.Describe()
	out.Calls = plan.Calls
	ends := s.drainer.awaitKeptStreams(ctx, c)
	ctx = context.WithoutCancel(ctx)
	out.Leftovers, err = s.replace(ctx, c)
	if err != nil {
		return nil, err
	}
	out.Leftovers = slices.Concat(out.Leftovers, s.cleaner.purge(ctx, c, ends), keptFailures(o, c.Next))
	return out, nil
}

// brokenParts returns the sources and targets that only new connectors can help. If a shared connector
// has lost changes on their way, that includes all targets. A lost log breaks only its source, and so
// does damaged state unless changes wait in the source.
func brokenParts(o status.Observation, hasEmptyQueues func(source stored.Member) bool) map[string]bool {
	broken := map[string]bool{}
	for _, m := range o.Members {
		for _, p := range o.Concerns(m) {
			if p.Action != connectors.ActionReset {
				continue
			}
			broken[m.Part] = true
			isOwnDamage := m.Role == api.RoleSource && p.Code == connectors.CodeStateDamaged && hasEmptyQueues(m)
			if o.IsShared(m) && p.Code != connectors.CodePositionLost && !isOwnDamage {
				for _, target := range o.With(api.RoleTarget) {
					broken[target.Part] = true
				}
			}
		}
	}
	return broken
}

// cutOffTargets returns the targets of events whose changes have passed a topic that is now deleted.
// Their tasks report the loss only when the topic exists again.
func (s *Runner) cutOffTargets(ctx context.Context, p *stored.Pipeline) (map[string]bool, error) {
	cutOff := map[string]bool{}
	sinks := slices.DeleteFunc(p.With(api.RoleTarget), func(m stored.Member) bool { return !m.AsTarget().Events })
	if len(sinks) == 0 {
		return cutOff, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	topics, err := admin.Topics(ctx)
	if err != nil {
		return nil, err
	}
	lacksTopic := func(m stored.Member) bool { return m.Role != api.RoleTarget && !slices.Contains(topics, m.Topic()) }
	for _, sink := range sinks {
		for _, input := range sink.Inputs() {
			if !slices.ContainsFunc(p.ChainTo(sink, input), lacksTopic) {
				continue
			}
			notes, err := s.cluster.SinkNotes(ctx, sink.Name)
			if err != nil {
				return nil, err
			}
			// Without a note, the topic may only await its writer's first start.
			provesRead := func(name string) bool { return strings.HasPrefix(name, parked.TableNote+input+"/") }
			if slices.ContainsFunc(slices.Collect(maps.Keys(notes)), provesRead) {
				cutOff[sink.Part] = true
			}
		}
	}
	return cutOff, nil
}

// hasEmptyQueues reports whether it is certain that no change waits for a step inside a connector.
func (s *Runner) hasEmptyQueues(ctx context.Context, m stored.Member) bool {
	isEmpty := true
	err := s.live.EachParked(ctx, &stored.Pipeline{Members: []stored.Member{m}}, func(stored.Member, *parked.Queue) {
		isEmpty = false
	})
	return err == nil && isEmpty
}

// keptFailures names the failed sources that a reload restarts at their positions.
func keptFailures(o status.Observation, next *stored.Pipeline) (left []api.Leftover) {
	for _, m := range o.With(api.RoleSource) {
		if o.HasFailed(m) && next.Member(m.Name).Name != "" {
			left = append(left, api.Leftover{
				Message: fmt.Sprintf("The source %q had failed. It keeps its position for the targets of events.", m.Part),
				Fix: "If it fails again, follow the fix in the status. To give up its unread changes, remove these targets " +
					"and reload again, or delete the pipeline if it has no other.",
			})
		}
	}
	return left
}

// ReplacePart gives new connectors to a target, or to the shared steps if part is a source. If the
// source itself has lost records, all connectors are new. It does nothing if the pipeline has changed
// since it was read.
func (s *Runner) ReplacePart(ctx context.Context, read *stored.Pipeline, part string) error {
	return s.Modify(ctx, read.Spec.Name, func(p *stored.Pipeline) error {
		c, err := s.reviser.Prepare(ctx, p.Spec)
		if err != nil || p.Index != read.Index {
			return err
		}
		next := *p
		c.Action, c.Changes, c.Next, c.Stranded = api.PlanChange, []api.KeyChange{{Key: "connectors"}}, &next, part
		if o := s.live.Observe(p); slices.ContainsFunc(p.With(api.RoleSource), o.IsStranded) {
			if !slices.ContainsFunc(p.With(api.RoleSource), p.IsReplaceable) { // part is a target
				return errors.New("a source has lost records too")
			}
			repairAll(c)
			s.reviser.Renew(ctx, c)
		} else if !c.ContinueStreams(ctx, expansion.LayoutOf(p, s.cluster.TopicPrefix())) {
			return errors.New("the sources must begin anew too")
		}
		_, err = s.replace(context.WithoutCancel(ctx), c)
		return err
	})
}

// repairAll prepares new connectors for the whole pipeline. The copies are repaired if all of them can
// be, and else loaded.
func repairAll(c *revision.Change) {
	c.Action = api.PlanReload
	if !slices.ContainsFunc(c.Targets, func(t definition.Target) bool { return !c.CanRepair(t) }) {
		c.Repaired = c.TargetNames()
	}
}

// MarkSkipped stores that a user makes a sink or step skip records of its input.
func (s *Runner) MarkSkipped(ctx context.Context, name, connector string) error {
	return s.Modify(ctx, name, func(p *stored.Pipeline) error {
		if slices.Contains(p.Skipped, connector) {
			return nil
		}
		marked := *p
		marked.Skipped = append(slices.Clone(p.Skipped), connector)
		return s.cluster.Store(ctx, &marked, connector+" skips records")
	})
}
