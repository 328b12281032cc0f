package barrier

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// scene is a healthy pipeline with one table, which a test case then spoils.
type scene struct {
	*stored.Pipeline
	source, sink stored.Report
	table        *api.TableProgress
	marker       api.Marker
	copy         control.Copy
}

func TestStatusAndSync(t *testing.T) {
	t.Parallel()
	const source, sink, table = "shop.source.id", "shop.target.id", "shop.orders"
	finding := []health.Problem{{Kind: health.Finding, Severity: health.Warning, Table: table, Message: "x"}}
	mark := func(mark string, tables ...string) func(*scene) {
		return func(s *scene) { s.source.Tasks[0].MarkedTables = map[string][]string{mark: tables} }
	}
	id := control.ID{Source: api.RoleSource, Target: api.RoleTarget, Table: table}
	wrong := func(phase control.Phase, cause control.Cause) func(*scene) {
		return func(s *scene) {
			s.copy.Phase, s.copy.Cause, s.copy.Found.Summary, s.copy.Compared = phase, cause, "1 missing", time.Now()
			s.Spec.Verify = &api.VerifySettings{Repair: new(false)}
			if p, exists := status.ProblemOfCopy("shop", id, s.copy); exists {
				s.sink.Problems = []health.Problem{p}
			}
		}
	}
	for i, c := range []struct {
		want  string // states of pipeline and table, whole transactions, outcome of a wait
		spoil func(s *scene)
	}{
		{"streaming streaming true done", func(*scene) {}},
		{"streaming streaming true waits", func(s *scene) { s.marker.Passed = 6 }},
		{"streaming streaming true waits", func(s *scene) { s.marker.Checked = 0 }},
		{"streaming streaming true waits", func(s *scene) { s.marker.Gap = "g" }},
		{"streaming streaming false done", mark("polled_tables", table)},
		{"streaming streaming false done", mark("reloaded_tables", "shop.a", table)},
		{"streaming streaming false done", mark("reloads_waiting", table, "shop.z")},
		{"streaming streaming true done", mark("reloads_waiting", table+",2")},
		{"degraded degraded true final", func(s *scene) { s.Skipped = []string{sink} }},
		{"starting streaming true obstacle", func(s *scene) { s.source.Current = false }},
		{"loading catching-up false waits", func(s *scene) { s.table.State = api.TableCatchingUp }},
		{"degraded suspended false obstacle", func(s *scene) { s.table.State = api.TableSuspended }},
		{"degraded paused false final", func(s *scene) { s.table.State, s.Spec.Paused = api.TablePaused, []string{table} }},
		{"degraded degraded false final", wrong(control.Differing, control.Differs)},
		{"degraded degraded false final", wrong(control.NeedsConfirmation, control.LostLog)},
		{"degraded degraded false waits", wrong(control.Repairing, control.Differs)},
		{"degraded degraded false waits", wrong(control.Suspect, control.LostLog)},
		{"loading reloading false waits", func(s *scene) { s.copy.Cause = control.UserReload }},
		{"degraded streaming true final", func(s *scene) { s.Members[0].State = stored.Paused }},
		{"paused paused true final", func(s *scene) {
			s.Members[0].State, s.Members[1].State = stored.Paused, stored.Paused
		}},
		{"degraded degraded false obstacle", func(s *scene) { s.source.Problems = finding }},
		{"degraded streaming true done", func(s *scene) { s.Spec.Steps = []api.PipelineStep{{Tables: []string{"old"}}} }},
		{"degraded streaming true obstacle", func(s *scene) {
			s.source.Tasks[0].State, s.source.Tasks[0].RetryAtUnixMS = "FAILED", 1
			s.source.Problems = []health.Problem{{Kind: health.Failed, Severity: health.Error, Message: "x"}}
		}},
		{"failed degraded true final", func(s *scene) {
			s.source.Tasks[0].State = "FAILED"
			s.source.Problems = []health.Problem{{Kind: health.Failed, Severity: health.Error, Message: "x"}}
		}},
	} {
		tables := []api.TableProgress{{Source: source, Table: table, State: api.TableStreaming}}
		writer := api.TaskProgress{State: "RUNNING", Tables: tables}
		s := scene{
			Pipeline: fixture.Expand(t, fixture.Parse(t, fixture.Minimal)), table: &tables[0],
			source: stored.Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING"}}},
			sink:   stored.Report{Current: true, Tasks: []api.TaskProgress{writer}},
			marker: api.Marker{Passed: 7, Checked: 7},
		}
		s.Members[0].State, s.Members[1].State = stored.Running, stored.Running
		c.spoil(&s)
		s.sink.Tasks[0].Markers = map[string]api.Marker{source: s.marker}
		copies := map[control.ID]control.Copy{id: s.copy}
		o := status.Observation{
			Pipeline: s.Pipeline, Reports: map[string]stored.Report{source: s.source, sink: s.sink}, CopyStates: copies,
		}
		status, outcome := o.Status(), "waits"
		switch sync := describeArrival(o, 7, control.Barrier{Token: 7, Level: control.CopiesRight}.Check(o.Streams(),
			copies)); {
		case sync.Done:
			outcome = "done"
		case sync.Final:
			outcome = "final"
		case sync.Obstacle != "":
			outcome = "obstacle"
		}
		row := status.Tables[0]
		if got := fmt.Sprintf("%s %s %v %s", status.State, row.State, row.WholeTransactions, outcome); got != c.want {
			t.Errorf("case %d: %s, want %s", i, got, c.want)
		}
	}
}
