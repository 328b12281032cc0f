package control

import "time"

// Doubts are the open reasons to think that a copy is wrong. Only a comparison that covers a doubt,
// a finished reload or a user's answer ends it.
// Later releases read their JSON: only add fields.
type Doubts struct {
	// Skipped means that a user has discarded a change on its way to the copy.
	Skipped bool `json:"skipped,omitempty"`
	// RowsGone means that the copy was emptied or dropped in the target.
	RowsGone bool `json:"rows_gone,omitempty"`
	// Unswept means that a reload could not remove the rows that the source has lost.
	Unswept bool `json:"unswept,omitempty"`
	// Examined means that a comparison has followed the latest doubt, and has left it open.
	Examined bool `json:"examined,omitempty"`
	// DuringReload means that the rows have gone after the open reload was ordered, so it may not bring them back.
	DuringReload bool `json:"during_reload,omitempty"`
	// Reloaded means that a reload has followed, whose rows a function with state may have dropped.
	Reloaded bool `json:"reloaded,omitempty"`
}

// Any reports whether there is a doubt.
func (d Doubts) Any() bool { return d.Skipped || d.RowsGone || d.Unswept }

// after returns the doubts that a comparison leaves. Equal keys disprove lost and stale rows, but a
// skipped change may lie in a column that was not compared.
func (d Doubts) after(o Outcome) Doubts {
	if o.Verdict == Busy || o.Verdict == Failed || o.Verdict == RepairFailed {
		return d
	}
	if o.Verdict == Dropped || o.Verdict == Equal && o.Complete && !o.Narrowed {
		return Doubts{}
	}
	hasAllKeys := o.Verdict == Equal || o.Verdict == Unknown && o.Found.Total() > 0 && !o.Found.Truncated
	d.RowsGone = d.RowsGone && (!hasAllKeys || o.Found.Missing+o.Excused.Missing > 0)
	d.Unswept = d.Unswept && (!hasAllKeys || o.Found.Extra+o.Excused.Extra > 0)
	if !d.Any() {
		return Doubts{}
	}
	d.Examined = true
	return d
}

// afterReload returns the doubts that a finished reload leaves.
func (d Doubts) afterReload(policy Policy) Doubts {
	if !d.Any() || !policy.HidesReloads && !d.DuringReload {
		return Doubts{}
	}
	d.Examined, d.Reloaded, d.DuringReload = false, !d.DuringReload, false
	return d
}

// noteLoss raises the doubts about lost and stale rows. A running comparison may have read them before.
func (s *step) noteLoss() {
	c, f := &s.c, s.facts
	isUnswept := f.Unswept != 0 && f.Unswept != c.Unswept
	if !f.RowsGone && !isUnswept || s.policy.Kind != TableCopy {
		return
	}
	if f.RowsGone {
		c.Doubts.RowsGone, c.Doubts.Reloaded, c.Reloaded = true, false, false
		c.Doubts.DuringReload = c.Order.Action == Reload
	}
	if isUnswept {
		c.Doubts.Unswept, c.Unswept = true, f.Unswept
	}
	c.Doubts.Examined = false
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
	s.restart()
	switch {
	case !c.Doubts.Examined:
	case c.Doubts.Unswept || c.Doubts.Reloaded:
		s.ask(Unreloadable)
	default:
		s.ask(Unproven)
	}
}
