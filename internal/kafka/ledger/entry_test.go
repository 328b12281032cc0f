package ledger_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
)

// A reader never takes a part of a connector's entries for all, and does not wait for transactions that hide none.
func TestEntriesBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, x *bench) {
		if err := x.a.EnsureTopic(t.Context(), x.ledger, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
			t.Fatal(err)
		}
		count := func(connector string, limit time.Duration) (int, error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			n := 0
			err := ledger.Entries(ctx, x.c, x.a, x.ledger, connector, func(*ledger.Entry) error { n++; return nil })
			return n, err
		}
		early, late, open := x.writer("early", 1), x.writer("late", 1), x.writer("open", 1)
		early.commit(4, true)
		late.commit(4, true)
		open.send(4, true)
		testkit.Eventually(t, 10*time.Second, "the open transaction's entry", func() error {
			latest, err := x.a.ListOffsets(t.Context(), x.ledger, kafka.Latest)
			if n := latest[kafka.TopicPartition{Topic: x.ledger}]; err == nil && n < 5 { // with two commit markers
				err = fmt.Errorf("the ledger ends at %d", n)
			}
			return err
		})
		late.commit(4, true)

		if n, err := count("early", 30*time.Second); n != 1 || err != nil {
			t.Errorf("entries before the open transaction: %d, %v", n, err)
		}
		if n, err := count("late", time.Second); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("one of two entries is hidden, but the reader does not wait: %d, %v", n, err)
		}
		if err := open.p.Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n, err := count("late", 30*time.Second); n != 2 || err != nil {
			t.Errorf("after the transaction: %d entries, %v", n, err)
		}
	})
}
