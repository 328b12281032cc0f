package tableevent

import (
	"slices"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

// These messages occur only in a pipeline with a target of whole transactions. Other targets ignore them.
const (
	// omittedKind is the event that takes the place of a change. omittedHeader has the change's table.
	omittedKind   = "omitted"
	omittedHeader = "millrace.omitted"
	// overtakingHeader marks a commit mark that has overtaken changes which wait for a step.
	overtakingHeader = "millrace.overtaking"
)

// Omission says that a transaction lacks a change.
type Omission struct {
	Transaction, Table string
	// Cause completes the sentence "A change of the table …".
	Cause string
}

// Message returns the omission as a message of a stream. Its label has no table.
func (o Omission) Message(stream string) kafka.Message {
	e := Event{Kind: omittedKind, Cause: o.Cause}
	headers, _ := e.Encode() // it has only text
	return kafka.Message{Topic: stream, Headers: append(headers,
		kafka.Header{Key: omittedHeader, Value: []byte(o.Table)},
		kafka.Header{Key: TransactionHeader, Value: []byte(o.Transaction)}, Label{}.Header(),
	)}
}

// IsOfReload reports whether the omission stands for a row of a reload. The source still has that
// row, so the reload must not delete it.
func (o Omission) IsOfReload() bool {
	return o.Cause == contract.OmittedFromReload || o.Cause == contract.ToleratedInReload
}

// ReloadOmissions returns the mark that takes the place of a skipped message in a stream, if the
// message has rows of a reload.
func ReloadOmissions(m *kafka.Fetched, stream, cause string) []kafka.Message {
	label, _ := StreamOf(m)
	if label.Table == "" || OriginOf(m.Headers) != OriginReload {
		return nil
	}
	return []kafka.Message{Omission{Table: label.Table, Cause: cause}.Message(stream)}
}

// Blank returns the headers of a message that only fills an offset. All readers ignore it.
func Blank() []kafka.Header {
	e := Event{Kind: omittedKind}
	headers, _ := e.Encode() // it has only text
	return append(headers, Label{}.Header())
}

// OmissionOf returns the omission in a message, and whether it is one.
func OmissionOf(m *kafka.Fetched) (Omission, bool) {
	table, ok := Value(m.Headers, omittedHeader)
	if !ok || !Is(m) {
		return Omission{}, false
	}
	o := Omission{Table: string(table), Transaction: TransactionOf(m.Headers)}
	if e, err := Decode(m); err == nil {
		o.Cause = e.Cause
	}
	return o, true
}

// TransactionOf returns the value of the TransactionHeader, or "".
func TransactionOf(headers []kafka.Header) string {
	id, _ := Value(headers, TransactionHeader)
	return string(id)
}

var overtakingHeaders = slices.Concat([]kafka.Header{{Key: overtakingHeader, Value: []byte("true")}}, commitHeaders)

// OvertakingCommit is like Commit, but changes of the earlier transactions may still follow it.
func OvertakingCommit(stream string) kafka.Message {
	return kafka.Message{Topic: stream, Headers: overtakingHeaders}
}

// IsFinalCommit reports whether a message is a commit mark that has overtaken no change.
func IsFinalCommit(m *kafka.Fetched) bool { return IsCommit(m) && !Has(m.Headers, overtakingHeader) }
