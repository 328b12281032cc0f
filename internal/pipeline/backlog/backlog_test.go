package backlog

import (
	"maps"
	"testing"
	"time"
)

func TestHeldTablesKeepTheirRecords(t *testing.T) {
	t.Parallel()
	sink := Reader{Name: "sink", Topic: "a", Next: 90}
	sink.Hold("orders", 40)
	sink.Hold("orders", 60)
	s := State{
		Readers: []Reader{
			sink,
			{Name: "step", Topic: "a", Next: 70},
			{Name: "late", Topic: "b", Next: 500},
			{Topic: "missing", Next: 5},
		},
		Topics: map[string]Range{"a": {10, 100}, "b": {0, 100}, "unread": {0, 100}},
	}
	if got, want := s.Delivered(), map[string]int64{"a": 40, "b": 0}; !maps.Equal(got, want) {
		t.Errorf("delivered: %v, want %v", got, want)
	}
	if !sink.Needs("orders", 40) || sink.Needs("orders", 39) || sink.Needs("items", 89) || !sink.Needs("items", 90) {
		t.Error("the sink needs the held table from its hold on, and the others from its offset on")
	}
	if got := s.Pending(s.Reader("new", "a")); got != (Range{10, 100}) {
		t.Errorf("a reader without an offset needs %v", got)
	}
}

func TestOnlyAMirrorOfTheSameRowsNeedsNothing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		route  Route
		need   Need
		blocks bool
	}{
		{Route{}, ReadsOnce, true},
		{Route{IsMirror: true, Rereads: true, HasSameRows: true}, NoNeed, false},
		{Route{IsMirror: true, Rereads: true}, OtherRows, true},
		{Route{Rereads: true, HasSameRows: true}, EveryChange, true},
		{Route{Rereads: true, HasSameRows: true, IsBroken: true}, EveryChange, false},
		{Route{IsMirror: true, HasSameRows: true, IsBroken: true}, ReadsOnce, true},
	} {
		if c.route.Need() != c.need || c.route.Blocks() != c.blocks {
			t.Errorf("%+v: %q, blocks: %v", c.route, c.route.Need(), c.route.Blocks())
		}
	}
}

func TestMarksKeepWhatReadersMayNeed(t *testing.T) {
	t.Parallel()
	var marks Marks
	for i, step := range []struct{ delivered, want int64 }{
		{100, 0}, {200, 0}, {300, 99}, {50, 49}, {400, 49}, {500, 49}, {600, 399},
	} {
		var before int64
		marks, before = marks.Add(Mark{time.Unix(int64(i), 0), step.delivered}, 2*time.Second)
		if before != step.want {
			t.Errorf("step %d: %d, want %d", i, before, step.want)
		}
	}
}

func TestMeterFollowsAGrowingBacklog(t *testing.T) {
	t.Parallel()
	var m Meter
	measure := func(r Range, bytesPerOffset int64) (samples int) {
		for _, part := range m.Unmeasured(r) {
			m.Add(part, 2, 2*bytesPerOffset)
			samples++
		}
		return samples
	}
	for end := int64(10); end <= 30*spansMax; end += 10 {
		measure(Range{0, end}, 100)
	}
	const end = 30*spansMax + 10
	if n := measure(Range{end - 20, end}, 1000); n != 1 || m.Bytes(end-20) != 11_000 {
		t.Errorf("%d samples give %d bytes", n, m.Bytes(end-20))
	}
	if measure(Range{0, 8}, 5); m.Bytes(0) != 40 {
		t.Errorf("a new topic has %d bytes", m.Bytes(0))
	}
}

func TestWaitEnds(t *testing.T) {
	t.Parallel()
	w := Wait{Message: "full", AllowsLoads: true}
	if !w.Applies(0, LoadGrace) || w.Applies(WaitTime, LoadGrace) || w.Applies(0, 0) || (Wait{}).Applies(0, LoadGrace) {
		t.Error("a wait lasts only while the leader repeats it, and while no table loads")
	}
	if IsFull(95, 100, false) || !IsFull(95, 100, true) || IsFull(90, 100, true) {
		t.Error("a source stops at the limit, and continues at nine tenths")
	}
}
