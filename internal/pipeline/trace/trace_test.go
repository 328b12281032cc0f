package trace

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
)

func describe(v api.Verdict) string { return string(v.State) + "/" + string(v.Cause) }

func TestJudgeChange(t *testing.T) {
	failure := Failure{Cause: "422", Row: "id=1"}
	busy, other := Failure{Cause: "429", Row: "id=1", IsBusy: true}, Failure{Cause: "422", Row: "id=2"}
	delivery := func(key string, outcome api.DeliveryOutcome) []api.Delivery {
		return []api.Delivery{{Offset: 10, Key: key, Outcome: outcome}}
	}
	here := []Place{{Offset: 10}}
	for name, c := range map[string]struct {
		target Target
		stage  Stage
		steps  StepResult
		want   string
	}{
		"passed":        {stage: Stage{Passed: 11}, want: "delivered/"},
		"backlog":       {stage: Stage{Passed: 10}, want: "waiting/backlog"},
		"paused":        {stage: Stage{IsPaused: true}, want: "waiting/pause"},
		"paused later":  {stage: Stage{IsPaused: true, Passed: 11}, want: "delivered/"},
		"down":          {stage: Stage{Trouble: "refused"}, want: "waiting/outage"},
		"other tables":  {target: Target{Excludes: true}, want: "filtered/target-tables"},
		"origins":       {target: Target{Origins: []string{"load"}}, want: "filtered/origins"},
		"joined later":  {stage: Stage{Passed: 20, Joined: 11}, want: "filtered/before-target"},
		"before a load": {stage: Stage{Passed: 20, Described: 11}, want: "unknown/"},
		"dropped":       {stage: Stage{Passed: 11}, steps: Drops, want: "filtered/step"},
		"left a filter": {stage: Stage{Passed: 11}, steps: Deletes, want: "filtered/step"},
		"a delete is an event": {
			target: Target{Origins: []string{"log"}}, stage: Stage{Passed: 11}, steps: Deletes, want: "delivered/",
		},
		"side effects":    {stage: Stage{Passed: 11}, steps: NotRun, want: "unknown/"},
		"edited since":    {target: Target{EditedMS: 200}, stage: Stage{Passed: 11}, steps: Drops, want: "unknown/"},
		"edited, waiting": {target: Target{EditedMS: 200}, steps: Drops, want: "filtered/step"},
		"may be skipped":  {target: Target{SkippedMS: 200}, stage: Stage{Passed: 11}, want: "unknown/"},
		"earlier skip":    {target: Target{SkippedMS: 50}, stage: Stage{Passed: 11}, want: "delivered/"},
		"skipped failure": {target: Target{SkippedMS: 200}, stage: Stage{Passed: 11}, steps: Fails, want: "skipped/step"},
		"tolerant":        {stage: Stage{Passed: 11, Doubt: "it may drop"}, want: "unknown/"},
		"rejected":        {stage: Stage{Passed: 11, Hold: &Hold{Failure: failure, Failed: 10}}, want: "rejected/target"},
		"busy": {
			stage: Stage{Passed: 11, Hold: &Hold{Failure: busy, Failed: 10}}, want: "waiting/suspended-table",
		},
		"neighbour": {
			stage: Stage{Passed: 11, Hold: &Hold{Failure: other, Failed: 10}}, want: "waiting/suspended-table",
		},
		"before the hold": {stage: Stage{Passed: 20, Hold: &Hold{Failure: other, Next: 11}}, want: "delivered/"},
		"settled": {
			stage: Stage{Hold: &Hold{Failure: other, Settled: map[Place]bool{here[0]: true}}}, want: "delivered/",
		},
		"paused table": {stage: Stage{Passed: 11, IsTablePaused: true, Hold: &Hold{}}, want: "waiting/pause"},
		"parked":       {stage: Stage{Passed: 11, Waits: []Wait{{Failure: failure, Changes: here}}}, want: "rejected/target"},
		"behind its key": {
			stage: Stage{Passed: 11, Waits: []Wait{{Failure: failure, Changes: []Place{{Offset: 5}, here[0]}}}},
			want:  "waiting/suspended-row",
		},
		"slow step": {
			stage: Stage{Passed: 11, Waits: []Wait{{IsTable: true, Changes: []Place{{10, AllRows}}}}},
			want:  "waiting/step-queue",
		},
		"listed":      {stage: Stage{Deliveries: delivery("id=1", api.DeliveryAccepted)}, steps: NotRun, want: "delivered/"},
		"another row": {stage: Stage{Deliveries: delivery("id=2", api.DeliveryAccepted)}, want: "waiting/backlog"},
		"omitted":     {stage: Stage{Deliveries: delivery("id=1", api.DeliveryOmitted)}, want: "filtered/target"},
		"listed skip": {stage: Stage{Deliveries: delivery("id=1", api.DeliverySkipped)}, want: "skipped/target"},
	} {
		c.target.Stages = []Stage{c.stage}
		seen := Sighting{Place: here[0], Key: "id=1", Origin: "log", TimeMS: 100, Steps: Passage{Result: c.steps}}
		if v := JudgeChange(c.target, []Sighting{seen}); describe(v) != c.want {
			t.Errorf("%s: got %+v, want %s", name, v, c.want)
		}
	}
}

