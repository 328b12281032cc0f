package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestStatusWordsManyProblems(t *testing.T) {
	t.Parallel()
	const tables = 10000
	advice := configdef.Phrasef("The copy stays: set %s", configdef.Ref("drop.enabled=true"))
	p := fixture.Expand(t, fixture.Parse(t, fixture.FileWithSteps))
	report := stored.Report{Tasks: make([]api.TaskProgress, 1)}
	for i := range tables {
		name := fmt.Sprint("public.t", i)
		report.Tasks[0].Tables = append(report.Tasks[0].Tables, api.TableProgress{Table: name})
		report.Problems = append(report.Problems,
			health.Problem{Table: name, Message: advice.Text, Mentions: advice.Mentions})
	}
	report.Problems[0].Mentions = configdef.Mentions{}
	reports := map[string]stored.Report{p.End("copy").Name: report}
	status := Observation{Pipeline: p, Reports: reports, Wordings: NewWordings(p)}.Status()
	if got := status.Problems[0].Message; got != advice.Text {
		t.Errorf("a function's error became %q", got)
	}
	if got := status.Problems[tables-1].Message; !strings.HasSuffix(got, "set on_drop: drop") {
		t.Errorf("a sink's advice became %q", got)
	}
}
