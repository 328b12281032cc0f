package rabbitqueue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// channel returns one of the server, its address, and a queue of a kind (classic, quorum, stream).
func channel(t testing.TB, kind string) (ch *amqp.Channel, addr, name string) {
	t.Helper()
	url, addr := testkit.Queue(t, "rabbitmq")
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if ch, err = conn.Channel(); err != nil {
		t.Fatal(err)
	}
	name = testkit.UniqueName(kind)
	if _, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ch.QueueDelete(name, false, false, false) })
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	return ch, addr, name
}

var login = connectortest.Wrong{Key: queue.User, Config: map[string]string{queue.User: "guest", queue.Password: "wrong-secret"}, Login: true, Says: "refuses the login"}

// Without offsets at the server, what is sent again is there twice: the test passes over ids that it had, as receivers may.
func TestSinkBattery(t *testing.T) {
	connectortest.Sink{
		Class: "rabbitmq-sink", Appends: true, Waits: true,
		Record: func(key, version int64) any { return fmt.Appendf(nil, `{"Key":%d,"Version":%d}`, key, version) },
		Poison: func(int64, int64) any { return &record.ChangeEvent{} },
		Target: func(t testing.TB, via func(string) string) connectortest.Target {
			ch, addr, name := channel(t, "classic")
			had := map[string]bool{}
			var all []connectortest.Item
			return connectortest.Target{
				Config: map[string]string{queue.URL: "amqp://" + via(addr), RoutingKey: name},
				Contents: func(t testing.TB) []connectortest.Item {
					for {
						m, ok, err := ch.Get(name, true)
						if err != nil {
							t.Fatal(err)
						}
						if !ok {
							return all
						}
						var i connectortest.Item
						if err := json.Unmarshal(m.Body, &i); err != nil {
							t.Fatal(err)
						}
						if !had[m.MessageId] {
							had[m.MessageId] = true
							all = append(all, i)
						}
					}
				},
			}
		},
		Wrong: []connectortest.Wrong{
			{Key: queue.URL, Config: map[string]string{queue.URL: "rabbit:5672"}, Says: "amqp://"},
			{Key: Exchange, Config: map[string]string{Exchange: "nowhere"}, Says: "no exchange"},
			{Key: RoutingKey, Config: map[string]string{RoutingKey: "${table}"}, Says: "${topic}"},
			login,
		},
	}.Run(t)
}

// Messages have ids, so that each comes once, of every kind of queue.
func TestSourceBattery(t *testing.T) {
	for _, kind := range []string{"classic", "quorum", "stream"} {
		wrong := []connectortest.Wrong{
			{Key: Queue, Config: map[string]string{Queue: "nowhere"}, Says: "no queue"},
			{Key: KeyFrom, Config: map[string]string{KeyFrom: "id"}, Says: "header:NAME"},
		}
		if kind == "classic" { // the server takes three seconds for each refusal, and knows no queue yet
			wrong = append(wrong, login)
		}
		t.Run(kind, func(t *testing.T) {
			connectortest.Source{
				Class: "rabbitmq-source", Pushed: kind != "stream", Waits: true,
				Origin: func(t testing.TB, via func(string) string) connectortest.Origin {
					ch, addr, name := channel(t, kind)
					return connectortest.Origin{
						Config: connectortest.Small(map[string]string{queue.URL: "amqp://" + via(addr), Queue: name, KeyFrom: "header:key", Stream: strconv.FormatBool(kind == "stream")}, Prefetch, "50"),
						Write: func(ctx context.Context, items []connectortest.Item, text string) error {
							var last *amqp.DeferredConfirmation
							for _, i := range items {
								var err error
								last, err = ch.PublishWithDeferredConfirmWithContext(ctx, "", name, false, false, amqp.Publishing{
									MessageId: fmt.Sprint(i.Version), DeliveryMode: amqp.Persistent, Headers: amqp.Table{"key": i.Key}, Body: fmt.Appendf(nil, `{"id":%d,"v":%d,"text":%q}`, i.Key, i.Version, text),
								})
								if err != nil {
									return err
								}
							}
							_, err := last.WaitContext(ctx)
							return err
						},
					}
				},
				Wrong: wrong,
			}.Run(t)
		})
	}
}

