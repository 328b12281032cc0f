package pipeline

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
)

// carryOut stores a change, and returns the objects that it has left behind.
func (s *Service) carryOut(ctx context.Context, c *change) ([]api.Leftover, error) {
	if !c.needsStop() {
		return nil, s.store(ctx, c)
	}
	// A client that disconnects must not leave the pipeline stopped.
	return s.replace(context.WithoutCancel(ctx), c)
}

func (s *Service) store(ctx context.Context, c *change) error {
	if c.action == api.PlanCreate {
		return s.cluster.Store(ctx, c.next, "created")
	}
	fields := map[string]bool{}
	for _, x := range c.changes {
		fields[x.Key[:strings.IndexAny(x.Key+".", ".[")]] = true
	}
	return s.cluster.Store(ctx, c.next, "changed: "+strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
}

// replace stops all connectors, stores a change, and starts them again. A connector with another name
// could not fence an old one.
func (s *Service) replace(ctx context.Context, c *change) (left []api.Leftover, err error) {
	if err := s.handOver(ctx, c); err != nil {
		return nil, err
	}
	state := running
	if !slices.ContainsFunc(c.old.Members, func(m Member) bool { return m.State != paused }) {
		state = paused
	}
	for i := range c.next.Members {
		c.next.Members[i].State = state
	}
	if err = s.drain(ctx, c); err == nil {
		err = s.stop(ctx, c.old)
	}
	if err == nil {
		err = s.placeNewReaders(ctx, c)
	}
	if err != nil {
		_ = s.cluster.SetState(ctx, c.spec.Name, state) // if this fails too, the status shows a paused pipeline
		return nil, err
	}
	gone := c.replaced()
	for _, m := range gone.With(api.RoleSource) {
		if !slices.ContainsFunc(c.next.Members, m.sharesObjects) && m.clean(ctx) != nil {
			left = append(left, sourceLeftovers(m)...)
		}
	}
	left = append(left, cleanTargets(ctx, gone)...)
	if err := s.store(ctx, c); err != nil {
		return nil, fault.New(fault.Unavailable, "Pipeline %s has stopped for the change, but: %v. Repeat the request",
			c.spec.Name, err)
	}
	if c.action == api.PlanChange || len(c.switched) > 0 {
		if err := s.cluster.SetState(ctx, c.spec.Name, state); err != nil {
			return nil, fault.New(fault.Unavailable, "Pipeline %s is changed, but still stopped: %v. Run %s", c.spec.Name,
				err, shell.Command("millrace pipeline resume", c.spec.Name))
		}
	}
	return append(left, s.releaseTopics(ctx, gone, true)...), nil
}

// placeNewReaders makes connectors start at the end of the existing topics that they have not read.
func (s *Service) placeNewReaders(ctx context.Context, c *change) error {
	for _, m := range c.next.Members {
		for topic := range strings.SplitSeq(m.Config[config.Topics], ",") {
			writes := func(old Member) bool { return old.Role != api.RoleTarget && old.Topic() == topic }
			read := strings.Split(c.old.member(m.Name).Config[config.Topics], ",")
			if slices.Contains(read, topic) || !slices.ContainsFunc(c.old.Members, writes) {
				continue
			}
			if err := s.cluster.StartAtEnd(ctx, m.Name, topic); err != nil {
				return fault.New(fault.Unavailable, "Cannot store the first offset of connector %s: %v", m.Name, err)
			}
		}
	}
	return nil
}

// sharesObjects reports whether another connector takes over a source's objects, such as its
// replication slot.
func (m Member) sharesObjects(other Member) bool {
	return !slices.ContainsFunc(append([]string{config.ConnectorClass}, m.AsSource().ObjectKeys...),
		func(key string) bool { return m.Config[key] != other.Config[key] })
}

func (s *Service) stop(ctx context.Context, p *Pipeline) error {
	if err := s.cluster.SetState(ctx, p.Spec.Name, stopped); err != nil {
		return err
	}
	for _, m := range p.Members {
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
	}
	return nil
}
