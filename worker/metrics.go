package worker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/internal/telemetry/obs"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

var (
	metricSession   = obs.Gauge("millrace_worker_session_up", "1 while the worker has a session with the leader and has received its assignments.")
	metricSessions  = obs.Counter("millrace_worker_sessions_total", "Sessions with leaders that the worker has opened.")
	metricLease     = obs.Gauge("millrace_worker_lease_seconds", "Remaining time of the worker's lease without contact to the leader; 0 if it has none.")
	metricLeaseLost = obs.Counter("millrace_worker_leases_lost_total", "Number of times that the lease expired, so that all tasks stopped.")
	metricUnits     = obs.Gauge("millrace_worker_units", "Tasks and planning units on this worker, by state.", "state")

	// Names and meanings are Kafka Connect's where it has the metric. All count since the task started on this worker.
	metricState = obs.Gauge("millrace_task_state", "1 for the current state of the task.", "connector", "task",
		"state")
	metricStalled = obs.Gauge("millrace_task_stalled", "1 while the task has work but makes no progress (task.stall.after.ms).", "connector", "task")
	metricIn      = obs.Counter("millrace_task_records_in_total", "Records read.", "connector", "task")
	metricOut     = obs.Counter("millrace_task_records_out_total", "Records written and committed.", "connector", "task")
	metricBytesIn = obs.Counter("millrace_task_bytes_in_total", "Bytes of keys and values read from topics.",
		"connector", "task")
	metricBytesOut = obs.Counter("millrace_task_bytes_out_total", "Bytes of keys and values written and committed.",
		"connector", "task")
	metricDropped = obs.Counter("millrace_task_records_skipped_total",
		"Records that the task skipped because of its config or its function.", "connector", "task")
	metricErrors  = obs.Counter("millrace_task_record_errors_total", "Records that the task could not process, by the stage that failed.", "connector", "task", "stage")
	metricRetries = obs.Counter("millrace_task_retries_total", "Number of times that the task itself retried an operation after a possibly temporary failure (errors.retry.timeout).", "connector", "task")
	metricDead    = obs.Counter("millrace_task_dead_letters_total", "Records written to the dead letter queue.",
		"connector", "task")
	metricFailures  = obs.Counter("millrace_task_failures_total", "Failures of the task: retriable ones, after which it restarts automatically, and final ones.", "connector", "task", "kind")
	metricRestarts  = obs.Counter("millrace_task_restarts_total", "Restarts after a failure.", "connector", "task")
	metricCommits   = obs.Counter("millrace_task_commits_total", "Committed batches.", "connector", "task")
	metricBatch     = obs.Gauge("millrace_task_batch_records", "Records in the last committed batch.", "connector", "task")
	metricCommitted = obs.Gauge("millrace_task_last_commit_timestamp_seconds", "Time of the task's last commit.",
		"connector", "task")
	metricLag     = obs.Gauge("millrace_task_lag_records", "Records of the input that remain to be processed. Missing if unknown.", "connector", "task")
	metricLagTime = obs.Gauge("millrace_task_lag_seconds", "Age of the oldest change that waits for a step or in a "+
		"suspended table, or of the newest processed record if more records are waiting. Missing if unknown.",
		"connector", "task")

	metricStageChanges = obs.Counter("millrace_task_stage_changes_total",
		"Changes that have passed a stage: read, encoded, batched and published in a source; fetched and written in a "+
			"sink, which counts messages. Loaded rows do not count.", "connector", "task", "stage")
	metricStageAge = obs.Counter("millrace_task_stage_age_seconds_total",
		"Sum of the ages of these changes at the stage. A source measures from the commit in the database, and a sink "+
			"from the message's timestamp.", "connector", "task", "stage")

	// Of transforms; they count since the task started on this worker, too.
	metricInstances = obs.Gauge("millrace_function_instances", "Running instances of the function.", "connector", "task",
		"function")
	metricInvocations = obs.Counter("millrace_function_invocations_total", "Calls of the function, each with a batch of records.", "connector", "task", "function")
	metricFnIn        = obs.Counter("millrace_function_records_in_total",
		"Records sent to the function, including retries.", "connector", "task", "function")
	metricFnOut = obs.Counter("millrace_function_records_out_total", "Records returned by the function.",
		"connector", "task", "function")
	metricFnBytesIn = obs.Counter("millrace_function_bytes_in_total", "Bytes of keys and values sent to the function.",
		"connector", "task", "function")
	metricFnBytesOut = obs.Counter("millrace_function_bytes_out_total",
		"Bytes of keys and values returned by the function.", "connector", "task", "function")
	metricBusy = obs.Counter("millrace_function_busy_seconds_total", "Time in calls, summed over the instances.",
		"connector", "task", "function")
	metricFnErrors = obs.Counter("millrace_function_errors_total", "Records that failed in the function, and calls that ended with a crash, a hang or an invalid response.", "connector", "task", "function", "kind")
	metricCold     = obs.Counter("millrace_function_cold_starts_total",
		"Starts of instances because records were waiting.", "connector", "task", "function")
	metricFnRestarts = obs.Counter("millrace_function_restarts_total", "Starts that replaced a broken instance.",
		"connector", "task", "function")
	metricHeld  = obs.Counter("millrace_function_memory_byte_seconds_total", "Resident memory of the function's processes, multiplied by time.", "connector", "task", "function")
	metricFnCPU = obs.Counter("millrace_function_cpu_seconds_total",
		"Processor time that the function's processes used.", "connector", "task", "function")
	metricThrottled = obs.Counter("millrace_function_throttled_seconds_total", "Time for which the function's processes were paused to enforce function.cpu.max.", "connector", "task", "function")

	// The present work of functions.
	metricBacklog = obs.Gauge("millrace_function_backlog_changes",
		"Changes that the function has not finished, including those in Kafka.", "connector", "task", "function")
	metricQueued = obs.Gauge("millrace_function_queued_changes",
		"Changes that queue in Kafka because the step is slow.", "connector", "task", "function")
	metricInFlight = obs.Gauge("millrace_function_calls_in_flight", "Changes that the function is handling.",
		"connector", "task", "function")
	metricInstancesWanted = obs.Gauge("millrace_function_instances_wanted",
		"Instances that the backlog could use.", "connector", "task", "function")
	metricLimit = obs.Gauge("millrace_function_limit",
		"1 for the limit that delays changes: order, service, calls, rate, instances, workers, state or none.",
		"connector", "task", "function", "limit")

	// Of transforms whose function is a deployed one.
	metricTakeover = obs.Gauge("millrace_function_takeover_failed", "1 while a new version cannot take over and the previous one stays in use.", "connector", "task", "function")
	metricShadow   = obs.Counter("millrace_function_shadow_records_total", "Records sent to the function's shadow: with an equal result, a different result, or skipped because the shadow is too slow or does not run. Starts at 0 with each shadow.", "connector", "task", "function", "result")

	// While there is a canary, and since it began: of both versions, so that one can be compared with the other.
	metricCanary       = obs.Counter("millrace_function_canary_records_total", "Records sent to the canary and to the current version since the canary started, including retries.", "connector", "task", "function", "version")
	metricCanaryErrors = obs.Counter("millrace_function_canary_errors_total", "Records that failed in the canary and in the current version since the canary started, and calls that ended with a crash, a hang or an invalid response.", "connector", "task", "function", "version", "kind")
	metricCanaryWorse  = obs.Counter("millrace_function_canary_worse_records_total", "Records that failed in the canary but not in the current version. If their share is too large, the cluster rolls the canary back.", "connector", "task", "function", "version")

	metricSnapshot = obs.Gauge("millrace_task_snapshot_running", "1 while the task reads whole tables.", "connector",
		"task")
	metricRows = obs.Gauge("millrace_task_snapshot_rows", "Rows that the initial snapshot has read.", "connector",
		"task")
	metricRowsAll = obs.Gauge("millrace_task_snapshot_rows_estimated", "Rows that the initial snapshot will read in total, as estimated by the database.", "connector", "task")
	metricChunks  = obs.Gauge("millrace_task_snapshot_chunks", "Chunks that the initial snapshot has read.",
		"connector", "task")
	metricTables = obs.Gauge("millrace_task_snapshot_tables_done", "Tables that the running snapshot has finished.",
		"connector", "task")
	metricTablesAll = obs.Gauge("millrace_task_snapshot_tables", "Tables of the running snapshot.", "connector", "task")
	metricRetained  = obs.Gauge("millrace_task_slot_retained_bytes", "Size of the log that a PostgreSQL server keeps for the task's replication slot.", "connector", "task")
)

