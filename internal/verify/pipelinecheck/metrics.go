package pipelinecheck

import (
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

var (
	metricTables = obs.Gauge("millrace_cluster_compared_tables",
		"Tables of a pipeline by the result of their latest comparison: equal, kept, different, partial or unknown.",
		"pipeline", "result")
	metricAge = obs.Gauge("millrace_cluster_comparison_age_seconds",
		"Age of the oldest result among the compared tables of a pipeline.", "pipeline")
)

// Collect gives the metrics of all pipelines. Only the leader has them.
func (s *Service) Collect(emit obs.Emit) {
	for _, p := range s.cluster.Pipelines() {
		counts := map[string]int{
			api.ProofEqual: 0, api.ProofKept: 0, api.ProofDifferent: 0, api.ProofPartial: 0, api.ProofUnknown: 0,
		}
		var age time.Duration
		for _, t := range s.Proofs(p.Spec.Name) {
			counts[t.Result]++
			age = max(age, time.Since(time.UnixMilli(t.AsOfUnixMS)))
		}
		for result, n := range counts {
			emit(metricTables, float64(n), p.Spec.Name, result)
		}
		emit(metricAge, age.Seconds(), p.Spec.Name)
	}
}
