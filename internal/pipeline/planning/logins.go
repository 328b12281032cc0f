package planning

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// tryComparisonLogin logs in to a member's database as a comparison will. That session differs from
// the task's, and its failure would otherwise show only when a copy needs a repair.
func (p *planRun) tryComparisonLogin(ctx context.Context, m stored.Member) {
	hasCopies := slices.ContainsFunc(p.Targets, func(t definition.Target) bool { return !t.Endpoint.Target.Events })
	if !hasCopies || m.Role != api.RoleSource && m.Role != api.RoleTarget {
		return
	}
	err := m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
		if plugin.Tables == nil {
			return nil
		}
		end, err := pairing.OfConnector(plugin, resolved, m.Name)
		if err != nil {
			return err
		}
		defer end.Close()
		return end.Connect(ctx)
	})
	if err != nil {
		p.addFrom(m, api.SeverityWarning, []connectors.Finding{connectors.Finding{
			Code: connectors.CodeCheckFailed,
		}.WithMessage("Comparisons, repairs and the cut-over cannot log in to this database: %v.", err)})
	}
}
