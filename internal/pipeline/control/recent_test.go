package control

import (
	"slices"
	"testing"
	"time"
)

func changed(s *story) { s.facts.Changes++ }

// keysDiffer ends the open check, or its repair, with a number of extra rows.
func keysDiffer(extra int64) act {
	return func(s *story) {
		o := Outcome{Order: s.Recent.Order.ID, Verdict: Equal, Check: &KeyCheck{Keys: 500}}
		if s.Order.AfterCheck {
			o.Order, o.Repaired = s.Order.ID, s.Found.Counts
		}
		if extra > 0 {
			o.Verdict, o.Found = Different, Difference{Extra: extra, ByKeys: true, Truncated: true}
			o.Found.CopyRows = 1000 - s.Recent.Repairs.Extra
		}
		s.facts.Outcome = &o
	}
}

func TestChecksOfChangedKeys(t *testing.T) {
	round := func(rest ...act) []act { return append([]act{changed, after(checkDelay)}, rest...) }
	ends := func(v Verdict) act { return both(keysDiffer(0), func(s *story) { s.facts.Outcome.Verdict = v }) }
	byUser := func(s *story) { s.facts.Outcome.Order = 0 }
	earlier := func(s *story) { s.facts.Outcome.Began = s.now.Add(-time.Second) }
	lags := func(s *story) { s.facts.Yields = true }
	misses := both(large, func(s *story) { s.facts.MissedDeletes++ })
	hasBacklog := func(s *story) { s.facts.Outcome.Check.HasBacklog = true }
	right, wrong, later := keysDiffer(0), keysDiffer(90), after(checkDelay)
	twoRepairs := slices.Repeat(round(wrong, right), 2)
	fails := round(ends(Failed), later, ends(Failed), recheck, ends(Failed))
	earlierSweep := []act{both(equal, earlier), recheck}
	const asks, overwrites = "needs-confirmation deletes-much compare", "needs-confirmation overwrites-much"
	for name, c := range map[string]struct {
		acts []act
		want string
	}{
		"idle":                 {[]act{recheck}, "streaming"},
		"changed":              {round(), "streaming check"},
		"idle again":           {round(right, recheck), "streaming"},
		"changed meanwhile":    {round(changed, right, later), "streaming check"},
		"changed in the load":  {[]act{table(TableLoading), changed, table(TableStreaming), later}, "streaming"},
		"off":                  {[]act{comparesOff, changed, later}, "streaming"},
		"lag":                  {[]act{lags, changed, later}, "streaming"},
		"paused":               {round(table(TablePaused)), "held"},
		"beside a sweep":       {[]act{due, changed, later}, "streaming compare check"},
		"ignored delete":       {[]act{misses, changed, later, wrong, right}, "streaming compare"},
		"next missed delete":   {[]act{misses, changed, later, wrong, right, equal, misses}, "streaming compare"},
		"delete of a lost row": {[]act{misses, changed, later, right}, "streaming compare"},
		"backlog":              {round(both(right, hasBacklog)), "streaming check"},
		"busy":                 {round(ends(Busy), later), "streaming check"},
		"lasting error":        {fails, "streaming compare"},
		"error, then swept":    {slices.Concat(fails, []act{recheck, equal, recheck}), "streaming"},
		"error in a sweep":     {slices.Concat([]act{due}, fails, earlierSweep), "streaming compare"},
		"partial repair":       {round(keysDiffer(150), keysDiffer(1), recheck, finds(0, 0, 150)), overwrites},
		"no key":               {round(ends(Omitted), changed, recheck), "streaming"},
		"difference":           {round(wrong), "repairing repair"},
		"repaired":             {round(wrong, right), "streaming"},
		"no effect":            {round(wrong, wrong), "differing"},
		"repairs off":          {round(repairsOff, wrong, changed, later), "differing"},
		"needs a reload":       {round(both(wrong, withoutKeys)), "comparing compare"},
		"large repair":         {round(keysDiffer(201)), asks},
		"many small repairs":   {slices.Concat(twoRepairs, round(wrong)), asks},
		"across a sweep":       {slices.Concat(twoRepairs, []act{due, equal}, round(wrong)), asks},
		"on the next day":      {slices.Concat(twoRepairs, []act{after(25 * time.Hour)}, round(wrong)), "repairing repair"},
		"known difference":     {round(repairsOff, due, finds(1, 0, 0), changed, later), "differing"},
		"user's difference":    {round(wrong, both(finds(1, 0, 0), byUser)), "comparing compare"},
		"user's older result":  {round(keysDiffer(201), both(equal, both(byUser, earlier))), asks},
		"gap during the check": {round(lostLog), "comparing compare"},
	} {
		s := newStory()
		s.play(c.acts...)
		got := s.String()
		if s.Recent.Order.IsOpen() {
			got += " check"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSweepOutlastsRepairOfKeys(t *testing.T) {
	s := newStory()
	s.play(due)
	sweep, compared := s.Order, s.Compared
	if s.play(changed, after(checkDelay), keysDiffer(1)); !s.Needs(sweep.ID) || s.Awaits(sweep.ID) {
		t.Errorf("during the repair: %+v", s.Copy)
	}
	if s.play(keysDiffer(0)); s.Order != sweep || !s.Compared.Equal(compared) {
		t.Errorf("after the repair: %+v", s.Copy)
	}
	if s.play(changed, after(checkDelay), keysDiffer(1), keysDiffer(1)); s.Needs(sweep.ID) {
		t.Error("a sweep that may have passed the wrong row continues")
	}
}
