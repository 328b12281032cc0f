package control

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

var sweptCopy, otherCopy = ID{"s", "t", "a"}, ID{"s", "u", "a"}

// sweptView has one table, with a copy in each target.
func sweptView(rows int64, targets ...string) View {
	v := viewOf(map[string]TableFacts{"a": {State: TableStreaming, Rows: rows}})
	v.Streams, v.Servers = slices.Repeat(v.Streams, len(targets)), map[string]Server{"s": {"s", 5000}}
	for i, target := range targets {
		v.Streams[i].Target, v.Servers[target] = target, Server{target, 5000}
	}
	return v
}

func finishComparison(p *Pipeline, id ID, verdict Verdict, second int64) {
	p.Apply(Input{Outcome: &Outcome{Order: p.Copy(id).Order.ID, Verdict: verdict}}, time.Unix(second, 0), id)
}

// readChunks has pipelines read as much as they may for 1,000 seconds, and returns their rows a second.
func readChunks(views []View, chunks []int, identities map[string]string) []int {
	const seconds = 1000
	b, begin := NewBudget(), time.Unix(0, 0)
	pipelines, due := make([]*Pipeline, len(views)), slices.Repeat([]time.Time{begin}, len(views))
	rows, asks := make([]int, len(views)), slices.Clone(chunks)
	for i := range views {
		pipelines[i] = NewPipeline(nil)
	}
	for now := begin; now.Unix() < seconds; now = slices.MinFunc(due, time.Time.Compare) {
		i := slices.Index(due, now)
		pipelines[i].Advance(views[i], now)
		r := Reading{Copy: sweptCopy, Rows: asks[i], Identities: identities}
		wait := pipelines[i].Grant(b, fmt.Sprint(i), r, now).Wait
		asks[i], due[i] = 0, now.Add(wait+time.Millisecond)
		if wait == 0 {
			rows[i], asks[i] = rows[i]+chunks[i], chunks[i]
		}
	}
	for i := range rows {
		rows[i] /= seconds
	}
	return rows
}

func TestPipelinesShareTheBudgetOfAServer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// separate has the parts with another address in each pipeline.
		separate   []string
		identities map[string]string
		ownRate    int
		want       int
	}{
		"source":   {separate: []string{"t"}, want: 500},
		"target":   {separate: []string{"s"}, want: 500},
		"aliases":  {separate: []string{"s", "t"}, identities: map[string]string{"s": "one"}, want: 500},
		"apart":    {separate: []string{"s", "t"}, want: 5000},
		"own rate": {ownRate: 6000, want: 6000},
	} {
		var views []View
		for i := range 10 {
			v := sweptView(1e9, "t")
			for _, part := range c.separate {
				v.Servers[part] = Server{fmt.Sprint(part, i), 5000}
			}
			if c.ownRate > 0 {
				v.Servers, v.RowsPerSecond = nil, c.ownRate
			}
			views = append(views, v)
		}
		rates := readChunks(views, append(slices.Repeat([]int{5000}, 9), 500), c.identities)
		if slices.Min(rates) < c.want*7/10 || slices.Max(rates) > c.want*11/10 {
			t.Errorf("%s: the rates are %v, want about %d", name, rates, c.want)
		}
	}
}

func TestLastingLagSlowsTheSweepAndDoesNotStopIt(t *testing.T) {
	t.Parallel()
	v := sweptView(1e9, "t")
	v.Streams[0].Lag = time.Hour
	if rate := readChunks([]View{v}, []int{5000}, nil)[0]; rate < 900 || rate > 1000 {
		t.Errorf("the rate is %d, want 1,250 after four minutes", rate)
	}
}

func TestSweepYields(t *testing.T) {
	t.Parallel()
	p, v := NewPipeline(nil), sweptView(1, "t")
	for _, step := range []struct {
		name                string
		second, lag, loaded int64
		paused, want        bool
	}{
		{name: "start"},
		{name: "pause", second: 1, paused: true},
		{name: "resume", second: 2, want: true},
		{name: "idle", second: 6},
		{name: "load", second: 7, loaded: 5000, want: true},
		{name: "slow load", second: 20, loaded: 5100},
		{name: "backlog", second: 100, lag: 9, want: true},
		{name: "lasting lag", second: 400, lag: 9},
		{name: "break", second: 401},
		{name: "after the break", second: 402, lag: 9, want: true},
		{name: "no new patience", second: 404, lag: 9},
	} {
		s := &v.Streams[0]
		s.Running, s.Lag = !step.paused, time.Duration(step.lag)*time.Second
		s.Tables["b"] = TableFacts{State: TableReloading, RowsLoaded: step.loaded}
		if got := scheduled(p, v, step.second); p.Yields(sweptCopy) != step.want || step.want && got != "" {
			t.Errorf("%s: scheduled %q, want yielding %v", step.name, got, step.want)
		}
	}
}

func TestLagDelaysNeitherOtherTargetsNorDoubts(t *testing.T) {
	t.Parallel()
	p, v := NewPipeline(nil), sweptView(1, "t", "u")
	v.Streams[1].Lag = time.Hour
	got := []string{scheduled(p, v, 0), scheduled(p, v, 16)}
	p.Apply(Input{Doubted: time.Unix(16, 0)}, time.Unix(16, 0), otherCopy)
	if got = append(got, scheduled(p, v, 17)); !slices.Equal(got, []string{"", "a 5000;", "a 5000;a 5000;"}) {
		t.Errorf("%q", got)
	}
}

