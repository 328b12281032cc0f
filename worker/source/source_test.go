package source

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// counter is a source that counts: batch i holds the records of widths[i], and then it waits, or fails with err.
type counter struct {
	topic  string
	widths [][]int
	within []bool // which batches end within a transaction; nil: none
	err    error
	each   func(*record.Record) // if set, makes a record what a test wants
	places func([]connectors.Written)
	// committed, if set, gets the number of the last batch of each commit.
	committed func(batch int)
	next      int
	seq       int
	stored    map[string]any
	noted     map[string]any // the note that was stored before
	done      chan struct{}  // closed when the last batch is committed
}

func (c *counter) Open(ctx context.Context, tc connectors.SourceContext) error {
	tc.Moved() // it may wait for long
	var err error
	if c.stored, err = tc.Offset(ctx, map[string]any{"source": "counter"}); err == nil {
		c.noted, err = tc.Offset(ctx, map[string]any{"note": "sum"})
	}
	return err
}

func (c *counter) Poll(ctx context.Context) (*connectors.Batch, error) {
	if c.next == len(c.widths) {
		if c.err != nil {
			return nil, c.err
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b := &connectors.Batch{Within: c.within != nil && c.within[c.next], Written: c.places}
	for _, width := range c.widths[c.next] {
		c.seq++
		b.Records = append(b.Records, record.Record{
			Topic: c.topic, Partition: record.AnyPartition, Key: fmt.Sprint(c.seq), Value: fmt.Sprintf("%d:%s", c.seq, strings.Repeat("x", width)),
		})
		if c.each != nil {
			c.each(&b.Records[len(b.Records)-1])
		}
	}
	c.next++
	b.Offset = connectors.Offset{Partition: map[string]any{"source": "counter"}, Position: map[string]any{"batch": c.next}}
	b.Notes = []connectors.Offset{{Partition: map[string]any{"note": "sum"}, Position: map[string]any{"sum": c.seq}}}
	return b, nil
}

func (c *counter) Committed(_ context.Context, o connectors.Offset) error {
	if c.committed != nil {
		c.committed(o.Position["batch"].(int))
	}
	if o.Position["batch"] == len(c.widths) {
		close(c.done)
	}
	return nil
}

func (c *counter) Close() error { return nil }

type bench struct {
	kafka      kafka.Config
	offset     string
	function   *pipe.Options
	converters convert.Config
}

func newBench(t *testing.T) bench {
	t.Helper()
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return bench{
		kafka: kafka.Config{Brokers: []string{b.Addr()}}, offset: "offsets",
		converters: convert.Config{Key: convert.String, Value: convert.String},
	}
}

// run runs the task until all of it is committed, or until it fails.
func (b bench) run(t *testing.T, task *counter, s runner.Settings) error {
	t.Helper()
	task.done = make(chan struct{})
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	lease := runner.NewLease(runner.Faults{})
	lease.Extend(lease.Term(), time.Now(), time.Hour)
	d := runner.Deps{
		Kafka: b.kafka, ClusterID: "test", OffsetsTopic: b.offset, Offsets: &kafka.OffsetReader{}, Admins: &kafka.Admins{}, Lease: lease.Hold(), Gate: &runner.Gate{}, Progress: runner.NewProgress(), Signals: &runner.Signals{},
		Logger: slog.New(slog.DiscardHandler), Connector: "counter", Tasks: 1, Settings: s,
	}
	d.Settings.Creation.Default = kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"max.message.bytes": "8000000"}}
	enc, err := convert.NewEncoder(b.converters)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, task, enc, enc, b.function) }()
	select {
	case err := <-ended:
		return err
	case <-task.done:
		if task.err != nil {
			return <-ended
		}
		cancel()
		<-ended
		return nil
	}
}

func (b bench) read(t *testing.T, topic string) (out []string) {
	t.Helper()
	b.each(t, topic, func(m kafka.Fetched) { out = append(out, string(m.Value)) })
	return out
}

func (b bench) each(t *testing.T, topic string, f func(kafka.Fetched)) {
	t.Helper()
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	a, err := kafka.NewAdmin(ctx, b.kafka)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := kafka.ReadToEnd(ctx, b.kafka, a, topic, nil, func(m kafka.Fetched) error { f(m); return nil }); err != nil {
		t.Fatal(err)
	}
}

