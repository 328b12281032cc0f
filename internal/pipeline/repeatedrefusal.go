package pipeline

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// withoutRepeatedRefusal omits a source's finding of an unfit record while the task's failure says
// the same. That finding only covers the time between a restart and the next failure.
func withoutRepeatedRefusal(problems []health.Problem) []health.Problem {
	failed := map[int32]bool{}
	for _, p := range problems {
		if p.Code == connectors.CodeRecordUnfit && p.Kind == health.Failed {
			failed[p.Task] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(problems), func(p health.Problem) bool {
		return p.Code == connectors.CodeRecordUnfit && p.Kind == health.Finding && failed[p.Task]
	})
}