// What was not acknowledged comes again: marked, and once if it has an id. What was acknowledged does not.
func TestRedelivery(t *testing.T) {
	ch, addr, name := channel(t, "classic")
	for i, id := range []string{"a", "", "c"} {
		if err := ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{MessageId: id, Body: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	var stored map[string]any
	read := func(ack bool, want string) {
		t.Helper()
		s := &source{}
		defer s.Close()
		testkit.Eventually(t, 20*time.Second, "the task opens", func() error { // the server may not know yet that the last reader has gone
			err := s.Open(t.Context(), connectors.SourceContext{
				TaskContext: connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + addr, Queue: name}, Logger: slog.New(slog.DiscardHandler)},
				Offset:      func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
			})
			if err != nil && !connectors.IsRetriable(err) {
				t.Fatal(err)
			}
			return err
		})
		var got []string
		for tags := int64(0); tags < 3; {
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range b.Records {
				text := string(r.Value.([]byte))
				if h := r.Headers[len(r.Headers)-1]; h.Key == "rabbitmq.redelivered" {
					text += " again"
				}
				got = append(got, text)
			}
			stored, tags = b.Offset.Position, b.Offset.Position["tag"].(int64)
			if ack {
				if err := s.Committed(t.Context(), b.Offset); err != nil {
					t.Fatal(err)
				}
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("read %q, want %q", got, want)
		}
	}
	read(false, "0, 1, 2")
	read(true, "1 again")
	testkit.Eventually(t, 20*time.Second, "the queue is empty", func() error {
		q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		if err == nil && q.Messages+q.Consumers > 0 {
			err = fmt.Errorf("%+v", q)
		}
		return err
	})
}

// I2: who passes over ids that he had, as rabbitmq-source does after a crash, loses no message by that: records of one place, from two connectors or out of a topic that was
// made anew, have ids of their own.
func TestSamePlace(t *testing.T) {
	ch, addr, name := channel(t, "classic")
	send := func(connector string, r record.Record) {
		t.Helper()
		s := &sink{}
		defer s.Close()
		tc := connectors.TaskContext{Connector: connector, Config: map[string]string{queue.URL: "amqp://" + addr, RoutingKey: name}}
		if err := errors.Join(s.Open(t.Context(), tc), s.Put(t.Context(), []record.Record{r}), s.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	var stored map[string]any
	open := func() *source {
		t.Helper()
		s := &source{}
		testkit.Eventually(t, 20*time.Second, "the task opens", func() error {
			return s.Open(t.Context(), connectors.SourceContext{
				TaskContext: connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + addr, Queue: name}, Logger: slog.New(slog.DiscardHandler)},
				Offset:      func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
			})
		})
		return s
	}
	r := record.Record{Topic: strings.Repeat("t", 249), Offset: 12345678, TimestampMS: 1000, Value: "0"}
	send("one", r)
	s := open()
	b, err := s.Poll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	stored = b.Offset.Position // its record is durable, and the task dies before it reads the others
	send("one", r)
	send("two", r)
	r.TimestampMS, r.Value = 2000, "1"
	send("one", r)
	testkit.Eventually(t, 20*time.Second, "they are under way", func() error {
		q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		if err == nil && q.Messages > 0 {
			err = fmt.Errorf("%+v", q)
		}
		return err
	})
	_ = s.Close()
	s = open()
	defer s.Close()
	var got []string
	for tag := int64(0); tag < 4; {
		if b, err = s.Poll(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, r := range b.Records {
			got = append(got, string(r.Value.([]byte)))
		}
		tag = b.Offset.Position["tag"].(int64)
	}
	if strings.Join(got, ",") != "0,1" {
		t.Errorf("after a crash come %q", got)
	}
}

// small is a stream that keeps two or three segments of about ten messages each. A message says its own number.
type small struct {
	t          *testing.T
	ch         *amqp.Channel
	addr, name string
	sent       int
}

func newSmall(t *testing.T) *small {
	ch, addr, name := channel(t, "classic") // removed at the end
	s := &small{t: t, ch: ch, addr: addr, name: name}
	s.anew()
	return s
}

func (s *small) anew() {
	s.t.Helper()
	_, err := s.ch.QueueDelete(s.name, false, false, false)
	if err == nil {
		_, err = s.ch.QueueDeclare(s.name, true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": 20000, "x-stream-max-segment-size-bytes": 10000})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.sent = 0
}

func (s *small) publish(n int) {
	s.t.Helper()
	for range n {
		c, err := s.ch.PublishWithDeferredConfirmWithContext(s.t.Context(), "", s.name, false, false, amqp.Publishing{MessageId: strconv.Itoa(s.sent), Body: make([]byte, 1000)})
		if err == nil {
			_, err = c.WaitContext(s.t.Context())
		}
		if err != nil {
			s.t.Fatal(err)
		}
		s.sent++
	}
}

// outlive publishes until the stream has forgotten a place, and what is within ten of it. It returns the place of the first message that is left.
func (s *small) outlive(place int64) (first int64) {
	s.t.Helper()
	task, err := s.open(nil, "fail")
	if err != nil {
		s.t.Fatal(err)
	}
	defer task.Close()
	testkit.Eventually(s.t, time.Minute, "old messages are deleted", func() error {
		s.publish(10)
		if first, err = task.find(0); err == nil && first <= place+10 {
			err = fmt.Errorf("%d is the first", first)
		}
		return err
	})
	return first
}

func (s *small) open(stored map[string]any, policy string) (*source, error) {
	task := &source{silence: 2 * time.Second}
	err := task.Open(s.t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + s.addr, Queue: s.name, Stream: "true", KeyFrom: "message-id", Prefetch: "3", queue.Gap: policy}, Logger: slog.New(slog.DiscardHandler)},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
	})
	if err != nil {
		_ = task.Close()
	}
	return task, err
}

// read takes messages until the last one that was sent, which must follow each other. It returns the first of them and the offset behind each.
func (s *small) read(task *source) (first int, offsets []map[string]any, err error) {
	s.t.Helper()
	first = -1
	for next := -1; next < s.sent; {
		b, err := task.Poll(s.t.Context())
		if err != nil {
			return first, offsets, err
		}
		for _, r := range b.Records {
			n, err := strconv.Atoi(string(r.Key.([]byte)))
			if err != nil || next >= 0 && n != next {
				s.t.Fatalf("message %d came where %d was to come (%v)", n, next, err)
			}
			if next = n + 1; first < 0 {
				first = n
			}
		}
		offsets = append(offsets, b.Offset.Position)
	}
	return first, offsets, nil
}

func gap(t *testing.T, err error, says string) {
	t.Helper()
	if err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), "gap.policy=continue") {
		t.Fatalf("%v; want an error that does not pass and says %q", err, says)
	}
}

