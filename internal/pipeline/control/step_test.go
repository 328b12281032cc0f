package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// story steps one copy of 1,000 rows, which has just been found equal.
type story struct {
	Copy
	policy Policy
	facts  Facts
	now    time.Time
}

type act func(*story)

func newStory() *story {
	s := &story{policy: Policy{Every: 10 * time.Minute, Compares: true, Repairs: true}, now: time.Unix(1e6, 0)}
	s.facts = Facts{Running: true, Connectors: Connectors{Source: "source", Sink: "sink"}}
	s.facts.TableFacts = TableFacts{State: TableStreaming, Rows: 1000, Version: "1", Loads: Loads{First: true}}
	s.play(after(0), equal)
	return s
}

func (s *story) play(acts ...act) {
	for _, act := range acts {
		s.now, s.facts.Input = s.now.Add(time.Millisecond), Input{}
		s.facts.NextID++
		act(s)
		s.Copy, _ = Step(s.Copy, s.policy, s.facts, s.now)
	}
}

func (s *story) String() string {
	question := s.Question
	if s.Phase != NeedsConfirmation {
		question = ""
	}
	return strings.Join(strings.Fields(fmt.Sprintln(s.Phase, question, s.Order.Action, s.Order.Removal)), " ")
}

func after(d time.Duration) act { return func(s *story) { s.now = s.now.Add(d) } }
func user(r Request) act        { return func(s *story) { s.facts.Request = r } }
func damage(d Damage) act       { return func(s *story) { s.facts.Damage = d } }
func table(t TableState) act    { return func(s *story) { s.facts.State = t } }
func kind(k Kind) act           { return func(s *story) { s.policy.Kind = k } }
func verdict(v Verdict) act     { return reports(Outcome{Verdict: v}) }

func both(first, second act) act { return func(s *story) { first(s); second(s) } }

func reports(o Outcome) act {
	return func(s *story) {
		outcome := o
		outcome.Order, outcome.Began = s.Order.ID, s.now
		if s.Order.Action == Repair && o.Verdict != RepairFailed {
			outcome.Repaired = s.Found.Counts
		}
		s.facts.Outcome = &outcome
	}
}

func finds(missing, extra, changed int64) act {
	found := Difference{Counts: Counts{missing, extra, changed}, CopyRows: 1000, ByKeys: true, Summary: "differs"}
	return reports(Outcome{Verdict: Different, Found: found})
}

func gap(lostLog bool) act {
	return func(s *story) { s.facts.Gap = Gap{ID: s.now.String(), LostLog: lostLog} }
}

var (
	due, recheck = after(10 * time.Minute), after(time.Minute)
	lostLog      = gap(true)
	equal        = reports(Outcome{Verdict: Equal, Complete: true})
)

func repairsOff(s *story)   { s.policy.Repairs = false }
func comparesOff(s *story)  { s.policy.Compares = false }
func joined(s *story)       { s.policy.Stateful = true }
func deployed(s *story)     { s.facts.Version = "2" }
func served(s *story)       { s.facts.Served = s.Order.ID }
func reloaded(s *story)     { s.facts.Loads.ReloadedUnixMS++ }
func withoutKeys(s *story)  { s.facts.Outcome.Found.ByKeys = false }
func truncated(s *story)    { s.facts.Outcome.Found.Truncated = true }
func small(s *story)        { s.facts.Outcome.Found.CopyRows = s.facts.Outcome.Found.Total() }
func large(s *story)        { s.facts.Rows = 1e7 }
func replaced(s *story)     { s.facts.Connectors.Sink += "2" }
func protected(s *story)    { s.facts.Protected = true }
func preliminary(s *story)  { s.facts.Outcome.Preliminary = true }
func numbered(s *story)     { s.facts.Outcome.Renumbers = true }
func sumsKept(s *story)     { s.policy.IsSum, s.facts.GroupKept.Extra = true, true }
func missesDelete(s *story) { s.facts.MissedDeletes++ }

