package cutover

import (
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/live"
)

// ReportSchema replaces the status' warnings and notes on schema changes that a target cannot
// follow.
func (s *Switcher) ReportSchema(pipeline string, problems []api.PipelineProblem) {
	s.live.BoardOf(pipeline).SetWarnings(live.SchemaChore, problems)
}
