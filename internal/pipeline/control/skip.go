package control

// A user's skip raises a doubt. Millrace does not reload the table for it, because a reload would stop
// at the failing row again, or repeat paid calls.

// followSkip starts the recovery for a skip. Other work ends first, because it may have passed the
// row already.
func (s *step) followSkip() {
	c := &s.c
	if c.SkipPending && c.Cause == "" {
		c.Recovery, c.SkipPending = Recovery{Cause: UserSkip}, false
		c.Doubts.Skipped, c.Doubts.Examined, c.Doubts.Reloaded, c.LacksChange = true, false, false, true
		s.restart()
	}
	if c.Cause == UserSkip && c.Phase == Suspect && !c.Reloaded { // its next comparison covers both skips
		c.SkipPending = false
	}
}

// awaitsDiscard reports whether the comparison after a skip would be too early.
func (s *step) awaitsDiscard() bool {
	return s.c.Cause == UserSkip && s.c.Phase == Suspect && s.facts.Parked
}
