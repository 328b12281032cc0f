package pipe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// bench is a broker with a topic, and what a task needs to run records of it through a function.
func bench(t *testing.T) (runner.Deps, *kafka.Admin) {
	t.Helper()
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	c := kafka.Config{Brokers: []string{b.Addr()}}
	a, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	one := kafka.TopicConfig{Partitions: 1, Replication: 1}
	if err := a.EnsureTopic(t.Context(), "in", kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"max.message.bytes": "8000000"}}); err != nil {
		t.Fatal(err)
	}
	lease := runner.NewLease(runner.Faults{})
	lease.Extend(lease.Term(), time.Now(), time.Hour)
	return runner.Deps{
		Kafka: c, Admins: &kafka.Admins{}, Lease: lease.Hold(), Gate: &runner.Gate{}, Progress: runner.NewProgress(), Logger: slog.New(slog.DiscardHandler), Connector: "f", Tasks: 1,
		Settings: runner.Settings{Topics: []string{"in"}, Group: "connect-f", MaxRecords: 1000, MaxBytes: 1 << 20, Creation: runner.Creation{Default: one}},
	}, a
}

// write writes values in a transaction, which it commits or not.
func write(t *testing.T, d runner.Deps, commit bool, values ...string) {
	t.Helper()
	p, err := kafka.NewProducer(t.Context(), d.Kafka, "writer", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.End(t.Context())
	for _, v := range values {
		if err := p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: []byte(v)}}); err != nil {
			t.Fatal(err)
		}
	}
	if commit {
		if err := p.Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// keep is a function that keeps all but the poison and what is bad.
func keep(context.Context) (Function, error) {
	return inner{func(_ context.Context, in []kafka.Fetched) ([]Outcome, error) {
		out := make([]Outcome, len(in))
		for i := range out {
			out[i].Action = Keep
			if strings.HasPrefix(string(in[i].Value), "bad") {
				out[i] = Outcome{Action: Fail, Reason: "bad", Retriable: string(in[i].Value) == "bad for now"}
			}
			if string(in[i].Value) == "poison" {
				out[i] = Outcome{Action: Replace, Records: []kafka.Message{{Value: []byte("half")}, {Topic: "nowhere"}}}
			}
		}
		return out, nil
	}, func() {}}, nil
}

var options = Options{Output: "out", Plan: Plan{Scale: Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}, Open: keep}}

// A record that ends the task holds back nothing that came before it, and nothing comes twice by that.
func TestAllBeforeFailure(t *testing.T) {
	d, a := bench(t)
	write(t, d, true, "1", "2", "3", "poison", "5")
	for range 3 {
		if err := Run(t.Context(), d, options); err == nil || !strings.Contains(err.Error(), "in-0@3") {
			t.Fatal(err)
		}
	}
	var got []string
	if err := kafka.ReadToEnd(t.Context(), d.Kafka, a, "out", nil, func(m kafka.Fetched) error { got = append(got, string(m.Value)); return nil }); err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(got) != "[1 2 3]" {
		t.Errorf("%v came out, want 1 to 3", got)
	}
	if stored, err := a.GroupOffsets(t.Context(), d.Settings.Group); err != nil || stored[kafka.TopicPartition{Topic: "in"}] != 3 {
		t.Errorf("the group is at %v, %v", stored, err)
	}
}

// Messages without a key keep the order of their partition, whatever the output's partitions are.
func TestOrderWithoutKey(t *testing.T) {
	d, a := bench(t)
	if err := a.EnsureTopic(t.Context(), "out", kafka.TopicConfig{Partitions: 3, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	d.Settings.MaxRecords = 1 // each in a transaction of its own
	write(t, d, true, "1", "2", "3", "4", "5")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, options) }()
	stands(t, d, a, "behind all")
	cancel()
	<-ended
	var got []string
	if err := kafka.ReadToEnd(t.Context(), d.Kafka, a, "out", nil, func(m kafka.Fetched) error {
		got = append(got, fmt.Sprint(m.Partition, "/", string(m.Value)))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(got) != "[0/1 0/2 0/3 0/4 0/5]" {
		t.Errorf("%v came out, want all in order in partition 0", got)
	}
}

// A record that may pass later ends the task for a while only, and errors.tolerance=all passes over it as over any other.
func TestFailureThatMayPass(t *testing.T) {
	d, a := bench(t)
	write(t, d, true, "bad for now")
	if err := Run(t.Context(), d, options); !runner.Retriable(err) || !strings.Contains(err.Error(), "record in-0@0: bad") {
		t.Errorf("%v is not tried again", err)
	}
	d.Settings.Dead = deadletter.Policy{TolerateAll: true, Topic: "dead"}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, options) }()
	stands(t, d, a, "behind it")
	cancel()
	<-ended
}

