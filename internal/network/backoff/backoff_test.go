package backoff

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"
)

func TestDelay(t *testing.T) {
	p := Policy{Min: time.Second, Max: 5 * time.Second}
	for attempt, seconds := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 2: 4, 3: 5, 34: 5, 64: 5, math.MaxInt: 5} {
		want := seconds * time.Second
		if got := p.Delay(attempt); got != want {
			t.Errorf("Delay(%d) = %v, want %v", attempt, got, want)
		}
		if got := p.Jittered(attempt); got < want/2 || got > want {
			t.Errorf("Jittered(%d) = %v, want %v to %v", attempt, got, want/2, want)
		}
	}
	if got := (Policy{}).Jittered(100); got != 0 {
		t.Errorf("the zero policy waits %v", got)
	}
}

func TestWaitEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, p := range []Policy{{}, {Min: time.Hour, Max: time.Hour}} {
		if err := p.Wait(ctx, 0); !errors.Is(err, context.Canceled) {
			t.Errorf("%v: %v", p, err)
		}
	}
}
