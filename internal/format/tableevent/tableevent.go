// Package tableevent is the form of table events in a topic: a message without a value, whose header millrace.table
// holds the event as JSON. docs/decisions/0011-table-events.md has the reasons. The package also has the labels and
// commit marks of stream topics (docs/decisions/0012-stream-topic.md).
package tableevent

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// Header is the name of the header that holds the event.
const Header = "millrace.table"

// Event is a table event as it is stored.
type Event struct {
	connectors.TableEvent
	// Sample is an invented row of the table, as the source's transforms and converters write it. It is nil for a
	// dropped table, unless the event Truncates.
	Sample *Sample `json:"sample,omitempty"`
	// Added names the fields of Sample that have the value which older rows got for an added column.
	Added []string `json:"added,omitempty"`
	// Rename is set in the first event after a rename of the table or of columns.
	Rename *Rename `json:"rename,omitempty"`
	// Depleted, at the end of a reload, means that a join or sum has made the rows from a table that
	// has lost many of its own. Later joins and sums then also wait for each sink's confirmation.
	Depleted bool `json:"depleted,omitempty"`
}

// Sample is the message of a row.
type Sample struct {
	Key     []byte         `json:"key"`
	Value   []byte         `json:"value"`
	Headers []SampleHeader `json:"headers,omitempty"`
}

// SampleHeader is a header of a Sample.
type SampleHeader struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

func isHeader(h kafka.Header) bool { return h.Key == Header }

// Is reports whether a message is a table event.
func Is(m *kafka.Fetched) bool { return m.Value == nil && slices.ContainsFunc(m.Headers, isHeader) }

// Encode returns the headers of the event's messages.
func (e *Event) Encode() ([]kafka.Header, error) {
	value, err := json.Marshal(e)
	return []kafka.Header{{Key: Header, Value: value}}, err
}

// Decode reads a message for which Is reports true and IsCommit false.
func Decode(m *kafka.Fetched) (*Event, error) {
	var e Event
	if err := json.Unmarshal(m.Headers[slices.IndexFunc(m.Headers, isHeader)].Value, &e); err != nil {
		return nil, fmt.Errorf("header %s is not a table event: %w", Header, err)
	}
	switch e.Kind {
	case connectors.TableDescribed, connectors.TableReloadBegun, connectors.TableReloadEnded, connectors.TableDropped,
		connectors.StreamSynced, omittedKind:
		return &e, nil
	case connectors.SavedRowsRequest: // only a signal brings it, so no message may
	}
	return nil, fmt.Errorf("the table event has the unknown kind %q: upgrade this node", e.Kind)
}

// Row returns the sample as if it were in the place of the event's message m.
func (s *Sample) Row(m kafka.Fetched) kafka.Fetched {
	m.Key, m.Value, m.Headers = s.Key, s.Value, nil
	for _, h := range s.Headers {
		m.Headers = append(m.Headers, kafka.Header(h))
	}
	return m
}

// Empties reports whether the event stands for the removal of all rows. It is then a change like any other, and belongs
// to a transaction of the source.
func (e *Event) Empties() bool { return e.Kind == connectors.TableReloadBegun && e.Cause != "" }

// RemovesRows reports whether targets of events get a truncation for the event. It then belongs to a
// transaction of the source.
func (e *Event) RemovesRows() bool { return e.Empties() || e.Truncates }

// EndsTruncation reports whether the event follows one for which Empties is true.
func (e *Event) EndsTruncation() bool {
	return e.Kind == connectors.TableReloadEnded && e.Cause == connectors.CauseTruncated
}

// Summary describes a message for which Is reports true, for people: "reload-begun shop.orders".
func Summary(m *kafka.Fetched) string {
	if IsCommit(m) {
		return "commit"
	}
	e, err := Decode(m)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(e.Kind) + " " + e.Name)
}
