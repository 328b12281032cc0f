package control

import (
	"slices"
	"strings"
)

// A repair makes a copy right again, but nothing brings back an event that no log has. Only a
// person knows what the receiver needs instead. So a feed that has missed events asks, and keeps
// delivering later ones. The question is no Recovery: it must not keep the source's gap open.

const (
	// SendMissed answers a feed's question: the target gets the present rows in place of its
	// events.
	SendMissed Request = "send-missed"
	// AcceptMissed answers it too: the target continues without them.
	AcceptMissed Request = "accept-missed"
)

const (
	reasonLostLog     = "The source has lost a part of its log."
	reasonNewSource   = "The source has begun anew, without the changes that it had not read."
	reasonLostRecords = "Records were lost on their way to the target."
)

// Missed is the open question of an EventFeed, or of a copy that keeps past rows. It is zero if
// there is none.
type Missed struct {
	// Reason is a sentence for users about the latest loss.
	Reason string `json:"reason"`
	// Gap is the latest lost log. It is empty if the repair of a copy cannot find all rows
	// concerned.
	Gap string `json:"gap,omitempty"`
	// IsSending means that the answer is SendMissed, and that the rows have not arrived yet.
	IsSending bool `json:"sending,omitempty"`
	// RowsGone means that the source no longer has the rows, so AcceptMissed is the only answer.
	RowsGone bool `json:"rows_gone,omitempty"`
}

// IsOpen reports whether the target lacks events for which it has got nothing instead.
func (m Missed) IsOpen() bool { return m != Missed{} }

// noteMissed opens the question, or asks it again: an answer covers no later loss.
func (s *step) noteMissed(reason, gap string) {
	if s.policy.Kind != EventFeed {
		return
	}
	// The results of a join or sum have other keys than the rows that a repair reads.
	if earlier := s.c.Missed; s.policy.Stateful || earlier.IsOpen() && earlier.Gap == "" {
		gap = ""
	}
	s.c.Missed = Missed{Reason: reason, Gap: gap}
}

// askAfterReplacement opens the question if a feed's former connectors have left changes behind.
// After lost records it asks only now, because stranded connectors could not carry out an answer.
// Any other new sink comes from a user's reload or edit, which has answered for its changes.
func (s *step) askAfterReplacement() {
	switch {
	case !s.policy.HasLog:
	case s.c.Connectors.Sink == s.facts.Connectors.Sink:
		s.noteMissed(reasonNewSource, "")
	case s.facts.Rescued:
		s.noteMissed(reasonLostRecords, "")
	}
}

// followMissed takes the sink's reports of missed events, and a user's answer.
func (s *step) followMissed() {
	c, f := &s.c, s.facts
	if f.Running && f.MissedReports != "" {
		known := strings.Split(c.MissedReports, "\n")
		for report := range strings.SplitSeq(f.MissedReports, "\n") {
			switch {
			case slices.Contains(known, report):
			case s.policy.Kind != EventFeed:
				c.Missed = Missed{Reason: report + ".", RowsGone: true}
			case c.Cause != LostLog: // the reload for a lost log reports what the gap has asked already
				s.noteMissed(report+".", "")
			}
		}
		c.MissedReports = f.MissedReports
	}
	switch {
	case !c.Missed.IsOpen():
	case f.Request == SendMissed && !c.Missed.RowsGone:
		c.Missed.IsSending = true
	case f.Request == AcceptMissed:
		c.Missed = Missed{}
	}
	if c.Order.SendsMissed && !c.Missed.IsSending {
		c.Order = Order{}
	}
}

// issueMissed orders the rows that a user has asked for. While a gap is open, the repairs of the
// copies may still find differences.
func (s *step) issueMissed() {
	if s.facts.Gap.ID == "" {
		s.order(Reload)
		s.c.Order.SendsMissed = true
	}
}
