package control

import (
	"encoding/json"
	"testing"
)

func rowsGone(s *story)  { s.facts.RowsGone = true }
func saving(s *story)    { s.policy.Saves = true }
func newSource(s *story) { s.facts.Connectors.Source += "2" }
func direct(s *story)    { s.facts.Outcome.Found.Direct = true }
func named(s *story)     { s.facts.Outcome.Found.Named = true }
func stateful(s *story)  { s.policy.Stateful, s.policy.HidesReloads = true, true }
func unswept(s *story)   { s.facts.Unswept++ }

func saved(rows int64) act { return func(s *story) { s.facts.Saved = rows } }

// restarted leaves only the stored part of the copy's state.
func restarted(s *story) {
	stored, err := json.Marshal(s.Copy)
	s.Copy = Copy{}
	if err != nil || json.Unmarshal(stored, &s.Copy) != nil {
		panic("the state of a copy does not survive its JSON")
	}
}

type storyCase struct {
	acts []act
	want string
}

func playAll(t *testing.T, cases map[string]storyCase) {
	t.Helper()
	for name, c := range cases {
		s := newStory()
		if s.play(c.acts...); s.String() != c.want {
			t.Errorf("%s: %q, want %q", name, s, c.want)
		}
	}
}

func TestOnlyEvidenceEndsADoubt(t *testing.T) {
	t.Parallel()
	const asks, compares = "needs-confirmation unproven", "comparing compare"
	skip, unknown := user(Skip), verdict(Unknown)
	noRows := reports(Outcome{Verdict: Unknown, Found: Difference{Counts: Counts{Missing: 1000}}})
	narrowed := reports(Outcome{Verdict: Equal, Complete: true, Narrowed: true})
	playAll(t, map[string]storyCase{
		"emptied":                {[]act{rowsGone}, compares},
		"equal after all":        {[]act{rowsGone, equal}, "streaming"},
		"equal keys":             {[]act{rowsGone, verdict(Equal)}, "streaming"},
		"not comparable":         {[]act{rowsGone, unknown}, asks},
		"excluded":               {[]act{rowsGone, verdict(Omitted)}, asks},
		"comparison fails":       {[]act{rowsGone, verdict(Failed)}, "suspect"},
		"nothing to lose":        {[]act{rowsGone, noRows}, "reloading reload few"},
		"loaded again":           {[]act{rowsGone, noRows, served, unknown}, "streaming"},
		"during a reload":        {[]act{lostLog, unknown, rowsGone, served, noRows}, "reloading reload few"},
		"during a comparison":    {[]act{due, rowsGone}, compares},
		"restart":                {[]act{rowsGone, restarted, unknown, restarted, recheck, unknown}, asks},
		"new sink":               {[]act{skip, unknown, replaced, unknown}, asks},
		"some columns are equal": {[]act{skip, unknown, recheck, verdict(Equal)}, asks},
		"some rows are equal":    {[]act{skip, unknown, narrowed}, asks},
		"all is equal":           {[]act{skip, unknown, recheck, equal}, "streaming"},
		"accepted":               {[]act{skip, unknown, user(Keep)}, "streaming"},
		"confirmed":              {[]act{skip, unknown, user(Confirm), unknown}, "reloading reload"},
		"confirmed and loaded":   {[]act{skip, unknown, user(Confirm), unknown, served}, "streaming"},
		"events have no doubts":  {[]act{kind(EventFeed), rowsGone}, "streaming"},
	})
}

