package pipeline

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

const fileWithFunctionTarget = `{pipeline: p, sources: [{url: "postgres://u@db/shop"}],
  steps: [{sum: {table: a, by: [x]}}], targets: [{name: ship, function: f}]}`

func TestStatusNamesPartsNotConnectors(t *testing.T) {
	t.Parallel()
	o := observation{Pipeline: expanded(t, mustParse(t, fileWithFunctionTarget)), reports: map[string]Report{}}
	failure := &clusterv1.UnitStatus{Trace: "no disk"}
	units := []health.Unit{{State: "FAILED", Status: failure}, {Task: 1, State: "FAILED", Status: failure}}
	for i, m := range o.Members {
		o.Members[i].State, o.Skipped = running, append(o.Skipped, m.Name)
		if m.Part == "ship" {
			o.Members[i].State = paused
		}
		o.reports[m.Name] = Report{Problems: health.Judge(health.Connector{Name: m.Name, Pipeline: "p", Units: units})}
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
	o := observation{Pipeline: expanded(t, mustParse(t, fileWithFunctionTarget))}
	for _, m := range o.Members {
		fix := o.problemOf(m, health.Problem{Code: connectors.CodeStepFails, Fix: "Wait"}).Fix
		advises := strings.Contains(fix, "millrace function logs f") && strings.Contains(fix, "millrace function deploy f")
		if advises != (m.Part == "ship") {
			t.Errorf("%s has the fix %q", m.Name, fix)
		}
	}
}

func TestOldValueNoteHasStatement(t *testing.T) {
	t.Parallel()
	p := expanded(t, mustParse(t, fileWithFunctionTarget))
	report := Report{Problems: []health.Problem{{Code: connectors.CodeOldValuesMissing, Table: "public.Orders"}}}
	notes := observation{Pipeline: p, reports: map[string]Report{p.connectorOf("ship").Name: report}}.oldValueNotes()
	if len(notes) != 1 || !strings.Contains(notes[0], `ALTER TABLE "public"."Orders" REPLICA IDENTITY FULL;`) {
		t.Errorf("got %q", notes)
	}
}
