package kafkamirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

func broker(t testing.TB) string {
	t.Helper()
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b.Addr()
}

func send(ctx context.Context, c kafka.Config, msgs ...kafka.Message) error {
	p, err := kafka.NewProducer(ctx, c, "", kafka.ProducerOptions{Compression: "none"}) // what a broker sends is bounded as it is stored
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Send(ctx, msgs); err != nil {
		return err
	}
	return p.Commit(ctx)
}

// relay leads to where it was last told: a broker tells its clients one address for good, and each case of the battery has a proxy of its own.
type relay struct {
	net.Listener
	to atomic.Value
}

func newRelay(t testing.TB, to string) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{Listener: l}
	r.to.Store(to)
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", r.to.Load().(string))
			if err != nil {
				_ = in.Close()
				continue
			}
			pipe := func(a, b net.Conn) { _, _ = io.Copy(a, b); _, _ = a.Close(), b.Close() }
			running.Go(func() { pipe(in, out) })
			running.Go(func() { pipe(out, in) })
		}
	})
	return r
}

func TestBattery(t *testing.T) {
	testkit.Integration(t, "kafka")
	var r *relay
	var own string
	connectortest.Source{
		Class: "kafka-source",
		Origin: func(o testing.TB, via func(string) string) connectortest.Origin {
			if r == nil {
				r = newRelay(t, "")
				port := testkit.KafkaInstance(t, func(port int) []string {
					r.to.Store(fmt.Sprintf("127.0.0.1:%d", port))
					return []string{"advertised.listeners=PLAINTEXT://" + r.Addr().String()}
				})
				own = fmt.Sprintf("127.0.0.1:%d", port)
			}
			r.to.Store(via(own))
			c := kafka.Config{Brokers: []string{own}, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, network, own)
			}}
			admin, err := kafka.NewAdmin(o.Context(), c)
			if err != nil {
				o.Fatal(err)
			}
			o.Cleanup(func() { _ = admin.Close() })
			topic := testkit.UniqueName("rows")
			if err := admin.EnsureTopic(o.Context(), topic, kafka.TopicConfig{Partitions: 3}); err != nil {
				o.Fatal(err)
			}
			return connectortest.Origin{
				Config: connectortest.Small(map[string]string{Brokers: r.Addr().String(), Topics: topic + ".*", Refresh: "1"}, FetchBytes, "2097152"),
				Write: func(ctx context.Context, items []connectortest.Item, text string) error {
					var msgs []kafka.Message
					for _, i := range items {
						msgs = append(msgs, kafka.Message{Topic: topic, Partition: -1, Key: []byte(strconv.FormatInt(i.Key, 10)), Value: fmt.Appendf(nil, `{"id":%d,"v":%d,"text":%q}`, i.Key, i.Version, text)})
					}
					for few := range slices.Chunk(msgs, 900<<10/(100+len(text))) { // each is a batch, which comes whole, and has at most 1 MB
						if err := send(ctx, c, few...); err != nil {
							return err
						}
					}
					return nil
				},
			}
		},
		Wrong: []connectortest.Wrong{
			{Key: Brokers, Config: map[string]string{Brokers: "kafka"}, Says: "host:port"},
			{Key: Brokers, Config: map[string]string{Brokers: "127.0.0.1:1"}, Says: "refused"},
			{Key: Topics, Config: map[string]string{Topics: "a("}, Says: "missing closing"},
			{Key: Policy, Config: map[string]string{Policy: "my.Policy"}, Says: "IdentityReplicationPolicy"},
			{Key: JAAS, Config: map[string]string{Protocol: "SASL_PLAINTEXT", JAAS: `org.x.PlainLoginModule required user="a" password="wrong-secret";`}, Says: `username="…"`},
		},
	}.Run(t)
}

func TestLogin(t *testing.T) {
	for _, login := range []string{`username="me" password="a\"b=\\c"`, `username='me' password='a"b=\\c'`} {
		config := map[string]string{Brokers: "h:1", Protocol: "SASL_PLAINTEXT", Mechanism: "SCRAM-SHA-512", JAAS: "org.apache.kafka.common.security.scram.ScramLoginModule required " + login + ";"}
		v, problems := spec.Parse(config)
		c, err := cluster(v)
		if want := (kafka.Login{Mechanism: "SCRAM-SHA-512", User: "me", Password: `a"b=\c`}); len(problems) > 0 || err != nil || c.Login != want {
			t.Errorf("%s: %v, %v, %+v; want %+v", login, problems, err, c.Login, want)
		}
	}
}

