package sink

import (
	"testing"

	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/worker/runner"
)

func TestLastingReasonsForSingleTask(t *testing.T) {
	t.Parallel()
	for want, c := range map[spread.Reason]struct {
		rate      int
		uncounted bool
	}{"": {}, spread.RateLimit: {rate: 90}, spread.UncountedRows: {uncounted: true}} {
		s := spreading{deps: runner.Deps{Throttle: runner.NewThrottle(c.rate)}}
		saved := &savedRows{tables: map[string]guard.SavedTable{"t": {Name: "t", Uncounted: c.uncounted}}}
		if got := s.findReason(&catalog{}, nil, saved); got != want {
			t.Errorf("%+v: the reason is %q, want %q", c, got, want)
		}
	}
}
