package pipe

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// distantWaiter bounds its handlers as the SDKs do. Each call takes 10 ms to reach it, and 10 ms to
// return.
type distantWaiter struct {
	waiter
	handlers chan struct{}
}

func (f distantWaiter) Profile() Profile {
	p := f.waiter.Profile()
	p.Spare = f.concurrency / 2
	return p
}

func (f distantWaiter) Apply(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
	time.Sleep(10 * time.Millisecond)
	defer time.Sleep(10 * time.Millisecond)
	f.handlers <- struct{}{}
	defer func() { <-f.handlers }()
	return f.waiter.Apply(ctx, in)
}

func TestSpareCallsFillHandlersWithinTheCap(t *testing.T) {
	t.Parallel()
	const total, callsMax, callTime = 10_000, 32, 50 * time.Millisecond
	// Only the first two concurrencies add up to the cap. Without spare calls, the handlers work 5/7
	// of the time.
	for concurrency, usedMin := range map[int]float64{32: 0.9, 16: 0.9, 20: 0.65, 100: 0.65} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			open, openMax := 0, 0
			count := func(n int) {
				mu.Lock()
				defer mu.Unlock()
				open += n
				openMax = max(openMax, open)
			}
			handler := waiter{concurrency, func(context.Context, *kafka.Fetched) (Outcome, error) {
				count(1)
				defer count(-1)
				time.Sleep(callTime)
				return Outcome{Action: Keep}, nil
			}}
			plan := handler.plan()
			plan.Scale.Max, plan.Scale.Auto, plan.Scale.CallsMax = 8, true, callsMax
			plan.Open = func(context.Context) (Function, error) {
				return distantWaiter{handler, make(chan struct{}, concurrency)}, nil
			}
			began := time.Now()
			pump(t, (&deployment{plan: plan}).inline(t, windowDeps()), input(total, someKey).in)
			used := total * callTime.Seconds() / callsMax / time.Since(began).Seconds()
			if openMax > callsMax || used < usedMin {
				t.Errorf("concurrency %d: up to %d calls in flight, and on average %.2f of the cap", concurrency, openMax, used)
			}
		})
	}
}

// rowWaiter runs the messages of a call concurrently, as the SDKs do, and counts the calls.
type rowWaiter struct {
	distantWaiter
	calls *atomic.Int64
}

func (rowWaiter) TakesDrafts() bool { return true }

func (f rowWaiter) Apply(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
	f.calls.Add(1)
	var handlers sync.WaitGroup
	for i := range in {
		handlers.Go(func() { _, _ = f.distantWaiter.Apply(ctx, in[i:i+1]) })
	}
	handlers.Wait()
	return keepAll(len(in)), nil
}

func TestChangesShareCallsOnlyAtHighRates(t *testing.T) {
	t.Parallel()
	const total = 20_000
	for name, x := range map[string]struct {
		concurrency, callsMax int
		stragglerTime         time.Duration
		callsMin, callsLimit  int
	}{
		"high rate":  {concurrency: 500, callsMin: total / sharedMax, callsLimit: total / 4},
		"low rate":   {concurrency: 10, callsMin: total, callsLimit: total},
		"cap":        {concurrency: 500, callsMax: 500, callsMin: total, callsLimit: total},
		"hang":       {concurrency: 128, stragglerTime: time.Hour, callsMin: total * 3 / 4, callsLimit: total},
		"stragglers": {concurrency: 128, stragglerTime: 2 * time.Second, callsMin: total * 3 / 4, callsLimit: total},
	} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int64
			handler := waiter{x.concurrency, func(_ context.Context, m *kafka.Fetched) (Outcome, error) {
				if m.Offset == 100 {
					time.Sleep(x.stragglerTime)
				}
				time.Sleep(50 * time.Millisecond)
				return Outcome{Action: Keep}, nil
			}}
			plan := handler.plan()
			plan.Scale.CallsMax = x.callsMax
			plan.Open = func(context.Context) (Function, error) {
				return rowWaiter{distantWaiter{handler, make(chan struct{}, x.concurrency)}, &calls}, nil
			}
			pump(t, (&deployment{plan: plan}).inline(t, windowDeps()), input(total, someKey).in)
			if got := int(calls.Load()); got < x.callsMin || got > x.callsLimit {
				t.Errorf("%s: %d calls, want %d to %d", name, got, x.callsMin, x.callsLimit)
			}
		})
	}
}