func TestChangeLostBetweenStages(t *testing.T) {
	target := Target{Stages: []Stage{{Passed: 11}, {Passed: 99}}}
	if v := JudgeChange(target, []Sighting{{Offset: 10}}); v.State != api.VerdictUnknown {
		t.Errorf("got %+v", v)
	}
}

func TestJudgeRow(t *testing.T) {
	all, trimmed := &api.TraceSearch{End: api.SearchedAll}, &api.TraceSearch{End: api.SearchedRetention}
	delivered, rejected := api.Verdict{State: api.VerdictDelivered}, api.Verdict{State: api.VerdictRejected}
	waiting := api.Verdict{State: api.VerdictWaiting}
	foreign := api.Verdict{State: api.VerdictFiltered, Cause: api.CauseOtherReload}
	present, events := Source{Presence: api.RowPresent, Search: all}, Target{Origins: []string{"log"}}
	failed := []Wait{{Cause: "bad", Row: "id=1", IsStep: true, IsTable: true}}
	for name, c := range map[string]struct {
		source  Source
		target  Target
		changes []api.Verdict
		want    string
	}{
		"not selected":     {source: Source{Excludes: true}, want: "filtered/pipeline-tables"},
		"absent":           {source: Source{Presence: api.RowAbsent, Search: trimmed}, want: "absent/"},
		"no search":        {source: Source{Presence: api.RowAbsent}, want: "unknown/"},
		"retention":        {source: Source{Presence: api.RowPresent, Search: trimmed}, target: events, want: "unknown/"},
		"existing row":     {source: present, target: events, want: "filtered/origins"},
		"loading":          {source: present, target: Target{IsLoading: true}, want: "waiting/load"},
		"the target drops": {source: present, target: Target{RowSteps: Passage{Result: Drops}}, want: "filtered/step"},
		"the source drops": {
			source: Source{Steps: Passage{Result: Drops}}, changes: []api.Verdict{delivered}, want: "filtered/step",
		},
		"fails in the source": {source: Source{Key: "id=1", Waits: failed}, want: "rejected/step"},
		"behind another row":  {source: Source{Key: "id=2", Waits: failed}, want: "waiting/step-queue"},
		"the failure first":   {changes: []api.Verdict{delivered, rejected, waiting}, want: "rejected/"},
		"another's reload":    {changes: []api.Verdict{delivered, foreign}, want: "delivered/"},
		"paused source":       {source: Source{IsPaused: true}, changes: []api.Verdict{delivered}, want: "unknown/"},
		"failed source":       {source: Source{Trouble: "down"}, changes: []api.Verdict{delivered}, want: "unknown/"},
		"paused and waiting":  {source: Source{IsPaused: true}, changes: []api.Verdict{waiting}, want: "waiting/"},
		"the source may drop": {
			source: Source{Steps: Passage{Result: NotRun}}, changes: []api.Verdict{delivered}, want: "unknown/",
		},
	} {
		if v := JudgeRow(c.source, c.target, c.changes); describe(v) != c.want {
			t.Errorf("%s: got %+v, want %s", name, v, c.want)
		}
	}
}

