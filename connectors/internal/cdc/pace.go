package cdc

import (
	"context"

	"golang.org/x/time/rate"
)

// Pace limits the rows per second of a connector's snapshots. It is safe for concurrent use.
type Pace struct{ limiter *rate.Limiter }

// NewPace returns a limit, or none for 0.
func NewPace(rowsPerSecond int) Pace {
	if rowsPerSecond == 0 {
		return Pace{}
	}
	return Pace{rate.NewLimiter(rate.Limit(rowsPerSecond), rowsPerSecond)}
}

// Wait blocks until the limit allows so many more rows.
func (p Pace) Wait(ctx context.Context, rows int) error {
	for ; p.limiter != nil && rows > 0; rows -= p.limiter.Burst() {
		if err := p.limiter.WaitN(ctx, min(rows, p.limiter.Burst())); err != nil {
			return err
		}
	}
	return nil
}
