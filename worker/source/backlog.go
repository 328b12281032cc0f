package source

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/runner"
)

// How soon a source that gives nothing is asked why: the longer it is quiet, the more seldom, since most are just that.
const (
	backlogFirst = 2 * time.Second
	backlogLast  = 5 * time.Second
)

// watchBacklog asks a source that gives nothing whether there is something, so that status tells a quiet source from
// one that is stuck. One that does not answer is stuck; one that refuses to is taken to be quiet.
func (l *loop) watchBacklog(ctx context.Context) error {
	source, _ := l.task.(connectors.Backlogger)
	l.Progress.LogBacklog(0)
	seen, gave, wait := l.polls.Load(), l.gave.Load(), backlogFirst
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-backoff.Tick(wait):
		}
		polls, gives, more := l.polls.Load(), l.gave.Load(), false
		switch {
		case gives != gave || l.Gate.Paused() || l.calling.Load():
			wait = backlogFirst
		case polls != seen: // it reads on, and nothing there is for us
			l.Progress.Quiet(true)
			wait = backlogFirst
		default:
			asked := time.Now()
			m, err := l.backlog(ctx, source)
			still := l.polls.Load() == seen
			if more = still && (m || silent(err)); more && err != nil {
				l.Live.Silent(asked)
			}
			if still { // a heartbeat during the question is no sign of a backlog
				l.Progress.Quiet(!m && err == nil)
			}
			if wait = min(2*wait, backlogLast); more {
				wait = backlogFirst
			}
		}
		l.measureLog(ctx)
		seen, gave = polls, gives
		l.Live.Backlog(more)
	}
}

// logBacklogger is a source that can measure the unread part of its log.
type logBacklogger interface {
	// LogBacklog returns the bytes between a stored offset and the end of the server's log.
	LogBacklog(ctx context.Context, offset connectors.Offset) (int64, error)
}

// measureLog reports the unread log of a source that lags, from which the status estimates the time to
// catch up. The lag itself would not do: it grows until the source has read all of a burst.
func (l *loop) measureLog(ctx context.Context) {
	var bytes int64
	source, canMeasure := l.task.(logBacklogger)
	if offset := l.lastOffset.Load(); canMeasure && l.Progress.IsBehind() && offset != nil {
		ctx, cancel := context.WithTimeout(ctx, backlogFirst)
		defer cancel()
		measured, err := source.LogBacklog(ctx, *offset)
		if err != nil { // the last figure stays
			return
		}
		bytes = measured
	}
	l.Progress.LogBacklog(bytes)
}

// silent reports whether the source did not answer at all: its disk hangs, it was stopped, or the network loses what
// is sent to it.
func silent(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}

func (l *loop) backlog(ctx context.Context, s connectors.Backlogger) (bool, error) {
	if s == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, runner.PollSlice)
	defer cancel()
	return s.Backlog(ctx)
}