func TestSinkWithdrawsItsQuestion(t *testing.T) {
	t.Parallel()
	s := newStory()
	s.play(repairsOff, damage(Withheld), verdict(Unknown))
	asked := s.Phase
	s.play(both(reloaded, damage(Intact)))
	if asked != NeedsConfirmation || s.Phase != Streaming {
		t.Errorf("the copy was %s, and is %s", asked, s)
	}
}

func TestRepairWithoutEffectIsRetried(t *testing.T) {
	t.Parallel()
	s, wrong, repairs := newStory(), finds(0, 0, 3), 0
	s.play(due, wrong, wrong, served, wrong)
	for range 24 * 60 {
		s.play(recheck, wrong)
		if s.Order.Action == Repair {
			repairs++
			s.play(wrong)
		}
		if s.String() != "differing" {
			t.Fatalf("after %d repairs: %s", repairs, s)
		}
	}
	s.play(after(backoffMax), wrong, equal)
	if repairs < 24 || repairs > 30 || s.IsWrong() {
		t.Errorf("%d repairs in a day, and then %s", repairs, s)
	}
}

func TestStep(t *testing.T) {
	t.Parallel()
	const (
		deletes, overwrites = "needs-confirmation deletes-much", "needs-confirmation overwrites-much"
		newFunction         = "needs-confirmation new-function"
		repair, compare     = "repairing repair", "comparing compare"
		limited, unlimited  = "reloading reload few", "reloading reload"
	)
	emptied, failed := finds(0, 1000, 0), verdict(Failed)
	keepsExtra := reports(Outcome{Verdict: Equal, Complete: true, Kept: Kept{Extra: true}})
	keepsChanged := reports(Outcome{Verdict: Equal, Complete: true, Kept: Kept{Changed: true}})
	for name, c := range map[string]struct {
		acts []act
		want string
	}{
		"not due":             {[]act{recheck}, "streaming"},
		"due":                 {[]act{due}, "streaming compare"},
		"comparisons off":     {[]act{comparesOff, due}, "streaming survey"},
		"busy table":          {[]act{due, verdict(Busy), recheck}, "streaming compare"},
		"loading":             {[]act{table(TableLoading), due}, "loading"},
		"paused meanwhile":    {[]act{due, table(TablePaused)}, "held"},
		"dropped":             {[]act{table(Unlisted), due, verdict(Dropped)}, "gone"},
		"missed delete":       {[]act{missesDelete}, "streaming compare"},
		"filtered deletes":    {[]act{missesDelete, equal, missesDelete}, "streaming"},
		"a fifth is extra":    {[]act{due, finds(0, 200, 0)}, repair},
		"more is extra":       {[]act{due, finds(0, 201, 0)}, deletes},
		"the only row":        {[]act{due, both(finds(0, 1, 0), small)}, deletes},
		"much is changed":     {[]act{due, finds(0, 100, 101)}, overwrites},
		"all is missing":      {[]act{due, finds(5000, 0, 0)}, repair},
		"rounds add up":       {[]act{due, finds(0, 0, 150), finds(0, 0, 100)}, overwrites},
		"repaired":            {[]act{due, finds(1, 1, 1), equal}, "streaming"},
		"no keys":             {[]act{due, both(finds(1, 0, 0), withoutKeys)}, limited},
		"long repair":         {[]act{due, both(finds(1e5, 0, 0), truncated)}, limited},
		"no effect":           {[]act{due, finds(1, 0, 0), finds(1, 0, 0)}, limited},
		"no effect, large":    {[]act{large, due, finds(1, 0, 0), finds(1, 0, 0)}, "differing"},
		"reload is compared":  {[]act{due, finds(1, 0, 0), finds(1, 0, 0), served}, compare},
		"given up":            {[]act{due, finds(0, 1, 0), finds(0, 1, 0)}, "differing"},
		"tried again":         {[]act{due, finds(0, 1, 0), finds(0, 1, 0), recheck, finds(0, 1, 0)}, repair},
		"further damage":      {[]act{due, finds(0, 1, 0), finds(0, 1, 0), recheck, finds(0, 1, 1)}, repair},
		"repairs off":         {[]act{repairsOff, due, finds(1, 0, 0)}, "differing"},
		"turned off":          {[]act{due, finds(1, 0, 0), repairsOff, finds(1, 0, 0)}, "differing"},
		"excluded afterwards": {[]act{repairsOff, due, finds(1, 0, 0), recheck, verdict(Omitted)}, "streaming"},

		"user compares":       {[]act{finds(1, 0, 0)}, "differing"},
		"user has corrected":  {[]act{finds(1, 0, 0), equal}, "streaming"},
		"user repairs":        {[]act{repairsOff, emptied, user(Confirm), emptied}, repair},
		"user reloads":        {[]act{user(ReloadTable)}, unlimited},
		"user's reload ends":  {[]act{user(ReloadTable), served}, "streaming"},
		"gap in user's order": {[]act{user(ReloadTable), lostLog, equal}, limited},

		"lost log":             {[]act{lostLog}, compare},
		"nothing was lost":     {[]act{lostLog, equal}, "streaming"},
		"busy small table":     {[]act{lostLog, both(finds(0, 0, 50), small)}, repair},
		"restored source":      {[]act{lostLog, finds(0, 0, 500)}, overwrites},
		"empty source":         {[]act{lostLog, emptied}, deletes},
		"empty, all off":       {[]act{repairsOff, comparesOff, lostLog, emptied}, deletes},
		"empty, joined":        {[]act{joined, lostLog, emptied}, deletes},
		"equal, joined":        {[]act{joined, lostLog, equal}, limited},
		"partly compared":      {[]act{lostLog, verdict(Equal)}, limited},
		"not comparable":       {[]act{lostLog, verdict(Unknown)}, limited},
		"one failure":          {[]act{lostLog, failed}, "suspect"},
		"three failures":       {[]act{lostLog, failed, recheck, failed, recheck, failed}, "needs-confirmation uncounted"},
		"suspended":            {[]act{table(TableSuspended), lostLog, verdict(Busy)}, "needs-confirmation uncounted"},
		"events":               {[]act{kind(EventFeed), lostLog}, unlimited},
		"events, no loss":      {[]act{kind(EventFeed), gap(false)}, "streaming"},
		"restored target":      {[]act{gap(false), finds(0, 0, 1000)}, repair},
		"emptied target":       {[]act{gap(false), verdict(Empty)}, limited},
		"source is back":       {[]act{lostLog, emptied, recheck, equal}, "streaming"},
		"no result, no answer": {[]act{lostLog, emptied, recheck, verdict(Unknown)}, deletes},
		"new sink, no answer":  {[]act{due, finds(0, 0, 500), replaced, gap(false), finds(0, 0, 500)}, overwrites},
		"confirmed":            {[]act{joined, lostLog, emptied, user(Confirm), emptied}, unlimited},
		"confirmed only once":  {[]act{lostLog, emptied, user(Confirm), lostLog, emptied}, deletes},
		"kept, then damaged":   {[]act{lostLog, emptied, user(Keep), keepsExtra, served, due, finds(1, 0, 1)}, repair},
		"kept, then reloaded":  {[]act{joined, lostLog, emptied, user(Keep), finds(1, 0, 0)}, "reloading reload none"},
		"kept values stay":     {[]act{joined, lostLog, finds(0, 0, 500), user(Keep), keepsChanged}, "streaming"},

		"flaw":                {[]act{damage(Flawed)}, limited},
		"flaw, large":         {[]act{large, damage(Flawed)}, "streaming"},
		"exposed, large":      {[]act{large, damage(Exposed)}, limited},
		"flaw stays":          {[]act{damage(Flawed), served, after(time.Second)}, "streaming"},
		"flaw, next try":      {[]act{damage(Flawed), served, after(backoffFirst)}, limited},
		"sink asks":           {[]act{damage(Flawed), both(served, damage(Withheld)), verdict(Unknown)}, deletes},
		"sink is confirmed":   {[]act{damage(Withheld), user(Confirm), verdict(Unknown)}, unlimited},
		"both ask":            {[]act{lostLog, damage(Withheld), emptied, user(Confirm), emptied}, unlimited},
		"sink keeps":          {[]act{damage(Withheld), user(Keep), verdict(Unknown)}, "reloading reload none"},
		"stranded":            {[]act{kind(Part), damage(Flawed)}, "reloading replace"},
		"stranded, protected": {[]act{kind(Part), protected, damage(Flawed)}, "needs-confirmation uncounted"},
		"stranded, confirmed": {[]act{kind(Part), protected, damage(Flawed), user(Confirm)}, "reloading replace"},
		"replacement fails":   {[]act{kind(Part), damage(Flawed), failed}, "streaming"},

		"new function":        {[]act{deployed, due, finds(0, 0, 1)}, newFunction},
		"new function, flaw":  {[]act{deployed, damage(Flawed), verdict(Unknown)}, newFunction},
		"new function, empty": {[]act{deployed, gap(false), verdict(Empty), finds(1000, 0, 0)}, newFunction},
		"deployed in repair":  {[]act{due, finds(1, 0, 0), deployed}, compare},
		"same results":        {[]act{deployed, due, equal, due, finds(0, 0, 1)}, repair},
		"reloaded since":      {[]act{deployed, reloaded, due, finds(0, 0, 1)}, repair},
		"deployed in load": {
			[]act{table(TableReloading), deployed, both(reloaded, table(TableStreaming)), due, finds(0, 0, 1)}, newFunction,
		},
		"deployed after question": {[]act{lostLog, emptied, deployed, user(Confirm), emptied}, deletes},
		"deployed after answer":   {[]act{lostLog, emptied, user(Confirm), deployed, emptied}, deletes},
		"kept from new function":  {[]act{deployed, lostLog, emptied, user(Keep), verdict(Unknown)}, "differing"},

		"gap after kept values": {
			[]act{due, finds(0, 0, 500), user(Keep), keepsChanged, lostLog, finds(0, 0, 1)}, "needs-confirmation kept-before",
		},
		"kept without a key":   {[]act{lostLog, both(emptied, numbered), user(Keep), both(keepsExtra, numbered)}, "streaming"},
		"kept sums":            {[]act{damage(Withheld), finds(0, 0, 3), user(Keep), keepsChanged, recheck}, "streaming"},
		"sums of kept rows":    {[]act{sumsKept, due, finds(0, 0, 3), keepsChanged}, "streaming"},
		"first differences":    {[]act{due, both(emptied, preliminary)}, compare},
		"counted before":       {[]act{due, emptied, recheck, both(emptied, preliminary)}, deletes},
		"repair fails":         {slices.Repeat([]act{due, finds(1, 0, 0), verdict(RepairFailed)}, failuresMax), "differing"},
		"withheld and dropped": {[]act{damage(Withheld), verdict(Dropped)}, deletes},
		"withheld rows return": {[]act{damage(Flawed), both(served, damage(Withheld)), emptied, recheck, equal}, limited},
		"cut-over":             {[]act{due, finds(1, 0, 0), func(s *story) { s.policy.CutOver = true }, lostLog, due}, "cut-over"},
	} {
		s := newStory()
		if s.play(c.acts...); s.String() != c.want {
			t.Errorf("%s: %q, want %q", name, s, c.want)
		}
	}
}

func TestWorstTableOfACopyCounts(t *testing.T) {
	t.Parallel()
	harmless := Difference{Extra: 500, Changed: 500, CopyRows: 1e6}
	overwritten := Difference{Changed: 20, CopyRows: 20}
	emptied := Difference{Extra: 2, CopyRows: 2}
	if !overwritten.IsWorseThan(harmless) || !emptied.IsWorseThan(overwritten) || harmless.IsWorseThan(emptied) {
		t.Error("the shares of the tables do not decide")
	}
}

func TestDoubtEndsASurveyAndIsNeverInTheFuture(t *testing.T) {
	now := time.Now()
	s := step{
		c: Copy{Phase: Streaming, Compared: now, Order: Order{ID: 1, Action: Survey}}, now: now,
		policy: Policy{Compares: true}, facts: Facts{Input: Input{Doubted: now.Add(time.Hour)}},
	}
	s.noteDoubt()
	if want := (Copy{Phase: Streaming, Doubted: now}); s.c != want {
		t.Errorf("got %+v, want %+v", s.c, want)
	}
}
