package control

import (
	"maps"
	"slices"
	"time"
)

// Stream has the facts of the way from one source to one target.
type Stream struct {
	Source, Target string
	Connectors     Connectors
	// Running means that all connectors of the stream run.
	Running bool
	Marker  Marker
	// Lag is the age of the oldest change on its way, apart from those of held tables and slow steps.
	Lag time.Duration
	// Drained means that the source has stopped, and that all readers have reached the ends of their
	// topics. No token can pass then, and none is needed.
	Drained bool
	// Parked means that changes wait for a step that has failed.
	Parked bool
	// Rescued means that the sink has replaced one whose waiting changes were lost.
	Rescued bool
	// Gap is the source's open gap, if it concerns the target.
	Gap Gap
	// Tables has the tables that the sink reports, by their names.
	Tables map[string]TableFacts
}

// Marker is a sink's progress with the tokens of a source; see api.Marker.
type Marker struct {
	Passed, Overtaking, Checked int64
	Order                       uint64
	// Gap was open when the source wrote Passed. The source's own report of it can come later.
	Gap string
}

// NextToken returns a token above the last one that was issued or has passed. It is at least the time
// in milliseconds, so a new leader continues above the tokens that are still on their way.
func NextToken(last int64, now time.Time) int64 { return max(last+1, now.UnixMilli()) }

// Level says how much a barrier requires. Each level includes the lower ones.
type Level int

const (
	// TokenPassed requires that the sink has made the token durable. Held changes can be behind it.
	TokenPassed Level = iota
	// TablesWritten requires that the sink holds back none of the stream's tables.
	TablesWritten
	// ChangesArrived requires that no change waits for a step either.
	ChangesArrived
	// CopiesRight requires that the sink has checked its target, and that no copy is known to be wrong.
	CopiesRight
)

// Barrier answers "has it arrived?" for waits, comparisons, hand-overs and cut-overs. A source writes
// the token behind the changes that were committed when it got the token, and behind their reloads.
type Barrier struct {
	Token int64
	Level Level
}

// Pending is the reason why a barrier has not passed. A higher value is the earlier stage.
type Pending int

const (
	// Nothing means that the barrier has passed.
	Nothing Pending = iota
	// MissedEvents means that all has arrived but the events that no log has, and that a user must
	// answer.
	MissedEvents
	// TargetCheck means that a sink must be asked to check its target.
	TargetCheck
	// Token means that the token is on its way.
	Token
	// ParkedChanges means that changes wait for a step. A token that has passed them proves nothing.
	ParkedChanges
	// Tables means that tables are loading or held.
	Tables
	// WrongCopies means that a gap is open, or that a copy is wrong.
	WrongCopies
	// Start means that a connector does not run.
	Start
)

// Arrival is the answer of a barrier.
type Arrival struct {
	Pending Pending
	// Tables has the sorted names for Tables and WrongCopies.
	Tables []string
	// Unchecked has the sinks that must be asked to check their targets.
	Unchecked []string
	// Overtaken means that the token has passed changes that wait for a step. NeedsToken means that only
	// a new token can pass: for that reason, or because the source wrote it during a gap that is now closed.
	Overtaken, NeedsToken bool
}

// Passed reports whether all that the barrier requires has arrived.
func (a Arrival) Passed() bool { return a.Pending == Nothing }

// Check evaluates the barrier for some streams. Only CopiesRight needs the copies, which must have
// been stepped with the facts of these streams.
func (b Barrier) Check(streams []Stream, copies map[ID]Copy) Arrival {
	var a Arrival
	names := map[Pending]map[string]bool{Tables: {}, WrongCopies: {}}
	require := func(level Level, holds bool, pending Pending) bool {
		fails := b.Level >= level && !holds
		if fails {
			a.Pending = max(a.Pending, pending)
		}
		return !fails
	}
	hasGap := slices.ContainsFunc(streams, func(s Stream) bool { return s.Gap.ID != "" })
	for _, s := range streams {
		passed := s.Drained || b.Token > 0 && s.Marker.Passed >= b.Token
		overtaken := !s.Drained && s.Marker.Overtaking >= max(1, b.Token)
		passedInGap := passed && s.Marker.Gap != ""
		a.Overtaken = a.Overtaken || overtaken
		a.NeedsToken = a.NeedsToken || overtaken || passedInGap && !hasGap
		require(TokenPassed, passed, Token)
		for name, t := range s.Tables {
			// The token follows the reloads that earlier changes need, so a later reload is for later ones.
			isLaterReload := t.State == TableReloading && passed && b.Level == CopiesRight
			if !require(TablesWritten, t.State == TableStreaming || t.State == Unlisted || isLaterReload, Tables) {
				names[Tables][name] = true
			}
		}
		require(ChangesArrived, !overtaken && !s.Parked, ParkedChanges)
		require(CopiesRight, s.Running, Start)
		require(CopiesRight, !hasGap && !passedInGap, WrongCopies)
		if !require(CopiesRight, !passed || s.Marker.Checked >= b.Token, TargetCheck) {
			a.Unchecked = append(a.Unchecked, s.Connectors.Sink)
		}
	}
	for id, c := range copies {
		pending := WrongCopies
		if c.Cause == UserReload || c.Missed.IsSending {
			pending = Tables
		}
		require(CopiesRight, !c.Missed.IsOpen(), MissedEvents)
		if !require(CopiesRight, !c.IsWrong() && !c.Missed.IsSending, pending) && id.Table != "" {
			names[pending][id.Table] = true
		}
	}
	a.Tables = slices.Sorted(maps.Keys(names[a.Pending]))
	return a
}