func TestOnlyLargeDatabasesRestLonger(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rows    int64
		adapts  bool
		verdict Verdict
		pause   int64
	}{
		{1e6, true, Equal, 600},
		{1e8, true, Equal, 60000},
		{1e8, false, Equal, 600},
		{1e8, true, Failed, 600},
		{1e8, true, Omitted, 600},
	} {
		p, v := NewPipeline(nil), sweptView(c.rows, "t")
		v.AdaptsPause = c.adapts
		scheduled(p, v, 0)
		finishComparison(p, sweptCopy, c.verdict, 0)
		p = NewPipeline(p.copies)
		if got, _ := awaitSweep(p, v, 0); got != c.pause {
			t.Errorf("%+v: the pause is %d s", c, got)
		}
	}
}

// awaitSweep returns the second of the next comparison, and the number of surveys before it.
func awaitSweep(p *Pipeline, v View, from int64) (second int64, surveys int) {
	for second = from; second < 1e6; second += 60 {
		scheduled(p, v, second)
		switch p.Copy(sweptCopy).Order.Action {
		case Compare:
			return second, surveys
		case Survey:
			surveys++
			finishComparison(p, sweptCopy, Omitted, second)
		default:
		}
	}
	return second, surveys
}

// beginLargeSweep orders the comparison of a table that then rests for 60,000 seconds.
func beginLargeSweep() (*Pipeline, View) {
	p, v := NewPipeline(nil), sweptView(1e8, "t")
	v.AdaptsPause = true
	scheduled(p, v, 0)
	return p, v
}

func TestEarlierSweepDoesNotSettleADoubt(t *testing.T) {
	t.Parallel()
	p, v := beginLargeSweep()
	p.Apply(Input{Doubted: time.Unix(10, 0)}, time.Unix(10, 0), sweptCopy)
	p = NewPipeline(p.copies)
	scheduled(p, v, 11)
	for _, step := range []struct {
		name             string
		verdict          Verdict
		began, end, next int64
	}{
		{"earlier sweep", Equal, 1, 20, 20},
		{"earlier checkpoint", Equal, 1, 30, 30},
		{"busy", Busy, 30, 40, 100},
		{"failure", Failed, 100, 110, 710},
		{"later sweep", Equal, 710, 720, 60720},
	} {
		o := Outcome{Order: p.Copy(sweptCopy).Order.ID, Verdict: step.verdict, Began: time.Unix(step.began, 0)}
		p.Apply(Input{Outcome: &o}, time.Unix(step.end, 0), sweptCopy)
		if next, _ := awaitSweep(p, v, step.end); next != step.next {
			t.Fatalf("%s: the next sweep begins at %d, want %d", step.name, next, step.next)
		}
	}
}

func TestIndexesDoNotWaitForTheSweep(t *testing.T) {
	t.Parallel()
	p, v := beginLargeSweep()
	finishComparison(p, sweptCopy, Equal, 0)
	v.Streams[0].Tables["b"] = TableFacts{State: TableStreaming, Rows: 1e6}
	if got := scheduled(p, v, 600); got != "b 5000;a 5000;" {
		t.Errorf("the survey has no lane of its own: %q", got)
	}
	if second, surveys := awaitSweep(p, v, 600); second != 60600 || surveys != 100 {
		t.Errorf("%d surveys, and a sweep after %d s", surveys, second)
	}
}

func TestOutdatedResultEndsTheRest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change    func(*Pipeline, *View)
		nextPause int64
	}{
		"flaw": {func(_ *Pipeline, v *View) {
			v.Streams[0].Tables["a"] = TableFacts{State: TableStreaming, Rows: 1e8, Damage: Flawed}
		}, 600},
		"new function": {func(_ *Pipeline, v *View) {
			policy, _, _ := v.Describe(sweptCopy)
			v.Describe = func(ID) (Policy, string, bool) { return policy, "2", true }
		}, 60000},
		"reload": {func(p *Pipeline, v *View) {
			p.Apply(Input{Request: ReloadTable}, time.Unix(0, 0), sweptCopy)
			v.Streams[0].Marker.Order = p.Copy(sweptCopy).Order.ID
		}, 60000},
	} {
		p, v := beginLargeSweep()
		finishComparison(p, sweptCopy, Equal, 0)
		c.change(p, &v)
		first, _ := awaitSweep(p, v, 0)
		finishComparison(p, sweptCopy, Unknown, first)
		if next, _ := awaitSweep(p, v, first); first != 600 || next-first != c.nextPause {
			t.Errorf("%s: sweeps after %d and %d s", name, first, next)
		}
	}
}

func TestOverdueFollowsTheShareOfTheServer(t *testing.T) {
	t.Parallel()
	b, p := NewBudget(), NewPipeline(nil)
	scheduled(p, sweptView(5e6, "t", "u"), 0)
	for i := range 50 {
		p.Declare(b, fmt.Sprint(i))
	}
	early, late := p.Overdue(time.Unix(1e5, 0), nil), p.Overdue(time.Unix(3e5, 0), nil)
	if p.SweepTime() != 50_000*time.Second || early != nil || late == nil {
		t.Error("the limit does not fit a sweep of", p.SweepTime())
	}
}

func TestCopiesOfATableBecomeDueTogether(t *testing.T) {
	t.Parallel()
	for offset := int64(0); offset < 600; offset += 50 {
		p, v := NewPipeline(nil), sweptView(1, "t", "u")
		for second := int64(0); second < 2500; second += 10 {
			if got := scheduled(p, v, second); second > 1200 && got == "a 5000;" {
				t.Fatalf("offset %d: a copy is compared alone after %d s", offset, second)
			}
			for _, id := range p.Select(func(_ ID, c Copy) bool { return c.Order.IsOpen() }) {
				if id == sweptCopy || second >= offset {
					finishComparison(p, id, Equal, second)
				}
			}
		}
	}
}
