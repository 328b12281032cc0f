package rabbitqueue

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// reopen opens a task on a queue whose last reader the server may still know.
func reopen(t *testing.T, config map[string]string) *source {
	t.Helper()
	var s *source
	testkit.Eventually(t, 20*time.Second, "the task opens", func() error {
		s = &source{}
		err := s.Open(t.Context(), connectors.SourceContext{
			TaskContext: connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)},
			Offset:      func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
		})
		if err != nil {
			_ = s.Close()
		}
		return err
	})
	return s
}

// I2: a quorum queue deletes what comes back too often. A task that keeps failing stops before, and tries again when somebody starts it. One that was only restarted goes on.
func TestDeliveryLimit(t *testing.T) {
	t.Parallel()
	const stops = "x-delivery-limit"
	for limit, tries := range map[int][]string{2: {"", stops, ""}, 3: {"", "", stops, ""}, 5: {"", "", "", "", stops, ""}} {
		t.Run(strconv.Itoa(limit), func(t *testing.T) {
			t.Parallel()
			ch, addr, name := channel(t, "classic") // removed at the end
			_, err := ch.QueueDelete(name, false, false, false)
			if err == nil {
				_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": limit})
			}
			if err == nil {
				err = ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{Body: []byte("1")})
			}
			if err != nil {
				t.Fatal(err)
			}
			for try, says := range tries {
				s := reopen(t, map[string]string{queue.URL: "amqp://" + addr, Queue: name, Limit: strconv.Itoa(limit)})
				ctx, cancel := testkit.Context(t, time.Minute)
				b, err := s.Poll(ctx)
				cancel()
				_ = s.Close()
				if says == "" && (err != nil || len(b.Records) != 1) || says != "" && (err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), says)) {
					t.Fatalf("try %d: %v, %v; want %q", try, b, err, says)
				}
			}
		})
	}
}

// A classic queue has no such limit, and hands on the count that a message came with, as from another queue.
func TestCountOfProducer(t *testing.T) {
	t.Parallel()
	ch, addr, name := channel(t, "classic")
	if err := ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{Headers: amqp.Table{"x-delivery-count": int64(19)}, Body: []byte("1")}); err != nil {
		t.Fatal(err)
	}
	s := reopen(t, map[string]string{queue.URL: "amqp://" + addr, Queue: name, Limit: "20"})
	defer s.Close()
	if b, err := s.Poll(t.Context()); err != nil || len(b.Records) != 1 {
		t.Errorf("%v, %v", b, err)
	}
}

// Without the key, only servers that have a limit by themselves are taken to have one.
func TestNoDeliveryLimit(t *testing.T) {
	t.Parallel()
	_, addr, name := channel(t, "quorum")
	s := reopen(t, map[string]string{queue.URL: "amqp://" + addr, Queue: name})
	defer s.Close()
	if major := s.link.major(); major < 3 || (s.limit == 0) != (major < 4) {
		t.Errorf("RabbitMQ %d: the limit is %d", major, s.limit)
	}
}

// tap leads to a server, and keeps what is sent there.
func tap(t *testing.T, to string) (addr string, sent func() []byte) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex // guards: all
	var all bytes.Buffer
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				_ = in.Close()
				continue
			}
			running.Go(func() { _, _ = io.Copy(in, out); _ = in.Close() })
			running.Go(func() {
				defer out.Close()
				b := make([]byte, 1<<16)
				for {
					n, err := in.Read(b)
					mu.Lock()
					all.Write(b[:n])
					mu.Unlock()
					if _, failed := out.Write(b[:n]); err != nil || failed != nil {
						return
					}
				}
			})
		}
	})
	return l.Addr().String(), func() []byte {
		mu.Lock()
		defer mu.Unlock()
		return bytes.Clone(all.Bytes())
	}
}

// What a task has when it ends is given back by basic.nack, of all: a quorum queue of RabbitMQ 4.3 counts what the end of a channel gives back as failed. This server counts both.
func TestGivesBack(t *testing.T) {
	t.Parallel()
	ch, addr, name := channel(t, "quorum")
	for _, text := range []string{"1", "2", "3"} {
		if err := ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{Body: []byte(text)}); err != nil {
			t.Fatal(err)
		}
	}
	through, sent := tap(t, addr)
	for range 3 {
		s := reopen(t, map[string]string{queue.URL: "amqp://" + through, Queue: name})
		var got []string
		for len(got) < 3 {
			b, err := s.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range b.Records {
				got = append(got, string(r.Value.([]byte)))
			}
		}
		_ = s.Close()
		if strings.Join(got, "") != "123" {
			t.Errorf("read %q", got)
		}
	}
	if n := bytes.Count(sent(), []byte("\x00\x3c\x00\x78\x00\x00\x00\x00\x00\x00\x00\x00\x03")); n != 3 {
		t.Errorf("all was given back %d times, want 3", n)
	}
}

func (s *sink) begin(t *testing.T, tc connectors.TaskContext) {
	t.Helper()
	t.Cleanup(func() { _ = s.Close() })
	if err := s.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
}

func (s *sink) one(ctx context.Context) error {
	return errors.Join(s.Put(ctx, []record.Record{{Topic: "t", Value: "1"}}), s.Flush(ctx))
}

// A server with a memory alarm reads nothing of what is sent, and answers nothing.
func TestSilentServer(t *testing.T) {
	t.Parallel()
	_, addr, name := channel(t, "classic")
	p := connectortest.NewProxy(t, addr)
	moved := 0
	s := &sink{patience: 100 * time.Millisecond}
	s.begin(t, connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + p.Addr(), RoutingKey: name}, Moved: func() { moved++ }})
	p.Stall()
	if err := s.one(t.Context()); !connectors.IsRetriable(err) || !strings.Contains(err.Error(), "memory or disk alarm") || moved > 0 {
		t.Fatalf("%v, moved %d times", err, moved)
	}
	p.Resume()
	s.patience = time.Minute
	if err := s.one(t.Context()); err != nil || moved != 1 {
		t.Errorf("when it answers again: %v, moved %d times", err, moved)
	}
}

// Why the server has closed the channel is told, and is not tried again for ever.
func TestExchangeDeleted(t *testing.T) {
	t.Parallel()
	ch, addr, name := channel(t, "classic")
	if err := ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	s := &sink{}
	s.begin(t, connectors.TaskContext{Config: map[string]string{queue.URL: "amqp://" + addr, Exchange: name}})
	if err := ch.ExchangeDelete(name, false, false); err != nil {
		t.Fatal(err)
	}
	if err := s.one(t.Context()); err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), "no exchange") {
		t.Errorf("%v", err)
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	for reason, passes := range map[string]bool{
		"PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 1800000 ms": true,
		"PRECONDITION_FAILED - unknown delivery tag 7":                                                          false,
	} {
		if err := explain(&amqp.Error{Code: amqp.PreconditionFailed, Reason: reason}); connectors.IsRetriable(err) != passes {
			t.Errorf("%v: passes is %v", err, !passes)
		}
	}
}
