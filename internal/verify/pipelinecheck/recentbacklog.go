package pipelinecheck

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	// backlogTime is the time after which the rest of a backlog is left to the sweep.
	backlogTime = 10 * time.Minute
	// A round takes backlogShare times as many keys from the backlogs as from the newest changes.
	backlogShare = 2
)

// backlog has the offsets of a table's changes that were too many for one round. The following rounds
// check them beside the newest changes. The zero value is empty.
type backlog struct {
	From  int64     `json:"from"`
	To    int64     `json:"to"`
	Since time.Time `json:"since"`
	// Presumed means that no read has reached these offsets, so the table may have no change there.
	Presumed bool `json:"presumed,omitempty"`
}

func (b backlog) exists() bool { return b.From < b.To }

// union returns a backlog that covers both.
func (b backlog) union(other backlog) backlog {
	switch {
	case !other.exists():
		return b
	case !b.exists():
		return other
	case other.Since.Before(b.Since):
		b.Since = other.Since
	}
	b.From, b.To = min(b.From, other.From), max(b.To, other.To)
	b.Presumed = b.Presumed && other.Presumed
	return b
}

// storedBacklog returns a copy's backlog from earlier rounds. A presumed one expires without a note,
// because a change in it would have caused a check by then.
func (r *recentReader) storedBacklog(key string) backlog {
	b := r.position.Backlogs[key]
	if b.Presumed && r.now.Sub(b.Since) > backlogTime {
		return backlog{}
	}
	return b
}

// readBacklogs takes the oldest keys out of the tables' backlogs.
func (r *recentReader) readBacklogs(ctx context.Context, now time.Time) error {
	var all backlog
	for _, t := range r.tables {
		if t.backlog.Presumed && t.count >= t.counted { // nothing suggests a change in its trimmed part
			t.backlog.From = max(t.backlog.From, r.first)
		}
		t.backlog.Presumed = false // the table has changed
		switch b := &t.backlog; {
		case !b.exists():
		case now.Sub(b.Since) > backlogTime:
			*b, t.lacks = backlog{}, reasonTooMany
		case b.From < r.first || b.To > r.end:
			b.From, b.To, t.lacks = max(b.From, r.first), min(b.To, r.end), reasonTrimmed
		}
		all = all.union(t.backlog)
	}
	next, keys, bytes := all.To, int64(0), 0
	err := r.scan(ctx, all.From, all.To, func(m kafka.Fetched) error {
		if keys >= backlogShare*r.keysMax || bytes > topicBytesMax {
			next = m.Offset
			return errReadEnough
		}
		bytes += len(m.Value) + messageOverhead
		if t := r.tables[changedTable(&m)]; t != nil && m.Offset >= t.backlog.From && m.Offset < t.backlog.To {
			keys += r.takeRows(t, m)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errReadEnough) {
		return err
	}
	for _, t := range r.tables {
		t.backlog.From = max(t.backlog.From, next)
	}
	return nil
}

// findLoadEnd returns the offset after the rows of the first load, or 0 if it finds none. It
// samples the topic from its end, so its cost does not depend on the size of the load.
func (r *recentReader) findLoadEnd(ctx context.Context) (int64, error) {
	// No load follows high. The load reaches at least up to low, if it was found.
	low, high, isFound := r.first, r.end, false
	for step := int64(1); low < high; step *= 2 {
		at := max(high-step, low)
		if isFound {
			at = (low + high) / 2
		}
		err := r.scan(ctx, at, min(at+windowFirst, high), func(m kafka.Fetched) error {
			if tableevent.OriginOf(m.Headers) != tableevent.OriginLoad {
				return nil
			}
			low, isFound = m.Offset+1, true
			return errReadEnough
		})
		if err == nil {
			high = at
		} else if !errors.Is(err, errReadEnough) {
			return 0, err
		}
	}
	if !isFound {
		return 0, nil
	}
	return low, nil
}
