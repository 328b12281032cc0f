package backoff

import "time"

// A check that takes longer than slowCheck is followed by a pause of pauseFactor times its duration,
// up to pauseMax.
const (
	slowCheck   = time.Second
	pauseFactor = 20
	pauseMax    = 10 * time.Minute
)

// Pacer limits the time that a repeated check takes. Its zero value allows a check.
type Pacer struct {
	lastDuration time.Duration
	pausedUntil  time.Time
}

// Paused reports whether an optional check should be left out now.
func (p *Pacer) Paused() bool { return time.Now().Before(p.pausedUntil) }

// Record notes a check that has just ended. A single slow check, as after a stall, causes no pause.
func (p *Pacer) Record(began time.Time) {
	took := time.Since(began)
	if usual := min(took, p.lastDuration); usual > slowCheck {
		p.pausedUntil = time.Now().Add(min(pauseFactor*usual, pauseMax))
	} else {
		p.pausedUntil = time.Time{}
	}
	p.lastDuration = took
}
