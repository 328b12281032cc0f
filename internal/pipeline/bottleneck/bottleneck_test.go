package bottleneck

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// working returns a task that has spent five seconds on 5,000 records. The waits are those for source,
// step, Kafka, target and rate limit.
func working(waits [5]int64) api.TaskProgress {
	return api.TaskProgress{State: "RUNNING", Recent: &api.RecentWork{
		SpanMS: 5000, RecordsIn: 5000, BacklogUnit: api.UnitRecords,
		SourceMS: waits[0], StepMS: waits[1], KafkaMS: waits[2], TargetMS: waits[3], RateLimitMS: waits[4],
	}}
}

var (
	onSource, onStep = [5]int64{4000, 500, 500}, [5]int64{100, 4000, 500, 400}
	onKafka, onSink  = [5]int64{100, 0, 4000, 900}, [5]int64{0, 500, 500, 4000}
	onRateLimit      = [5]int64{100, 0, 100, 0, 4800}
	idle             = api.TaskProgress{State: "RUNNING"}
)

// lagging returns a task with a backlog of 60,000 that has changed by so much in ten seconds.
func lagging(waits [5]int64, unit api.BacklogUnit, change int64) api.TaskProgress {
	t := working(waits)
	t.Recent.LagMS, t.Recent.Backlog, t.Recent.BacklogUnit = 30_000, 60_000, unit
	t.Recent.TrendMS, t.Recent.BacklogChange, t.Recent.ReadLagMS = 10_000, change, 29_000
	return t
}

func with(t api.TaskProgress, change func(*api.TaskProgress)) api.TaskProgress {
	change(&t)
	return t
}

func waiting(waits [5]int64, wait api.LoadWait) api.TaskProgress {
	return with(working(waits), func(t *api.TaskProgress) { t.LoadWait = &wait })
}

func describe(b *api.PipelineBacklog) string {
	if b == nil {
		return "none"
	}
	text := fmt.Sprint(b.Limit, " of ", b.Part, ", ", b.Trend)
	if b.CatchUpMS > 0 {
		text += " " + (time.Duration(b.CatchUpMS) * time.Millisecond).String()
	}
	if b.RateLimited {
		text += ", rate limit"
	}
	if b.LoadLeadFull {
		text += ", full"
	}
	return text
}

func TestFind(t *testing.T) {
	const records, bytes = api.UnitRecords, api.UnitLogBytes
	keepingUp := with(lagging(onKafka, records, 0), func(t *api.TaskProgress) { t.Recent.Backlog = 900 })
	for name, x := range map[string]struct {
		source, join, sink, other api.TaskProgress
		isFunction, isLoading     bool
		want                      string
	}{
		"idle":   {want: "none"},
		"steady": {source: working(onSource), sink: working(onSink), want: "none"},
		"source": {
			source: lagging(onSource, bytes, -10_000), sink: keepingUp, want: "source of db, catching-up 1m0s",
		},
		"step in the source": {source: lagging(onStep, bytes, 1), want: "step of db, falling-behind"},
		"queue of a step": {
			source: lagging(onSource, api.UnitQueued, -60_000), want: "step of db, catching-up 10s",
		},
		"Kafka for the source": {source: lagging(onKafka, bytes, 0), want: "kafka of db, unknown"},
		"rate limit": {
			source: lagging(onRateLimit, bytes, 1), want: "source of db, falling-behind, rate limit",
		},
		"join":               {join: lagging(onStep, records, 1), want: "step of dw, falling-behind"},
		"Kafka for the sink": {sink: lagging(onKafka, records, 1), want: "kafka of dw, falling-behind"},
		"step in the sink":   {sink: lagging(onStep, records, 1), want: "step of dw, falling-behind"},
		"function as target": {
			sink: lagging(onStep, records, 1), isFunction: true, want: "target of dw, falling-behind",
		},
		"target":         {sink: lagging(onSink, records, -20_000), want: "target of dw, catching-up 30s"},
		"another target": {other: lagging(onSink, records, 1), want: "none"},
		"source reads fresh changes": {
			source: with(lagging([5]int64{5000}, bytes, 1), func(t *api.TaskProgress) { t.Recent.ReadLagMS = 5 }),
			want:   "kafka of db, falling-behind",
		},
		"young backlog": {
			sink: with(lagging(onSink, records, -1), func(t *api.TaskProgress) { t.Recent.TrendMS = 1000 }),
			want: "target of dw, unknown",
		},
		"target takes the source's backlog": {
			source: lagging(onSource, bytes, -10_000), sink: lagging(onSink, records, 1), want: "target of dw, unknown",
		},
		"both catch up": {
			source: lagging(onSource, bytes, -10_000), sink: lagging(onSink, records, -20_000),
			want: "target of dw, catching-up 1m0s",
		},
		"hanging target": {
			sink: with(lagging(onSink, records, 0), func(t *api.TaskProgress) { t.Stalled = &api.Stalled{} }),
			want: "target of dw, stalled",
		},
		"failed target": {
			sink: api.TaskProgress{State: "FAILED", LagRecords: 9, LagMS: 9000}, want: "target of dw, stalled",
		},

		"load": {source: working(onSource), isLoading: true, want: "source of db, catching-up 1m40s"},
		"load waits for its reads": {
			source: waiting(onSource, api.LoadWait{Sink: "sink", Reading: true}),
			want:   "source of db, catching-up 1m40s",
		},
		"load waits for commits": {
			source: waiting([5]int64{5000}, api.LoadWait{Sink: "sink"}), want: "kafka of db, catching-up 1m40s",
		},
		"load waits for a join": {
			source: waiting(onSource, api.LoadWait{Sink: "sink", Reader: "join"}), join: working(onStep),
			want: "step of dw, catching-up 1m40s",
		},
		"load waits for another target": {
			source: waiting(onSource, api.LoadWait{Sink: "other", Reader: "other"}), other: working(onSink),
			isLoading: true,
			want:      "target of lake, catching-up 1m40s",
		},
		"load of another target": {
			source: waiting(onSource, api.LoadWait{Sink: "other", Reader: "other"}), want: "none",
		},
		"another target is down": {
			source:    waiting(onSource, api.LoadWait{Sink: "other", Reader: "other", Stalled: true, Full: true}),
			isLoading: true, want: "target of lake, stalled, full",
		},
		"load is in Kafka": {
			source: idle, sink: lagging(onSink, records, -20_000), isLoading: true,
			want: "target of dw, catching-up 30s",
		},
	} {
		connector := func(name, role, part string, task api.TaskProgress) Connector {
			if task.State == "" {
				task = idle
			}
			return Connector{Name: name, Role: role, Part: part, Tasks: []api.TaskProgress{task}}
		}
		all := []Connector{
			connector("source", api.RoleSource, "db", x.source), connector("join", api.RoleStep, "dw", x.join),
			connector("sink", api.RoleTarget, "dw", x.sink), connector("other", api.RoleTarget, "lake", x.other),
		}
		all[2].IsFunction = x.isFunction
		route := Route{Connectors: all[:3], IsLoading: x.isLoading, RowsRead: 50_000, RowsLeft: 100_000}
		if got := describe(Find([]Route{route}, all)); got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
	}
}

