package control

import (
	"encoding/json"
	"testing"
)

func rowsGone(s *story)  { s.facts.RowsGone = true }
func saving(s *story)    { s.policy.Saves = true }
func newSource(s *story) { s.facts.Connectors.Source += "2" }
func unsaved(s *story)   { s.facts.Outcome.Found.Unsaved = true }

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

func TestQuestionsAboutSavedRows(t *testing.T) {
	t.Parallel()
	const repair, displaced = "repairing repair", "needs-confirmation displaced"
	restored := finds(0, 500, 0)
	keptByKeys := reports(Outcome{Verdict: Equal, Complete: true, Kept: Kept{Keys: true}})
	playAll(t, map[string]storyCase{
		"small table":          {[]act{saving, due, both(finds(0, 0, 50), small)}, repair},
		"small table, unsaved": {[]act{due, both(finds(0, 0, 50), small)}, "needs-confirmation overwrites-much"},
		"no sink would save":   {[]act{saving, due, both(finds(0, 1, 0), unsaved)}, "needs-confirmation unsaved"},
		"rows return":          {[]act{saving, lostLog, restored, recheck, equal}, "streaming"},
		"keys are used again":  {[]act{saving, lostLog, restored, saved(500), recheck, equal}, displaced},
		"half are used again":  {[]act{saving, lostLog, restored, saved(400), recheck, finds(0, 100, 0)}, displaced},
		"displaced, confirmed": {
			[]act{saving, lostLog, restored, saved(500), recheck, equal, user(Confirm), equal}, "streaming",
		},
		"keep answers the sink": {
			[]act{saving, damage(Withheld), saved(500), equal, user(Keep), equal}, "reloading reload none",
		},
		"keep names the rows": {[]act{saving, lostLog, restored, user(Keep), restored}, repair},
		"damage after keep": {
			[]act{saving, lostLog, restored, user(Keep), restored, keptByKeys, due, finds(0, 300, 0)},
			"needs-confirmation deletes-much",
		},
		"another source": {[]act{saving, newSource, gap(false), finds(0, 0, 1000)}, "needs-confirmation overwrites-much"},
	})
}
