package backoff

import "time"

// Align shortens the pause of a periodic check, so that it ends together with those of other
// goroutines. Waking an idle process costs far more than most checks.
//
// A pause below a second ends at a multiple of itself. A longer one ends at a whole second, so that
// expensive checks stay spread over their period. The result can be almost 0: it is no timeout.
func Align(pause time.Duration) time.Duration {
	if pause <= 0 {
		return pause
	}
	end := time.Now().Add(pause)
	return pause - end.Sub(end.Truncate(min(pause, time.Second)))
}

// Tick returns a channel that fires once, after Align(pause).
func Tick(pause time.Duration) <-chan time.Time { return time.After(Align(pause)) }
