package pipe

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// counting numbers all records in one state. The records "retry" and "stop" fail once each.
func counting() Options {
	failed := map[string]bool{}
	count := func(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
		access, _ := keyed.From(ctx)
		out := make([]Outcome, len(in))
		for i, m := range in {
			if v := string(m.Value); (v == "retry" || v == "stop") && !failed[v] {
				failed[v], out[i] = true, Outcome{Action: Fail, Reason: v, Retriable: v == "retry"}
				continue
			}
			n, _ := strconv.Atoi(string(keyed.Unwrap(access.View.Get("n"), time.Now())))
			value := fmt.Append(nil, n+1)
			out[i] = Outcome{Action: Replace, Records: []kafka.Message{{Value: value}}, State: []keyed.Entry{
				{Key: "n", Value: keyed.Wrap(value, 0)}, {Key: "expired", Value: keyed.Wrap(value, 1)},
			}}
			access.View.Put(out[i].State...)
		}
		return out, nil
	}
	o := options
	o.Plan.Open = func(context.Context) (Function, error) { return inner{count, func() {}}, nil }
	o.State = &StateOptions{Purpose: "count", Tables: regexp.MustCompile("in")}
	return o
}

// Retries, partial commits and restarts count each record once.
func TestStateIsExactlyOnce(t *testing.T) {
	d, a := bench(t)
	d.Settings.Retry = deadletter.Retry{For: time.Minute, MaxDelay: time.Millisecond}
	o, changelog := counting(), keyed.Changelog(d.Settings.Group)
	fails := func(want string) {
		t.Helper()
		if err := Run(t.Context(), d, o); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v, want %s", err, want)
		}
	}
	finishes := func(want string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, d, o) }()
		stands(t, d, a, "behind all")
		cancel()
		<-ended
		got := ""
		kafka.ReadToEnd(t.Context(), d.Kafka, a, "out", nil, func(m kafka.Fetched) error {
			got += string(m.Value)
			return nil
		})
		if got != want {
			t.Fatalf("the counts are %s, want %s", got, want)
		}
	}
	write(t, d, true, "a", "stop", "b")
	fails("stop")
	write(t, d, true, "retry", "c")
	finishes("12345")
	last := map[string][]byte{}
	kafka.ReadToEnd(t.Context(), d.Kafka, a, changelog, nil, func(m kafka.Fetched) error {
		last[string(m.Key)] = m.Value
		return nil
	})
	if last["expired"] != nil || last["n"] == nil {
		t.Errorf("the changelog has %q", last)
	}

	o.State.Purpose = "other"
	fails("another config")
	if err := a.DeleteGroup(t.Context(), d.Settings.Group); err != nil {
		t.Fatal(err)
	}
	finishes("1234512345")
	if err := a.DeleteTopic(t.Context(), changelog); err != nil {
		t.Fatal(err)
	}
	fails("does not have its state")
}

// A sink must not remove the rows that a function has dropped as duplicates.
func TestStateHidesReloads(t *testing.T) {
	c := &crew{Progress: runner.NewProgress(), opts: counting(), state: &taskState{}}
	ended := tableevent.Event{Kind: connectors.TableReloadEnded, Reload: "1"}
	headers, _ := ended.Encode()
	in := []kafka.Fetched{{Topic: "in", Headers: headers}, {Topic: "other", Headers: headers}}
	if err := c.hideReloads(in); err != nil {
		t.Fatal(err)
	}
	for i, want := range []connectors.TableEventKind{connectors.TableDescribed, connectors.TableReloadEnded} {
		if e, err := tableevent.Decode(&in[i]); err != nil || e.Kind != want {
			t.Errorf("%s: %+v, %v", in[i].Topic, e, err)
		}
	}
}
