package trace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

func verdict(state api.VerdictState, cause api.VerdictCause, format string, args ...any) api.Verdict {
	return api.Verdict{State: state, Cause: cause, Reason: fmt.Sprintf(format, args...)}
}

func unknown(format string, args ...any) api.Verdict {
	return verdict(api.VerdictUnknown, "", format, args...)
}

// JudgeChange returns the verdict of a change. seen has its sighting before each stage, as far as it
// was found, and is not empty.
func JudgeChange(t Target, seen []Sighting) api.Verdict {
	v := excludedByTarget()
	if at := len(seen) - 1; !t.Excludes {
		v = attempt{Target: t, Stage: t.Stages[at], Sighting: seen[at], isLast: at == len(t.Stages)-1}.judge()
	}
	v.Target = t.Name
	return v
}

func excludedByTarget() api.Verdict {
	return verdict(api.VerdictFiltered, api.CauseTargetTables, "the target's tables do not include the table")
}

// attempt is a change at the last stage that it has reached.
type attempt struct {
	Target
	Stage
	Sighting
	isLast bool
}

func (a attempt) judge() api.Verdict {
	d := a.delivery()
	v, isFinal := judgeDelivery(d)
	if !isFinal {
		v = a.infer()
	}
	v.Delivery = d
	return v
}

// delivery returns the change's record. If steps have made several, a success counts before an omission.
func (a attempt) delivery() (found *api.Delivery) {
	rank := []api.DeliveryOutcome{api.DeliveryOmitted, api.DeliveryAccepted, api.DeliverySkipped}
	weight := func(d *api.Delivery) int { return cmp.Or(slices.Index(rank, d.Outcome)+1, len(rank)+1) }
	for i := range a.Deliveries {
		d := &a.Deliveries[i]
		isOwn := d.Offset == a.Offset && d.Key == a.Key || a.isPartOf(d.Transaction)
		if isOwn && (found == nil || weight(d) >= weight(found)) {
			found = d
		}
	}
	return found
}

// isPartOf reports whether a function gets the change with a transaction.
func (a attempt) isPartOf(transaction string) bool {
	_, isFiltered := a.filter()
	return transaction != "" && transaction == a.Transaction && !isFiltered
}

func judgeDelivery(d *api.Delivery) (_ api.Verdict, isFinal bool) {
	if d == nil {
		return api.Verdict{}, false
	}
	switch d.Outcome {
	case api.DeliveryAccepted:
		return verdict(api.VerdictDelivered, "", "%s", d.Answer), true
	case api.DeliveryOmitted:
		return verdict(api.VerdictFiltered, api.CauseTarget, "%s", d.Answer), true
	case api.DeliverySkipped:
		return verdict(api.VerdictSkipped, api.CauseTarget, "it was discarded after this failure: %s", d.Answer), true
	case api.DeliveryRejected, api.DeliveryRetrying: // the holds say whether it still waits
	}
	return api.Verdict{}, false
}

// infer judges a change without a final record.
func (a attempt) infer() api.Verdict {
	if a.IsForOthers {
		return verdict(api.VerdictFiltered, api.CauseOtherReload, "the reload was for another target")
	}
	if a.Offset < a.Joined {
		return verdict(api.VerdictFiltered, api.CauseBeforeTarget, "the change is older than the target's start")
	}
	obstacle, waits := a.obstacle()
	filter, isFiltered := a.filter()
	switch {
	case obstacle.State == api.VerdictRejected:
		return obstacle
	case waits && isFiltered: // the present definition will apply
		return filter
	case waits:
		return obstacle
	case a.TimeMS < a.EditedMS:
		return unknown("%s has passed the change, but the target or a step was added or edited since", a.Stage.Name)
	case isFiltered:
		return filter
	}
	return a.judgePassed()
}

// filter returns the verdict of the origins, steps and condition, if they leave the change out.
func (a attempt) filter() (_ api.Verdict, isFiltered bool) {
	if a.Origins != nil && !slices.Contains(a.Origins, a.Origin) {
		return verdict(api.VerdictFiltered, api.CauseOrigins, "the target's origins are %s, without %s",
			strings.Join(a.Origins, " and "), a.Origin), true
	}
	if a.Steps.IsStale && a.Origins != nil {
		const cause = "a step drops or moves the row, which only the copies follow"
		return verdict(api.VerdictFiltered, api.CauseStep, cause), true
	}
	if a.Steps.Result == Drops || a.Steps.Result == Deletes && a.Origins == nil {
		return a.Steps.verdict(), true
	}
	return api.Verdict{}, false
}

// verdict words a passage that drops a row.
func (p Passage) verdict() api.Verdict {
	if p.IsWhen {
		return verdict(api.VerdictFiltered, api.CauseWhen, "the target's when is false")
	}
	v := verdict(api.VerdictFiltered, api.CauseStep, "%s drops the row", p.Step)
	v.Step = p.Step
	return v
}

