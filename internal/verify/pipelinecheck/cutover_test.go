package pipelinecheck

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The order is that of "The switch" in docs/reference/cutover.md.
func TestSwitchStopsAtTheFirstFailure(t *testing.T) {
	const handedOver = "prove begin schema quiet hand-over differences "
	for _, c := range []struct {
		fails      string
		hasReverse bool
		want       string
	}{
		{"", false, handedOver + "pause"},
		{"", true, handedOver + "reverse"},
		{"prove", true, "prove"},
		{"begin", true, "prove begin"},
		{"schema", true, "prove begin schema"},
		{"quiet", true, "prove begin schema quiet"},
		{"hand-over", true, "prove begin schema quiet hand-over"},
		{"differences", false, handedOver + "pause"},
		{"differences", true, handedOver + "pause"}, // a target that is not ready must not write back
		{"pause", false, handedOver + "pause"},
		{"reverse", true, handedOver + "reverse"},
	} {
		var done []string
		step := func(name string) func() error {
			return func() error {
				done = append(done, name)
				if name == c.fails {
					return io.EOF
				}
				return nil
			}
		}
		err := switchSteps{
			prove: func() (bool, error) { return c.hasReverse, step("prove")() },
			begin: step("begin"), completeSchemas: step("schema"), checkQuiet: step("quiet"),
			handOver: step("hand-over"), checkDifferences: step("differences"), pause: step("pause"),
			startReverse: step("reverse"),
		}.run()
		if got := strings.Join(done, " "); got != c.want || errors.Is(err, io.EOF) != (c.fails != "") {
			t.Errorf("%+v: ran %q, and got %v", c, got, err)
		}
	}
}

func TestOnlyAcceptedDifferencesLetACutoverPass(t *testing.T) {
	view := contract.SchemaObject{Kind: "view", Name: "reports.daily", Reason: "missing"}
	table := contract.SchemaObject{Kind: "table", Name: "public.sessions", Reason: "not copied"}
	type objects = []contract.SchemaObject
	for name, c := range map[string]struct {
		objects objects
		accept  string
		isReady bool
	}{
		"moved":                {objects{{Kind: "index", Name: "i"}}, "", true},
		"note":                 {objects{{Kind: "setting", Name: "work_mem", Reason: "differs", Note: true}}, "", true},
		"difference":           {objects{view}, "", false},
		"name":                 {objects{table}, "public.sessions", true},
		"kind and wildcard":    {objects{view}, "view:reports.*", true},
		"all":                  {objects{view, table}, "*", true},
		"both":                 {objects{view, table}, "public.sessions view:*", true},
		"one of two":           {objects{view, table}, "public.sessions", false},
		"other kind":           {objects{view}, "table:reports.*", false},
		"start of the name":    {objects{table}, "public.session", false},
		"end of the name":      {objects{table}, "sessions", false},
		"regular expression":   {objects{table}, "public.session. public.sessions|x", false},
		"failure":              {objects{{Kind: "counter", Name: "t.id", Reason: "locked", Failed: true}}, "*", false},
		"note beside a listed": {objects{{Kind: "view", Name: view.Name, Reason: "x", Note: true}, view}, "", false},
	} {
		r := checkRun{in: api.StartCheck{Accept: strings.Fields(c.accept)}}
		failed := r.addObjects("sink", c.objects)
		if isReady := failed == 0 && r.checkDifferences("") == nil; isReady != c.isReady {
			t.Errorf("%s: ready is %t with %+v", name, isReady, r.out.Objects)
		}
		if len(r.out.Objects) != len(c.objects) {
			t.Errorf("%s: the result lists only %+v", name, r.out.Objects)
		}
	}
}

func TestRequestsThatAPipelineRefuses(t *testing.T) {
	const warehouse = "postgres://loader@dw/warehouse"
	mirror, search := fixture.Minimal, fixture.Edited(warehouse, "opensearch://dw/")
	mongo := fixture.WithSource("mongodb://db/shop")
	history := fixture.Edited(warehouse, warehouse+"\n    shape: history")
	for name, c := range map[string]struct {
		file              string
		in                api.StartCheck
		isCutOver, passes bool
	}{
		"repair":                  {mirror, api.StartCheck{Repair: true}, false, true},
		"preparation":             {mirror, api.StartCheck{Cutover: true, Prepare: true}, false, true},
		"comparison afterwards":   {mirror, api.StartCheck{}, true, true},
		"repeated cut-over":       {mirror, api.StartCheck{Cutover: true, Reverse: true}, true, true},
		"repair afterwards":       {mirror, api.StartCheck{Repair: true}, true, false},
		"preparation afterwards":  {mirror, api.StartCheck{Cutover: true, Prepare: true}, true, false},
		"cut-over with a repair":  {mirror, api.StartCheck{Cutover: true, Repair: true}, false, false},
		"cut-over of some tables": {mirror, api.StartCheck{Cutover: true, Tables: []string{"t"}}, false, false},
		"reverse alone":           {mirror, api.StartCheck{Reverse: true}, false, false},
		"to a search index":       {search, api.StartCheck{Cutover: true}, false, false},
		"to a history":            {history, api.StartCheck{Cutover: true}, false, false},
		"from MongoDB":            {mongo, api.StartCheck{Cutover: true}, false, false},
	} {
		p := fixture.Expand(t, fixture.Parse(t, c.file))
		p.CutOver = c.isCutOver
		if err := validateCheck(p, c.in); (err == nil) != c.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A prepared switch compares only changed keys, so it would miss the writes of others to a copy.
func TestUnexplainedWritesNeedAWholeComparison(t *testing.T) {
	before := writes{Storage: "a", Tried: 100, Committed: 40, Analyses: 1, Last: "10:00"}
	for name, c := range map[string]struct {
		change      func(*writes)
		changes     int64
		isExplained bool
	}{
		"idle":                    {func(*writes) {}, 0, true},
		"one write a change":      {func(w *writes) { w.Tried, w.Committed = 105, 45 }, 5, true},
		"one write more":          {func(w *writes) { w.Tried, w.Committed = 106, 46 }, 5, false},
		"rolled back":             {func(w *writes) { w.Tried, w.Committed = 110, 45 }, 5, true},
		"analysis":                {func(w *writes) { w.Tried, w.Committed, w.Analyses = 105, 0, 2 }, 5, true},
		"analysis hides a commit": {func(w *writes) { w.Tried, w.Committed, w.Analyses = 106, 0, 2 }, 5, false},
		"truncated":               {func(w *writes) { w.Storage = "b" }, 5, false},
		"dropped":                 {func(w *writes) { *w = writes{} }, 5, false},
		"MySQL with changes":      {func(w *writes) { w.Last = "10:01" }, 1, true},
		"MySQL without changes":   {func(w *writes) { w.Last = "10:01" }, 0, false},
	} {
		now := before
		c.change(&now)
		if why := now.unexplained(before, c.changes); (why == "") != c.isExplained {
			t.Errorf("%s: got %q", name, why)
		}
	}
}