func TestParseKey(t *testing.T) {
	one, two := []string{"id"}, []string{"b", "a"}
	for _, c := range []struct {
		text    string
		columns []string
		want    string
	}{
		{"17", one, "id=17"},
		{"id=17", one, "id=17"},
		{"a=b,c", one, `id=a=b\,c`},
		{`a\b`, one, `id=a\\b`},
		{`b=say "hi",a=\N`, two, `a=\N, b=say "hi"`},
		{"1,2,3", two, ""},
		{"1,2", two, "a=2, b=1"},
		{"a=1, b=2", two, "a=1, b=2"},
		{`x\,y,2`, two, `a=2, b=x\,y`},
		{"1", two, ""},
		{"a=1,2", two, ""},
		{"a=1,a=2", two, ""},
		{`1\,2`, two, ""},
	} {
		if key, err := ParseKey(c.text, c.columns); key.String() != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %v, %v", c.text, key, err)
		}
	}
}

func FuzzKeyRoundTrip(f *testing.F) {
	f.Add("region", "Zürich", "sku", "a,b")
	f.Add("region", "O'Brien", "sku", `say "hi"`)
	f.Add("a=b", ` \N`, "a", "\x00, a=\\")
	f.Add("a, b", "", " a", `\N`)
	f.Fuzz(func(t *testing.T, name1, value1, name2, value2 string) {
		row := change.Row{
			{Name: name1, Type: change.Text, Value: []byte(value1)}, {Name: name2, Type: change.Text, Value: []byte(value2)},
		}
		for _, columns := range [][]string{{name1}, {name1, name2}} {
			label := row.KeyLabel(columns)
			key, err := ParseKey(label, columns)
			if err != nil || key.String() != label {
				t.Fatalf("%q becomes %q, %v", label, key, err)
			}
			if name1 == name2 {
				return
			}
			for i, name := range columns {
				if key.Value(name) != string(row[i].Value) {
					t.Fatalf("in %q, %q is %q", label, name, key.Value(name))
				}
			}
		}
	})
}

func TestChangeInTransaction(t *testing.T) {
	failed := []FailedTransaction{{ID: "7", TimeMS: 100, HoldsTable: true}}
	busy, elsewhere := []FailedTransaction{{ID: "7", IsBusy: true}}, []FailedTransaction{{ID: "7"}}
	listed := []api.Delivery{{Offset: 8, Transaction: "8", Outcome: api.DeliveryAccepted}}
	for name, c := range map[string]struct {
		stage       Stage
		transaction string
		steps       StepResult
		want        string
	}{
		"in the failed one":  {Stage{Transactions: failed}, "7", Passes, "rejected/target"},
		"left out of it":     {Stage{Transactions: failed}, "7", Drops, "filtered/step"},
		"busy":               {Stage{Transactions: busy}, "7", Passes, "waiting/suspended-table"},
		"behind it":          {Stage{Transactions: failed}, "8", Passes, "waiting/suspended-table"},
		"before it":          {Stage{Transactions: failed, Passed: 11}, "6", Passes, "delivered/"},
		"may have passed it": {Stage{Transactions: elsewhere}, "8", Passes, "unknown/"},
		"has passed it":      {Stage{Transactions: elsewhere, Deliveries: listed}, "8", Passes, "delivered/"},
		"left out of a call": {Stage{Deliveries: listed}, "8", Drops, "filtered/step"},
	} {
		seen := Sighting{Offset: 10, TimeMS: 100, Transaction: c.transaction, Steps: Passage{Result: c.steps}}
		if v := JudgeChange(Target{Stages: []Stage{c.stage}}, []Sighting{seen}); describe(v) != c.want {
			t.Errorf("%s: got %+v, want %s", name, v, c.want)
		}
	}
}

func TestFilteredRowNamesEarlierSkip(t *testing.T) {
	skipped, filtered := api.Verdict{State: api.VerdictSkipped, Reason: "422"}, api.Verdict{State: api.VerdictFiltered}
	if v := JudgeRow(Source{}, Target{}, []api.Verdict{skipped, filtered}); !strings.Contains(v.Reason, "skipped: 422") {
		t.Errorf("got %+v", v)
	}
	if v := JudgeRow(Source{}, Target{}, []api.Verdict{skipped, {State: api.VerdictDelivered}, filtered}); v.Reason != "" {
		t.Errorf("after a delivery, got %+v", v)
	}
}
