package pipe

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
)

func TestOutcomeSurvivesItsEncoding(t *testing.T) {
	t.Parallel()
	want := Outcome{
		Action: Replace, State: []keyed.Entry{{Key: "a", Value: []byte("1")}, {Key: "deleted"}},
		Records: []kafka.Message{
			{Topic: "t", Key: []byte{}, TimestampMS: 7, Headers: []kafka.Header{{Key: "null"}, {Key: "h", Value: []byte("v")}}},
			{Value: []byte("value")},
		},
	}
	if got, ok := decodeOutcome(encodeOutcome(&want)); !ok || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestFinishedCallsServeOnlyEqualCalls(t *testing.T) {
	t.Parallel()
	d, _ := bench(t)
	d.Pipeline, d.Config = "p", map[string]string{"function.name": "f", "function.config.salt": "1"}
	row := func(id, n int) kafka.Fetched {
		m := streamMessage("t", testRow{ID: id, N: n})
		return kafka.Fetched{Topic: m.Topic, Offset: int64(n), Value: m.Value, Headers: m.Headers}
	}
	in := []kafka.Fetched{row(1, 1), row(1, 2), row(2, 3)}
	step := &Options{Program: true}
	afterStop := func(isPlanned bool, edit func()) *finishedCalls {
		k := loadFinishedCalls(t.Context(), d, step)
		k.emptyTopic(t.Context())
		k.results.ForgetEarlier()
		k.add("v1", in, []Outcome{{Action: Fail}, {Action: Keep}, {Action: Drop}})
		d.Gate.Set(isPlanned)
		k.save(t.Context())
		edit()
		return loadFinishedCalls(t.Context(), d, step)
	}
	requireActions := func(what string, k *finishedCalls, digest string, in []kafka.Fetched, want ...Action) {
		t.Helper()
		k.emptyTopic(t.Context())
		for i := range in {
			if o, ok := k.take(digest, &in[i]); ok != (want[i] != 0) || ok && o.Action != want[i] {
				t.Errorf("%s: message %d has the action %d (%t), want %d", what, i, o.Action, ok, want[i])
			}
		}
	}
	unchanged := func() {}
	requireActions("equal calls", afterStop(true, unchanged), "v1", in[1:], Keep, Drop)
	requireActions("a second start", loadFinishedCalls(t.Context(), d, step), "v1", in[1:], 0, 0)
	afterStop(true, unchanged)
	requireActions("after a failed start", loadFinishedCalls(t.Context(), d, step), "v1", in[1:], Keep, Drop)
	requireActions("behind a repeated call of the key", afterStop(true, unchanged), "v1", in, 0, 0, Drop)
	requireActions("a failed task", afterStop(false, unchanged), "v1", in[2:], 0)
	requireActions("another version", afterStop(true, unchanged), "v2", in[2:], 0)
	requireActions("another row", afterStop(true, unchanged), "v1", []kafka.Fetched{row(3, 3)}, 0)
	requireActions("another config", afterStop(true, func() { d.Config["function.config.salt"] = "2" }), "v1", in[2:], 0)
}

func TestSpreadTasksShareFinishedCalls(t *testing.T) {
	t.Parallel()
	d, admin := bench(t)
	d.Pipeline, d.Settings.Topics = "p", []string{"in", "other"}
	if err := admin.EnsureTopic(t.Context(), "other", d.Settings.Creation.Default); err != nil {
		t.Fatal(err)
	}
	d.Gate.Set(true)
	start := func(task, tasks int) *finishedCalls {
		d.Task, d.Tasks, d.IsSpread = task, tasks, tasks > 1
		return loadFinishedCalls(t.Context(), d, &Options{Program: true})
	}
	row := func(topic string, id int) *kafka.Fetched {
		m := streamMessage("t", testRow{ID: id})
		return &kafka.Fetched{Topic: topic, Offset: int64(id), Value: m.Value, Headers: m.Headers}
	}
	callAndStop := func(k *finishedCalls, a, b *kafka.Fetched) {
		k.add("v1", []kafka.Fetched{*a, *b}, []Outcome{{Action: Keep}, {Action: Keep}})
		k.save(t.Context())
	}
	callAndStop(start(0, 1), row("in", 1), row("other", 1))
	fast := start(0, 2)
	fast.emptyTopic(t.Context())
	slow := start(1, 2)
	if !fast.has("v1", row("in", 1)) || !slow.has("v1", row("other", 1)) {
		t.Error("a spread task lacks its own result")
	}
	if fast.has("v1", row("other", 1)) || slow.has("v1", row("in", 1)) {
		t.Error("a spread task has loaded the result of another")
	}
	fast.save(t.Context())
	callAndStop(slow, row("other", 2), row("other", 3))
	single := start(0, 1)
	if entries := single.loadedEnd.Load(); entries != 4 || !single.has("v1", row("other", 3)) {
		t.Errorf("the topic has %d entries, want each of the 4 results once", entries)
	}
}
