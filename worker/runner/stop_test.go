package runner

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestPlannedStop(t *testing.T) {
	const grace = 5 * time.Second
	for name, c := range map[string]struct {
		finishes          bool
		call, lease, want time.Duration
	}{
		"open call":     {true, 2 * time.Second, time.Hour, 2 * time.Second},
		"hanging call":  {true, time.Hour, time.Hour, grace},
		"idle":          {true, 0, time.Hour, 0},
		"lost lease":    {true, time.Hour, -time.Second, 0},
		"ending lease":  {true, time.Hour, time.Second, time.Second},
		"ordinary task": {false, time.Hour, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lease := NewLease(Faults{})
				lease.Extend(0, time.Now(), c.lease)
				u := &Unit{
					Gate: &Gate{}, Progress: NewProgress(), Policy: Policy{Grace: grace}, Logger: slog.New(slog.DiscardHandler),
					Report: func(s *clusterv1.UnitStatus) {
						if s.State == clusterv1.State_STATE_PAUSED {
							t.Error("the stop shows as a pause")
						}
					},
				}
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				began := time.Now()
				u.Run(ctx, func(ctx context.Context, live *Live) error {
					if c.finishes {
						Deps{Live: live, Lease: lease.Hold()}.FinishCallsOnStop()
					}
					u.Gate.Enter()
					stop()
					synctest.Wait()
					u.Pause(false) // a repeated assignment must not open the gate
					select {
					case <-ctx.Done():
					case <-time.After(c.call):
						u.Gate.Done(1)
						live.Started()
					}
					<-ctx.Done()
					return ctx.Err()
				})
				if took := time.Since(began); took < c.want || took > c.want+restCheckEvery {
					t.Errorf("the stop took %v, want %v", took, c.want)
				}
				if u.Gate.Paused() {
					t.Error("the gate stays shut for the next attempt")
				}
			})
		})
	}
}
