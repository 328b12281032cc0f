package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
)

const (
	// recheckEvery is the longest pause for a wrong copy, so that its alert ends soon after a fix.
	recheckEvery = time.Minute
	// retryPause, times the number of attempts, follows a job without a result.
	retryPause = 2 * time.Second
	// reloadRowsMax is the largest table that is reloaded without the certainty that this helps.
	reloadRowsMax = 1_000_000
)

// Step returns the next state of a copy, and the order that it has newly issued, if any. The zero
// Copy is the state of a table that is seen for the first time.
func Step(c Copy, policy Policy, facts Facts, now time.Time) (Copy, Order) {
	s := step{c: c, policy: policy, facts: facts, now: now}
	if policy.CutOver {
		return Copy{Phase: CutOver, Connectors: facts.Connectors, Kept: c.Kept, Version: c.Version, Loads: c.Loads}, Order{}
	}
	s.followConnectors()
	s.followSink()
	s.followGap()
	s.followMissed()
	s.withdrawOrder()
	checker{&s}.follow()
	s.finishOrder()
	s.noteLoss()
	s.followRequest()
	s.withdrawConfirmation()
	if s.c.Phase != Gone {
		s.followDamage()
		s.followSkip()
		s.followDoubts()
		s.issueOrder()
		s.showTableState()
	}
	checker{&s}.follow()                              // the step may have begun a recovery
	if c.Needs(s.c.Order.ID) || !s.c.Order.IsOpen() { // a step has only one ID for a new order
		check := checker{&s}.issue()
		return s.c, check
	}
	return s.c, s.c.Order
}

// step has the arguments of one call of Step. Its methods change c.
type step struct {
	c      Copy
	policy Policy
	facts  Facts
	now    time.Time
}

// followConnectors starts the work again if the copy has new connectors. They know no earlier order.
func (s *step) followConnectors() {
	c := &s.c
	switch {
	case c.Connectors == s.facts.Connectors:
		return
	case c.Connectors == Connectors{}:
		c.Version, c.Loads = s.facts.Version, s.facts.Loads
	case s.policy.Kind != TableCopy:
		s.askAfterReplacement()
		s.settle()
		c.Loads, c.Damage = Loads{}, Intact
	default:
		s.restart()
		c.Loads, c.Damage, c.Compared = Loads{}, Intact, time.Time{}
	}
	if c.Connectors.Source != s.facts.Connectors.Source { // a user has reloaded the whole pipeline
		c.Kept, c.NewSource = Kept{Keys: c.Kept.Keys}, c.Connectors.Source != "" && s.policy.Kind == TableCopy
	}
	c.Connectors, c.Recent = s.facts.Connectors, Recent{}
}

// followSink notes the sink's report of the table.
func (s *step) followSink() {
	c, f := &s.c, s.facts
	if s.hasSinkWithdrawn() {
		s.settle()
	}
	if f.Running {
		c.Damage = f.Damage
	}
	hasNewGap := f.Gap.ID != "" && f.Gap.ID != c.Gap
	if f.Running && f.State == TableStreaming && !c.IsWrong() && !hasNewGap {
		c.SavedBefore = f.Saved
	}
	if c.Damage == Withheld && c.Kept.Union(f.GroupKept).Changed {
		c.Damage = Intact // only a reload could tell the sink the answer, and it would overwrite rows
	}
	switch {
	case f.State.isLoading():
		c.LoadVersion = cmp.Or(c.LoadVersion, f.Version)
	case f.State != TableStreaming:
	case f.Loads.ReloadedUnixMS > c.Loads.ReloadedUnixMS || f.Loads.First && !c.Loads.First:
		c.Version, c.LoadVersion = cmp.Or(c.LoadVersion, f.Version), ""
		c.Loads = Loads{First: true, ReloadedUnixMS: f.Loads.ReloadedUnixMS}
		if c.AwaitsUser() || c.Kept != (Kept{}) {
			c.Compared = time.Time{}
		}
	default:
		c.LoadVersion = ""
	}
	s.noteDoubt()
}

// noteDoubt makes a comparison due after a new doubt.
func (s *step) noteDoubt() {
	c, doubted := &s.c, s.facts.Doubted
	isAnswered := c.AwaitsUser() && !doubted.After(c.Compared)
	if !doubted.After(c.Doubted) || isAnswered {
		return
	}
	if doubted.After(s.now) { // a wait's token can be ahead of this clock
		doubted = s.now
	}
	c.Compared, c.Doubted = time.Time{}, doubted
	if c.Order.Action == Survey && s.policy.Compares { // it may build an index for hours
		c.Order = Order{}
	}
}

