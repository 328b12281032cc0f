package pipelinecheck

import "testing"

func TestProbesJudgeLostRows(t *testing.T) {
	for name, c := range map[string]struct {
		before, now               probe
		isLoss, isEmptied, isKept bool
	}{
		"unchanged":        {before: stateOf("a", 100), now: stateOf("a", 100)},
		"still empty":      {before: stateOf("a", 0), now: stateOf("a", 0)},
		"a few deletes":    {before: stateOf("a", 100), now: stateOf("a", 51)},
		"a few inserts":    {before: stateOf("a", 100), now: stateOf("a", 125)},
		"many inserts":     {before: stateOf("a", 100), now: stateOf("a", 126), isKept: true},
		"first row":        {before: stateOf("a", 0), now: stateOf("a", 1), isKept: true},
		"many deletes":     {before: stateOf("a", 100), now: stateOf("a", 50), isLoss: true, isKept: true},
		"rewritten":        {before: stateOf("a", 100), now: stateOf("b", 100), isLoss: true, isKept: true},
		"empty, recreated": {before: stateOf("a", 0), now: stateOf("b", 0), isLoss: true, isKept: true},
		"truncated in MySQL": {
			before: stateOf("a", 1), now: stateOf("a", 0), isLoss: true, isEmptied: true, isKept: true,
		},
		"truncated, then written": {
			before: stateOf("a", 100), now: stateOf("b", 3), isLoss: true, isEmptied: true, isKept: true,
		},
		"dropped": {before: stateOf("a", 100), now: stateOf("", 0), isLoss: true, isEmptied: true, isKept: true},
	} {
		if got := c.now.showsLoss(&c.before); got != c.isLoss {
			t.Errorf("%s: showsLoss is %v", name, got)
		}
		if got := c.now.showsEmptying(&c.before); got != c.isEmptied {
			t.Errorf("%s: showsEmptying is %v", name, got)
		}
		if got := c.now.replaces(&c.before); got != c.isKept {
			t.Errorf("%s: replaces is %v", name, got)
		}
	}
}

func TestFailedProbeReplacesNothing(t *testing.T) {
	var failed *probe
	known := stateOf("a", 0)
	if failed.replaces(&known) || failed.replaces(nil) {
		t.Error("a failed probe would be stored")
	}
	if !known.replaces(nil) {
		t.Error("the first probe would not be stored")
	}
}

func stateOf(storage string, rows int64) probe {
	return probe{Table: "t", Storage: storage, Rows: rows}
}
