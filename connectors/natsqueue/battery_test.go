package natsqueue

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// start runs a server with JetStream, and returns its address and a connection.
func start(t testing.TB, users ...*natsserver.User) (string, *nats.Conn, jetstream.JetStream) {
	t.Helper()
	s, err := natsserver.NewServer(&natsserver.Options{
		Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoSigs: true, NoLog: true,
		Users: append([]*natsserver.User{
			{Username: "cdc", Password: "cdc"},
			{Username: "reader", Password: "reader", Permissions: &natsserver.Permissions{Publish: &natsserver.SubjectPermission{Deny: []string{"s"}}}},
		}, users...), NoAuthUser: "cdc",
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(20 * time.Second) {
		t.Fatal("the server does not start")
	}
	c, err := nats.Connect(s.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	js, err := jetstream.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s.Addr().String(), c, js
}

var login = connectortest.Wrong{Key: queue.User, Config: map[string]string{queue.User: "cdc", queue.Password: "wrong-secret"}, Login: true, Says: "refuses the login"}

func TestSinkBattery(t *testing.T) {
	connectortest.Sink{
		Class: "nats-sink", Appends: true,
		Record: func(key, version int64) any { return fmt.Appendf(nil, `{"Key":%d,"Version":%d}`, key, version) },
		Poison: func(int64, int64) any { return &record.ChangeEvent{} },
		Target: func(t testing.TB, via func(string) string) connectortest.Target {
			addr, _, js := start(t)
			s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ALL", Subjects: []string{"battery"}})
			if err != nil {
				t.Fatal(err)
			}
			return connectortest.Target{
				Config: map[string]string{queue.URL: "nats://" + via(addr)},
				Contents: func(t testing.TB) (out []connectortest.Item) {
					info, err := s.Info(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					for n := uint64(1); n <= info.State.LastSeq; n++ {
						m, err := s.GetMsg(t.Context(), n)
						if err != nil {
							t.Fatal(err)
						}
						var i connectortest.Item
						if err := json.Unmarshal(m.Data, &i); err != nil {
							t.Fatal(err)
						}
						out = append(out, i)
					}
					return out
				},
			}
		},
		Wrong: []connectortest.Wrong{
			{Key: queue.URL, Config: map[string]string{queue.URL: "nats:4222"}, Says: "nats://"},
			{Key: Subject, Config: map[string]string{Subject: "${table}"}, Says: "${topic}"},
			login,
		},
	}.Run(t)
}

func TestSourceBattery(t *testing.T) {
	for name, retention := range map[string]jetstream.RetentionPolicy{"limits": jetstream.LimitsPolicy, "queue": jetstream.WorkQueuePolicy} {
		t.Run(name, func(t *testing.T) {
			connectortest.Source{
				Class: "nats-source", Pushed: retention == jetstream.WorkQueuePolicy,
				Origin: func(t testing.TB, via func(string) string) connectortest.Origin {
					addr, _, js := start(t)
					if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ROWS", Subjects: []string{"rows.>"}, Retention: retention}); err != nil {
						t.Fatal(err)
					}
					return connectortest.Origin{
						Config: connectortest.Small(map[string]string{queue.URL: "nats://" + via(addr), Stream: "ROWS", KeyFrom: "subject"}, queue.Batch, "30"),
						Write: func(ctx context.Context, items []connectortest.Item, text string) error {
							for _, i := range items {
								if _, err := js.Publish(ctx, fmt.Sprintf("rows.%d", i.Key), fmt.Appendf(nil, `{"id":%d,"v":%d,"text":%q}`, i.Key, i.Version, text)); err != nil {
									return err
								}
							}
							return nil
						},
					}
				},
				Wrong: []connectortest.Wrong{
					{Key: Stream, Config: map[string]string{Stream: "NOWHERE"}, Says: "not found"},
					{Key: Stream, Config: map[string]string{Stream: "", queue.Topic: "t"}, Says: "nats.subject"},
					{Key: queue.Topic, Config: map[string]string{Stream: "", Subject: "a"}, Says: "topic name"},
					{Key: KeyFrom, Config: map[string]string{KeyFrom: "id"}, Says: "header:NAME"},
					login,
				},
			}.Run(t)
		})
	}
}

func open(t *testing.T, config, stored map[string]any) (*source, error) {
	t.Helper()
	text := map[string]string{}
	for k, v := range config {
		text[k] = v.(string)
	}
	s := &source{}
	t.Cleanup(func() { _ = s.Close() })
	return s, s.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: text, Logger: slog.New(slog.DiscardHandler)},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
	})
}

// I5: messages that the stream has dropped unread stop the task, unless the config says otherwise.
func TestMissingMessages(t *testing.T) {
	addr, _, js := start(t)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, MaxMsgs: 3}); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		if _, err := js.Publish(t.Context(), "s", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	config := map[string]any{queue.URL: "nats://" + addr, Stream: "S"}
	for at, says := range map[int64]string{5: "6 to 7 of stream S", 7: "", 12: "created again"} {
		config[queue.Gap] = queue.GapFail
		if _, err := open(t, config, map[string]any{"sequence": at}); (err == nil) != (says == "") || err != nil && (connectors.IsRetriable(err) || !strings.Contains(err.Error(), says)) {
			t.Errorf("after %d: %v, want %q", at, err, says)
		}
		config[queue.Gap] = queue.GapContinue
		s, err := open(t, config, map[string]any{"sequence": at})
		if err != nil {
			t.Fatal(err)
		}
		if b, err := s.Poll(t.Context()); err != nil || string(b.Records[0].Value.([]byte)) != "7" {
			t.Errorf("after %d: %v, %v", at, b, err)
		}
	}
}

