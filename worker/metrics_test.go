package worker

import (
	"log/slog"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/telemetry/obs"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// What a node test meets for a moment only: a running snapshot, failures with their restarts, retries.
func TestTaskMetrics(t *testing.T) {
	p := runner.NewProgress()
	p.Starting() // the first start is no restart
	p.Failed(true)
	p.Failed(true) // reported again, still the same failure
	p.Starting()
	p.Failed(false)
	p.Retried()
	p.RecordError("TASK_PUT")
	p.Committed(7, 70)
	p.Lag(3)
	p.Report(map[string]string{
		"phase": "snapshot", "snapshot_rows": "40", "snapshot_rows_estimated": "100", "snapshot_chunks": "2", "snapshot_tables": "1/3",
	})
	r := obs.NewRegistry()
	r.Add(taskNow{unitKey{"c", 4}, "running", p}.collect)
	w := httptest.NewRecorder()
	r.Handler(slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
	for _, want := range []string{
		`task_state{connector="c",state="running",task="4"} 1`, `task_failures_total{connector="c",kind="retriable",task="4"} 1`,
		`task_failures_total{connector="c",kind="final",task="4"} 1`, `task_restarts_total{connector="c",task="4"} 1`,
		`task_retries_total{connector="c",task="4"} 1`, `task_record_errors_total{connector="c",stage="task_put",task="4"} 1`,
		`task_commits_total{connector="c",task="4"} 1`, `task_batch_records{connector="c",task="4"} 7`, `task_bytes_out_total{connector="c",task="4"} 70`,
		`task_lag_records{connector="c",task="4"} 3`, `task_snapshot_running{connector="c",task="4"} 1`, `task_snapshot_rows{connector="c",task="4"} 40`,
		`task_snapshot_rows_estimated{connector="c",task="4"} 100`, `task_snapshot_chunks{connector="c",task="4"} 2`,
		`task_snapshot_tables_done{connector="c",task="4"} 1`, `task_snapshot_tables{connector="c",task="4"} 3`,
	} {
		if !strings.Contains(w.Body.String(), "\nmillrace_"+want+"\n") {
			t.Errorf("no %s in\n%s", want, w.Body)
		}
	}
	if strings.Contains(w.Body.String(), "millrace_task_lag_seconds") {
		t.Error("a lag that is not known is shown")
	}
}

// A task that will be tried again by itself has not failed: alerts tell the two apart.
func TestStatesInMetrics(t *testing.T) {
	t.Parallel()
	var s statuses
	s.byUnit = map[unitKey]entry{
		{"a", 0}: {s: &clusterv1.UnitStatus{State: clusterv1.State_STATE_FAILED}},
		{"b", 0}: {s: &clusterv1.UnitStatus{State: clusterv1.State_STATE_FAILED, RetryAtUnixMs: 1}},
	}
	if units, _ := s.units(); units["failed"] != 1 || units["restarting"] != 1 {
		t.Errorf("%v", units)
	}
}

// Both versions are counted beside each other while there is a canary.
func TestCanaryMetrics(t *testing.T) {
	t.Parallel()
	got := map[string]float64{}
	deployed(&clusterv1.FunctionState{Name: "mask", Version: "1", Canary: &clusterv1.CanaryState{
		Version: "2", Worse: 3, Usage: &clusterv1.FunctionUsage{RecordsIn: 10, RecordErrors: 4, Crashes: 1}, Current: &clusterv1.FunctionUsage{RecordsIn: 90, RecordErrors: 1},
	}}, func(m *obs.Metric, v float64, labels ...string) { got[m.Name+" "+strings.Join(labels, " ")] = v })
	want := map[string]float64{
		"millrace_function_takeover_failed mask":              0,
		"millrace_function_canary_records_total mask 1":       90,
		"millrace_function_canary_records_total mask 2":       10,
		"millrace_function_canary_errors_total mask 1 record": 1, "millrace_function_canary_errors_total mask 1 crash": 0,
		"millrace_function_canary_errors_total mask 2 record": 4, "millrace_function_canary_errors_total mask 2 crash": 1,
		"millrace_function_canary_worse_records_total mask 2": 3,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A task whose target is down since it began here has committed nothing, and alerts compare its metrics all the same.
func TestMetricsOfTaskThatCommitsNothing(t *testing.T) {
	t.Parallel()
	got := func(p *runner.Progress) string {
		r := obs.NewRegistry()
		r.Add(taskNow{unitKey{"c", 0}, "running", p}.collect)
		w := httptest.NewRecorder()
		r.Handler(slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		return w.Body.String()
	}
	p := runner.NewProgress()
	p.Lag(0)
	names := []string{"millrace_task_lag_seconds{", "millrace_task_last_commit_timestamp_seconds{"}
	for _, name := range names {
		if strings.Contains(got(p), name) {
			t.Errorf("%s is there, and there was nothing to do", name)
		}
	}
	p.Lag(3)
	p.Lag(-1) // not known for a moment
	for _, name := range append(names, `millrace_task_lag_records{connector="c",task="0"} 3`) {
		if !strings.Contains(got(p), name) {
			t.Errorf("no %s in\n%s", name, got(p))
		}
	}
}
