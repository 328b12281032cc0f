package pipeline

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// Reload replaces all connectors and topics of a pipeline, so that it loads all tables again. It
// needs nothing of their state, so it also works after lost records or a lost position.
func (s *Service) Reload(ctx context.Context, name string) (out *api.Pipeline, err error) {
	err = s.modify(ctx, name, func(p *Pipeline) error {
		if err := p.RefuseAfterCutover(); err != nil {
			return err
		}
		c, err := s.prepare(p.Spec)
		if err != nil {
			return err
		}
		c.action, c.changes = api.PlanReload, []api.KeyChange{{Key: "connectors"}}
		c.next = &Pipeline{Spec: p.Spec, ID: p.ID, Index: p.Index}
		s.renew(c)
		if err := Refusal(s.plan(ctx, c)); err != nil {
			return err
		}
		out = c.next.Describe()
		out.Leftovers, err = s.replace(context.WithoutCancel(ctx), c)
		return err
	})
	return out, err
}

// renew gives the next pipeline a new ID, and so new connectors and topics.
func (s *Service) renew(c *change) {
	for c.next.ID == c.old.ID {
		c.next.ID = fmt.Sprintf("%06x", rand.N(1<<24))
	}
	c.next.Members, c.next.Skipped = c.expand(c.next.ID, s.cluster.TopicPrefix()), nil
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
