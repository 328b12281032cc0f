package schedule

import "time"

const (
	// trialRunTime is the least time of a run in a trial.
	trialRunTime = 50 * time.Millisecond
	// trialAgeMax is how long a trial waits for a batch that is large enough for its second plan.
	trialAgeMax = 10 * time.Second
	// The pause between two trials doubles with each that finds nothing better.
	shortestPause, longestPause = time.Second, 2 * time.Minute
	// More connections must be gainMin times as fast. Fewer may be lossMax times as slow. The gap
	// keeps the width from following noise.
	gainMin, lossMax = 1.2, 1.1
)

// search finds the number of connections by trials. A trial gives the same number of records first to
// the present width, and then to a candidate. Equal sizes matter, because round trips alone make a
// larger plan look faster.
type search struct {
	width, widthMax int
	trial           trial
	// narrows is the direction of the next trial, which begins at nextAt.
	narrows bool
	nextAt  time.Time
	pause   time.Duration
	// leaps means that the last trial has scaled almost linearly, so the next one quadruples the width.
	leaps bool
	// write is the cost of a change at the end of the last trial.
	write time.Duration
}

// trial has a candidate of 0 while none runs.
type trial struct {
	candidate, records int
	beganAt            time.Time
	// isCutShort means that the batch had fewer records than the trial wanted.
	isCutShort bool
	// baseRate is the present width's rate in records a second, or 0 before its measurement.
	baseRate float64
}

// isDue reports whether the pause after the last trial is over.
func (s *search) isDue(now time.Time) bool { return !now.Before(s.nextAt) }

// nextTrial returns the width and size of a trial's next plan, if the batch suits one.
func (s *search) nextTrial(c costs, b *Batch, from int, now time.Time) (width, records int, ok bool) {
	left := b.End - from
	if s.trial.baseRate > 0 && now.Sub(s.trial.beganAt) < trialAgeMax {
		return s.trial.candidate, s.trial.records, left >= s.trial.records*3/4
	}
	s.trial = trial{}
	candidate := s.candidate(c.widthFor(left, len(b.Tables)))
	if candidate == 0 {
		return 0, 0, false
	}
	wide := max(s.width, candidate)
	wanted := max(wide*c.runRecords(trialRunTime, wide), b.recordsFor(from, wide))
	s.trial = trial{candidate: candidate, records: min(wanted, left), beganAt: now, isCutShort: wanted >= left}
	return s.width, s.trial.records, true
}

// candidate returns the width to try with a batch that can keep so many connections busy, or 0.
func (s *search) candidate(useful int) int {
	step := 2
	if s.leaps {
		step = 4
	}
	wider := min(s.width*step, s.widthMax, useful)
	canWiden := wider == s.widthMax && wider > s.width || wider >= s.width+(s.width+1)/2
	canNarrow := s.width > 1 && useful >= s.width
	switch {
	case canNarrow && (s.narrows || !canWiden):
		return s.width / 2
	case canWiden:
		return wider
	}
	return 0
}

// observe notes the rate of a trial's plan, and ends the trial after the second one.
func (s *search) observe(rate float64, took time.Duration, c costs, now time.Time) {
	if s.trial.baseRate == 0 {
		// A shorter plan would mostly measure noise. The next trial begins with better costs.
		if took >= trialRunTime/2 {
			s.trial.baseRate = rate
		} else if s.trial.isCutShort {
			s.wait(now)
		}
		return
	}
	gain, candidate := rate/s.trial.baseRate, s.trial.candidate
	widens, ideal := candidate > s.width, float64(candidate)/float64(s.width)
	s.trial, s.write = trial{}, c.write
	s.leaps = widens && gain >= 0.8*ideal
	if widens && gain < gainMin || !widens && gain < 1/lossMax {
		s.narrows = widens
		s.wait(now)
		return
	}
	s.width, s.narrows, s.pause = candidate, !widens, 0
	if s.width == 1 || s.width == s.widthMax {
		s.wait(now)
	}
}

// watch begins a trial at once if the target has become much slower.
func (s *search) watch(c costs) {
	if c.write > 3*s.write && c.write >= slowWrite {
		s.trial, s.write = trial{}, c.write
		s.narrows, s.nextAt, s.pause = false, time.Time{}, 0
	}
}

// narrow halves the width of a failed plan.
func (s *search) narrow(failed int, now time.Time) {
	s.width = max(1, min(s.width, failed/2))
	s.trial, s.narrows, s.leaps = trial{}, false, false
	s.wait(now)
}

func (s *search) wait(now time.Time) {
	s.pause = min(max(shortestPause, 2*s.pause), longestPause)
	s.nextAt = now.Add(s.pause)
}
