package tableevent

import "github.com/millrace/millrace/internal/kafka"

// These headers mark the parts of a stream's message that a step has chosen. A target of events
// leaves such parts unchanged, and removes the marks. Their value is "true".
const (
	// OwnMessageHeader marks a message with a step's own key, or whose value is no longer a change.
	OwnMessageHeader = "millrace.own.message"
	// OwnTopicHeader marks a message whose topic is not that of a table.
	OwnTopicHeader = "millrace.own.topic"
)

// These headers are on the message that tells a target of events of a truncation.
const (
	// TruncationHeader has the table as source.schema.table.
	TruncationHeader = "millrace.truncation"
	// TruncationIDHeader is the same in the copies that the partitions of a Kafka topic get.
	TruncationIDHeader = "millrace.truncation.id"
	// TruncationCopiesHeader has the number of these copies.
	TruncationCopiesHeader = "millrace.truncation.copies"
)

// IsTruncation reports whether headers belong to the message of a truncation.
func IsTruncation(headers []kafka.Header) bool { return Has(headers, TruncationHeader) }

// TruncationHeaders returns the headers of the message for an event that empties the table with a
// topic.
func (e *Event) TruncationHeaders(topic string) []kafka.Header {
	headers := []kafka.Header{{Key: TruncationHeader, Value: []byte(topic)}}
	if e.Transaction != "" {
		headers = append(headers, kafka.Header{Key: TransactionHeader, Value: []byte(e.Transaction)})
	}
	if e.Context != "" {
		headers = append(headers, kafka.Header{Key: ContextHeader, Value: []byte(e.Context)})
	}
	return headers
}