// Records come whole and in order, whatever their size is to the blocks, the budget and the bounds of a transaction; and the offset with them.
func TestEveryRecord(t *testing.T) {
	for name, s := range map[string]runner.Settings{
		"exactly once":  {MaxRecords: 100, MaxBytes: 1 << 20},
		"small budget":  {MaxRecords: 10000, MaxBytes: 65536},
		"linger":        {MaxRecords: 50, MaxBytes: 1 << 20, Linger: 5 * time.Millisecond},
		"at least once": {MaxRecords: 100, MaxBytes: 1 << 20, AtLeastOnce: true},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.LeakCheck(t)
			b := newBench(t)
			task := &counter{topic: "numbers"}
			for i := range 60 {
				var widths []int
				for n := range i % 13 {
					widths = append(widths, (i*n*397)%5000)
				}
				switch i {
				case 20:
					widths = []int{blockSize - 1, blockSize, blockSize + 1, 1, 3_000_000}
				case 40:
					widths = nil // an offset alone
				}
				task.widths = append(task.widths, widths)
			}
			if err := b.run(t, task, s); err != nil {
				t.Fatal(err)
			}
			seq := 0
			got := b.read(t, "numbers")
			for _, widths := range task.widths {
				for _, w := range widths {
					if want := fmt.Sprintf("%d:%s", seq+1, strings.Repeat("x", w)); seq >= len(got) || got[seq] != want {
						t.Fatalf("record %d of %d, which should be %d bytes long, is wrong", seq+1, len(got), len(want))
					}
					seq++
				}
			}
			if len(got) != seq {
				t.Fatalf("%d records of %d", len(got), seq)
			}
			again := &counter{topic: "numbers", widths: [][]int{{1}}}
			if err := b.run(t, again, s); err != nil {
				t.Fatal(err)
			}
			if at := again.stored["batch"]; fmt.Sprint(at) != "60" {
				t.Errorf("the stored offset is %v after batch 60", again.stored)
			}
		})
	}
}

// A task finds its notes again, with transactions and without, and who asks for its offsets sees none of them.
func TestNotes(t *testing.T) {
	for name, s := range map[string]runner.Settings{"transactions": {}, "at least once": {AtLeastOnce: true}} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			s.MaxRecords, s.MaxBytes = 100, 1<<20
			if err := b.run(t, &counter{topic: "numbers", widths: [][]int{{1, 1}, {1}}}, s); err != nil {
				t.Fatal(err)
			}
			again := &counter{topic: "numbers", widths: [][]int{{1}}}
			if err := b.run(t, again, s); err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(again.noted, again.stored); got != "map[sum:3] map[batch:2]" {
				t.Errorf("stored are %s", got)
			}
			offsets, err := kafka.ReadOffsets(t.Context(), b.kafka, b.offset, "counter")
			if err != nil || len(offsets) != 1 || offsets[0].Partition["source"] != "counter" {
				t.Errorf("the offsets are %v, %v", offsets, err)
			}
		})
	}
}

// linger.ms lets transactions fill; it does not make one of each record that takes more than half of what may be in flight.
func TestLingerWithLargeRecords(t *testing.T) {
	b := newBench(t)
	task := &counter{topic: "numbers"}
	for range 20 {
		task.widths = append(task.widths, []int{50_000})
	}
	began := time.Now()
	const linger = 500 * time.Millisecond
	if err := b.run(t, task, runner.Settings{MaxRecords: 10, MaxBytes: 1 << 16, Linger: linger}); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > 15*linger {
		t.Errorf("20 records took %v", took)
	}
}

// What a source has given before it fails is delivered, however soon it fails: else that would wait for whoever mends it.
func TestAllBeforeFailure(t *testing.T) {
	for name, s := range map[string]runner.Settings{"linger": {Linger: time.Minute}, "at once": {}} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			boom := errors.New("boom")
			s.MaxRecords, s.MaxBytes = 100, 1<<20
			if err := b.run(t, &counter{topic: "numbers", err: boom, widths: [][]int{{1}, {1, 1}, {1}}}, s); !errors.Is(err, boom) {
				t.Fatalf("ended with %v", err)
			}
			if got := b.read(t, "numbers"); len(got) != 4 {
				t.Errorf("%d records are in the topic, want 4", len(got))
			}
		})
	}
}

