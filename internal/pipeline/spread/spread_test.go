package spread

import (
	"slices"
	"testing"
	"time"
)

func TestTasks(t *testing.T) {
	for _, c := range [][3]int{{2, 1, 2}, {16, 1, 4}, {16, 3, 6}, {16, 5, 5}, {3, 8, 3}, {100, 40, 16}, {9, 0, 4}} {
		if got := Tasks(c[0], c[1]); got != c[2] {
			t.Errorf("%d sources on %d workers get %d tasks, want %d", c[0], c[1], got, c[2])
		}
	}
}

func TestWanted(t *testing.T) {
	for name, c := range map[string]struct {
		tasks, workers int
		runs           bool
		reports        []Report
		want           int
	}{
		"ready":                     {1, 3, true, []Report{Ready}, 6},
		"an earlier release":        {1, 3, true, []Report{""}, 1},
		"paused":                    {1, 3, false, []Report{Ready}, 1},
		"spread":                    {6, 3, true, []Report{"", ""}, 6},
		"a table event":             {6, 3, true, []Report{"", Gather}, 1},
		"the same beside a failure": {6, 3, false, []Report{"", Gather}, 1},
		"reports of former tasks":   {1, 3, true, []Report{Gather}, 1},
		"more workers":              {6, 8, true, nil, 1},
		"fewer workers":             {6, 1, true, nil, 6},
	} {
		facts := Facts{Sources: 16, Workers: c.workers, Tasks: c.tasks, Reports: c.reports, Runs: c.runs}
		if got := new(Policy).Wanted(facts, time.Now()); got != c.want {
			t.Errorf("%s: %d tasks, want %d", name, got, c.want)
		}
	}
}

func TestWhySingle(t *testing.T) {
	for want, facts := range map[Reason]Facts{
		Settling:     {Reports: []Report{"a reason of a later release"}},
		AwaitsSource: {Reports: []Report{Ready}, Obstacle: AwaitsSource},
		CappedCalls:  {Reports: []Report{Report(CappedCalls)}, Obstacle: AwaitsSource},
	} {
		facts.Sources, facts.Tasks, facts.Runs = 2, 1, true
		if got, tasks := WhySingle(facts), new(Policy).Wanted(facts, time.Now()); got != want || tasks != 1 {
			t.Errorf("%+v: reason %q and %d tasks, want %q and 1", facts, got, tasks, want)
		}
	}
}

func TestFrequentEventsKeepTheSingleTask(t *testing.T) {
	var p Policy
	var pauses []int
	ready, now := Facts{Sources: 2, Tasks: 1, Reports: []Report{Ready}, Runs: true}, time.Now()
	for _, lasts := range []int{1, 1, 1, 1, 1, 1, 1, 300, 1} {
		p.Note(2, now)
		now = now.Add(time.Duration(lasts) * time.Second)
		p.Note(1, now)
		seconds := 0
		for ; p.Wanted(ready, now) == 1; seconds++ {
			now = now.Add(time.Second)
		}
		pauses = append(pauses, seconds)
	}
	if want := []int{15, 30, 60, 120, 240, 300, 300, 0, 15}; !slices.Equal(pauses, want) {
		t.Errorf("the pauses are %v s, want %v", pauses, want)
	}
}
