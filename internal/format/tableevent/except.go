package tableevent

import (
	"bytes"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// ExceptPrefix begins a connectors.ForHeader that lists the sinks which must skip a change. A limited
// reload for these sinks follows, so that they count the missing rows before they delete any (I10).
const ExceptPrefix = "!"

// ExceptedSinks returns the sinks that must skip a message, separated by commas.
func ExceptedSinks(headers []kafka.Header) string {
	value, _ := Value(headers, connectors.ForHeader)
	if sinks, ok := bytes.CutPrefix(value, []byte(ExceptPrefix)); ok {
		return string(sinks)
	}
	return ""
}
