package auditsink

import (
	"encoding/json"

	"github.com/millrace/millrace/connectors/record"
)

// The headers of a pipeline's changes that entries keep.
const (
	transactionHeader = "millrace.transaction"
	contextHeader     = "millrace.context"
	changedHeader     = "millrace.changed"
)

// appendOrigin appends the members transaction, context and unknown_old, if a record has them.
func appendOrigin(b []byte, headers []record.Header) []byte {
	var transaction, context, unknown []byte
	for i := range headers {
		switch h := &headers[i]; h.Key {
		case transactionHeader:
			transaction = h.Value
		case contextHeader:
			context = h.Value
		case changedHeader:
			unknown = h.Value
		}
	}
	// The conversions cannot fail for texts and bytes.
	if len(transaction) > 0 {
		text, _ := json.Marshal(string(transaction))
		b = append(append(b, `,"transaction":`...), text...)
	}
	if len(context) > 0 {
		text, _ := asJSON(context)
		b = append(append(b, `,"context":`...), text...)
	}
	if len(unknown) > 0 && string(unknown) != "[]" {
		text, _ := asJSON(unknown)
		b = append(append(b, `,"unknown_old":`...), text...)
	}
	return b
}
