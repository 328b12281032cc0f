package pacing

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

const (
	tick = 10 * time.Millisecond
	mib  = 1 << 20
	// chunkBytes is the largest chunk of the simulated source.
	chunkBytes = mib
)

var defaults = Limits{Time: time.Second, Bytes: 256 * mib}

// reader is a simulated sink or step. An offset is a byte.
type reader struct {
	Hop
	// output is the topic of a step.
	output string
	// rate is in bytes per second, and 0 while the reader is down.
	rate int64
	// latency is the time until a written byte shows in the reader's offset.
	latency time.Duration
	// written has the reader's position after each tick.
	written []int64
}

func (r *reader) position(ago time.Duration) int64 {
	if at := len(r.written) - 1 - int(ago/tick); at >= 0 {
		return r.written[at]
	}
	return 0
}

// world is a source with a Pacer, and its readers.
type world struct {
	pacer   *Pacer
	routes  []Route
	readers []*reader
	// sourceRate is in bytes per second, and credit what the source may still read.
	sourceRate, credit int64
	// reads are the open chunks, each of which takes readTime.
	reads    []read
	readTime time.Duration
	ends     map[string]int64
	now      time.Time
	wait     Wait
}

type read struct {
	ticket *Ticket
	end    time.Time
}

func sink(name string, rate int64) *reader { return &reader{Hop: Hop{"stream", name}, rate: rate} }

// newWorld returns a world in which each reader is a route, unless routes are given.
func newWorld(limits Limits, readers []*reader, routes ...Route) *world {
	for i := 0; len(routes) == i && i < len(readers) && readers[0].output == ""; i++ {
		routes = append(routes, Route{Hops: []Hop{readers[i].Hop}})
	}
	w := &world{routes: routes, readers: readers, sourceRate: 20 * mib, ends: map[string]int64{}, now: time.Unix(1, 0)}
	w.pacer = New(limits, routes, nil, w.now)
	return w
}

// run loads for a time. It returns the bytes per second, and the largest lead over a reader.
func (w *world) run(d time.Duration, over *reader) (rate, lead int64) {
	before := w.ends["stream"]
	for range d / tick {
		w.load()
		w.step()
		lead = max(lead, w.ends["stream"]-over.position(0))
	}
	return (w.ends["stream"] - before) * int64(time.Second) / int64(d), lead
}

// load begins at most one chunk, because each needs a query for its bound.
func (w *world) load() {
	w.credit = min(w.credit, 0) + w.sourceRate*int64(tick)/int64(time.Second)
	if w.credit <= 0 || len(w.reads) == 4 {
		return
	}
	ticket, wait := w.pacer.Reserve(w.now, Request{Bytes: chunkBytes})
	if ticket == nil {
		w.wait = wait
		return
	}
	w.credit -= ticket.Bytes
	w.reads = append(w.reads, read{ticket, w.now.Add(w.readTime)})
}

func (w *world) step() {
	for ; len(w.reads) > 0 && !w.reads[0].end.After(w.now); w.reads = w.reads[1:] {
		ticket := w.reads[0].ticket
		w.ends["stream"] += ticket.Bytes
		w.pacer.Commit(w.now, w.pacer.Send(w.now, ticket, ticket.Bytes))
		w.pacer.Release(ticket)
	}
	w.now = w.now.Add(tick)
	look := Look{Began: w.now, Offsets: map[Hop]int64{}, Ends: w.ends}
	for _, r := range w.readers {
		at := min(w.ends[r.Topic], r.position(0)+r.rate*int64(tick)/int64(time.Second))
		r.written = append(r.written, at)
		look.Offsets[r.Hop] = r.position(r.latency)
		if r.output != "" {
			w.ends[r.output] = at
		}
	}
	w.pacer.Observe(w.now, look)
}

func TestLoadLeadsByASecondAtFullRate(t *testing.T) {
	for _, rate := range []int64{mib / 4, mib / 2, 4 * mib, 100 * mib} {
		for _, latency := range []time.Duration{0, 200 * time.Millisecond} {
			t.Run(fmt.Sprint(rate, latency), func(t *testing.T) {
				slow := sink("slow", rate)
				slow.latency = latency
				w := newWorld(defaults, []*reader{sink("fast", 200*mib), slow})
				got, lead := w.run(time.Minute, slow)
				if want := min(rate, w.sourceRate) * 95 / 100; got < want {
					t.Errorf("the load has %d bytes a second, want %d", got, want)
				}
				if rate < w.sourceRate && w.wait.Reader != "slow" {
					t.Errorf("the load waits for %+v", w.wait)
				}
				if lead > rate*5/4 {
					t.Errorf("a change waits behind %d bytes, at %d a second", lead, rate)
				}
			})
		}
	}
}

func TestLongLatencyDoesNotStarveTheLoad(t *testing.T) {
	far := sink("far", 4*mib)
	w := newWorld(defaults, []*reader{far})
	w.run(10*time.Second, far)
	far.latency = 3 * time.Second
	w.run(2*time.Minute, far)
	if got, _ := w.run(5*time.Minute, far); got < far.rate*8/10 {
		t.Errorf("the load has %d of %d bytes a second", got, far.rate)
	}
	far.latency = 0
	w.run(2*time.Minute, far)
	if _, lead := w.run(time.Minute, far); lead > far.rate*5/4 {
		t.Errorf("after the latency has ended, the lead stays at %d bytes", lead)
	}
}

