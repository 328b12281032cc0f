package idle

import "time"

const (
	// After is the time without activity after which a database counts as idle.
	After = 10 * time.Second
	// CheckEvery is the longest time for which equal probes replace a full check.
	CheckEvery = 10 * time.Minute
	// Hints get one early probe in hintEvery, and can save up hintBurst of them.
	hintEvery = 10 * time.Second
	hintBurst = 3
)

// CatalogDetail names the detail of a source's task that changes with the catalog of its database.
// It saves the leader a probe of its own.
const CatalogDetail = "catalog_version"

// Schedule decides when a probe is due. Its owner asks at the pace that an active database needs.
// It reads no clock, and belongs to one goroutine.
type Schedule struct {
	// Every is the time between two probes of an idle database.
	Every time.Duration

	next, activeUntil time.Time
	hinted            bool
	// hintsRefilledAt is when the hints have their whole budget again.
	hintsRefilledAt time.Time
}

// NoteActivity makes all probes due for a while, because one change often precedes others.
func (s *Schedule) NoteActivity(now time.Time) { s.activeUntil = now.Add(After) }

// NoteHint asks for an early probe after an event that may concern another database. Hints have a
// budget, so a busy neighbour causes few probes.
func (s *Schedule) NoteHint() { s.hinted = true }

// Take reports whether a probe is due, and then counts it as done.
func (s *Schedule) Take(now time.Time) bool {
	debt := max(0, s.hintsRefilledAt.Sub(now))
	switch {
	case now.Before(s.activeUntil), !now.Before(s.next):
	case s.hinted && debt <= (hintBurst-1)*hintEvery:
		s.hintsRefilledAt = now.Add(debt + hintEvery)
	default:
		return false
	}
	s.next, s.hinted = now.Add(s.Every), false
	return true
}

// Gate decides whether a full check is needed. Its zero value needs one. It reads no clock, and
// belongs to one goroutine.
type Gate struct {
	probe string
	until time.Time
}

// Needs reports whether the last full check is old, or has followed another result of the probe.
func (g *Gate) Needs(now time.Time, probe string) bool {
	return probe != g.probe || !now.Before(g.until)
}

// Pass notes a successful full check. The probe must be from before the check.
func (g *Gate) Pass(now time.Time, probe string) { g.probe, g.until = probe, now.Add(CheckEvery) }
