package sink

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// target is a sink that fails at a value.
type target struct {
	poison string
	got    []string
}

func (*target) Open(context.Context, connectors.TaskContext) error { return nil }
func (*target) Flush(context.Context) error                        { return nil }
func (*target) Close() error                                       { return nil }
func (s *target) Put(_ context.Context, records []record.Record) error {
	for i, r := range records {
		if r.Value == s.poison {
			return &connectors.RecordError{Index: i, Err: errors.New("poison")}
		}
	}
	for _, r := range records {
		s.got = append(s.got, r.Value.(string))
	}
	return nil
}

// bench is a topic with five records, and a sink's task that reads them.
func bench(t *testing.T) (runner.Deps, *kafka.Admin, kafka.TopicPartition) {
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
	if err := a.EnsureTopic(t.Context(), "in", kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for i := range 5 {
		if err := p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: fmt.Append(nil, i)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	lease := runner.NewLease(runner.Faults{})
	lease.Extend(lease.Term(), time.Now(), time.Hour)
	return runner.Deps{
		Kafka: c, Lease: lease.Hold(), Gate: &runner.Gate{}, Progress: runner.NewProgress(), Logger: slog.New(slog.DiscardHandler), Connector: "s", Tasks: 1,
		Settings: runner.Settings{Topics: []string{"in"}, Group: "connect-s", MaxRecords: 1, MaxBytes: 1 << 20},
	}, a, kafka.TopicPartition{Topic: "in"}
}

func decoder(t *testing.T) Decoder {
	t.Helper()
	dec, err := convert.NewDecoder(convert.Config{Key: convert.String, Value: convert.String})
	if err != nil {
		t.Fatal(err)
	}
	return dec
}

// A task that fails at a record, again and again, writes all that is before it, once, and stands at it.
func TestFailureKeepsWhatIsDone(t *testing.T) {
	for _, together := range []int{1, 2, 100} {
		t.Run(fmt.Sprint(together), func(t *testing.T) {
			d, a, in := bench(t)
			d.Settings.MaxRecords = together
			s := &target{poison: "3"}
			for range 3 {
				if err := Run(t.Context(), d, s, decoder(t), nil); err == nil || !strings.Contains(err.Error(), "record in-0@3: poison") {
					t.Fatal(err)
				}
			}
			if fmt.Sprint(s.got) != "[0 1 2]" {
				t.Errorf("the sink got %v, want each of 0 to 2 once", s.got)
			}
			if stored, err := a.GroupOffsets(t.Context(), d.Settings.Group); err != nil || stored[in] != 3 {
				t.Errorf("the group is at %v, %v", stored, err)
			}
		})
	}
}

// picky is a sink that refuses everything, and quotes in its reason what has a key.
type picky struct{ target }

func (*picky) Put(_ context.Context, records []record.Record) error {
	err := errors.New("poison")
	if records[0].Key != nil {
		err = fmt.Errorf("%s is poison", records[0].Value)
	}
	return &connectors.RecordError{Index: 0, Err: err}
}

// With errors.tolerance=all the sink goes on, whatever the record's size is to the dead letter queue: the letter has what fits there.
func TestLargeDeadLetters(t *testing.T) {
	d, a, _ := bench(t)
	if err := a.EnsureTopic(t.Context(), "wide", kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"max.message.bytes": "8000000"}}); err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, 3<<20)
	rnd := rand.NewChaCha8([32]byte{})
	_, _ = rnd.Read(noise)
	var msgs []kafka.Message
	for _, m := range []kafka.Message{
		{Value: noise}, {Value: noise[:kafka.DefaultMaxMessage-200]}, {Key: []byte("k"), Value: noise}, {Key: noise[:2<<20], Value: []byte("v")}, {Key: []byte("k"), Value: []byte("v")},
	} {
		m.Topic = "wide"
		msgs = append(msgs, m)
	}
	p, err := kafka.NewProducer(t.Context(), d.Kafka, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := errors.Join(p.Send(t.Context(), msgs), p.Commit(t.Context())); err != nil {
		t.Fatal(err)
	}
	d.Settings.Topics = []string{"wide"}
	d.Settings.Dead, d.Settings.DeadTopic = deadletter.Policy{TolerateAll: true, Topic: "dead", Context: true}, kafka.TopicConfig{Partitions: 1, Replication: 1}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, &picky{}, decoder(t), nil) }()
	testkit.Eventually(t, 20*time.Second, "all are passed", func() error {
		select {
		case err := <-ended:
			t.Fatalf("the task ended with %v", err)
		default:
		}
		stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
		if at := stored[kafka.TopicPartition{Topic: "wide"}]; err == nil && at != int64(len(msgs)) {
			err = fmt.Errorf("the group is at %d", at)
		}
		return err
	})
	cancel()
	<-ended
	var got []string
	if err := kafka.ReadToEnd(t.Context(), d.Kafka, a, "dead", nil, func(m kafka.Fetched) error {
		has := fmt.Sprintf("key %d, value %d", len(m.Key), len(m.Value))
		for _, h := range m.Headers {
			switch h.Key {
			case deadletter.Prefix + "value.dropped":
				has += ", dropped " + string(h.Value)
			case deadletter.Prefix + "exception.message":
				has += fmt.Sprintf(", a reason of %d", len(h.Value))
			}
		}
		got = append(got, has)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"key 0, value 0, a reason of 6, dropped 3145728 bytes, more than topic dead allows", "key 0, value 0, a reason of 6, dropped 1048388 bytes, more than topic dead allows",
		"key 0, value 0, a reason of 10240, dropped 3145728 bytes, more than topic dead allows", "key 0, value 0, a reason of 11, dropped 1 bytes, more than topic dead allows",
		"key 1, value 1, a reason of 11",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// Kafka forgets the offsets of a group without members after a week: they are stored again, also while nothing comes and while the task is paused.
func TestOffsetsAreRenewed(t *testing.T) {
	renewEvery = 300 * time.Millisecond
	defer func() { renewEvery = runner.RenewOffsets }()
	d, a, in := bench(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, &target{}, decoder(t), nil) }()
	defer func() { cancel(); <-ended }()
	for _, paused := range []bool{false, true} {
		d.Gate.Set(paused)
		for range 2 {
			testkit.Eventually(t, 10*time.Second, fmt.Sprintf("the offset is stored, paused: %v", paused), func() error {
				stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
				if err == nil && stored[in] != 5 {
					err = fmt.Errorf("the group is at %v", stored)
				}
				return err
			})
			if err := a.DeleteGroupOffset(t.Context(), d.Settings.Group, in); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// counting is a connection that counts requests to store a group's offsets.
type counting struct {
	net.Conn
	commits *atomic.Int64
}

func (c counting) Write(b []byte) (int, error) {
	const offsetCommit = 8
	if len(b) > 6 && binary.BigEndian.Uint16(b[4:]) == offsetCommit {
		c.commits.Add(1)
	}
	return c.Conn.Write(b)
}

// away is a target that is away, from the beginning or for what is put.
type away struct {
	target
	all, puts atomic.Bool
}

func (s *away) Open(context.Context, connectors.TaskContext) error {
	if s.all.Load() {
		return connectors.Retriable(errors.New("away"))
	}
	return nil
}

func (s *away) Put(ctx context.Context, records []record.Record) error {
	if s.puts.Load() {
		return connectors.Retriable(errors.New("away"))
	}
	return s.target.Put(ctx, records)
}

// What is tried again in place may fail for longer than Kafka keeps offsets: they are renewed meanwhile, as they are. One that went with its topic does not come back.
func TestOffsetsAreRenewedInRetries(t *testing.T) {
	renewEvery = 100 * time.Millisecond
	defer func() { renewEvery = runner.RenewOffsets }()
	d, a, in := bench(t)
	if err := a.CommitGroupOffsets(t.Context(), d.Settings.Group, map[kafka.TopicPartition]int64{in: 2}); err != nil {
		t.Fatal(err)
	}
	var commits atomic.Int64
	d.Kafka.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return counting{c, &commits}, err
	}
	d.Settings.Retry = deadletter.Retry{For: -1, MaxDelay: 10 * time.Millisecond}
	s := &away{}
	s.puts.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, s, decoder(t), nil) }()
	defer func() { cancel(); <-ended }()
	stands := func(want int64, when string) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, when, func() error {
			stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
			if err == nil && stored[in] != want {
				err = fmt.Errorf("the group is at %v", stored)
			}
			return err
		})
	}
	testkit.Eventually(t, 10*time.Second, "the offset is renewed", func() error {
		if n := commits.Load(); n < 3 {
			return fmt.Errorf("%d times", n)
		}
		return nil
	})
	stands(2, "it is what it was")
	// A renewal may read the offset just before the deletion, and write it back. The test then deletes it again.
	testkit.Eventually(t, 10*time.Second, "it is gone, and stays so", func() error {
		if err := a.DeleteGroupOffset(t.Context(), d.Settings.Group, in); err != nil {
			return err
		}
		time.Sleep(5 * renewEvery)
		stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
		if at, ok := stored[in]; ok {
			err = fmt.Errorf("the group is at %d", at)
		}
		return err
	})
	s.puts.Store(false)
	stands(5, "all is done")
}