// A record that is larger than its topic takes is told by name before it is sent, and errors.tolerance decides: what comes with it is delivered.
func TestTooLarge(t *testing.T) {
	noise := make([]byte, 9_000_000)
	rnd := rand.NewChaCha8([32]byte{})
	_, _ = rnd.Read(noise)
	for name, tolerate := range map[string]bool{"none": false, "all": true, "all, small limit": true} {
		t.Run(name, func(t *testing.T) {
			b, noise := newBench(t), noise
			if name == "all, small limit" {
				noise = noise[:600_000]
				a, err := kafka.NewAdmin(t.Context(), b.kafka)
				if err != nil {
					t.Fatal(err)
				}
				defer a.Close()
				for topic, limit := range map[string]string{"numbers": "500000", "dead": "100000"} {
					if err := a.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"max.message.bytes": limit}}); err != nil {
						t.Fatal(err)
					}
				}
			}
			task := &counter{topic: "numbers", widths: [][]int{{1, 1, 1}, {1}}, each: func(r *record.Record) {
				if r.Key == "2" {
					r.Value = string(noise)
				}
			}}
			s := runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20, DeadTopic: kafka.TopicConfig{Partitions: 1, Replication: 1}}
			s.Dead = deadletter.Policy{TolerateAll: tolerate, Topic: "dead", Context: true}
			err := b.run(t, task, s)
			if !tolerate {
				if !errors.Is(err, kafka.ErrTooLarge) || !strings.Contains(err.Error(), "topic numbers") || !strings.Contains(err.Error(), "max.message.bytes of topic numbers is 8000000") {
					t.Errorf("ended with %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := b.read(t, "numbers"); len(got) != 3 {
				t.Errorf("%d records are in the topic, want 3", len(got))
			}
			letters := 0
			b.each(t, "dead", func(m kafka.Fetched) {
				letters++
				if string(m.Key) != "2" || m.Value != nil || len(m.Headers) == 0 {
					t.Errorf("the dead letter has the key %s, %d bytes and the headers %s", m.Key, len(m.Value), m.Headers)
				}
			})
			if letters != 1 {
				t.Errorf("%d dead letters", letters)
			}
		})
	}
}

// grows is a function that fails the record with the key 2, and makes that with the key 3 larger than its topic takes.
type grows struct{ noise []byte }

func (grows) Close() error { return nil }
func (g grows) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		switch string(in[i].Key) {
		case "2":
			out[i] = pipe.Outcome{Action: pipe.Fail, Reason: "bad"}
		case "3":
			out[i] = pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Value: []byte("half")}, {Value: g.noise}}}
		default:
			out[i].Action = pipe.Keep
		}
	}
	return out, nil
}

// With errors.tolerance=all a large record that is refused does not end the task: its dead letter has no value where the queue does not take that.
func TestLargeDeadLetters(t *testing.T) {
	noise := make([]byte, 9_000_000)
	rnd := rand.NewChaCha8([32]byte{})
	_, _ = rnd.Read(noise)
	large := string(noise[:3_000_000])
	for name, x := range map[string]struct {
		function bool
		value    any
		letters  int
	}{"converter": {false, &record.Unreadable{Text: []byte(large), Err: errors.New("bad")}, 1}, "function": {true, large, 2}} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			if x.function {
				open := func(context.Context) (pipe.Function, error) { return grows{noise}, nil }
				b.function = &pipe.Options{Plan: pipe.Plan{Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}, Open: open}}
			}
			task := &counter{topic: "numbers", widths: [][]int{{1, 1, 1}, {1}}, each: func(r *record.Record) {
				if r.Key == "2" {
					r.Value = x.value
				}
			}}
			s := runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20, DeadTopic: kafka.TopicConfig{Partitions: 1, Replication: 1}}
			s.Dead = deadletter.Policy{TolerateAll: true, Topic: "dead", Context: true}
			if err := b.run(t, task, s); err != nil {
				t.Fatal(err)
			}
			if got := b.read(t, "numbers"); len(got) != 4-x.letters {
				t.Errorf("%d records are in the topic, want %d", len(got), 4-x.letters)
			}
			letters := 0
			b.each(t, "dead", func(m kafka.Fetched) {
				if letters++; string(m.Key) == "2" && m.Value != nil {
					t.Errorf("a dead letter has %d bytes", len(m.Value))
				}
			})
			if letters != x.letters {
				t.Errorf("%d dead letters, want %d", letters, x.letters)
			}
		})
	}
}

// What a source catches up with after an outage is not so old in its topic that retention takes it away; a copy of another topic's message is as old as that.
func TestOldChanges(t *testing.T) {
	b, now := newBench(t), time.Now().UnixMilli()
	const day = 24 * 3600 * 1000
	for topic, x := range map[string]struct {
		stamp  int64
		keep   bool
		oldest int64
	}{"old": {now - 30*day, false, now}, "recent": {now - 60_000, false, now - 60_000}, "copy": {now - 30*day, true, now - 30*day}} {
		task := &counter{topic: topic, widths: [][]int{{1}}, each: func(r *record.Record) { r.TimestampMS, r.KeepTime = x.stamp, x.keep }}
		if err := b.run(t, task, runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20}); err != nil {
			t.Fatal(err)
		}
		b.each(t, topic, func(m kafka.Fetched) {
			if d := m.TimestampMS - x.oldest; d < 0 || d > 30_000 {
				t.Errorf("%s: the message is of %v, want %v", topic, time.UnixMilli(m.TimestampMS), time.UnixMilli(x.oldest))
			}
		})
	}
}

