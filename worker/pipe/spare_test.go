package pipe

import (
	"context"
	"sync"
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