// hasSinkWithdrawn reports whether a source's own reload has ended a question that only the sink had
// raised. Without repairs, no work of the controller would end it.
func (s *step) hasSinkWithdrawn() bool {
	c, f := s.c, s.facts
	asks := c.Phase == NeedsConfirmation && c.Question == DeletesMuch && c.Damage == Withheld
	isOnlyCause := c.Cause == Differs && !c.Found.Exists()
	hasEnded := f.Running && f.Damage == Intact
	return asks && isOnlyCause && hasEnded && !s.policy.Repairs
}

// followGap starts a recovery for each new gap. An earlier confirmation does not cover it.
func (s *step) followGap() {
	c, gap := &s.c, s.facts.Gap
	if gap.ID == "" || gap.ID == c.Gap {
		return
	}
	c.Gap = gap.ID
	if s.policy.Kind == EventFeed && !gap.LostLog {
		return
	}
	s.noteMissed(reasonLostLog, gap.ID)
	s.restart()
	next := Recovery{Cause: LostRecords, Found: c.Found, Question: c.Question, NeedsReload: c.NeedsReload}
	if gap.LostLog || c.Cause == LostLog {
		next.Cause, next.NeedsReload = LostLog, next.NeedsReload || s.policy.Stateful
	}
	if c.Kept.Changed {
		next.Question, c.Kept, c.Retains = KeptBefore, Kept{Keys: c.Kept.Keys}, false
	}
	c.Phase, c.Recovery = Suspect, next
}

// withdrawOrder takes back an order whose conditions no longer hold.
func (s *step) withdrawOrder() {
	c, f := &s.c, s.facts
	cannotRun := !f.Running || f.State == TablePaused || f.State == TableSuspended && c.Cause == ""
	isAutomatic := c.Answer != Confirm && s.policy.Kind == TableCopy
	isOutdated := isAutomatic && c.Order.Version != f.Version
	switch {
	case !c.Order.IsOpen():
	case c.Order.Action == Reload && f.Served >= c.Order.ID:
	case c.Order.IsJob() && cannotRun, isOutdated, c.Order.Writes() && !s.mayWrite():
		if c.AwaitsUser() {
			c.Order = Order{}
		} else {
			s.restart()
		}
	}
}

// finishOrder ends the open order if a fact shows its end, and takes a user's comparison.
func (s *step) finishOrder() {
	c, f := &s.c, s.facts
	switch {
	case c.Order.Action == Reload:
		if f.Running && f.Served >= c.Order.ID && !f.isCatchingUp() {
			s.finishReload()
		}
	case f.Outcome == nil:
	case f.Outcome.Order == 0:
		judge{s, *f.Outcome}.takeUsersComparison()
	case f.Outcome.Check != nil || f.Outcome.Order == c.Recent.Order.ID:
		checker{s}.take(*f.Outcome)
	case f.Outcome.Order != c.Order.ID:
	case c.Order.Action == Replace:
		s.settle()
	default:
		judge{s, *f.Outcome}.takeJob()
	}
}

func (s *step) finishReload() {
	c := &s.c
	if c.Order.SendsMissed {
		c.Missed = Missed{}
	}
	c.Version, c.Order = c.Order.Version, Order{}
	c.NeedsReload, c.Reloaded, c.SkipsRest, c.LacksChange = false, !c.Doubts.DuringReload, true, false
	c.Doubts = c.Doubts.afterReload(s.policy)
	if c.Cause == TargetDamaged {
		c.Backoff = c.Backoff.next(s.now)
	}
	switch {
	case c.Damage == Withheld && c.KeepsKeys: // a join withholds all results until it knows the answer
		c.KeepsKeys, c.Reloaded = false, false
		s.keepKinds()
		s.restart()
	case c.Damage == Withheld:
		s.askForWithheld()
	case c.Found.Exists() || c.Doubts.Any(): // only a comparison withdraws the result of an earlier one
		s.restart()
	default:
		s.settle()
	}
}

func (s *step) followRequest() {
	c := &s.c
	if s.facts.Request == Confirm && c.Cause != "" && c.Phase != NeedsConfirmation {
		c.AnswerVersion = s.facts.Version
	}
	switch request := s.facts.Request; {
	case request == Skip:
		c.SkipPending = s.policy.Kind == TableCopy
	case request == ReloadTable:
		c.SkipPending = false
		if c.Kept != (Kept{}) { // the latest result counts rows as kept
			c.Compared, c.Retains = time.Time{}, false
		}
		c.Recovery = Recovery{Cause: cmp.Or(c.Cause, UserReload), Found: c.Found, Answer: Confirm, NeedsReload: true}
		c.Phase, c.Kept, c.AnswerVersion = Reloading, Kept{}, s.facts.Version
		s.order(Reload)
		c.Order.AllTargets, c.Order.LostLog = true, c.Cause == LostLog
	case request == Confirm && c.Cause != "" && !c.AwaitsUser():
		c.Answer = Confirm
		if c.Order.IsJob() { // the new order does not wait for the background's rate
			s.restart()
		}
	case request == Confirm && c.AwaitsUser():
		c.NeedsReload = c.NeedsReload || c.Question == Unproven
		s.answer(Confirm)
	case request == Keep && c.Phase == NeedsConfirmation && (c.Question == Unproven || c.Question == Unreloadable):
		c.Doubts, c.LacksChange = Doubts{}, c.LacksChange || c.Found.Exists()
		s.settle()
	case request == Keep && c.Phase == NeedsConfirmation && s.canKeepKeys():
		c.Doubts = Doubts{}
		s.answer(Keep)
		c.KeepsKeys = true
	case request == Keep && c.Phase == NeedsConfirmation && s.policy.Kind == TableCopy:
		c.Doubts = Doubts{}
		s.keepKinds()
		s.answer(Keep)
	}
}

