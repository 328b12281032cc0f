package operations

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// announceSkip tells the controller which copies may lose a change. It precedes the signal, so that a
// crash cannot leave a discard without a comparison.
func (s *Operator) announceSkip(ctx context.Context, p *stored.Pipeline, chosen incidents.ParkedGroups) error {
	return s.live.Request(ctx, p.Spec.Name, control.Skip, func(copies *control.Pipeline) ([]control.ID, error) {
		return copies.Select(func(id control.ID, _ control.Copy) bool {
			return slices.ContainsFunc(chosen, func(g incidents.ParkedGroup) bool { return incidents.FeedsCopy(p, g, id) })
		}), nil
	})
}
