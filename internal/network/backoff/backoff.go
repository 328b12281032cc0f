package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Policy is a delay that starts at Min and doubles with each attempt, up to Max.
type Policy struct{ Min, Max time.Duration }

// Delay returns the exact delay after an attempt. Attempts count from 0, and can be arbitrarily large.
func (p Policy) Delay(attempt int) time.Duration {
	attempt = max(attempt, 0)
	if p.Min > p.Max>>attempt {
		return p.Max
	}
	return p.Min << attempt
}

// Jittered returns a random time between half of Delay and Delay, so that clients do not retry in step.
func (p Policy) Jittered(attempt int) time.Duration {
	d := max(p.Delay(attempt), 0)
	return d - rand.N(d/2+1)
}

// Wait sleeps for Jittered(attempt). It returns the error of ctx if that ends first.
func (p Policy) Wait(ctx context.Context, attempt int) error { return Sleep(ctx, p.Jittered(attempt)) }

// Sleep waits for d. It returns the error of ctx if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
