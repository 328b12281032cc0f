package status

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

const fileWithFunctionTarget = `{pipeline: p, sources: [{url: "postgres://u@db/shop"}],
  steps: [{sum: {table: a, by: [x]}}], targets: [{name: ship, function: f}]}`

func TestStatusNamesPartsNotConnectors(t *testing.T) {
	t.Parallel()
	o := Observation{
		Pipeline: fixture.Expand(t, fixture.Parse(t, fileWithFunctionTarget)), Reports: map[string]stored.Report{},
	}
	failure := &clusterv1.UnitStatus{Trace: "no disk"}
	units := []health.Unit{{State: "FAILED", Status: failure}, {Task: 1, State: "FAILED", Status: failure}}
	for i, m := range o.Members {
		o.Members[i].State, o.Skipped = stored.Running, append(o.Skipped, m.Name)
		if m.Part == "ship" {
			o.Members[i].State = stored.Paused
		}
		o.Reports[m.Name] = stored.Report{Problems: health.Judge(health.Connector{Name: m.Name, Pipeline: "p", Units: units})}
	}
	var got []string
	for _, p := range o.problems() {
		got = append(got, p.Message)
	}
	for _, want := range []string{
		"The source has failed: no disk", "Step 1 has failed: no disk", "The target (task 1) has failed: no disk",
		"The target is paused or stopped.", "Step 1 has skipped records at a user's request, so any copy may lack changes.",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestFailedFunctionAdvisesLogsAndDeployment(t *testing.T) {
	t.Parallel()
	o := Observation{Pipeline: fixture.Expand(t, fixture.Parse(t, fileWithFunctionTarget))}
	for _, m := range o.Members {
		fix := o.ProblemOf(m, health.Problem{Code: connectors.CodeStepFails, Fix: "Wait"}).Fix
		advises := strings.Contains(fix, "millrace function logs f") && strings.Contains(fix, "millrace function deploy f")
		if advises != (m.Part == "ship") {
			t.Errorf("%s has the fix %q", m.Name, fix)
		}
	}
}

func TestOldValueNoteHasStatement(t *testing.T) {
	t.Parallel()
	p := fixture.Expand(t, fixture.Parse(t, fileWithFunctionTarget))
	report := stored.Report{Problems: []health.Problem{{Code: connectors.CodeOldValuesMissing, Table: "public.Orders"}}}
	reports := map[string]stored.Report{p.End("ship").Name: report}
	notes := Observation{Pipeline: p, Reports: reports}.oldValueNotes()
	if len(notes) != 1 || !strings.Contains(notes[0], `ALTER TABLE "public"."Orders" REPLICA IDENTITY FULL;`) {
		t.Errorf("got %q", notes)
	}
}