func TestWanted(t *testing.T) {
	for topic, want := range map[string]bool{"orders": true, "orders.eu": true, "my-orders": false, "orders.internal": false, "__consumer_offsets": false, "west.orders": false, "east.orders": false} {
		s := &source{same: true}
		s.v, _ = spec.Parse(map[string]string{Brokers: "h:1", Topics: "orders.*, .*\\.orders", Alias: "east", Target: "west"})
		s.include, _ = patterns(s.v.List(Topics))
		s.exclude, _ = patterns(s.v.List(Exclude))
		if s.wanted(topic) != want {
			t.Errorf("%s: %v", topic, !want)
		}
	}
}

// What holds this cluster's offsets and ledger is not written over with another cluster's, and who asks for it by name is told.
func TestOwnTopics(t *testing.T) {
	addr := broker(t)
	admin, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	for _, topic := range []string{"orders", kafka.OffsetsTopic, "millrace-ledger", "my-offsets", "my-ledger", "__transaction_state"} {
		if err := admin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1}); err != nil {
			t.Fatal(err)
		}
	}
	config := map[string]string{Brokers: addr, Policy: identityPolicy, Exclude: "none", "offsets.storage.topic": "my-offsets", "ledger.topic": "my-ledger"}
	m, s := made{}, &source{}
	err = s.Open(t.Context(), connectors.SourceContext{
		Cluster: m, TaskContext: connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)},
		Offset: func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
	})
	if cerr := s.Close(); err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	if _, ok := m["orders"]; !ok || len(m) != 1 {
		t.Errorf("copied are %v", slices.Sorted(maps.Keys(m)))
	}
	config[Topics] = "orders,my-offsets"
	if problems := validate(t.Context(), config); len(problems) != 1 || problems[0].Key != Topics || !strings.Contains(problems[0].Message, "my-offsets") {
		t.Errorf("problems: %v", problems)
	}
	if config[Policy] = defaultPolicy; len(validate(t.Context(), config)) > 0 {
		t.Error("source.my-offsets is refused")
	}
}

// A look at the cluster that takes longer than the worker waits for Poll gets done all the same, and copying goes on.
func TestLongLook(t *testing.T) {
	addr := broker(t)
	c := kafka.Config{Brokers: []string{addr}}
	const call = 10 * time.Millisecond
	s := &source{}
	err := s.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Config: map[string]string{Brokers: addr, Refresh: "1"}, Logger: slog.New(slog.DiscardHandler)},
		Offset: func(ctx context.Context, _ map[string]any) (map[string]any, error) {
			time.Sleep(5 * call)
			return nil, ctx.Err()
		},
	})
	defer s.Close()
	if err != nil {
		t.Fatal(err)
	}
	admin, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if err := errors.Join(admin.EnsureTopic(t.Context(), "new", kafka.TopicConfig{Partitions: 1}), send(t.Context(), c, kafka.Message{Topic: "new", Value: []byte("x")})); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "a new topic is copied", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), call)
		defer cancel()
		b, err := s.Poll(ctx)
		if err == nil && len(b.Records) != 1 {
			err = fmt.Errorf("%+v", b)
		}
		return err
	})
}

