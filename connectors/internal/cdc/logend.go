package cdc

import (
	"context"
	"sync/atomic"
	"time"
)

// logEndAge is a little more than the time between two calls of a quiet source's Backlog.
const logEndAge = 7 * time.Second

// LogEnd shares a recent end of the server's log between a source's probes and its Backlog. It is
// too old for a barrier. It is safe for concurrent use.
type LogEnd[P any] struct{ last atomic.Pointer[timedEnd[P]] }

type timedEnd[P any] struct {
	end  P
	read time.Time
}

// Note stores an end that the server has just reported.
func (l *LogEnd[P]) Note(end P) { l.last.Store(&timedEnd[P]{end, time.Now()}) }

// Get returns a recent end, or else calls read.
func (l *LogEnd[P]) Get(ctx context.Context, read func(context.Context) (P, error)) (P, error) {
	if last := l.last.Load(); last != nil && time.Since(last.read) < logEndAge {
		return last.end, nil
	}
	end, err := read(ctx)
	if err == nil {
		l.Note(end)
	}
	return end, err
}