// canKeepKeys reports whether a comparison can name all rows of the question. The sums of kept rows
// must stay too, and nobody knows their keys.
func (s *step) canKeepKeys() bool {
	c, p := s.c, s.policy
	isCounted := slices.Contains([]Question{DeletesMuch, OverwritesMuch, Displaced, Unsaved}, c.Question)
	hasNoRows := c.Question == Displaced && !c.Found.Exists() && c.Damage != Withheld
	return p.Saves && !p.HasSum && isCounted && (c.Found.Named || hasNoRows) && !s.hasNewFunction()
}

// keepKinds keeps all rows of the kinds that the question is about.
func (s *step) keepKinds() {
	c := &s.c
	isUncounted := c.Question == Uncounted || c.Question == KeptBefore
	all := isUncounted || s.hasNewFunction() || c.Renumbers
	c.Kept = c.Kept.Union(Kept{
		Extra: all || c.Found.Extra > 0 || c.Damage == Withheld, Changed: all || c.Found.Changed > 0,
	})
	c.Version = s.facts.Version
	// The reload tells the sink, which then spares the rows in the source's own reloads too.
	c.NeedsReload = c.NeedsReload || !c.Kept.Changed
}

func (s *step) answer(answer Request) {
	c := &s.c
	c.Recovery = Recovery{
		Cause: c.Cause, Found: c.Found, NeedsReload: c.NeedsReload || c.Damage == Withheld, // it answers the sink
		Question: c.Question, Answer: answer, AnswerVersion: c.AnswerVersion,
	}
	s.restart()
}

// withdrawConfirmation keeps an answer from covering a version of a function that came after its question.
func (s *step) withdrawConfirmation() {
	c := &s.c
	isOutdated := c.Answer == Confirm && c.AnswerVersion != s.facts.Version && s.hasNewFunction()
	if isOutdated && !c.Order.AllTargets {
		c.Answer = ""
		s.restart()
	}
}

// followDamage starts a recovery for a sink's own report, unless one is under way.
func (s *step) followDamage() {
	c, f := &s.c, s.facts
	if c.Damage == Intact || c.Cause != "" && c.Phase != Differing {
		return
	}
	if c.Damage == Withheld {
		s.askForWithheld()
		return
	}
	isWorthReload := c.Damage == Exposed || f.State == TableSuspended || f.Rows <= reloadRowsMax
	isAllowed := s.policy.Repairs && !c.Kept.Union(f.GroupKept).Changed
	isDue := s.isReady() && !s.now.Before(c.Backoff.Until)
	if !isWorthReload || !isAllowed || !isDue {
		return
	}
	c.Recovery = Recovery{Cause: TargetDamaged, Found: c.Found, NeedsReload: true}
	c.Phase, c.Order = Reloading, Order{}
}

func (s *step) askForWithheld() {
	c := &s.c
	c.Cause, c.NeedsReload, c.Order, c.Compared = cmp.Or(c.Cause, Differs), true, Order{}, time.Time{}
	s.ask(DeletesMuch)
}

// issueOrder issues the order that the phase calls for, when its time has come.
func (s *step) issueOrder() {
	c := &s.c
	switch {
	case c.Order.IsOpen() || !s.isReady() || s.awaitsDiscard():
	case s.policy.Kind == Part:
		s.issueReplacement()
	case c.Cause == "" && c.Missed.IsSending:
		s.issueMissed()
	case c.Cause == "" || c.AwaitsUser():
		s.issueRoutine()
	case s.policy.Kind != TableCopy:
		s.issueReload()
	case c.Phase == Reloading && (c.Answer == Confirm || !s.hasNewFunction()):
		s.issueReload()
	case c.Attempts == 0 || s.now.Sub(c.Compared) >= min(time.Duration(c.Attempts)*retryPause, recheckEvery):
		c.Phase = Comparing
		s.order(Compare)
	}
}

