package supervisor

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// A supervisor rests while all its copies stream and no work is open. Its pauses then grow with the
// number of pipelines, which bounds the leader's cost. A status request always reads new facts.
const (
	restPerPipeline = 40 * time.Millisecond
	restMax         = 8 * time.Second
)

// Sleep waits between two checks of a chore: for pause, or longer while the supervisor rests.
func (s *Supervisor) Sleep(ctx context.Context, pause time.Duration) error {
	return backoff.Sleep(ctx, backoff.Align(s.stretch(pause)))
}

// stretch returns the pause that applies now. It is random, because hundreds of supervisors that
// wake together delay Raft's heartbeats.
func (s *Supervisor) stretch(pause time.Duration) time.Duration {
	if !s.resting.Load() || s.fleetSize == nil {
		return pause
	}
	rest := min(time.Duration(s.fleetSize())*restPerPipeline, restMax)
	return max(pause, rest-rand.N(rest/2+1))
}

func hasOrder(c control.Copy) bool { return c.Order.IsOpen() || c.Recent.Order.IsOpen() }

// mayRest reports whether no copy, gap or caller needs a prompt step. It needs the lock.
func (s *Supervisor) mayRest() bool {
	hasWork := func(_ control.ID, c control.Copy) bool { return c.Phase != control.Streaming || hasOrder(c) }
	hasGap := func(stream control.Stream) bool { return stream.Gap.ID != "" }
	if s.waiters > 0 || slices.ContainsFunc(s.view.Streams, hasGap) {
		return false
	}
	return len(s.copies.Select(hasWork)) == 0
}

// endRest starts a round at once if the supervisor rests.
func (s *Supervisor) endRest() {
	if s.resting.Swap(false) {
		s.wakeLoop()
	}
}
