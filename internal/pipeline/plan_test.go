package pipeline

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

func TestTargetWithoutAnyTableIsAnError(t *testing.T) {
	t.Parallel()
	refused := connectors.TargetPlan{Findings: []connectors.Finding{{Table: "shop.t"}}}
	for want, other := range map[string]connectors.TargetPlan{api.SeverityError: refused, api.SeverityWarning: {}} {
		if got := severityOf([]connectors.TargetPlan{refused, other}); got != want {
			t.Errorf("beside %+v: %s, want %s", other, got, want)
		}
	}
}
