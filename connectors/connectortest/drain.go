package connectortest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func drains(p *connectors.Plugin) bool {
	_, ok := p.NewSource().(connectors.Drainer)
	return ok
}

// pollTime bounds a poll, as the worker's wrapper does.
const pollTime = 200 * time.Millisecond

// testDrain checks that a batch with Drained follows all items that were written before the Drain.
func (s Source) testDrain(t *testing.T) {
	w, f, proxy := s.origin(t)
	task, err := f.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	w.begun()
	for _, round := range []struct {
		items   int
		latency time.Duration
	}{{0, 0}, {300, 0}, {1, 0}, {0, 0}, {2, 3 * pollTime / 4}} { // the last round trip is longer than a poll
		items := round.items
		if proxy != nil {
			proxy.latency.Store(int64(round.latency))
		}
		if items > 0 {
			w.write(t, items, "")
		}
		if !task.(connectors.Drainer).Drain() {
			return
		}
		if err := f.pollUntilDrained(t.Context(), task); err != nil {
			t.Fatal(err)
		}
		if missing, err := w.compare(f.j.all()); missing != "" || err != nil {
			t.Fatalf("after %d more items, the end came too early: %s %v", items, missing, err)
		}
	}
}

func (f *feed) pollUntilDrained(ctx context.Context, task connectors.SourceTask) error {
	for deadline := testkit.Deadline(time.Minute); time.Now().Before(deadline); {
		short, cancel := context.WithTimeout(ctx, pollTime)
		b, err := task.Poll(short)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			continue
		} else if err != nil {
			return err
		}
		if err = f.j.store(f.entry(b)); err == nil && b.Offset.Partition != nil {
			err = task.Committed(ctx, b.Offset)
		}
		if err != nil || b.Drained {
			return err
		}
	}
	return errors.New("no batch has Drained")
}
