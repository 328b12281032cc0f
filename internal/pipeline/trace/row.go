package trace

import (
	"slices"

	"github.com/millrace/millrace/internal/api"
)

// JudgeRow sums up a row's present state in a target. changes has the verdicts of its changes in
// Kafka, oldest first.
func JudgeRow(s Source, t Target, changes []api.Verdict) api.Verdict {
	v := judgeRow(s, t, changes)
	v.Target = t.Name
	if v.State == api.VerdictDelivered && t.Problem != "" {
		v.Reason = "but the copy has a problem: " + t.Problem
	}
	if skip, found := lastSkip(changes); found && v.State == api.VerdictFiltered {
		v.Reason += "; an earlier change was skipped: " + skip.Reason
	}
	return v
}

// lastSkip returns the newest skipped change, unless a delivered one follows it.
func lastSkip(changes []api.Verdict) (_ api.Verdict, found bool) {
	for _, v := range slices.Backward(changes) {
		if v.State == api.VerdictSkipped || v.State == api.VerdictDelivered {
			return v, v.State == api.VerdictSkipped
		}
	}
	return api.Verdict{}, false
}

func judgeRow(s Source, t Target, changes []api.Verdict) api.Verdict {
	switch {
	case s.Excludes:
		return verdict(api.VerdictFiltered, api.CausePipelineTables,
			"the pipeline's tables or exclude leave the table out")
	case t.Excludes:
		return excludedByTarget()
	}
	for _, w := range s.Waits {
		if w.Row == s.Key && w.Cause != "" {
			return w.verdict(true)
		}
	}
	// A failed change keeps the later ones back, so it says more than they do.
	isRejected := func(v api.Verdict) bool { return v.State == api.VerdictRejected }
	if at := slices.IndexFunc(changes, isRejected); at >= 0 {
		return changes[at]
	}
	if s.Steps.Result == Drops {
		return s.Steps.verdict()
	}
	if at := slices.IndexFunc(s.Waits, func(w Wait) bool { return w.IsTable }); at >= 0 {
		v := s.Waits[at].verdict(false)
		v.Reason = "any newer change is behind a step in the source, where " + v.Reason
		return v
	}
	if v, found := latest(changes); found {
		if doubt := s.doubt(); v.State == api.VerdictDelivered && doubt != "" {
			return unknown("the row's last change in Kafka was delivered, but %s", doubt)
		}
		return v
	}
	return judgeUnseenRow(s, t)
}

// doubt says why Kafka may lack the row's latest change, or returns "".
func (s Source) doubt() string {
	switch {
	case s.IsPaused:
		return "the source is paused"
	case s.Trouble != "":
		return "the source has a problem: " + s.Trouble
	case s.Steps.Result == Fails:
		return s.Steps.Step + " fails on the row as it is now"
	case s.Steps.Result == NotRun:
		return s.Steps.Step + " may have dropped a later one. The trace cannot run that step, because " + s.Steps.Why
	}
	return ""
}

// latest returns the newest change that was meant for the target. An unfinished one comes first,
// because a filter may already have decided about a later change.
func latest(changes []api.Verdict) (newest api.Verdict, found bool) {
	for _, v := range slices.Backward(changes) {
		if v.State == api.VerdictWaiting {
			return v, true
		}
		if !found && v.Cause != api.CauseOtherReload {
			newest, found = v, true
		}
	}
	return newest, found
}

// judgeUnseenRow judges a row without a change in the searched records.
func judgeUnseenRow(s Source, t Target) api.Verdict {
	getsLoad := t.Origins == nil || slices.Contains(t.Origins, "load")
	switch {
	case s.Search == nil:
		return unknown("the source's topic could not be searched")
	case s.Presence == api.RowAbsent:
		return verdict(api.VerdictAbsent, "", "the source has no such row, and the searched records have no change of it")
	case t.RowSteps.Result == Drops:
		return t.RowSteps.verdict()
	case s.IsPaused:
		return unknown("Kafka has no change of the row, and the source is paused")
	case s.Trouble != "":
		return unknown("Kafka has no change of the row, and the source has a problem: %s", s.Trouble)
	case t.IsLoading && getsLoad && s.Presence == api.RowPresent && s.Search.End == api.SearchedAll:
		return verdict(api.VerdictWaiting, api.CauseLoad, "the first load has not reached the row")
	case t.IsLoading && getsLoad:
		return unknown("the searched records have no change of the row, and the first load is still running")
	case s.Steps.Result == NotRun:
		return unknown("the searched records have no change of the row. %s may drop it, but the trace cannot run "+
			"that step, because %s", s.Steps.Step, s.Steps.Why)
	case s.Search.End == api.SearchedRetention:
		return unknown("Kafka has no change of the row. Any earlier one is older than the retention")
	case s.Search.End == api.SearchedLimit:
		return unknown("the search has reached its limit before any change of the row")
	case !getsLoad && s.Presence == api.RowPresent:
		return verdict(api.VerdictFiltered, api.CauseOrigins,
			"Kafka has no change of the row, and the target's origins leave out existing rows")
	}
	return unknown("Kafka has no change of the row")
}
