package pipeline

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// scene is a healthy pipeline with one table, which a test case then spoils.
type scene struct {
	*Pipeline
	source, sink Report
	table        *api.TableProgress
	proof        api.TableProof
}

func TestStatusAndSync(t *testing.T) {
	t.Parallel()
	const source, sink, table = "shop.source.id", "shop.target.id", "shop.orders"
	finding := []health.Problem{{Kind: health.Finding, Severity: health.Warning, Table: table, Message: "x"}}
	mark := func(mark string, tables ...string) func(*scene) {
		return func(s *scene) { s.source.Tasks[0].MarkedTables = map[string][]string{mark: tables} }
	}
	for i, c := range []struct {
		want  string // states of pipeline and table, whole transactions, outcome of a wait
		spoil func(s *scene)
	}{
		{"streaming streaming true done", func(*scene) {}},
		{"streaming streaming true waits", func(s *scene) { s.sink.Tasks[0].Synced[source] = 6 }},
		{"streaming streaming true waits", func(s *scene) { s.sink.Tasks[0].Synced[api.CheckedSync(source)] = 0 }},
		{"streaming streaming true done", func(s *scene) { s.sink.Tasks[0].Synced[api.CheckedSync(source)] = 7 }},
		{"streaming streaming false done", mark("polled_tables", table)},
		{"streaming streaming false done", mark("reloaded_tables", "shop.a", table)},
		{"streaming streaming false done", mark("reloads_waiting", table, "shop.z")},
		{"streaming streaming true done", mark("reloads_waiting", table+",2")},
		{"degraded degraded true final", func(s *scene) { s.Skipped = []string{sink} }},
		{"starting streaming true obstacle", func(s *scene) { s.source.Current = false }},
		{"loading catching-up false waits", func(s *scene) { s.table.State = api.TableCatchingUp }},
		{"degraded suspended false obstacle", func(s *scene) { s.table.State = api.TableSuspended }},
		{"degraded paused false final", func(s *scene) { s.table.State, s.Spec.Paused = api.TablePaused, []string{table} }},
		{"degraded degraded false done", func(s *scene) { s.proof.Result, s.sink.Problems = api.ProofDifferent, finding }},
		{"degraded streaming true final", func(s *scene) { s.Members[0].State = paused }},
		{"paused paused true final", func(s *scene) { s.Members[0].State, s.Members[1].State = paused, paused }},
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
		writer := api.TaskProgress{State: "RUNNING", Tables: tables, Synced: map[string]int64{source: 7}}
		s := scene{
			Pipeline: expanded(t, mustParse(t, minimal)), table: &tables[0],
			source: Report{Current: true, Tasks: []api.TaskProgress{{State: "RUNNING"}}},
			sink:   Report{Current: true, Tasks: []api.TaskProgress{writer}},
			proof:  api.TableProof{Source: source, Sink: sink, Table: table, Result: api.ProofEqual},
		}
		s.Members[0].State, s.Members[1].State = running, running
		c.spoil(&s)
		proofs := map[copyID]*api.TableProof{{source, sink, table}: &s.proof}
		o := observation{s.Pipeline, map[string]Report{source: s.source, sink: s.sink}, proofs}
		status, outcome := o.status(), "waits"
		switch sync := o.sync(7); {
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
