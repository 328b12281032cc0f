package tableevent

import (
	"bytes"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/kafka"
)

const (
	// StreamHeader is the header that every message of a stream topic has. Its value is a Label.
	StreamHeader = "millrace.stream"
	// FormerStreamHeader replaces StreamHeader in a dead letter, because the queue is no stream topic.
	FormerStreamHeader = "millrace.stream.former"
	// SnapshotHeader marks the rows of a snapshot. Its value is "true".
	SnapshotHeader = "snapshot"
	// SampleMark is the header that tells a function that a row is invented. Its value is "true",
	// or SampleOfLoad or SampleOfNarrowLoad if the event ends a load for all or some sinks, or
	// SampleOfTruncation.
	SampleMark         = "millrace.sample"
	SampleOfLoad       = "load"
	SampleOfNarrowLoad = "narrow-load"
	SampleOfTruncation = "truncation"
)

// commitEvent is the event that follows the last record of one or more source transactions.
const commitEvent = `{"kind":"commit"}`

// Label names the table of a message in a stream topic. It is empty for messages without a table.
type Label struct {
	// Topic is the table's own topic, after routers.
	Topic string
	// Table is the name at the source, as schema.name.
	Table string
}

// Header returns the label as it is stored. A NUL byte separates its parts, because no name can contain one.
func (l Label) Header() kafka.Header {
	return kafka.Header{Key: StreamHeader, Value: []byte(l.Topic + "\x00" + l.Table)}
}

// ParseLabel reads the value of a StreamHeader.
func ParseLabel(value []byte) Label {
	topic, table, _ := strings.Cut(string(value), "\x00")
	return Label{Topic: topic, Table: table}
}

// RawLabel returns the value of the StreamHeader, and whether there is one.
func RawLabel(headers []kafka.Header) ([]byte, bool) { return Value(headers, StreamHeader) }

// StreamOf returns a message's label, and whether it belongs to a stream.
func StreamOf(m *kafka.Fetched) (Label, bool) {
	raw, ok := RawLabel(m.Headers)
	return ParseLabel(raw), ok
}

// Unwrap returns a message of a stream as it would be in its table's own topic. It returns other messages unchanged.
func Unwrap(m kafka.Fetched) kafka.Fetched {
	if label, _ := StreamOf(&m); label.Topic != "" {
		m.Topic, m.Headers, m.Unwrapped = label.Topic, Without(m.Headers, StreamHeader), true
	}
	return m
}

// Without returns the headers that have another key. It does not change its argument, but may share memory with it.
func Without(headers []kafka.Header, key string) []kafka.Header {
	named := func(h kafka.Header) bool { return h.Key == key }
	switch at := slices.IndexFunc(headers, named); at {
	case -1:
		return slices.Clip(headers)
	case len(headers) - 1:
		return headers[:at:at]
	}
	return slices.DeleteFunc(slices.Clone(headers), named)
}

// RenameHeader changes the key of headers in place.
func RenameHeader(headers []kafka.Header, from, to string) {
	for i := range headers {
		if headers[i].Key == from {
			headers[i].Key = to
		}
	}
}

// Has reports whether a header has the key.
func Has(headers []kafka.Header, key string) bool {
	return slices.ContainsFunc(headers, func(h kafka.Header) bool { return h.Key == key })
}

var commitHeaders = []kafka.Header{{Key: Header, Value: []byte(commitEvent)}, Label{}.Header()}

// Commit returns the message that ends source transactions in a stream topic. Is reports true for it.
func Commit(stream string) kafka.Message { return kafka.Message{Topic: stream, Headers: commitHeaders} }

// IsCommit reports whether a message ends source transactions.
func IsCommit(m *kafka.Fetched) bool {
	return m.Value == nil && slices.ContainsFunc(m.Headers, func(h kafka.Header) bool {
		return isHeader(h) && bytes.Equal(h.Value, commitHeaders[0].Value)
	})
}