// A task gets 100,000 records within three seconds, and writes 1,000 a second.
func TestEstimateAfterABurst(t *testing.T) {
	var h History
	var waits Waits
	for second := range int64(110) {
		done := min(1000*second, 100_000)
		if done < 100_000 {
			waits.Target = time.Duration(second) * time.Second
		}
		recent := h.Add(Sample{
			At: time.Unix(second, 0), Waits: waits, RecordsIn: uint64(done), LagMS: 1000 * second,
			Backlog: min(34_000*second, 100_000) - done, Unit: api.UnitRecords,
		})
		task := api.TaskProgress{State: "RUNNING", Recent: recent}
		sink := Connector{Role: api.RoleTarget, Part: "dw", Tasks: []api.TaskProgress{task}}
		got := describe(Find([]Route{{Connectors: []Connector{sink}}}, nil))
		var want string
		switch {
		case second < 2 || second > 98:
			want = "none"
		case second < 7:
			want = "target of dw, unknown"
		default:
			want = fmt.Sprint("target of dw, catching-up ", time.Duration(100-second)*time.Second)
		}
		if got != want {
			t.Errorf("after %d s: %s, want %s", second, got, want)
		}
		if second > 105 && recent != nil {
			t.Errorf("an idle task reports %+v", recent)
		}
	}
	if len(h.samples) > int(trendSpan/time.Second)+1 {
		t.Errorf("%d samples are kept", len(h.samples))
	}
}

// The source reads a burst of a paced load now and then, and a change of another table every four seconds.
func TestEstimateOfALoadInBursts(t *testing.T) {
	const rows, rowsPerSecond = 1_000_000, 500
	for _, pause := range []int64{8, 40} {
		var h History
		estimates := 0
		for second := range int64(200) {
			read := second / pause * pause * rowsPerSecond
			recent := h.Add(Sample{At: time.Unix(second, 0), RecordsIn: uint64(read + second/4)})
			source := Connector{Role: api.RoleSource, Tasks: []api.TaskProgress{{State: "RUNNING", Recent: recent}}}
			route := Route{Connectors: []Connector{source}, IsLoading: true, RowsRead: read, RowsLeft: rows - read}
			b := Find([]Route{route}, nil)
			if b.Trend != api.TrendCatchingUp {
				continue
			}
			estimates++
			if left := 1000 * (rows - read) / rowsPerSecond; b.CatchUpMS > 2*left {
				t.Fatalf("pause %d s, second %d: the estimate is %d ms, but %d are left", pause, second, b.CatchUpMS, left)
			}
		}
		if estimates < 50 {
			t.Errorf("pause %d s: only %d estimates", pause, estimates)
		}
	}
}