// While the target is down there is something to do, and alerts have to know: whether the task can't open it or can't put.
func TestLagWhileAway(t *testing.T) {
	d, _, _ := bench(t)
	d.Settings.MaxRecords = 2
	d.Settings.Retry = deadletter.Retry{For: -1, MaxDelay: 10 * time.Millisecond}
	lag := func(want int64, when string) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, when, func() error {
			if m := d.Progress.Message(); m.LagRecords != want || m.LagMs < 0 || d.Progress.LastCommit() == 0 {
				return fmt.Errorf("%d records and %d ms are to do, and the last commit was at %d", m.LagRecords, m.LagMs, d.Progress.LastCommit())
			}
			return nil
		})
	}
	s := &away{}
	s.all.Store(true)
	if err := Run(t.Context(), d, s, decoder(t), nil); !runner.Retriable(err) {
		t.Fatal(err)
	}
	lag(5, "none can be done")
	s.all.Store(false)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, s, decoder(t), nil) }()
	defer func() { cancel(); <-ended }()
	lag(0, "all is done")
	s.puts.Store(true)
	p, err := kafka.NewProducer(t.Context(), d.Kafka, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := errors.Join(p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: []byte("5")}, {Topic: "in", Value: []byte("6")}, {Topic: "in", Value: []byte("7")}}), p.Commit(t.Context())); err != nil {
		t.Fatal(err)
	}
	lag(3, "none can be put")
	for i := range 2 {
		more := []kafka.Message{{Topic: "in", Value: []byte("more")}}
		if err := errors.Join(p.Send(t.Context(), more), p.Commit(t.Context())); err != nil {
			t.Fatal(err)
		}
		lag(int64(4+i), "a record arrives while the task waits")
	}
	s.puts.Store(false)
	lag(0, "all is done again")
}

