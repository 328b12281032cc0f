package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestStatusRewordsManyTables(t *testing.T) {
	t.Parallel()
	const tables, advice = 10000, "The copy stays: set drop.enabled=true"
	p := fixture.Expand(t, fixture.Parse(t, fixture.FileWithSteps))
	report := stored.Report{Tasks: make([]api.TaskProgress, 1)}
	for i := range tables {
		name := fmt.Sprint("public.t", i)
		report.Tasks[0].Tables = append(report.Tasks[0].Tables, api.TableProgress{Table: name, Cause: advice})
		report.Problems = append(report.Problems, health.Problem{Table: name, Message: advice})
	}
	report.Problems[0].Code = connectors.CodeStepFails
	reports := map[string]stored.Report{p.End("copy").Name: report}
	status := Observation{Pipeline: p, Reports: reports, Wordings: NewWordings(p, reports)}.Status()
	if got := status.Tables[0].Cause; got != advice {
		t.Errorf("a function's error became %q", got)
	}
	if got := status.Tables[tables-1].Cause; !strings.HasSuffix(got, "set on_drop: drop") {
		t.Errorf("a sink's advice became %q", got)
	}
}
