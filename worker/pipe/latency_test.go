package pipe

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/kafka"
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
		p := &pool{scale: Scale{Max: 1, Drain: 250 * time.Millisecond}, lanes: make([]lane, 1), count: 1}
		b := &batch{in: make([]kafka.Fetched, 30_000), outcomes: make([]Outcome, 30_000)}
		p.submit(b, 0)
		w := p.take()
		for call := range 20 {
			w, _ = p.finish(&instance{}, w, make([]Outcome, w.count), x.took(call, w.count))
		}
		if w.count < x.least || w.count > x.most {
			t.Errorf("%s: a call has %d records, want %d to %d", name, w.count, x.least, x.most)
		}
	}
}
