package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// Reload loads all tables again, through new connectors. It needs nothing of their state, so it also
// works after lost records or a lost position. The connectors that carry events stay, unless they are
// broken.
func (s *Service) Reload(ctx context.Context, name string) (*api.Pipeline, error) {
	unlock, err := s.lockSettled(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	if err := p.RefuseAfterCutover(); err != nil {
		return nil, err
	}
	c, err := s.prepare(ctx, p.Spec)
	if err != nil {
		return nil, err
	}
	next := *p
	c.action, c.changes, c.next = api.PlanReload, []api.KeyChange{{Key: "connectors"}}, &next
	c.broken, c.repaired = s.observe(p).brokenParts(), nil
	s.renew(ctx, c)
	plan := s.plan(ctx, c)
	if err := Refusal(plan); err != nil {
		return nil, err
	}
	out := c.next.Describe()
	out.Calls = plan.Calls
	delivered := s.deliveredOffsets(ctx, c)
	ctx = context.WithoutCancel(ctx)
	if out.Leftovers, err = s.replace(ctx, c); err != nil {
		return nil, err
	}
	out.Leftovers = append(out.Leftovers, s.purge(ctx, c, delivered)...)
	return out, nil
}

// brokenParts returns the sources and targets that only new connectors can help. If a shared connector
// has lost records or state, that includes all targets. A lost log breaks only its source.
func (o observation) brokenParts() map[string]bool {
	broken := map[string]bool{}
	for _, m := range o.Members {
		for _, p := range o.concerns(m) {
			if p.Action != connectors.ActionReset {
				continue
			}
			broken[m.Part] = true
			if o.isShared(m) && p.Code != connectors.CodePositionLost {
				for _, target := range o.With(api.RoleTarget) {
					broken[target.Part] = true
				}
			}
		}
	}
	return broken
}

// isShared reports whether a member comes before all targets.
func (p *Pipeline) isShared(m Member) bool {
	return slices.ContainsFunc(p.With(api.RoleSource), func(s Member) bool { return s.Part == m.Part })
}

// replacePart gives new connectors to a target, or to the shared steps if part is a source. It does
// nothing if the pipeline has changed since it was read.
func (s *Service) replacePart(ctx context.Context, read *Pipeline, part string) error {
	return s.modify(ctx, read.Spec.Name, func(p *Pipeline) error {
		c, err := s.prepare(ctx, p.Spec)
		if err != nil || p.Index != read.Index {
			return err
		}
		next := *p
		c.action, c.changes, c.next, c.stranded = api.PlanChange, []api.KeyChange{{Key: "connectors"}}, &next, part
		if !c.continueStreams(ctx, layoutOf(p, s.cluster.TopicPrefix())) {
			return errors.New("the sources need new connectors too")
		}
		_, err = s.replace(context.WithoutCancel(ctx), c)
		return err
	})
}

// MarkSkipped stores that a user makes a sink or step skip records of its input.
func (s *Service) MarkSkipped(ctx context.Context, name, connector string) error {
	return s.modify(ctx, name, func(p *Pipeline) error {
		if slices.Contains(p.Skipped, connector) {
			return nil
		}
		marked := *p
		marked.Skipped = append(slices.Clone(p.Skipped), connector)
		return s.cluster.Store(ctx, &marked, connector+" skips records")
	})
}

// skipped returns the problem of a member that has skipped records, if it has.
func (p *Pipeline) skipped(m Member) []health.Problem {
	if !slices.Contains(p.Skipped, m.Name) {
		return nil
	}
	return []health.Problem{{
		Connector: m.Name, Kind: health.Finding, Severity: health.Warning,
		Code: connectors.CodeRecordsLost, Action: connectors.ActionReset,
		Message: fmt.Sprintf("Connector %s was made to skip records, so any copy may lack changes.", m.Name),
		Fix:     health.Advisor{Pipeline: p.Spec.Name}.Fix(connectors.Finding{Action: connectors.ActionReset}),
	}}
}
