package kafka_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A record of slowRecord bytes takes 18 s on a slowLink, which is longer than a broker may be silent.
const (
	slowRecord = 900 << 10
	slowPiece  = 5 << 10
	slowPause  = 100 * time.Millisecond
)

// slowLink carries 50 KiB a second in each direction.
type slowLink struct{ net.Conn }

func (c slowLink) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), slowPiece)])
	time.Sleep(slowPause * time.Duration(n) / slowPiece)
	return n, err
}

func (c slowLink) Write(b []byte) (int, error) {
	written, began := 0, time.Now()
	for piece := range slices.Chunk(b, slowPiece) {
		n, err := c.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
		// Paced from the start, so that the delays of a busy machine do not add up.
		time.Sleep(slowPause*time.Duration(written)/slowPiece - time.Since(began))
	}
	return written, nil
}

// brokenLink loses what follows the first part of a large answer, and stays open.
type brokenLink struct {
	net.Conn
	carried int
}

func (c *brokenLink) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b[:min(len(b), slowPiece)])
		if c.carried += n; c.carried < slowRecord/2 {
			return n, err
		}
		if err != nil {
			return 0, err
		}
	}
}

// through returns the config with connections that pass a link.
func through(c kafka.Config, link func(net.Conn) net.Conn) kafka.Config {
	c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return link(conn), err
	}
	return c
}

func sendLarge(ctx context.Context, c kafka.Config, topic string) error {
	p, err := kafka.NewProducer(ctx, c, "", kafka.ProducerOptions{Compression: "none"})
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Send(ctx, []kafka.Message{{Topic: topic, Value: make([]byte, slowRecord)}}); err != nil {
		return err
	}
	return p.Commit(ctx)
}

func pollFirst(ctx context.Context, c kafka.Config, topic string) ([]kafka.Fetched, error) {
	k, err := kafka.NewConsumer(ctx, c, kafka.ConsumerOptions{})
	if err != nil {
		return nil, err
	}
	defer k.Close()
	k.Assign(map[kafka.TopicPartition]int64{{Topic: topic}: 0})
	return k.Poll(ctx)
}

// A request fails when its bytes stop, not when they take long (librdkafka 3578, Materialize 6686). Otherwise each
// attempt on a slow link would end at the same place.
func TestSlowLink(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		ctx, cancel := testkit.Context(t, 3*time.Minute)
		defer cancel()
		name, a := topic(t, c, 1)
		if err := sendLarge(ctx, c, name); err != nil {
			t.Fatal(err)
		}
		slow := through(c, func(conn net.Conn) net.Conn { return slowLink{conn} })
		broken := through(c, func(conn net.Conn) net.Conn { return &brokenLink{Conn: conn} })
		other, _ := topic(t, c, 1)

		var waits sync.WaitGroup
		waits.Go(func() {
			if got, err := pollFirst(ctx, slow, name); err != nil || len(got) != 1 || len(got[0].Value) != slowRecord {
				t.Errorf("a fetch on a slow link: %d records, %v", len(got), err)
			}
		})
		waits.Go(func() {
			if err := sendLarge(ctx, slow, other); err != nil {
				t.Errorf("a write on a slow link: %v", err)
			}
		})
		waits.Go(func() {
			if _, err := pollFirst(ctx, broken, name); !errors.Is(err, kafka.ErrUnavailable) || ctx.Err() != nil {
				t.Errorf("a fetch on a link that breaks: %v, want that Kafka is not available", err)
			}
		})
		waits.Wait()
		if got := readAll(t, c, a, other); len(got) != 1 {
			t.Errorf("the slow write left %d records, want 1", len(got))
		}
	})
}
