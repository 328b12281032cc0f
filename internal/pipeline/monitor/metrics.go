package monitor

import (
	"cmp"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

var (
	metricState = obs.Gauge("millrace_pipeline_state",
		"1 for the present state of a pipeline, and 0 for the others: starting, loading, streaming, degraded, paused or failed.",
		"pipeline", "state")
	metricConfirmations = obs.Gauge("millrace_pipeline_waiting_confirmations",
		"Copies in a target whose repair waits for a user's confirmation.", "pipeline", "target")
	metricMissed = obs.Counter("millrace_pipeline_missed_events_total",
		"Times that a target of events or a history has missed changes, which no repair brings back.", "pipeline", "target")
	metricRepaired = obs.Counter("millrace_pipeline_repaired_rows_total",
		"Differing rows that repairs and their reloads have written to a target, or deleted there.",
		"pipeline", "target", "effect")
	metricSaved = obs.Gauge("millrace_pipeline_saved_rows",
		"Rows that automatic work has deleted or overwritten in a target, and that the target has saved.",
		"pipeline", "target")
	metricDoubted = obs.Gauge("millrace_pipeline_doubted_copies",
		"Copies in a target that are known or suspected to differ from their source.", "pipeline", "target")
	metricRetained = obs.Gauge("millrace_pipeline_retained_log_bytes",
		"Size of the log that a PostgreSQL server keeps for a source that is paused, stopped or failed.",
		"pipeline", "source")
	metricCheckAge = obs.Gauge("millrace_pipeline_recent_check_age_seconds",
		"Age of the oldest change in a target that waits for the check of its key; 0 if none waits.", "pipeline")
	metricLeftToSweep = obs.Gauge("millrace_pipeline_tables_left_to_sweep",
		"Copies with changes that could not be checked by their keys, so that only a sweep covers them.", "pipeline")
)

var pipelineStates = []api.PipelineState{
	api.PipelineStarting, api.PipelineLoading, api.PipelineStreaming, api.PipelineDegraded, api.PipelinePaused,
	api.PipelineFailed,
}

// Collect gives the metrics of all pipelines. Only the leader has them.
func (s *Monitor) Collect(emit obs.Emit) {
	for _, p := range s.live.All() {
		name, o := p.Spec.Name, s.live.Observe(p)
		if !s.live.HasRecords(name) { // its counters would seem to start again
			continue
		}
		status := o.Status()
		for _, state := range pipelineStates {
			emit(metricState, float64(definition.Count(state == status.State)), name, string(state))
		}
		asking, doubted, saved := map[string]int{}, map[string]int{}, map[string]int64{}
		for id, c := range o.CopyStates {
			asking[id.Target] += definition.Count(c.Phase == control.NeedsConfirmation)
			doubted[id.Target] += definition.Count(c.IsWrong())
		}
		for _, table := range s.live.SavedBookOf(name).Show(p) {
			saved[table.Target] += table.Rows
		}
		b := s.live.BoardOf(name)
		b.ShowRecentChecks(status.Tables, o.RecordSources())
		age, leftToSweep := sumUpRecentChecks(status.Tables)
		emit(metricCheckAge, age.Seconds(), name)
		emit(metricLeftToSweep, float64(leftToSweep), name)
		b.ReadHistory(func(h *incidents.History) {
			for _, target := range p.With(api.RoleTarget) {
				totals := h.Totals[target.Part]
				emit(metricConfirmations, float64(asking[target.Part]), name, target.Part)
				emit(metricDoubted, float64(doubted[target.Part]), name, target.Part)
				emit(metricSaved, float64(saved[target.Part]), name, target.Part)
				emit(metricMissed, float64(totals.Missed), name, target.Part)
				emit(metricRepaired, float64(totals.Written), name, target.Part, "written")
				emit(metricRepaired, float64(totals.Deleted), name, target.Part, "deleted")
			}
		})
		for source, bytes := range b.Retained() {
			emit(metricRetained, float64(bytes), name, source)
		}
	}
}

// sumUpRecentChecks returns the age of the oldest change that waits for its check, and the number of
// tables with changes that only a sweep covers.
func sumUpRecentChecks(tables []api.PipelineTable) (age time.Duration, leftToSweep int) {
	for _, t := range tables {
		check := cmp.Or(t.RecentCheck, &api.RecentCheck{})
		if check.WaitingSinceUnixMS > 0 {
			age = max(age, time.Since(time.UnixMilli(check.WaitingSinceUnixMS)))
		}
		leftToSweep += definition.Count(check.LeftToSweep != "")
	}
	return age, leftToSweep
}