// I5: messages of a stream that were deleted unread stop the task, before it begins and while it reads. Numbers that belong to no message do not.
func TestDeletedFromStream(t *testing.T) {
	t.Parallel()
	s := newSmall(t)
	s.publish(5)
	task, err := s.open(nil, "fail")
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	_, offsets, err := s.read(task)
	if err != nil {
		t.Fatal(err)
	}
	first := s.outlive(5)
	if _, _, err = s.read(task); err == nil { // what was under way still comes
		t.Fatal("the reader was moved on, and says nothing")
	}
	gap(t, err, "before Millrace had read them")
	_, err = s.open(offsets[len(offsets)-1], "fail")
	gap(t, err, "messages 5 to "+strconv.FormatInt(first-1, 10))
	_, err = s.open(map[string]any{"next": first - 2}, "fail")
	gap(t, err, "the server deleted messages")
	for _, x := range []struct {
		next   int64
		policy string
	}{{5, "continue"}, {first - 1, "fail"}} { // the server has written first-1 itself
		task, err := s.open(map[string]any{"next": x.next}, x.policy)
		if err != nil {
			t.Fatal(err)
		}
		if _, offsets, err = s.read(task); err != nil || offsets[0]["next"].(int64) > first+3 {
			t.Fatalf("from %d on: %v, %v", x.next, offsets, err)
		}
		_ = task.Close()
	}
	for _, o := range offsets {
		task, err := s.open(o, "fail")
		if err != nil {
			t.Fatalf("after %v: %v", o, err)
		}
		_ = task.Close()
	}
}

