package convert

import (
	"fmt"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// Raw passes finished messages through, for connectors that convert themselves (connectors.Plugin.Converts).
type Raw struct{}

// Key appends a key as it is.
func (Raw) Key(dst []byte, _ string, key any) ([]byte, bool, error) { return raw(dst, key) }

// Value appends a value as it is.
func (Raw) Value(dst []byte, _ string, value any) ([]byte, bool, error) { return raw(dst, value) }

// Header appends a header's value as it is.
func (Raw) Header(dst []byte, _ string, h *record.Header) ([]byte, bool, error) {
	return append(dst, h.Value...), h.Value != nil, nil
}

func raw(dst []byte, v any) ([]byte, bool, error) {
	if v == nil {
		return dst, false, nil
	}
	b, ok := v.([]byte)
	if !ok {
		return dst, false, fmt.Errorf("the source must return serialized messages, but has returned a %T instead of bytes",
			v)
	}
	return append(dst, b...), true, nil
}

// Decode makes one record of a message, with its bytes.
func (Raw) Decode(dst []record.Record, m kafka.Fetched) ([]record.Record, error) {
	r := record.Record{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS}
	if m.Key != nil {
		r.Key = m.Key
	}
	if m.Value != nil {
		r.Value = m.Value
	}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	return append(dst, r), nil
}