// I5: what was deleted before it was copied stops the task, unless the config says otherwise; so does a topic that was made anew. I3: null and empty stay apart.
func TestDeletedRecords(t *testing.T) {
	addr := broker(t)
	c := kafka.Config{Brokers: []string{addr}}
	admin, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if err := admin.EnsureTopic(t.Context(), "t", kafka.TopicConfig{Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		m := kafka.Message{Topic: "t", Partition: 0, Key: []byte{}, TimestampMS: 1700000000000, Headers: []kafka.Header{{Key: "a"}, {Key: "a", Value: []byte{}}}}
		if i%2 == 0 {
			m.Key, m.Value = nil, []byte{}
		}
		if err := send(t.Context(), c, m); err != nil {
			t.Fatal(err)
		}
	}
	if err := admin.DeleteRecords(t.Context(), "t", map[int32]int64{0: 6}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		last   any
		policy string
		first  int64 // what comes; -1: an error
	}{{nil, "fail", 6}, {json.Number("5"), "fail", 6}, {json.Number("7"), "fail", 8}, {json.Number("4"), "fail", -1}, {json.Number("4"), "continue", 6}, {json.Number("10"), "fail", -1}, {json.Number("10"), "continue", 6}} {
		s := &source{}
		err := s.Open(t.Context(), connectors.SourceContext{
			TaskContext: connectors.TaskContext{Config: map[string]string{Brokers: addr, queue.Gap: x.policy}, Logger: slog.New(slog.DiscardHandler)},
			Offset: func(_ context.Context, p map[string]any) (map[string]any, error) {
				if x.last == nil {
					return nil, nil
				}
				return map[string]any{"offset": x.last}, nil
			},
		})
		switch {
		case x.first < 0:
			if err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), "gap.policy=continue") {
				t.Errorf("%+v: %v", x, err)
			}
		case err != nil:
			t.Errorf("%+v: %v", x, err)
		default:
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			want := []record.Record{{Topic: "source.t", Value: []byte{}, TimestampMS: 1700000000000, KeepTime: true, Headers: []record.Header{{Key: "a"}, {Key: "a", Value: []byte{}}}}, {Topic: "source.t", Key: []byte{}, TimestampMS: 1700000000000, KeepTime: true, Headers: []record.Header{{Key: "a"}, {Key: "a", Value: []byte{}}}}}
			if diff := cmp.Diff(want, b.Records[:2]); diff != "" || len(b.Records) != int(10-x.first) {
				t.Errorf("%+v: %d records\n%s", x, len(b.Records), diff)
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A topic that transactions were written to, and that is quiet for longer than its retention, is no gap: what was passed without a record counts as done.
func TestQuietTopic(t *testing.T) {
	addr := broker(t)
	c := kafka.Config{Brokers: []string{addr}}
	admin, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if err := admin.EnsureTopic(t.Context(), "t", kafka.TopicConfig{Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	var last any
	open := func() *source {
		s := &source{}
		err := s.Open(t.Context(), connectors.SourceContext{
			TaskContext: connectors.TaskContext{Config: map[string]string{Brokers: addr, Refresh: "1"}, Logger: slog.New(slog.DiscardHandler)},
			Offset: func(context.Context, map[string]any) (map[string]any, error) {
				if last == nil {
					return nil, nil
				}
				return map[string]any{"offset": last}, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	for _, commit := range []bool{true, false} {
		p, err := kafka.NewProducer(t.Context(), c, "writer", kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err = p.Send(t.Context(), []kafka.Message{{Topic: "t", Value: []byte("x")}}); err == nil && commit {
			err = p.Commit(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		p.End(t.Context())
		b, err := s.Poll(t.Context())
		if err != nil || len(b.Records) != map[bool]int{true: 1}[commit] {
			t.Fatalf("committed: %v: %+v, %v", commit, b, err)
		}
		last = b.Offset.Position["offset"]
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	end, err := admin.ListOffsets(t.Context(), "t", kafka.Latest)
	if err != nil {
		t.Fatal(err)
	}
	if err := admin.DeleteRecords(t.Context(), "t", map[int32]int64{0: end[kafka.TopicPartition{Topic: "t"}]}); err != nil {
		t.Fatal(err)
	}
	if err := open().Close(); err != nil {
		t.Error(err)
	}
}

// made is the cluster that copies go to: it notes which topics are made.
type made map[string]map[string]string

func (m made) ID(context.Context) (string, error) { return "another", nil }

func (m made) EnsureTopic(_ context.Context, topic string, _ int32, settings map[string]string) error {
	m[topic] = settings
	return nil
}

// Copies have their names by the policy, and the settings of the originals unless the config says otherwise.
func TestCopies(t *testing.T) {
	addr := broker(t)
	admin, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if err := admin.EnsureTopic(t.Context(), "t", kafka.TopicConfig{Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact", "retention.ms": "5000"}}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ separator, sync, topic, policy string }{{"-", "true", "east-t", "compact"}, {".", "false", "east.t", ""}} {
		m, s := made{}, &source{}
		err := s.Open(t.Context(), connectors.SourceContext{
			Cluster:     m,
			TaskContext: connectors.TaskContext{Config: map[string]string{Brokers: addr, Alias: "east", Separator: c.separator, SyncConfig: c.sync}, Logger: slog.New(slog.DiscardHandler)},
			Offset:      func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
		})
		if cerr := s.Close(); err != nil || cerr != nil {
			t.Fatal(err, cerr)
		}
		if settings, ok := m[c.topic]; !ok || len(m) != 1 || settings["cleanup.policy"] != c.policy {
			t.Errorf("%+v: %v", c, m)
		}
	}
}
