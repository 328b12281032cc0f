package control

import "time"

// Doubts are the open reasons to think that a copy is wrong. Only a complete comparison, a finished
// reload or a user's answer ends them. Later releases read their JSON: only add fields.
type Doubts struct {
	// Skipped means that a user has discarded a change on its way to the copy.
	Skipped bool `json:"skipped,omitempty"`
	// RowsGone means that the copy was emptied or dropped in the target.
	RowsGone bool `json:"rows_gone,omitempty"`
	// Examined means that a comparison has followed the latest doubt, and has left it open.
	Examined bool `json:"examined,omitempty"`
}

// Any reports whether there is a doubt.
func (d Doubts) Any() bool { return d.Skipped || d.RowsGone }

// after returns the doubts that a comparison leaves. Equal keys disprove lost rows, but a skipped
// change may lie in a column that was not compared.
func (d Doubts) after(o Outcome) Doubts {
	switch {
	case o.Verdict == Busy || o.Verdict == Failed || o.Verdict == RepairFailed:
		return d
	case o.Verdict == Dropped, o.Verdict == Equal && o.Complete && !o.Narrowed:
		return Doubts{}
	case o.Verdict == Equal, o.Verdict == Unknown && o.Found.Changed > 0 && o.Found.Missing == 0 && !o.Found.Truncated:
		d.RowsGone = false
	}
	d.Examined = d.Any()
	return d
}

// noteLoss raises the doubt about lost rows. A running comparison may have read them before the loss.
func (s *step) noteLoss() {
	c := &s.c
	if !s.facts.RowsGone || s.policy.Kind != TableCopy {
		return
	}
	c.Doubts.RowsGone, c.Doubts.Examined = true, false
	switch {
	case c.AwaitsUser() || c.Cause == "":
		c.Order, c.Compared = Order{}, time.Time{}
	case c.Order.Action == Compare:
		s.restart()
	}
}

// followDoubts keeps a doubted copy from streaming. It is compared first, and then a user decides.
func (s *step) followDoubts() {
	c := &s.c
	if !c.Doubts.Any() || c.Cause != "" {
		return
	}
	c.Recovery = Recovery{Cause: Doubted}
	if s.restart(); c.Doubts.Examined {
		s.ask(Unproven)
	}
}