func TestDoubtsBehindFunctions(t *testing.T) {
	t.Parallel()
	const asks = "needs-confirmation unreloadable"
	unknown, partlyEqual := verdict(Unknown), verdict(Equal)
	lacks := func(missing, copyRows int64) act {
		return reports(Outcome{Verdict: Equal, Excused: Difference{Counts: Counts{Missing: missing}, CopyRows: copyRows}})
	}
	afterRepair := func(s *story) { s.facts.Outcome.Repaired.Missing = 9 }
	playAll(t, map[string]storyCase{
		"filter":                {[]act{due, lacks(900, 100)}, "streaming"},
		"emptied behind filter": {[]act{rowsGone, lacks(1000, 3)}, "reloading reload few"},
		"filled behind filter":  {[]act{rowsGone, lacks(10, 990)}, "needs-confirmation unproven"},
		"stale rows":            {[]act{stateful, unswept}, "comparing compare"},
		"stale rows are found":  {[]act{stateful, unswept, finds(0, 3, 0)}, "repairing repair"},
		"stale rows are gone":   {[]act{stateful, unswept, finds(0, 3, 0), partlyEqual}, "streaming"},
		"stale rows unknown":    {[]act{stateful, unswept, restarted, unknown}, asks},
		"stale rows accepted":   {[]act{stateful, unswept, unknown, user(Keep), restarted}, "streaming"},
		"reload is dropped":     {[]act{stateful, rowsGone, lacks(1000, 0), served, lacks(1000, 0)}, asks},
		"reload passes":         {[]act{stateful, rowsGone, lacks(1000, 0), served, partlyEqual}, "streaming"},
		"reload without effect": {
			[]act{stateful, due, finds(9, 0, 0), both(finds(9, 0, 0), afterRepair), served, unknown}, asks,
		},
		"difference accepted": {
			[]act{stateful, due, finds(9, 0, 0), both(finds(9, 0, 0), afterRepair), served, finds(9, 0, 0), user(Keep)},
			"streaming",
		},
		"skip outlasts reload": {[]act{stateful, user(Skip), unknown, user(Confirm), unknown, served, partlyEqual}, asks},
		"keys before reload":   {[]act{stateful, lostLog, finds(0, 3, 0)}, "repairing repair"},
	})
}

func TestQuestionsAboutSavedRows(t *testing.T) {
	t.Parallel()
	const repair, displaced = "repairing repair", "needs-confirmation displaced"
	restored := both(finds(0, 500, 0), named)
	unkept := func(s *story) { s.facts.Outcome.Unkept = true }
	keptByKind := reports(Outcome{Verdict: Equal, Complete: true, Kept: Kept{Extra: true}})
	keptByKeys := reports(Outcome{Verdict: Equal, Complete: true, Kept: Kept{Keys: true}})
	playAll(t, map[string]storyCase{
		"small table":          {[]act{saving, due, both(finds(0, 0, 50), small)}, repair},
		"small table, unsaved": {[]act{due, both(finds(0, 0, 50), small)}, "needs-confirmation overwrites-much"},
		"no sink would save":   {[]act{due, both(finds(0, 1, 0), direct)}, "needs-confirmation unsaved"},
		"the sink saves":       {[]act{saving, due, both(finds(0, 1, 0), direct)}, repair},
		"failed repair counts": {
			[]act{saving, due, finds(0, 150, 0), verdict(RepairFailed), saved(100), recheck, finds(0, 150, 0)},
			"needs-confirmation overwrites-much",
		},
		"rows return":         {[]act{saving, lostLog, restored, recheck, equal}, "streaming"},
		"keys are used again": {[]act{saving, lostLog, restored, saved(500), recheck, equal}, displaced},
		"half are used again": {[]act{saving, lostLog, restored, saved(400), recheck, finds(0, 100, 0)}, displaced},
		"displaced, confirmed": {
			[]act{saving, lostLog, restored, saved(500), recheck, equal, user(Confirm), equal}, "streaming",
		},
		"keep answers the sink": {
			[]act{saving, damage(Withheld), saved(500), equal, user(Keep), equal}, "reloading reload none",
		},
		"keep names the rows": {[]act{saving, lostLog, restored, user(Keep), restored}, repair},
		"keys do not fit": {
			[]act{saving, lostLog, restored, user(Keep), restored, both(restored, unkept), keptByKind},
			"reloading reload none",
		},
		"damage after keep": {
			[]act{saving, lostLog, restored, user(Keep), restored, keptByKeys, due, finds(0, 300, 0)},
			"needs-confirmation deletes-much",
		},
		"another source": {[]act{saving, newSource, gap(false), finds(0, 0, 1000)}, "needs-confirmation overwrites-much"},
	})
}
