package control

// A copy counts as wrong from a user's skip until a complete comparison finds it equal. Without
// that proof, the user decides: an automatic reload would stop at the failing row again, or send
// all rows through a paid function.

// followSkip starts the recovery for a skip. Other work ends first, because it may have passed the
// row already.
func (s *step) followSkip() {
	c := &s.c
	isFree := c.Cause == "" || c.asksAboutSkip()
	if c.SkipPending && isFree {
		c.Recovery, c.SkipPending = Recovery{Cause: UserSkip}, false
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

func (c Copy) needsProofAfterSkip() bool {
	return c.Cause == UserSkip && !c.Reloaded && c.Answer != Keep
}

func (c Copy) asksAboutSkip() bool {
	isUnanswered := c.Question == UnprovenSkip && c.Answer == ""
	return c.Cause == UserSkip && isUnanswered && !c.Found.Exists()
}

func (j judge) treatUnprovenSkip() {
	if j.c.Answer == Confirm {
		j.reload()
	} else {
		j.ask(UnprovenSkip)
	}
}