// judgePassed judges a change that the stage has passed, and that no known filter leaves out.
func (a attempt) judgePassed() api.Verdict {
	wasSkipPossible := a.SkippedMS > 0 && a.SkippedMS >= a.TimeMS
	switch name := a.Stage.Name; {
	case a.Steps.Result == Fails && wasSkipPossible:
		v := verdict(api.VerdictSkipped, api.CauseStep, "%s fails on the change, and a user has skipped it", a.Steps.Step)
		v.Step = a.Steps.Step
		return v
	case a.Steps.Result == Fails:
		return unknown("%s has passed the change, but %s fails on it now", name, a.Steps.Step)
	case a.Steps.Result == NotRun:
		return unknown("%s has passed the change, but %s may have dropped it. The trace cannot run that step, because %s",
			name, a.Steps.Step, a.Steps.Why)
	case !a.isLast:
		return unknown("%s has passed the change, but the searched part of its output has no matching change", name)
	case a.Offset < a.Described:
		return unknown("%s has passed the change, but may have left it to the table's first load", name)
	case wasSkipPossible:
		return unknown("%s has passed the change, but a user has skipped changes of the table since", name)
	case a.Doubt != "":
		return unknown("%s has passed the change, but %s", name, a.Doubt)
	}
	return api.Verdict{State: api.VerdictDelivered}
}

// obstacle returns the verdict of a change that the stage has not finished.
func (a attempt) obstacle() (_ api.Verdict, waits bool) {
	for _, w := range a.Waits {
		if at := slices.IndexFunc(w.Changes, a.isAt); at >= 0 {
			return w.verdict(w.Changes[0].Offset == a.Offset && (w.Row == a.Key || !w.IsTable)), true
		}
	}
	h := a.Hold
	isHeld := h != nil && a.Offset >= h.Next && !h.Settled[a.Place]
	switch {
	case isHeld && a.IsTablePaused:
		return verdict(api.VerdictWaiting, api.CausePause, "the table is paused"), true
	case isHeld && h.Cause == "":
		return verdict(api.VerdictWaiting, api.CauseSuspendedTable, "the table is catching up"), true
	case isHeld && h.Failed == a.Offset && h.Row == a.Key && !h.IsBusy:
		return h.rejection(), true
	case isHeld:
		return verdict(api.VerdictWaiting, api.CauseSuspendedTable, "the table is suspended: %s", h.Cause), true
	case a.Offset < a.Passed || h != nil && h.Settled[a.Place]:
		return api.Verdict{}, false
	case a.IsPaused:
		return verdict(api.VerdictWaiting, api.CausePause, "%s is paused", a.Stage.Name), true
	case a.Trouble != "":
		return verdict(api.VerdictWaiting, api.CauseOutage, "%s", a.Trouble), true
	case len(a.Transactions) > 0:
		return a.judgeAmongTransactions(), true
	}
	return verdict(api.VerdictWaiting, api.CauseBacklog, "%s has a backlog; records up to this change: %d",
		a.Stage.Name, a.Offset+1-a.Passed), true
}

// judgeAmongTransactions judges a change behind the offset, which stays before the first failed
// transaction. Transactions of other rows may have passed that one.
func (a attempt) judgeAmongTransactions() api.Verdict {
	for _, t := range a.Transactions {
		if a.isPartOf(t.ID) && t.IsBusy {
			return verdict(api.VerdictWaiting, api.CauseSuspendedTable, "its transaction waits for a retry: %s", t.Cause)
		} else if a.isPartOf(t.ID) {
			return verdict(api.VerdictRejected, api.CauseTarget, "%s", t.Cause)
		}
	}
	for _, t := range a.Transactions {
		if t.HoldsTable && t.TimeMS <= a.TimeMS {
			return verdict(api.VerdictWaiting, api.CauseSuspendedTable, "it is behind another transaction: %s", t.Cause)
		}
	}
	return unknown("the recent deliveries lack its transaction, which waits if it shares a row with another: %s",
		a.Transactions[0].Cause)
}

func (a attempt) isAt(p Place) bool {
	return p.Offset == a.Offset && (p.Row == AllRows || p.Row == a.Place.Row)
}

func (f Failure) rejection() api.Verdict {
	if f.IsStep {
		return verdict(api.VerdictRejected, api.CauseStep, "%s", f.Cause)
	}
	return verdict(api.VerdictRejected, api.CauseTarget, "%s", f.Cause)
}

// verdict judges a change in a queue. isFailed is true for the change that has caused the queue.
func (w Wait) verdict(isFailed bool) api.Verdict {
	switch {
	case isFailed && w.Cause != "" && !w.IsBusy:
		return w.rejection()
	case w.IsTable && w.Cause == "":
		return verdict(api.VerdictWaiting, api.CauseStepQueue, "the table's changes queue for a step")
	case w.IsTable:
		return verdict(api.VerdictWaiting, api.CauseStepQueue, "the table's changes wait: %s", w.Cause)
	case w.Cause == "":
		return verdict(api.VerdictWaiting, api.CauseSuspendedRow, "the suspended row is catching up")
	}
	return verdict(api.VerdictWaiting, api.CauseSuspendedRow, "the row is suspended: %s", w.Cause)
}
