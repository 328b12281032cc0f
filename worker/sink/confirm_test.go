package sink

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// restorable is a Durable sink whose offset a test sets.
type restorable struct {
	target
	offset int64
	asked  int
}

func (s *restorable) Offsets(
	_ context.Context, of []connectors.TopicPartition,
) (map[connectors.TopicPartition]int64, error) {
	s.asked++
	return map[connectors.TopicPartition]int64{of[0]: s.offset}, nil
}

func TestCheckFindsLostCommitsWhenItIsDue(t *testing.T) {
	d := runner.Deps{Pipeline: "p", Logger: slog.New(slog.DiscardHandler)}
	task, tables := &restorable{offset: 5}, newCatalog(d, nil, store{})
	at := map[kafka.TopicPartition]int64{{Topic: "in"}: 5}
	c := &targetCheck{
		Deps: d, task: task, tables: tables, offsets: newOffsetKeeper(d, task, nil, tables, at, at),
		requested: &atomic.Bool{},
	}
	confirms := func(when string, isStaged bool, asked int, want error) {
		t.Helper()
		if err := c.confirmTarget(t.Context(), isStaged); !errors.Is(err, want) || task.asked != asked {
			t.Errorf("%s: got %v after %d checks, want %v after %d", when, err, task.asked, want, asked)
		}
	}
	confirms("at the start", false, 1, nil)
	task.offset = 3
	confirms("soon after a check", false, 1, nil)
	c.requested.Store(true)
	confirms("in an open transaction", true, 1, nil)
	confirms("on request", false, 2, runner.ErrAgain)
}
