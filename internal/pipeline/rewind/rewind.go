// Package rewind finds the offset of a stream topic at which a replay begins.
//
// Rows have the time of their source, but commit marks and Kafka's own markers have the time of
// writing. So a search by time finds each change that was committed, or has reached Kafka, since
// then.
package rewind

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// window is the number of offsets in the first step of a backward search. Each further step doubles
// it.
const window = 256

// Log reads one stream topic.
type Log interface {
	// OffsetAt returns the first offset with at least a time in Unix ms, or -1.
	OffsetAt(ctx context.Context, ms int64) (int64, error)
	// Read calls visit with the committed messages in a range of offsets, until it returns false.
	Read(ctx context.Context, from, to int64, visit func(*kafka.Fetched) bool) error
}

// Stream is the part of a stream topic that a replay can read.
type Stream struct {
	Log
	// First is not inside a transaction of the source. It is 0 if Kafka has deleted nothing.
	First, End int64
}

// NewStream returns a range of a log, without the rest of a transaction whose start is before it.
func NewStream(ctx context.Context, log Log, first, end int64) (*Stream, error) {
	s := &Stream{Log: log, First: min(first, end), End: end}
	if first == 0 {
		return s, nil
	}
	var row *kafka.Fetched
	commit := end
	err := log.Read(ctx, first, end, func(m *kafka.Fetched) bool {
		if row == nil && opensTransaction(m) {
			row = new(*m)
		}
		if tableevent.IsFinalCommit(m) {
			commit = m.Offset
		}
		return commit == end && (row != nil || tableevent.Is(m)) // a loaded row is in no transaction
	})
	if err != nil || row == nil {
		return s, err
	}
	// An older marker of Kafka before the row was written before the row's transaction.
	at, err := s.offsetAt(ctx, row.TimestampMS)
	if at == first {
		s.First = commit
	}
	return s, err
}

// opensTransaction reports whether a final commit mark follows a message.
func opensTransaction(m *kafka.Fetched) bool {
	if tableevent.IsCommit(m) {
		return !tableevent.IsFinalCommit(m)
	}
	if tableevent.Is(m) {
		_, isOmission := tableevent.OmissionOf(m)
		e, err := tableevent.Decode(m)
		return isOmission || err == nil && e.RemovesRows()
	}
	return !tableevent.Has(m.Headers, tableevent.SnapshotHeader)
}

func (s *Stream) offsetAt(ctx context.Context, ms int64) (int64, error) {
	at, err := s.OffsetAt(ctx, max(ms, 0)) // negative times have special meanings
	if at < 0 {
		at = s.End
	}
	return min(max(at, s.First), s.End), err
}

// CompleteSince returns the earliest time from sinceMS to nowMS after which no record is missing.
// Only an older record proves that.
func (s *Stream) CompleteSince(ctx context.Context, sinceMS, nowMS int64) (int64, error) {
	low, high := sinceMS, nowMS
	for probe := low; low < high && s.First > 0; probe = low + (high-low)/2 {
		at, err := s.offsetAt(ctx, probe)
		switch {
		case err != nil:
			return 0, err
		case at > s.First:
			high = probe
		default:
			low = probe + 1
		}
	}
	return low, nil
}

// StartAt returns the start of the first transaction that ends at a time or later.
func (s *Stream) StartAt(ctx context.Context, ms int64) (int64, error) {
	at, err := s.offsetAt(ctx, ms)
	if err != nil {
		return 0, err
	}
	return s.TransactionStart(ctx, at)
}

// TransactionStart moves an offset inside a transaction back to the transaction's first change.
func (s *Stream) TransactionStart(ctx context.Context, offset int64) (int64, error) {
	start := min(max(offset, s.First), s.End)
	for to, size := start, int64(window); to > s.First; to, size = to-size, size*2 {
		opened, hasCommit, hasMessages := int64(-1), false, false
		err := s.Read(ctx, max(to-size, s.First), to, func(m *kafka.Fetched) bool {
			hasMessages = true
			if tableevent.IsFinalCommit(m) {
				opened, hasCommit = -1, true
			} else if opened < 0 && opensTransaction(m) {
				opened = m.Offset
			}
			return true
		})
		if opened >= 0 {
			start = opened
		}
		isLoad := hasMessages && opened < 0
		if err != nil || hasCommit || isLoad {
			return start, err
		}
	}
	return start, nil
}

// ParseTime reads a time in RFC 3339, or an age such as 90m or 2d. The result is not after now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	at, err := time.Parse(time.RFC3339, text)
	if age, bad := time.ParseDuration(text); bad == nil {
		at, err = now.Add(-age), nil
	}
	if number, ok := strings.CutSuffix(text, "d"); ok {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		at = now.Add(-time.Duration(days) * 24 * time.Hour)
	}
	switch {
	case err != nil:
		return at, fmt.Errorf("%q is neither a time with its zone, such as 2026-01-31T12:00:00Z, nor an age such as 2h", text)
	case at.After(now):
		return at, fmt.Errorf("%q is in the future; it is now %s", text, FormatTime(now.UnixMilli()))
	}
	return at, nil
}

// FormatTime returns a time in Unix ms as ParseTime reads it.
func FormatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