// I5: a stream that was made anew and is shorter than what was read of the old one is not waited for until it is as long.
func TestStreamMadeAnew(t *testing.T) {
	t.Parallel()
	s := newSmall(t)
	stored := map[string]any{"next": int64(5)}
	if _, err := s.open(stored, "fail"); !connectors.IsRetriable(err) {
		t.Fatalf("nothing is there: %v", err)
	}
	s.publish(2)
	_, err := s.open(stored, "fail")
	gap(t, err, "created again")
	task, err := s.open(stored, "continue")
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	if first, _, err := s.read(task); first != 0 || err != nil {
		t.Errorf("it goes on with %d: %v", first, err)
	}
}

// What messages carry in practice: headers of all types, lists and tables in them, and times that
// were written in milliseconds, which Kafka would refuse as of the year 55000.
func TestOddMessages(t *testing.T) {
	t.Parallel()
	ch, addr, name := channel(t, "classic")
	now := time.Now().Truncate(time.Second)
	for _, m := range []amqp.Publishing{
		{Timestamp: now, Headers: amqp.Table{
			"x-death": []any{amqp.Table{"count": int64(2), "queue": "q"}}, "void": nil, "yes": true,
		}},
		{Timestamp: time.Unix(now.UnixMilli(), 0)},
		{Timestamp: now.Add(48 * time.Hour)},
	} {
		if err := ch.PublishWithContext(t.Context(), "", name, false, false, m); err != nil {
			t.Fatal(err)
		}
	}
	s := reopen(t, map[string]string{queue.URL: "amqp://" + addr, Queue: name})
	defer s.Close()
	ctx, cancel := testkit.Context(t, 20*time.Second)
	defer cancel()
	var got []record.Record
	for len(got) < 3 {
		b, err := s.Poll(ctx)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, b.Records...)
	}
	for i, want := range []int64{now.UnixMilli(), now.UnixMilli(), 0} {
		if got[i].TimestampMS != want {
			t.Errorf("message %d is of %d, want %d", i, got[i].TimestampMS, want)
		}
	}
	var headers []string
	for _, h := range got[0].Headers[:3] {
		headers = append(headers, h.Key+"="+string(h.Value))
	}
	if want := `void= x-death=[{"count":2,"queue":"q"}] yes=true`; strings.Join(headers, " ") != want {
		t.Errorf("headers %q, want %s", headers, want)
	}
}

// A headers exchange matches texts with texts.
func TestHeadersExchange(t *testing.T) {
	t.Parallel()
	ch, addr, name := channel(t, "classic")
	err := ch.ExchangeDeclare(name, "headers", false, true, false, false, nil)
	if err == nil {
		err = ch.QueueBind(name, "", name, false, amqp.Table{"x-match": "all", "region": "eu"})
	}
	if err != nil {
		t.Fatal(err)
	}
	s := &sink{}
	s.begin(t, connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + addr, Exchange: name}})
	r := record.Record{
		Topic:   "t",
		Value:   "1",
		Headers: []record.Header{{Key: "region", Value: []byte("eu")}, {Key: "raw", Value: []byte{0xff}}},
	}
	if err := errors.Join(s.Put(t.Context(), []record.Record{r}), s.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	if m, ok, err := ch.Get(name, true); err != nil || !ok || m.Headers["region"] != "eu" ||
		string(m.Headers["raw"].([]byte)) != "\xff" {
		t.Errorf("%+v, %v, %v", m.Headers, ok, err)
	}
}

func TestUnroutable(t *testing.T) {
	_, addr, name := channel(t, "classic")
	s := &sink{}
	defer s.Close()
	if err := s.Open(t.Context(), connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + addr, RoutingKey: "${key}"}}); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), []record.Record{{Key: name}, {Key: "nowhere", Offset: 1}, {Key: name, Offset: 2}}); err != nil {
		t.Fatal(err)
	}
	if blamed := connectors.Blamed(s.Flush(t.Context())); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Errorf("blamed are %v", blamed)
	}
}
