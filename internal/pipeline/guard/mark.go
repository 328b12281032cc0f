package guard

import (
	"bytes"
	"slices"
	"strings"
	"time"
)

// MarkHeader is the header with the Mark of a change. A change that has the ID of its transaction
// and no mark comes from an unbroken log.
const MarkHeader = "millrace.order"

// Orderer is the party that has ordered a change of a copy.
type Orderer string

const (
	// ByMillrace is the zero value, so a change without a mark counts as automatic.
	ByMillrace Orderer = ""
	// ByLog marks a change in the source's log. With an incident, that log is broken.
	ByLog Orderer = "log"
	// ByOrderedReload marks the rows of a reload that an unbroken log or the plan of an edit has ordered.
	ByOrderedReload Orderer = "reload"
	// ByUser marks a repair whose losses a user has confirmed.
	ByUser Orderer = "user"
)

// Mark says who has ordered a change.
type Mark struct {
	By Orderer
	// Incident identifies the cause of automatic work. It has no space, and may be empty.
	Incident string
	// Wanted lists, separated by commas, the connectors of the targets of events for which a user
	// has asked for the change. It passes their selection, although it comes from a reload.
	Wanted string
}

// IsWantedBy reports whether Wanted lists a connector.
func (m Mark) IsWantedBy(connector string) bool {
	return m.Wanted != "" && slices.Contains(strings.Split(m.Wanted, ","), connector)
}

// String returns the value of the MarkHeader.
func (m Mark) String() string {
	return strings.TrimRight(string(m.By)+" "+m.Incident+" "+m.Wanted, " ")
}

// ParseMark reads the value of a MarkHeader. An unknown orderer counts as Millrace.
func ParseMark(value string) Mark {
	by, rest, _ := strings.Cut(value, " ")
	incident, wanted, _ := strings.Cut(rest, " ")
	switch Orderer(by) {
	case ByLog, ByOrderedReload, ByUser:
		return Mark{By: Orderer(by), Incident: incident, Wanted: wanted}
	default:
		return Mark{Incident: incident, Wanted: wanted}
	}
}

// SavedKind marks the saved rows of routine events, which share one incident each day.
type SavedKind string

const (
	// UndeliveredRows are those that complete deliveries have lacked.
	UndeliveredRows SavedKind = "deliveries"
	// ReplacedKeptRows are kept rows that the source's log has changed.
	ReplacedKeptRows SavedKind = "kept"
	// KeptPointer marks a note without a table. It tells a later connector which copy has kept
	// rows, because an edit may give that copy another name.
	KeptPointer SavedKind = "pointer"
)

func (k SavedKind) incident(at time.Time) string {
	return string(k) + "-" + at.UTC().Format(time.DateOnly)
}

// DeliveryIncident returns the incident of a day's UndeliveredRows.
func DeliveryIncident(at time.Time) string { return UndeliveredRows.incident(at) }

// KeptIncident returns the incident of a day's ReplacedKeptRows.
func KeptIncident(at time.Time) string { return ReplacedKeptRows.incident(at) }

// KindOf returns the kind of an incident's rows, or "".
func KindOf(incident string) SavedKind {
	prefix, _, _ := strings.Cut(incident, "-")
	if kind := SavedKind(prefix); kind == UndeliveredRows || kind == ReplacedKeptRows {
		return kind
	}
	return ""
}

// NamesIncident reports whether the value of a MarkHeader has an incident.
func NamesIncident(value []byte) bool {
	_, rest, _ := bytes.Cut(value, []byte(" "))
	return len(rest) > 0 && rest[0] != ' '
}

// IsUnbrokenLog reports whether a change may replace a row without saving it.
func (m Mark) IsUnbrokenLog() bool { return m.By == ByLog && m.Incident == "" }