func (s *step) issueReplacement() {
	switch c := &s.c; {
	case c.Cause == "" || c.Damage == Intact || !s.policy.Repairs:
		s.settle()
	case s.facts.Protected && c.Answer != Confirm:
		s.ask(Uncounted)
	default:
		c.Phase, c.Backoff = Reloading, c.Backoff.next(s.now)
		s.order(Replace)
	}
}

func (s *step) issueReload() {
	c := &s.c
	kept := c.Kept.Union(s.facts.GroupKept)
	if kept.Changed { // a user has kept rows of the group while this reload was waiting
		s.restart()
		return
	}
	c.Phase = Reloading
	if s.facts.GroupUndecided {
		return
	}
	s.order(Reload)
	c.Order.LostLog = c.Cause == LostLog
	switch {
	case kept.Extra || c.Retains:
		c.Order.Removal = connectors.RemoveNone
	case c.Answer != Confirm && s.policy.Kind == TableCopy:
		c.Order.Removal = connectors.RemoveFew
	}
}

// issueRoutine orders the periodic comparison, or a survey for the indexes of a resting table.
func (s *step) issueRoutine() {
	c, f := &s.c, s.facts
	if s.policy.Kind == EventFeed || f.LoadAdvances || f.State == TableSuspended {
		return
	}
	hasMissed := f.MissedDeletes != 0 && f.MissedDeletes != c.MissedDeletes && !c.Excused
	switch {
	case s.isDue(c.Compared, s.routinePause()) || hasMissed && s.policy.Compares:
		c.MissedDeletes, c.Excused, c.SweptVersion = f.MissedDeletes, hasMissed, f.Version
		if s.policy.Compares || c.Cause != "" && c.Compared.IsZero() {
			s.order(Compare)
		} else {
			s.order(Survey)
		}
	case s.isDue(c.Compared, s.policy.Every) && s.isDue(c.Surveyed, s.policy.Every):
		c.Surveyed = s.now
		s.order(Survey)
	}
}

// routinePause returns the time between the latest comparison and the next.
func (s *step) routinePause() time.Duration {
	c, pause := s.c, cmp.Or(s.facts.Rest, s.policy.Every)
	switch {
	case c.Cause != "" || c.Skipped:
		return min(pause, recheckEvery)
	case c.SkipsRest: // a doubt must not repeat a failing comparison without a pause
	case !c.Doubted.IsZero():
		return 0
	case !c.Recent.Abandoned.IsZero():
		return min(pause, recheckEvery)
	}
	return pause
}

// isDue reports whether a pause has ended. It ends a quarter earlier to join a round.
func (s *step) isDue(since time.Time, pause time.Duration) bool {
	if s.facts.RoundBegins {
		pause -= pause / 4
	}
	return s.now.Sub(since) >= pause
}

// showTableState derives the phase of a copy without a cause from the sink's report.
func (s *step) showTableState() {
	f := s.facts
	isDropped := f.Running && f.State == Unlisted && f.Gap.ID == "" && !s.c.Missed.IsOpen()
	switch {
	case s.c.Cause != "":
	case s.policy.Kind == EventFeed && isDropped: // no comparison would tell
		s.c.Phase = Gone
	case f.State.isLoading():
		s.c.Phase = Loading
	case f.State.isHeld():
		s.c.Phase = Held
	default:
		s.c.Phase = Streaming
	}
}

// isReady reports whether work on the table can begin.
func (s *step) isReady() bool {
	f := s.facts
	isBehind := f.State == TablePaused || f.isCatchingUp() || f.State.isLoading() && !f.LoadStalled
	return f.Running && !isBehind
}

// mayWrite reports whether the policy or a user allows changes of the copy.
func (s *step) mayWrite() bool {
	c := s.c
	isAskedFor := c.Answer != "" || c.Cause == UserReload || c.Missed.IsSending
	return s.policy.Repairs || c.InGap() || isAskedFor
}

func (s *step) hasNewFunction() bool { return s.c.Version != s.facts.Version }

func (s *step) order(action Action) {
	s.c.Order = Order{ID: s.facts.NextID, Action: action, Issued: s.now, Version: s.facts.Version}
	if action == Repair {
		s.c.FirstRepair = cmp.Or(s.c.FirstRepair, s.c.Order.ID)
	}
}

// restart withdraws the open order. A recovery then continues with a comparison.
func (s *step) restart() {
	c := &s.c
	if c.Cause != "" {
		c.Phase = Suspect
	}
	c.Order = Order{}
}

func (s *step) ask(question Question) {
	s.c.Phase, s.c.Question, s.c.Answer = NeedsConfirmation, question, ""
	s.c.AnswerVersion = s.facts.Version
}

// settle ends the recovery.
func (s *step) settle() {
	s.c.Phase, s.c.Recovery, s.c.Order = Streaming, Recovery{}, Order{}
}
