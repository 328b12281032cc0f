package pipe

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
)

// Calls shrink for a cost per record, but not for a cost per call.
func TestCallSizes(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		took        func(call, records int) time.Duration
		least, most int
	}{
		"fixed":      {func(_, _ int) time.Duration { return time.Second }, 800, 1000},
		"bulks":      {func(_, n int) time.Duration { return time.Duration((n+99)/100) * time.Second }, 100, 200},
		"per record": {func(_, n int) time.Duration { return time.Duration(n) * 50 * time.Millisecond }, 4, 8},
		"becomes per record": {func(call, n int) time.Duration {
			return time.Second + time.Duration(min(call/5, 1)*n)*100*time.Millisecond
		}, 1, 30},
	} {
		var s speed
		size := firstRecords
		for n := range 20 {
			s.observe(&call{jobs: &dispatch.Call[slot]{Changes: size}}, make([]Outcome, size), x.took(n, size))
			size = s.callSize(30_000, 1, Scale{Max: 1, Drain: 250 * time.Millisecond})
		}
		if size < x.least || size > x.most {
			t.Errorf("%s: a call has %d records, want %d to %d", name, size, x.least, x.most)
		}
	}
}