// watched is what metrics and readiness need to know of the session.
type watched struct {
	sessions, lost atomic.Uint64
	// synced: the session is up and has brought the assignments.
	synced atomic.Bool
}

// Ready says whether the worker does its part, and if not, why.
func (w *Worker) Ready() (why string, ok bool) {
	switch {
	case !w.lease.Valid():
		return "The worker has no session with the leader.", false
	case !w.watched.synced.Load():
		return "The worker has not received assignments from the leader yet.", false
	}
	return "", true
}

// Collect gives the metrics of this worker and of the tasks that run on it.
func (w *Worker) Collect(emit obs.Emit) {
	emit(metricSession, obs.Bool(w.watched.synced.Load()))
	emit(metricSessions, float64(w.watched.sessions.Load()))
	emit(metricLease, max(0, w.lease.Left().Seconds()))
	emit(metricLeaseLost, float64(w.watched.lost.Load()))
	units, tasks := w.status.units()
	for state, n := range units {
		emit(metricUnits, float64(n), state)
	}
	for _, t := range tasks {
		t.collect(emit)
	}
}

// taskNow is one task that runs here, for its metrics.
type taskNow struct {
	key      unitKey
	state    string
	progress *runner.Progress
}

// units counts what runs here by state, and lists the tasks.
func (s *statuses) units() (map[string]int, []taskNow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	units := map[string]int{"running": 0, "failed": 0, "restarting": 0, "paused": 0}
	var tasks []taskNow
	for k, e := range s.byUnit {
		if e.s.State == clusterv1.State_STATE_UNASSIGNED {
			continue
		}
		state := strings.ToLower(strings.TrimPrefix(e.s.State.String(), "STATE_"))
		if e.s.State == clusterv1.State_STATE_FAILED && e.s.RetryAtUnixMs > 0 { // an alert for those that have failed wakes people
			state = "restarting"
		}
		units[state]++
		if p := s.progress[k]; p != nil {
			tasks = append(tasks, taskNow{k, state, p})
		}
	}
	return units, tasks
}