// Who has to do something about a message that its topic does not take learns which record it is about.
func TestTooLarge(t *testing.T) {
	d, _ := bench(t)
	d.Settings.Compression = "none"
	write(t, d, true, "1", strings.Repeat("x", 3<<20), "3")
	if err := Run(t.Context(), d, options); !errors.Is(err, kafka.ErrTooLarge) || !strings.Contains(err.Error(), "of topic out is") || !strings.Contains(err.Error(), "record in-0@1") {
		t.Errorf("%v", err)
	}
}

// With errors.tolerance=all such a record does not keep the others. Its dead letter has no value where the queue does not take that either, nor has that of a large one
// which the function fails.
func TestTooLargeIsTolerated(t *testing.T) {
	d, a := bench(t)
	d.Settings.Compression, d.Settings.Dead = "none", deadletter.Policy{TolerateAll: true, Topic: "dead", Context: true}
	write(t, d, true, "1", strings.Repeat("x", 3<<20), "bad"+strings.Repeat("x", 3<<20), "3")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, options) }()
	stands(t, d, a, "behind all four")
	cancel()
	<-ended
	for topic, want := range map[string]string{"out": `["1" "3"]`, "dead": `[" KAFKA_PRODUCE" " TRANSFORMATION"]`} {
		var got []string
		if err := kafka.ReadToEnd(t.Context(), d.Kafka, a, topic, nil, func(m kafka.Fetched) error {
			text := string(m.Value)
			for _, h := range m.Headers {
				if h.Key == deadletter.Prefix+"stage" {
					text += " " + string(h.Value)
				}
			}
			got = append(got, text)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if text := fmt.Sprintf("%q", got); text != want {
			t.Errorf("%s has %.100s, want %s", topic, text, want)
		}
	}
}

// start runs a task that has done one record, behind which is an aborted transaction.
func start(t *testing.T, d runner.Deps) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, options) }()
	t.Cleanup(func() { cancel(); <-ended })
	write(t, d, true, "x")
	testkit.Eventually(t, 10*time.Second, "the record is done", func() error {
		if n := d.Progress.Message().RecordsOut; n != 1 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	write(t, d, false, "x")
}

// stands waits until the group's offset is the topic's end.
func stands(t *testing.T, d runner.Deps, a *kafka.Admin, when string) {
	t.Helper()
	in := kafka.TopicPartition{Topic: "in"}
	testkit.Eventually(t, 10*time.Second, "the end is stored, "+when, func() error {
		end, err := a.CommittedEnds(t.Context(), "in")
		if err != nil {
			return err
		}
		stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
		if err == nil && stored[in] != end[in] {
			err = fmt.Errorf("the group is at %v, the end is %v", stored, end)
		}
		return err
	})
}

// Retention deletes what is behind the last record, too: an offset that stays before it would be out of range.
func TestOffsetsPassAbortedTransactions(t *testing.T) {
	passEvery = 300 * time.Millisecond
	t.Cleanup(func() { passEvery = 5 * time.Second }) // when the task has ended
	d, a := bench(t)
	start(t, d)
	stands(t, d, a, "behind an aborted transaction")
}

// While the function can't do a record, there is something to do, and alerts have to know; and the group's offsets are renewed, however long that lasts.
func TestFunctionIsAway(t *testing.T) {
	renewEvery = 300 * time.Millisecond
	t.Cleanup(func() { renewEvery = runner.RenewOffsets }) // when the task has ended
	d, a := bench(t)
	d.Settings.Retry = deadletter.Retry{For: -1, MaxDelay: 10 * time.Millisecond}
	var away atomic.Bool
	o := options
	o.Plan.Open = func(context.Context) (Function, error) {
		return inner{func(_ context.Context, in []kafka.Fetched) ([]Outcome, error) {
			out := make([]Outcome, len(in))
			for i := range out {
				out[i] = Outcome{Action: Keep}
				if away.Load() {
					out[i] = Outcome{Action: Fail, Reason: "away", Retriable: true}
				}
			}
			return out, nil
		}, func() {}}, nil
	}
	lag := func(want int64) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, fmt.Sprintf("%d records are to do", want), func() error {
			if m := d.Progress.Message(); m.LagRecords != want || want > 0 && m.LagMs < 0 {
				return fmt.Errorf("%d, for %d ms", m.LagRecords, m.LagMs)
			}
			return nil
		})
	}
	write(t, d, true, "1")
	broken := o
	broken.Plan.Open = func(context.Context) (Function, error) { return nil, errors.New("does not start") }
	if err := Run(t.Context(), d, broken); err == nil {
		t.Fatal("a function that does not start works")
	}
	lag(2) // with the end of its transaction
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, o) }()
	t.Cleanup(func() { cancel(); <-ended })
	lag(0)
	away.Store(true)
	write(t, d, true, "2", "3")
	lag(2)
	in := kafka.TopicPartition{Topic: "in"}
	for range 2 {
		if err := a.DeleteGroupOffset(t.Context(), d.Settings.Group, in); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 10*time.Second, "the offset is stored again", func() error {
			stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
			if err == nil && stored[in] != 2 {
				err = fmt.Errorf("the group is at %v", stored)
			}
			return err
		})
	}
	if m := d.Progress.Message(); m.RecordsOut != 1 || d.Progress.Counted().Commits != 1 {
		t.Errorf("%d records and %d commits are told, and one of each was made", m.RecordsOut, d.Progress.Counted().Commits)
	}
	away.Store(false)
	lag(0)
	stands(t, d, a, "behind all three")
}

