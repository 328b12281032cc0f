package pipeline

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/config"
)

func TestEachCallerOfATargetsFunctionReports(t *testing.T) {
	t.Parallel()
	p := healing(t, strings.TrimSuffix(replayFile, "}")+", reports: [{url: 'postgres://u@db/checks'}]}")
	for _, target := range []string{"hook", "parks"} {
		for _, m := range p.senders(p.End(target)) {
			prefix, _ := m.targetFunctionPrefix()
			if m.Config[prefix+transform.ReportsTopic] != "millrace.p.reports" ||
				!strings.Contains(m.Config[config.PlacementLabels], config.ReportsLabel) {
				t.Errorf("%s has the config %v", m.Name, m.Config)
			}
		}
	}
}
