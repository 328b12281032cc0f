package control

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func viewOf(tables map[string]TableFacts) View {
	policy := Policy{Every: 10 * time.Minute, Compares: true, Repairs: true}
	return View{
		Streams:  []Stream{{Source: "s", Target: "t", Connectors: Connectors{"s1", "t1"}, Running: true, Tables: tables}},
		Describe: func(ID) (Policy, string, bool) { return policy, "", true }, Every: policy.Every, RowsPerSecond: 5000,
	}
}

// scheduled advances a pipeline to a second, and describes its batches.
func scheduled(p *Pipeline, v View, second int64) (batches string) {
	p.Advance(v, time.Unix(second, 0))
	for _, batch := range p.Schedule(func(ID, Order) bool { return false }) {
		for _, task := range batch.Tasks {
			batches += task.ID.Table + " "
		}
		batches += fmt.Sprint(batch.RowsPerSecond, ";")
	}
	return batches
}

func TestLargeTablesHaveTheirOwnLane(t *testing.T) {
	t.Parallel()
	v := viewOf(map[string]TableFacts{"small": {State: TableStreaming}, "large": {State: TableStreaming, Rows: 1e8}})
	if got := scheduled(NewPipeline(nil), v, 0); got != "small 5000;large 5000;" {
		t.Error(got)
	}
}

func TestComparisonsWaitForLoadsThatAdvance(t *testing.T) {
	t.Parallel()
	p, tables := NewPipeline(nil), map[string]TableFacts{"done": {State: TableStreaming}, "waits": {State: TableLoading}}
	for _, step := range []struct {
		second, rows int64
		want         string
	}{{0, 0, ""}, {29, 1, ""}, {31, 2, "done 5000;"}, {150, 3, "done 5000;"}, {271, 3, "done loads waits 5000;"}} {
		tables["loads"] = TableFacts{State: TableLoading, RowsLoaded: step.rows}
		if got := scheduled(p, viewOf(tables), step.second); got != step.want || p.IsStalled("t") != (step.second > 270) {
			t.Errorf("after %d s: %q, want %q", step.second, got, step.want)
		}
	}
}

func TestPauseDoesNotMakeAComparisonOverdue(t *testing.T) {
	t.Parallel()
	p := NewPipeline(nil)
	for hour, step := range []struct {
		state   TableState
		overdue int
	}{{TableStreaming, 0}, {TableStreaming, 0}, {TableStreaming, 1}, {TablePaused, 0}, {TableStreaming, 0}} {
		now := time.Unix(int64(hour)*3600, 0)
		p.Advance(viewOf(map[string]TableFacts{"a": {State: step.state, Rows: 5e6}}), now)
		if got := p.Overdue(now, nil); len(got) != step.overdue {
			t.Errorf("after %d hours: %v", hour, got)
		}
	}
}

func TestBarrierLevels(t *testing.T) {
	t.Parallel()
	withTable := func(state TableState) func(*Stream) {
		return func(s *Stream) { s.Tables = map[string]TableFacts{"a": {State: state}} }
	}
	for name, c := range map[string]struct {
		spoil func(*Stream)
		want  [4]Pending // by level
	}{
		"arrived":      {func(*Stream) {}, [4]Pending{}},
		"behind":       {func(s *Stream) { s.Marker.Passed = 6 }, [4]Pending{Token, Token, Token, Token}},
		"drained":      {func(s *Stream) { *s = Stream{Drained: true} }, [4]Pending{CopiesRight: Start}},
		"suspended":    {withTable(TableSuspended), [4]Pending{Nothing, Tables, Tables, Tables}},
		"later reload": {withTable(TableReloading), [4]Pending{Nothing, Tables, Tables, Nothing}},
		"overtaken":    {func(s *Stream) { s.Marker.Overtaking = 7 }, [4]Pending{2: ParkedChanges, ParkedChanges}},
		"unchecked":    {func(s *Stream) { s.Marker.Checked = 6 }, [4]Pending{CopiesRight: TargetCheck}},
		"gap":          {func(s *Stream) { s.Gap.ID = "g" }, [4]Pending{CopiesRight: WrongCopies}},
		"gap in token": {func(s *Stream) { s.Marker.Gap = "g" }, [4]Pending{CopiesRight: WrongCopies}},
	} {
		s := Stream{Running: true, Marker: Marker{Passed: 7, Checked: 7}}
		c.spoil(&s)
		for level, want := range c.want {
			if got := (Barrier{Token: 7, Level: Level(level)}).Check([]Stream{s}, nil); got.Pending != want {
				t.Errorf("%s, level %d: %+v, want %d", name, level, got, want)
			}
		}
	}
}

func TestReloadForEventsWaitsOnlyIfItReachesAMirror(t *testing.T) {
	t.Parallel()
	for _, separate := range []bool{true, false} {
		p, now, v := NewPipeline(nil), time.Unix(1, 0), viewOf(map[string]TableFacts{"a": {State: TableStreaming}})
		v.Streams = slices.Repeat(v.Streams, 2)
		v.Streams[1].Target = "events"
		v.Describe = func(id ID) (Policy, string, bool) {
			return Policy{Kind: map[string]Kind{"events": EventFeed}[id.Target], Every: time.Hour, Root: id.Table}, "", true
		}
		p.Advance(v, now)
		p.Apply(Input{Outcome: &Outcome{Verdict: Equal, Separate: separate}}, now, ID{"s", "t", "a"})
		v.Streams[0].Gap, v.Streams[1].Gap = Gap{"g", true}, Gap{"g", true}
		p.Advance(v, now)
		if events := p.Copy(ID{"s", "events", "a"}); events.Order.IsOpen() != separate {
			t.Errorf("separate %v: %+v", separate, events)
		}
	}
}