// Kafka forgets the offsets of a group without members after a week: they are stored again, also while nothing comes and while the task is paused.
func TestOffsetsAreRenewed(t *testing.T) {
	renewEvery = 300 * time.Millisecond
	t.Cleanup(func() { renewEvery = runner.RenewOffsets }) // when the task has ended
	d, a := bench(t)
	start(t, d)
	for _, paused := range []bool{false, true} {
		d.Gate.Set(paused)
		for range 2 {
			stands(t, d, a, fmt.Sprint("paused: ", paused))
			if err := a.DeleteGroupOffset(t.Context(), d.Settings.Group, kafka.TopicPartition{Topic: "in"}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestBacklogCountsUnfetchedRecords(t *testing.T) {
	d, _ := bench(t)
	d.Settings.MaxRecords = 1
	write(t, d, true, make([]string, 10)...)
	ctx, cancel := context.WithCancel(t.Context())
	o, answer, ended := options, make(chan struct{}), make(chan error, 1)
	o.Program = true
	o.Plan.Open = func(context.Context) (Function, error) {
		return inner{func(_ context.Context, in []kafka.Fetched) ([]Outcome, error) {
			<-answer
			return slices.Repeat([]Outcome{{Action: Keep}}, len(in)), nil
		}, func() {}}, nil
	}
	go func() { ended <- Run(ctx, d, o) }()
	defer func() { close(answer); cancel(); <-ended }()
	await := func(what string, least int64, count func() int64) {
		testkit.Eventually(t, 30*time.Second, what, func() error {
			if n := count(); n < least {
				return fmt.Errorf("got %d, want at least %d", n, least)
			}
			return nil
		})
	}
	backlog := func() int64 { return d.Progress.Message().GetFunctionLoad().GetBacklog() }
	await("the first fetch", 10, backlog)
	write(t, d, true, make([]string, 100)...)
	await("the lag", 110, func() int64 { return d.Progress.Message().GetLagRecords() })
	answer <- struct{}{}
	answer <- struct{}{}
	await("the backlog", 100, backlog)
}