func TestDistantSourceSoonReadsWholeChunks(t *testing.T) {
	target := sink("target", 100*mib)
	target.latency = 50 * time.Millisecond
	w := newWorld(defaults, []*reader{target})
	w.readTime = time.Second
	w.run(3*time.Second, target)
	if got, _ := w.run(10*time.Second, target); got < 4*chunkBytes*85/100 {
		t.Errorf("the load has %d bytes a second", got)
	}
	target.rate = mib / 2
	w.run(time.Minute, target)
	if got, lead := w.run(time.Minute, target); got < target.rate*8/10 || lead > target.rate*9/4 {
		t.Errorf("a slow sink gets %d bytes a second, with a lead of %d", got, lead)
	}
}

func TestNextLoadStartsSlowly(t *testing.T) {
	target := sink("target", 100*mib)
	w := newWorld(defaults, []*reader{target})
	w.run(10*time.Second, target)
	for range 5 * time.Second / tick {
		w.step()
	}
	target.rate = mib / 2
	if _, lead := w.run(time.Minute, target); lead > target.rate*5/4 {
		t.Errorf("a slow table leads by %d bytes", lead)
	}
}

func TestLoadWaitsForItsOnlySink(t *testing.T) {
	target := sink("target", 0)
	w := newWorld(defaults, []*reader{target})
	want := Wait{Sink: "target", Reader: "target", Bytes: windowMin, IsStalled: true}
	if _, lead := w.run(time.Minute, target); lead != windowMin || w.wait != want {
		t.Errorf("the lead is %d bytes: %+v", lead, w.wait)
	}
	target.rate = 4 * mib
	if got, _ := w.run(time.Minute, target); got < target.rate*8/10 {
		t.Errorf("after the outage, the load has %d bytes a second", got)
	}
}

func TestLoadPassesASinkThatIsDownUpToTheLimit(t *testing.T) {
	down := sink("down", 0)
	w := newWorld(defaults, []*reader{sink("up", 10*mib), down})
	for restart := range 4 {
		_, lead := w.run(time.Minute, down)
		if lead < defaults.Bytes || lead > defaults.Bytes+windowMin || !w.wait.IsFull || w.wait.Sink != "down" {
			t.Fatalf("after %d restarts, the lead is %d bytes: %+v", restart, lead, w.wait)
		}
		w.pacer = New(defaults, w.routes, w.pacer.Leads(), w.now)
	}
	down.rate = 10 * mib
	w.run(time.Minute, down)
	if got, lead := w.run(time.Minute, down); got < 9*mib || lead > down.rate*5/4 || len(w.pacer.Leads()) > 0 {
		t.Errorf("after the outage: %d bytes a second, a lead of %d, stored %v", got, lead, w.pacer.Leads())
	}
}

func TestLoadFollowsTheSinkBehindAStep(t *testing.T) {
	step := &reader{Hop: Hop{"stream", "join"}, output: "joined", rate: 100 * mib}
	target := &reader{Hop: Hop{"joined", "target"}, rate: mib}
	w := newWorld(defaults, []*reader{step, target}, Route{Hops: []Hop{step.Hop, target.Hop}})
	if got, lead := w.run(time.Minute, target); got < mib*9/10 || lead > mib*5/4 {
		t.Errorf("%d bytes a second, a lead of %d", got, lead)
	}
	for _, stopped := range []*reader{target, step} {
		step.rate, target.rate, stopped.rate = 100*mib, mib, 0
		if _, lead := w.run(time.Minute, target); lead > 2*mib || w.wait.Reader != stopped.Reader {
			t.Errorf("without %s, the lead is %d bytes: %+v", stopped.Reader, lead, w.wait)
		}
	}
}

func TestOnlyBytesBoundTheLead(t *testing.T) {
	limits := Limits{Time: time.Second, Bytes: 4096 * mib}
	for name, x := range map[string]struct {
		time  time.Duration
		floor int64
	}{"sink gathers files": {time.Second, limits.Bytes}, "no limit of time": {0, 0}} {
		files := sink("files", 100*mib)
		files.latency, limits.Time = time.Minute, x.time
		w := newWorld(limits, []*reader{files}, Route{Hops: []Hop{files.Hop}, Floor: x.floor})
		if got, _ := w.run(3*time.Minute, files); got < w.sourceRate*95/100 {
			t.Errorf("%s: %d bytes a second", name, got)
		}
		if marks := len(w.pacer.lanes[0].marks); marks > marksMax {
			t.Errorf("%s: %d marks", name, marks)
		}
	}
}

func TestReadThatHoldsTheLogWaitsOnlyAtTheLimit(t *testing.T) {
	w := newWorld(defaults, []*reader{sink("down", 0)})
	var sent int64
	for {
		ticket, wait := w.pacer.Reserve(w.now, Request{Bytes: mib, HoldsLog: true})
		if ticket == nil {
			if sent != defaults.Bytes || !wait.IsFull {
				t.Errorf("it waits after %d bytes: %+v", sent, wait)
			}
			return
		}
		w.pacer.Send(w.now, ticket, ticket.Bytes)
		sent += ticket.Bytes
	}
}

func TestRoutesAsText(t *testing.T) {
	for text, want := range map[string]Route{
		"sink=0":           {Hops: []Hop{{"stream", "sink"}}},
		"join>out>sink=16": {Hops: []Hop{{"stream", "join"}, {"out", "sink"}}, Floor: 16},
	} {
		if got, err := ParseRoute("stream", text); err != nil || !reflect.DeepEqual(got, want) || got.String() != text {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"join>out=0", "sink", "sink=", "sink=-1"} {
		if _, err := ParseRoute("stream", text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
