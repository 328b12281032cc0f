package pipe

import (
	"regexp"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// cachedLabelsMax bounds the cache of a tableFilter (I8).
const cachedLabelsMax = 20_000

// tableFilter finds the messages that need no call. These neither wait behind a slow
// function, nor start one that has scaled to zero.
type tableFilter struct {
	// tables is nil for all tables.
	tables  *regexp.Regexp
	matches map[string]bool
}

func (f *tableFilter) needsCall(m *kafka.Fetched) bool {
	if tableevent.Is(m) {
		e := eventOf(m)
		if e != nil && e.Rename != nil { // it must follow the calls under the table's old name
			return true
		}
		if e == nil || e.Sample == nil {
			return false
		}
	}
	if f.tables == nil {
		return true
	}
	label, isStream := tableevent.RawLabel(m.Headers)
	if !isStream {
		label = []byte(m.Topic)
	}
	matches, known := f.matches[string(label)]
	if !known {
		if f.matches == nil || len(f.matches) >= cachedLabelsMax {
			f.matches = map[string]bool{}
		}
		matches = f.tables.MatchString(tableevent.Unwrap(*m).Topic)
		f.matches[string(label)] = matches
	}
	return matches
}