// I5: what was deleted before it was read is not passed over, and whoever is woken by that learns what to do.
func TestDeletedBeforeRead(t *testing.T) {
	d, a, in := bench(t)
	if err := a.CommitGroupOffsets(t.Context(), d.Settings.Group, map[kafka.TopicPartition]int64{in: 1}); err != nil {
		t.Fatal(err)
	}
	if err := a.DeleteRecords(t.Context(), "in", map[int32]int64{0: 3}); err != nil {
		t.Fatal(err)
	}
	s := &target{}
	err := Run(t.Context(), d, s, decoder(t), nil)
	if len(s.got) > 0 || err == nil || runner.Retriable(err) || !strings.Contains(err.Error(), "fetch in-0 from offset 1") || !strings.Contains(err.Error(), "millrace connector offsets set s -f") {
		t.Errorf("the sink got %v, and the task ended with %v", s.got, err)
	}
}

// A topic that is deleted is not the end of a sink that reads others, too.
func TestDeletedTopic(t *testing.T) {
	d, a, _ := bench(t)
	if err := a.EnsureTopic(t.Context(), "gone", kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	d.Settings.Topics = []string{"in", "gone"}
	s := &target{}
	ended := make(chan error, 1)
	go func() { ended <- Run(t.Context(), d, s, decoder(t), nil) }()
	testkit.Eventually(t, 10*time.Second, "all is read", func() error {
		if n := d.Progress.Message().RecordsIn; n < 5 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	if err := a.DeleteTopic(t.Context(), "gone"); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, runner.ErrAgain) && !runner.Retriable(err) {
		t.Errorf("the task ended for good: %v", err)
	}
}

// keeper is a target that keeps the offsets itself, of the records that it has got.
type keeper struct {
	target
	next map[connectors.TopicPartition]int64
	// lost, if set, is what the next put answers after all.
	lost func() error
}

func (k *keeper) Put(ctx context.Context, records []record.Record) error {
	for _, r := range records {
		k.next[connectors.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r.Offset + 1
	}
	err := k.target.Put(ctx, records)
	if k.lost != nil {
		err = k.lost()
		k.lost = nil
	}
	return err
}

func (k *keeper) Offsets(context.Context, []connectors.TopicPartition) (map[connectors.TopicPartition]int64, error) {
	return maps.Clone(k.next), nil
}

// A target that has offsets of its own still has them when a topic is made anew, and Kafka has forgotten the group's: nothing of the new topic is passed over, and the
// error says what to do.
func TestTopicMadeAnew(t *testing.T) {
	d, a, in := bench(t)
	run := func(k *keeper, want int64) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, d, k, decoder(t), nil) }()
		for {
			stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
			if err != nil {
				t.Fatal(err)
			}
			if stored[in] == want {
				cancel()
			}
			select {
			case err := <-ended:
				return err
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	// The first put arrives, but the task does not learn of it: its next attempt goes on from there, also if it was killed on the spot.
	k := &keeper{next: map[connectors.TopicPartition]int64{}, lost: func() error {
		stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
		if at, ok := stored[in]; !ok || at != 0 {
			t.Errorf("with the first put the group is at %v, %v", stored, err)
		}
		return connectors.Retriable(errors.New("the answer was lost"))
	}}
	if err := run(k, 5); err == nil || !strings.Contains(err.Error(), "the answer was lost") {
		t.Fatal(err)
	}
	if err := run(k, 5); !errors.Is(err, context.Canceled) || fmt.Sprint(k.got) != "[0 1 2 3 4]" {
		t.Fatalf("the target got %v, and the task ended with %v", k.got, err)
	}
	if err := a.DeleteTopic(t.Context(), "in"); err != nil {
		t.Fatal(err)
	}
	if err := a.EnsureTopic(t.Context(), "in", kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(t.Context(), d.Kafka, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for i := range 8 {
		if err := errors.Join(p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: fmt.Append(nil, "new", i)}}), p.Commit(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		err = run(k, 8)
		if err == nil || runner.Retriable(err) || len(k.got) != 5 {
			t.Fatalf("the target got %v, and the task ended with %v", k.got, err)
		}
		for _, want := range []string{"in-0 up to offset 5", "group connect-s has no offset", "millrace connector offsets reset s", "millrace connector offsets set s -f FILE"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%q is not in: %v", want, err)
			}
		}
	}
	clear(k.next) // as a reset does
	if err := run(k, 8); !errors.Is(err, context.Canceled) || len(k.got) != 13 {
		t.Errorf("after a reset the target got %v, and the task ended with %v", k.got, err)
	}
}

// A table that does not change for longer than its topic keeps records leaves an empty topic, with control records behind the last thing that the target got. That
// is no gap. It is one when the target was set back.
func TestQuietTopic(t *testing.T) {
	d, a, in := bench(t)
	write := func(value string) {
		p, err := kafka.NewProducer(t.Context(), d.Kafka, "source", kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		if err := errors.Join(p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: []byte(value)}}), p.Commit(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	k := &keeper{next: map[connectors.TopicPartition]int64{}}
	run := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, d, k, decoder(t), nil) }()
		for {
			end, err := a.CommittedEnds(t.Context(), "in")
			if err != nil {
				t.Fatal(err)
			}
			stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
			if err != nil {
				t.Fatal(err)
			}
			if stored[in] == end[in] {
				cancel()
				<-ended
				return nil
			}
			select {
			case err := <-ended:
				return err
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	write("5")
	if err := run(); err != nil {
		t.Fatal(err)
	}
	end, err := a.CommittedEnds(t.Context(), "in")
	if err != nil {
		t.Fatal(err)
	}
	if err := a.DeleteRecords(t.Context(), "in", map[int32]int64{0: end[in]}); err != nil {
		t.Fatal(err)
	}
	write("6")
	if err := run(); err != nil || fmt.Sprint(k.got) != "[0 1 2 3 4 5 6]" {
		t.Errorf("the target got %v, and the task ended with %v", k.got, err)
	}
	k.next[connectors.TopicPartition(in)] = 3
	write("7")
	if err := run(); !errors.Is(err, kafka.ErrOutOfRange) {
		t.Errorf("a target that was set back: %v", err)
	}
	delete(k.next, connectors.TopicPartition(in))
	if err := a.EnsureTopic(t.Context(), "older", kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	d.Settings.Topics = []string{"in", "older"}
	k.next[connectors.TopicPartition{Topic: "older"}] = 0
	if err := run(); err == nil || runner.Retriable(err) || !strings.Contains(err.Error(), "restored from") {
		t.Errorf("a target that was set back to before the partition's first record: %v", err)
	}
}

// grave is a target that keeps offsets, refuses a record, and looks whether that is in the dead letter queue when it gets the others.
type grave struct {
	keeper
	look func() int
	seen int
}

func (g *grave) Put(ctx context.Context, records []record.Record) error {
	if len(records) == 4 {
		g.seen = g.look()
	}
	return g.keeper.Put(ctx, records)
}

// tardy is a connection on which what is produced takes its time.
type tardy struct{ net.Conn }

func (c tardy) Write(b []byte) (int, error) {
	if len(b) > 6 && binary.BigEndian.Uint16(b[4:]) == 0 { // behind the length: Produce
		late := bytes.Clone(b)
		time.AfterFunc(300*time.Millisecond, func() { _, _ = c.Conn.Write(late) })
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A refused record is durable in the dead letter queue before the target stores an offset behind it.
func TestDeadBeforeTheOthers(t *testing.T) {
	d, a, _ := bench(t)
	d.Settings.MaxRecords = 100
	d.Settings.Dead, d.Settings.DeadTopic = deadletter.Policy{TolerateAll: true, Topic: "dead"}, kafka.TopicConfig{Partitions: 1, Replication: 1}
	d.Kafka.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return tardy{c}, err
	}
	g := &grave{keeper: keeper{target: target{poison: "2"}, next: map[connectors.TopicPartition]int64{}}}
	ctx, cancel := context.WithCancel(t.Context())
	g.look = func() (n int) {
		defer cancel()
		if err := kafka.ReadToEnd(t.Context(), d.Kafka, a, "dead", nil, func(kafka.Fetched) error { n++; return nil }); err != nil {
			t.Error(err)
		}
		return n
	}
	if err := Run(ctx, d, g, decoder(t), nil); !errors.Is(err, context.Canceled) || g.seen != 1 {
		t.Errorf("%d dead letters when the others came, and the task ended with %v", g.seen, err)
	}
}

// absent is a target that does not answer.
type absent struct {
	target
	err error
}

func (s *absent) Open(context.Context, connectors.TaskContext) error { return s.err }

// I5: where a task begins is decided when it first comes, not when its target first answers: what came meanwhile is not passed over.
func TestBeginsWhileTargetIsAway(t *testing.T) {
	d, _, _ := bench(t)
	d.Settings.FromLatest = true
	s := &absent{err: connectors.Retriable(errors.New("the target is away"))}
	if err := Run(t.Context(), d, s, decoder(t), nil); !errors.Is(err, s.err) {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(t.Context(), d.Kafka, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := errors.Join(p.Send(t.Context(), []kafka.Message{{Topic: "in", Value: []byte("later")}}), p.Commit(t.Context())); err != nil {
		t.Fatal(err)
	}
	s.err, s.poison = nil, "later" // which ends the task
	if err := Run(t.Context(), d, s, decoder(t), nil); err == nil || !strings.Contains(err.Error(), "record in-0@5: poison") || len(s.got) != 0 {
		t.Errorf("the target got %v, then %v; want what came while it was away", s.got, err)
	}
}

// slow gathers what it gets for a while.
type slow struct {
	target
	until time.Duration
	over  bool
	since time.Time
	held  map[connectors.TopicPartition]int64
}

func (s *slow) Put(ctx context.Context, records []record.Record) error {
	if s.held == nil {
		s.since, s.held = time.Now(), map[connectors.TopicPartition]int64{{Topic: "in"}: records[0].Offset}
	}
	return s.target.Put(ctx, records)
}

func (s *slow) Flush(context.Context) error {
	if s.held != nil && (s.over || time.Since(s.since) > s.until) {
		s.held = nil
	}
	return nil
}

func (s *slow) Held() map[connectors.TopicPartition]int64 { return s.held }
func (s *slow) Finish()                                   { s.over = true }

// What is gathered is finished before the task begins anew for a new topic: else it would begin to gather again with each.
func TestFinishesForNewInput(t *testing.T) {
	d, a, in := bench(t)
	d.Settings.MaxRecords = 100
	d.Settings.Topics, d.Settings.TopicsRegex = nil, regexp.MustCompile("^in")
	d.Admins = &kafka.Admins{}
	ended := make(chan error, 1)
	go func() { ended <- Run(t.Context(), d, &slow{until: time.Hour}, decoder(t), nil) }()
	testkit.Eventually(t, 10*time.Second, "it has read", func() error {
		if n := d.Progress.Message().RecordsIn; n != 5 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	if err := a.EnsureTopic(t.Context(), "in2", kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, runner.ErrAgain) {
		t.Fatal(err)
	}
	if stored, err := a.GroupOffsets(t.Context(), d.Settings.Group); err != nil || stored[in] != 5 {
		t.Errorf("the group is at %v, %v", stored, err)
	}
}

// What is gathered gets finished when it is due, though the task is paused by then.
func TestFinishesWhilePaused(t *testing.T) {
	d, a, in := bench(t)
	d.Settings.MaxRecords = 100
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, &slow{until: 2 * time.Second}, decoder(t), nil) }()
	testkit.Eventually(t, 10*time.Second, "it has read", func() error {
		if n := d.Progress.Message().RecordsIn; n != 5 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	d.Gate.Set(true)
	testkit.Eventually(t, 10*time.Second, "all is finished", func() error {
		stored, err := a.GroupOffsets(t.Context(), d.Settings.Group)
		if err == nil && stored[in] != 5 {
			err = fmt.Errorf("the group is at %d", stored[in])
		}
		return err
	})
	cancel()
	<-ended
}
