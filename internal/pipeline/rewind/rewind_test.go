package rewind

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// textLog has a letter for each offset: deleted (x), a row, a loaded row, a commit mark, or a
// marker of Kafka (.). A record's time is ten times its offset, but a late row (R) has the time 0.
type textLog string

func (l textLog) timeOf(offset int64) int64 {
	if l[offset] == 'R' {
		return 0
	}
	return offset * 10
}

func (l textLog) OffsetAt(_ context.Context, ms int64) (int64, error) {
	for offset := range int64(len(l)) {
		if l[offset] != 'x' && l.timeOf(offset) >= ms {
			return offset, nil
		}
	}
	return -1, nil
}

func (l textLog) Read(_ context.Context, from, to int64, visit func(*kafka.Fetched) bool) error {
	for offset := from; offset < to; offset++ {
		m := kafka.Fetched{Offset: offset, TimestampMS: l.timeOf(offset), Value: []byte("{}")}
		switch l[offset] {
		case 'x':
			return kafka.ErrOutOfRange
		case '.':
			continue
		case 'c':
			m.Value, m.Headers = nil, tableevent.Commit("").Headers
		case 'o':
			m.Value, m.Headers = nil, tableevent.OvertakingCommit("").Headers
		case 'l':
			m.Headers = []kafka.Header{{Key: tableevent.SnapshotHeader}}
		}
		if !visit(&m) {
			break
		}
	}
	return nil
}

func TestStartAndCompleteness(t *testing.T) {
	const now = 100_000
	for name, c := range map[string]struct {
		log                    string
		since, start, complete int64
	}{
		"before the pipeline":    {"rc.rrc.", -5, 0, -5},
		"inside a transaction":   {"rc.rrc.", 40, 3, 40},
		"between transactions":   {"rc.rrc.", 15, 2, 15},
		"rows with coarse times": {"rc.RRc.", 45, 3, 45},
		"an overtaking commit":   {"rcrorc", 40, 2, 40},
		"after the end":          {"rc.", 500, 3, 500},
		"after a load":           {"lllrrc", 40, 3, 40},
		"inside a load":          {"rcllll", 40, 4, 40},
		"a large transaction":    {"rc" + strings.Repeat("r.", 2000) + "c", 39_000, 2, 39_000},
		"aborted records":        {"rcr" + strings.Repeat(".", 2000) + "rc", 20_030, 2, 20_030},
		"trimmed while idle":     {"xx.rc.", 25, 3, 25},
		"trimmed":                {"xx.rc.", 5, 2, 21},
		"a cut transaction":      {"xxrrc.rc", 30, 4, 41},
		"cut at a marker":        {"xx.Rc.rc", 25, 4, 41},
		"empty":                  {"xxx", 5, 3, now},
	} {
		s, err := NewStream(t.Context(), textLog(c.log), int64(strings.Count(c.log, "x")), int64(len(c.log)))
		if err != nil {
			t.Fatal(name, err)
		}
		if got, err := s.StartAt(t.Context(), c.since); err != nil || got != c.start {
			t.Errorf("%s: starts at %d, want %d (%v)", name, got, c.start, err)
		}
		if got, err := s.CompleteSince(t.Context(), c.since, now); err != nil || got != c.complete {
			t.Errorf("%s: complete since %d, want %d (%v)", name, got, c.complete, err)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for _, text := range []string{"48h", "2d", "2026-01-29T13:00:00+01:00", FormatTime(now.UnixMilli() - 172_800_000)} {
		f.Add(text)
		if at, err := ParseTime(text, now); err != nil || now.Sub(at) != 48*time.Hour {
			f.Errorf("%s gives %v, %v", text, at, err)
		}
	}
	for _, text := range []string{"", "d", "-1h", "17", "2026-01-29 12:00", "2027-01-01T00:00:00Z"} {
		if _, err := ParseTime(text, now); err == nil {
			f.Errorf("%q is accepted", text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := ParseTime(text, now); err == nil && at.After(now) {
			t.Errorf("%q gives %v", text, at)
		}
	})
}
