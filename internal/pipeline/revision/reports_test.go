package revision_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestEachCallerOfATargetsFunctionReports(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, strings.TrimSuffix(fixture.ReplayFile, "}")+", reports: [{url: 'postgres://u@db/checks'}]}")
	for _, target := range []string{"hook", "parks"} {
		for _, m := range p.Senders(p.End(target)) {
			prefix, _ := m.TargetFunctionPrefix()
			if m.Config[prefix+transform.ReportsTopic] != "millrace.p.reports" {
				t.Errorf("%s has the config %v", m.Name, m.Config)
			}
		}
	}
}
