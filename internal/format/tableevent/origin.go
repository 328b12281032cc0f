package tableevent

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

const (
	// ReloadHeader marks, beside SnapshotHeader, the rows of a table that was loaded before.
	ReloadHeader = "millrace.reload"
	// OriginHeader has the origin of the result of a join or sum, unless that is the log.
	OriginHeader = "millrace.origin"
	// TransactionHeader has the ID of a change's transaction at the source.
	TransactionHeader = "millrace.transaction"
	// ContextHeader has the JSON object that the application has attached to a change's transaction.
	ContextHeader = "millrace.context"
	// ChangedHeader marks an update that lacks old values. Its value is a JSON list of the columns that
	// may have changed from an unknown value, or * for all columns. The message tells the others.
	ChangedHeader = "millrace.changed"
	// DiffersHeader has a JSON list of the columns in ChangedHeader that have certainly changed.
	DiffersHeader = "millrace.differs"
	// StaleHeader marks a delete that only removes a step's stale result from the copies. Nothing
	// has deleted the row, so targets of events do not get it.
	StaleHeader = "millrace.stale"
	// StaleUnknown is the StaleHeader of a delete that stands for an update whose result is unknown,
	// because the step needed a value that the source has lost. No target applies it.
	StaleUnknown = "unknown"
	// UnsureHeader marks a filter's delete of a row that may never have passed the filter. Its value
	// is a column whose old value would tell.
	UnsureHeader = "millrace.unsure"
)

// The origins of a change.
const (
	OriginLog    = "log"
	OriginLoad   = "load"
	OriginReload = "reload"
)

// KeepsRows reports whether a target of events with these origins gets the rows of tables, and not
// only their changes.
func KeepsRows(origins []string) bool {
	return slices.Contains(origins, OriginLoad) || slices.Contains(origins, OriginReload)
}

// IsNoEvent reports whether a step's delete must not reach a target of events with these origins. A
// receiver that keeps rows needs an unsure delete, or the row would stay there. Any other would take
// it for an event.
func IsNoEvent(headers []kafka.Header, origins []string) bool {
	return Has(headers, StaleHeader) || Has(headers, UnsureHeader) && !KeepsRows(origins)
}

// IsUnknownResult reports whether a step's delete has the mark StaleUnknown.
func IsUnknownResult(headers []kafka.Header) bool {
	mark, _ := Value(headers, StaleHeader)
	return string(mark) == StaleUnknown
}

// OriginOf returns the origin of the row in a message with these headers.
func OriginOf(headers []kafka.Header) string {
	switch derived, isDerived := Value(headers, OriginHeader); {
	case isDerived:
		return string(derived)
	case Has(headers, ReloadHeader):
		return OriginReload
	case Has(headers, SnapshotHeader):
		return OriginLoad
	}
	return OriginLog
}

// Value returns the value of the last header with the key, and whether there is one.
func Value(headers []kafka.Header, key string) ([]byte, bool) {
	for _, h := range slices.Backward(headers) {
		if h.Key == key {
			return h.Value, true
		}
	}
	return nil, false
}

// MarkOf returns who has ordered the change in a message with these headers.
func MarkOf(headers []kafka.Header) guard.Mark {
	if value, isMarked := Value(headers, guard.MarkHeader); isMarked {
		return guard.ParseMark(string(value))
	}
	if Has(headers, TransactionHeader) && OriginOf(headers) == OriginLog {
		return guard.Mark{By: guard.ByLog}
	}
	return guard.Mark{}
}

// MarkEvent says who has ordered a source's event. gap is the ID of the gap that has broken the log, or "".
func MarkEvent(e *connectors.TableEvent, gap string) {
	e.Gap = gap
	e.Ordered = !e.Automatic && !e.Doubted && e.Gap+e.Limited+e.Keeping == ""
}

// MarkOfReload returns the mark for the rows of an event's reload.
func MarkOfReload(e *connectors.TableEvent) guard.Mark {
	if e.Ordered {
		return guard.Mark{By: guard.ByOrderedReload, Wanted: e.Wanted}
	}
	return guard.Mark{Incident: cmp.Or(e.Gap, strings.ReplaceAll(e.Reload, " ", "_")), Wanted: e.Wanted}
}
