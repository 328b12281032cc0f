package cdc

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A goroutine may wait with the context of Outlive, as MySQL's look-up of a table does. It must not delay the error
// of another one.
func TestFailureEndsAllWaits(t *testing.T) {
	t.Parallel()
	var task Task
	run, lost := task.Outlive(t.Context()), errors.New("the connection is lost")
	defer task.Close()
	task.Start(run, nil,
		func(context.Context) error { <-run.Done(); return run.Err() },
		func(context.Context) error { return lost },
	)
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	if _, err := task.Poll(ctx); !errors.Is(err, lost) {
		t.Errorf("got %v, want %v", err, lost)
	}
}