func (t taskNow) collect(emit obs.Emit) {
	number := strconv.Itoa(int(t.key.task))
	put := func(m *obs.Metric, v float64, more ...string) {
		emit(m, v, append([]string{t.key.connector, number}, more...)...)
	}
	for stage := range delay.Stages {
		if total := t.progress.Delay.Total(stage); total.Changes > 0 {
			put(metricStageChanges, float64(total.Changes), stage.String())
			put(metricStageAge, total.Seconds, stage.String())
		}
	}
	p, c := t.progress.Message(), t.progress.Counted()
	put(metricState, 1, t.state)
	put(metricStalled, obs.Bool(p.Stall != nil))
	put(metricIn, float64(p.RecordsIn))
	put(metricOut, float64(p.RecordsOut))
	put(metricBytesIn, float64(c.BytesIn))
	put(metricBytesOut, float64(p.BytesOut))
	put(metricDropped, float64(p.RecordsDropped))
	for _, stage := range slices.Sorted(maps.Keys(c.Errors)) {
		put(metricErrors, float64(c.Errors[stage]), strings.ToLower(stage))
	}
	put(metricRetries, float64(c.Retries))
	put(metricDead, float64(c.DeadLetters))
	put(metricFailures, float64(c.Failures[true]), "retriable")
	put(metricFailures, float64(c.Failures[false]), "final")
	put(metricRestarts, float64(c.Restarts))
	put(metricCommits, float64(c.Commits))
	put(metricBatch, float64(c.BatchRecords))
	if at := t.progress.LastCommit(); at > 0 {
		put(metricCommitted, float64(at)/1000)
	}
	lag := workload.LagOf(p, time.Now())
	if lag.Records >= 0 {
		put(metricLag, float64(lag.Records))
	}
	for _, table := range p.GetStreams().GetTables() {
		if table.Cause != "" && table.HeldSinceUnixMs > 0 {
			lag.MS = max(lag.MS, time.Now().UnixMilli()-table.HeldSinceUnixMs)
		}
	}
	if lag.MS >= 0 {
		put(metricLagTime, float64(lag.MS)/1000)
	}
	functionLoad(p, t.progress.Stopped.Load(), put)
	snapshot(p.Detail, put)
	usage(p.Function, put)
	deployed(p.FunctionState, put)
}

