package source

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/worker/runner"
)

type asked struct {
	connectors.SourceTask
	more, deaf atomic.Bool
}

func (a *asked) Backlog(ctx context.Context) (bool, error) {
	if a.deaf.Load() { // as a server that was stopped: it takes connections and says nothing
		<-ctx.Done()
		return false, fmt.Errorf("where does the log end: %w", ctx.Err())
	}
	return a.more.Load(), nil
}

// A source that has nothing to give is not behind, however old its last record is: nobody is to be woken for a table that does not change.
func TestQuietIsNotBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := &asked{}
		l := &loop{Deps: runner.Deps{Gate: &runner.Gate{}, Progress: runner.NewProgress()}, task: task}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		l.Progress.Newest(time.Now().Add(-time.Hour).UnixMilli())
		go func() { _ = l.watchBacklog(ctx) }()
		behind := func(after time.Duration, want bool, what string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if ms := l.Progress.Message().LagMs; (ms > 0) != want {
				t.Errorf("%s: %v behind", what, time.Duration(ms)*time.Millisecond)
			}
		}
		behind(time.Second, true, "it has just begun")
		behind(backlogFirst, false, "it gives nothing")
		l.polls.Add(1)
		behind(backlogLast, false, "it reads on, and nothing is for us")
		task.more.Store(true)
		behind(backlogLast, true, "it does not move, and there is more")
		task.more.Store(false)
		behind(backlogLast, false, "it gives nothing again")
		task.deaf.Store(true)
		behind(backlogLast+runner.PollSlice, true, "it does not answer")
		for quiet := range 20 { // the server hangs at a different moment between two checks
			task.deaf.Store(false)
			behind(time.Duration(60+quiet)*time.Second, false, "it is quiet for a long time")
			task.deaf.Store(true)
			behind(5*time.Second+runner.PollSlice, true, "it stops answering after that")
		}
	})
}