// I2: a work queue deletes what is acknowledged. What another subject left out, and what is in a stream that was made anew, was never read, though its number is lower than the last.
func TestUnreadBelowOffset(t *testing.T) {
	addr, _, js := start(t)
	var stored map[string]any
	publish := func(subjects ...string) {
		t.Helper()
		for _, s := range subjects {
			if _, err := js.Publish(t.Context(), s, []byte(s)); err != nil {
				t.Fatal(err)
			}
		}
	}
	read := func(subject string, left uint64, want ...string) {
		t.Helper()
		s, err := open(t, map[string]any{queue.URL: "nats://" + addr, Stream: "S", Subject: subject}, stored)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for len(got) < len(want) {
			ctx, cancel := testkit.Context(t, time.Minute)
			b, err := s.Poll(ctx)
			cancel()
			if err != nil {
				t.Fatalf("after %q: %v", got, err)
			}
			for _, r := range b.Records {
				got = append(got, string(r.Value.([]byte)))
			}
			stored = b.Offset.Position
			if err := s.Committed(t.Context(), b.Offset); err != nil {
				t.Fatal(err)
			}
		}
		testkit.Eventually(t, time.Minute, "the acknowledgements have come", func() error {
			info, err := s.stream.Info(t.Context())
			if err == nil && info.State.Msgs != left {
				err = fmt.Errorf("%d messages are left, want %d", info.State.Msgs, left)
			}
			return err
		})
		_ = s.Close()
		if !slices.Equal(got, want) {
			t.Errorf("%q of subject %q, want %q", got, subject, want)
		}
	}
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Retention: jetstream.WorkQueuePolicy}
	if _, err := js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	publish("s.a", "s.b", "s.a")
	read("s.a", 1, "s.a", "s.a")
	read("", 0, "s.b")
	if err := js.DeleteStream(t.Context(), "S"); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	publish("s.c", "s.d", "s.e", "s.f")
	read("", 0, "s.c", "s.d", "s.e", "s.f")

	// I3: versions before stored the number alone. What was durable and not acknowledged then does not come again, and the offset says at once what it is of.
	publish("s.a", "s.b", "s.c", "s.d")
	stored = map[string]any{"sequence": int64(7)}
	s, err := open(t, map[string]any{queue.URL: "nats://" + addr, Stream: "S"}, stored)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := s.Poll(t.Context()); err != nil || len(b.Records) > 0 || b.Offset.Position["created"] != s.made {
		t.Errorf("%+v, %v", b, err)
	}
	_ = s.Close()
	read("", 0, "s.d")
}

// A stream that was made anew has other messages below the stored number, however many it has by now.
func TestStreamMadeAnew(t *testing.T) {
	addr, _, js := start(t)
	var stored map[string]any
	for _, n := range []int{2, 4} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
			t.Fatal(err)
		}
		for i := range n {
			if _, err := js.Publish(t.Context(), "s.a", fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}
		s, err := open(t, map[string]any{queue.URL: "nats://" + addr, Stream: "S"}, stored)
		if stored != nil {
			if err == nil || !strings.Contains(err.Error(), "created again") {
				t.Errorf("%v", err)
			}
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		for read := 0; read < n; {
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			read, stored = read+len(b.Records), b.Offset.Position
		}
		_ = s.Close()
		if err := js.DeleteStream(t.Context(), "S"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPlainSubject(t *testing.T) {
	addr, c, _ := start(t)
	s, err := open(t, map[string]any{queue.URL: "nats://" + addr, Subject: "a.*", queue.Topic: "t", KeyFrom: "header:K"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	k := &sink{}
	defer k.Close()
	if err := k.Open(t.Context(), connectors.TaskContext{Config: map[string]string{queue.URL: "nats://" + addr, Subject: "a.${key}", JetStream: "false"}}); err != nil {
		t.Fatal(err)
	}
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	var got []string
	var done sync.WaitGroup
	done.Go(func() {
		for len(got) < 2 {
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			for _, r := range b.Records {
				got = append(got, fmt.Sprintf("%s %s", r.Key, r.Value))
			}
		}
	})
	list := []record.Record{{Key: "x", Value: "1", Headers: []record.Header{{Key: "K", Value: []byte("k")}}}, {Key: "y", Value: "2", Offset: 1, Headers: []record.Header{{Key: "K", Value: []byte("l")}}}}
	testkit.Eventually(t, 10*time.Second, "it is published", func() error {
		if err := k.Put(t.Context(), list); err != nil {
			return err
		}
		return k.Flush(t.Context())
	})
	done.Wait()
	if strings.Join(got, ",") != "k 1,l 2" {
		t.Errorf("%q", got)
	}
}