// functionLoad reads the present work of the task's function. stopped changes wait behind a failure.
func functionLoad(p *clusterv1.Progress, stopped int64, put func(m *obs.Metric, v float64, more ...string)) {
	load, name := p.FunctionLoad, cmp.Or(p.Function.GetName(), p.FunctionState.GetName())
	if load == nil {
		return
	}
	var queued int64
	for _, table := range p.WaitingTables {
		if table.Slow {
			queued += table.Changes
		}
	}
	put(metricBacklog, float64(load.Backlog+stopped), name)
	put(metricQueued, float64(queued), name)
	put(metricInFlight, float64(load.CallsInFlight), name)
	put(metricInstancesWanted, float64(load.InstancesWanted), name)
	put(metricLimit, 1, name, cmp.Or(load.Limit, "none"))
}

// deployed reads how the task stands to its deployed function.
func deployed(s *clusterv1.FunctionState, put func(m *obs.Metric, v float64, more ...string)) {
	if s == nil {
		return
	}
	put(metricTakeover, obs.Bool(s.Error != ""), s.Name)
	if c := s.Shadow; c != nil {
		put(metricShadow, float64(c.Equal), s.Name, "equal")
		put(metricShadow, float64(c.Different), s.Name, "different")
		put(metricShadow, float64(c.Skipped), s.Name, "skipped")
	}
	if c := s.Canary; c != nil {
		for version, u := range map[string]*clusterv1.FunctionUsage{c.Version: c.Usage, s.Version: c.Current} {
			put(metricCanary, float64(u.GetRecordsIn()), s.Name, version)
			put(metricCanaryErrors, float64(u.GetRecordErrors()), s.Name, version, "record")
			put(metricCanaryErrors, float64(u.GetCrashes()), s.Name, version, "crash")
		}
		put(metricCanaryWorse, float64(c.Worse), s.Name, c.Version)
	}
}

// usage reads what a transform's function has used.
func usage(u *clusterv1.FunctionUsage, put func(m *obs.Metric, v float64, more ...string)) {
	if u == nil {
		return
	}
	put(metricInstances, float64(u.Instances), u.Name)
	put(metricInvocations, float64(u.Invocations), u.Name)
	put(metricFnIn, float64(u.RecordsIn), u.Name)
	put(metricFnOut, float64(u.RecordsOut), u.Name)
	put(metricFnBytesIn, float64(u.BytesIn), u.Name)
	put(metricFnBytesOut, float64(u.BytesOut), u.Name)
	put(metricBusy, u.BusySeconds, u.Name)
	put(metricFnErrors, float64(u.RecordErrors), u.Name, "record")
	put(metricFnErrors, float64(u.Crashes), u.Name, "crash")
	put(metricCold, float64(u.ColdStarts), u.Name)
	put(metricFnRestarts, float64(u.Restarts), u.Name)
	put(metricHeld, u.GigabyteSeconds*1e9, u.Name)
	put(metricFnCPU, u.CpuSeconds, u.Name)
	put(metricThrottled, u.ThrottledSeconds, u.Name)
}

// snapshot reads what a source says of its snapshot, and of its server.
func snapshot(detail map[string]string, put func(m *obs.Metric, v float64, more ...string)) {
	number := func(m *obs.Metric, text string) {
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			put(m, v)
		}
	}
	number(metricRetained, detail["slot_retained_bytes"]) // a task that cannot start has it too
	if detail["phase"] == "" {
		return // not a source that has snapshots
	}
	put(metricSnapshot, obs.Bool(detail["phase"] == "snapshot"))
	number(metricRows, detail["snapshot_rows"])
	number(metricRowsAll, detail["snapshot_rows_estimated"])
	number(metricChunks, detail["snapshot_chunks"])
	done, all, _ := strings.Cut(detail["snapshot_tables"], "/")
	number(metricTables, done)
	number(metricTablesAll, all)
}