// With transaction.boundary=connector what a transaction of the source has written shows whole or not at all: the part of one that the source gave before it failed
// does not, though what was whole before it does, whatever the bounds of size and time are.
func TestSourceTransactions(t *testing.T) {
	for name, s := range map[string]runner.Settings{
		"at once": {MaxRecords: 3, MaxBytes: 1 << 20}, "linger": {MaxRecords: 3, MaxBytes: 1 << 20, Linger: time.Minute}, "small budget": {MaxRecords: 100, MaxBytes: 1 << 16},
	} {
		t.Run(name, func(t *testing.T) {
			b, boom := newBench(t), errors.New("boom")
			s.Whole = true
			task := &counter{topic: "numbers", err: boom}
			add := func(within bool) {
				task.widths = append(task.widths, []int{1, 30_000})
				task.within = append(task.within, within)
			}
			for range 10 { // five batches a transaction, and one that has one for itself
				for n := range 6 {
					add(n < 4)
				}
			}
			whole := len(task.widths)
			add(true)
			add(true)
			if err := b.run(t, task, s); !errors.Is(err, boom) {
				t.Fatalf("ended with %v", err)
			}
			if got := b.read(t, "numbers"); len(got) != 2*whole {
				t.Errorf("%d records are in the topic, want the %d of whole transactions", len(got), 2*whole)
			}
			again := &counter{topic: "numbers", widths: [][]int{{1}}}
			s.Linger = 0
			if err := b.run(t, again, s); err != nil {
				t.Fatal(err)
			}
			if at := again.stored["batch"]; fmt.Sprint(at) != fmt.Sprint(whole) {
				t.Errorf("the stored offset is %v, want batch %d", again.stored, whole)
			}
		})
	}
}

// What a transaction holds shows whole or not at all (I3): when the task fails, a consumer of committed records has whole batches, up to the
// stored offset.
func TestWholeBatches(t *testing.T) {
	b := newBench(t)
	boom := errors.New("boom")
	task := &counter{topic: "numbers", err: boom}
	for range 50 {
		task.widths = append(task.widths, []int{10, 20, 30})
	}
	if err := b.run(t, task, runner.Settings{MaxRecords: 7, MaxBytes: 1 << 20}); !errors.Is(err, boom) {
		t.Fatalf("ended with %v", err)
	}
	again := &counter{topic: "others", widths: [][]int{{1}}}
	if err := b.run(t, again, runner.Settings{MaxRecords: 7, MaxBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	at := 0
	if n, ok := again.stored["batch"].(json.Number); ok {
		v, _ := n.Int64()
		at = int(v)
	} else if f, ok := again.stored["batch"].(float64); ok {
		at = int(f)
	}
	if got := b.read(t, "numbers"); len(got) != 3*at {
		t.Errorf("the offset says %d batches of 3, the topic has %d records", at, len(got))
	}
}

// watching is a connection that notes for how long a producer asks to keep a transaction open.
type watching struct {
	net.Conn
	timeout *atomic.Int64 // ms
}

func (c watching) Write(b []byte) (int, error) {
	const initProducerID, header = 22, 4 + 2 + 2 + 4 // size, request, version, number
	if len(b) > header && binary.BigEndian.Uint16(b[4:]) == initProducerID {
		body := b[header+2+int(binary.BigEndian.Uint16(b[header:]))+1:]      // behind the client's name
		c.timeout.Store(int64(binary.BigEndian.Uint32(body[int(body[0]):]))) // behind the transactional id, whose length is one less
	}
	return c.Conn.Write(b)
}

// A transaction is open for as long as linger.ms says, and then has the usual time to commit: the brokers would end it before that, each time.
func TestLingerFitsIntoTransaction(t *testing.T) {
	b := newBench(t)
	var timeout atomic.Int64
	b.kafka.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return watching{c, &timeout}, err
	}
	const linger = 100 * time.Millisecond
	if err := b.run(t, &counter{topic: "t", widths: [][]int{{1}}}, runner.Settings{MaxRecords: 10, MaxBytes: 1 << 20, Linger: linger}); err != nil {
		t.Fatal(err)
	}
	if got := time.Duration(timeout.Load()) * time.Millisecond; got != time.Minute+linger {
		t.Errorf("the brokers end a transaction after %v", got)
	}
}
