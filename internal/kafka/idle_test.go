package kafka_test

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// closedAfter is after how long without a request the brokers of this test close a connection.
const closedAfter = 500 * time.Millisecond

// sleepy is a connection that its broker closes when it is idle. As with TCP, the next request can be written, and gets no answer.
type sleepy struct {
	net.Conn
	used   atomic.Pointer[time.Time]
	closed atomic.Bool
}

func (c *sleepy) Write(b []byte) (int, error) {
	if used := c.used.Swap(new(time.Now())); used != nil && time.Since(*used) > closedAfter {
		c.closed.Store(true)
	}
	return c.Conn.Write(b)
}

func (c *sleepy) Read(b []byte) (int, error) {
	if c.closed.Load() {
		return 0, io.EOF
	}
	n, err := c.Conn.Read(b)
	c.used.Store(new(time.Now())) // a slow response is no idle time
	return n, err
}

// Brokers close connections that nobody used for 10 minutes. What a producer, a consumer or an admin does next goes well all the same.
func TestIdleConnections(t *testing.T) {
	t.Parallel()
	protocols(t, func(t *testing.T, c kafka.Config) {
		ctx := t.Context()
		name, _ := topic(t, c, 1)
		c = c.IdleAfter(closedAfter / 10)
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return &sleepy{Conn: conn}, err
		}
		a, err := kafka.NewAdmin(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		k, err := kafka.NewConsumer(ctx, c, kafka.ConsumerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		k.Assign(map[kafka.TopicPartition]int64{{Topic: name}: 0})
		group := testkit.UniqueName("idle")
		settings := func() error { _, err := a.TopicSettings(ctx, name); return err }
		cluster := func() error { _, err := a.ClusterID(ctx); return err }
		for id, read := range map[string]func() error{"": settings, testkit.UniqueName("idle"): cluster} {
			p, err := kafka.NewProducer(ctx, c, id, kafka.ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			for round := range 2 {
				time.Sleep(time.Duration(round) * (closedAfter + 100*time.Millisecond))
				if err := read(); err != nil {
					t.Fatalf("read, transactional id %q: %v", id, err)
				}
				if err := p.Send(ctx, messages(name, 0, 1)); err != nil {
					t.Fatalf("send, transactional id %q: %v", id, err)
				}
				if err := p.Commit(ctx); err != nil {
					t.Fatalf("commit, transactional id %q: %v", id, err)
				}
				for n := 0; n < 1; {
					msgs, err := k.Poll(ctx)
					if err != nil {
						t.Fatalf("poll: %v", err)
					}
					n += len(msgs)
				}
				if err := a.CommitGroupOffsets(ctx, group, map[kafka.TopicPartition]int64{{Topic: name}: 1}); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}
