package pipe

import (
	"hash/maphash"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

var keySeed = maphash.MakeSeed()

// ordering finds the keys whose order a message must keep (I4).
type ordering struct {
	converters convert.Config
	columns    []string
	// decodesKeyless orders the keyless records of plain topics by their rows, and not by their partition.
	decodesKeyless bool
	codec          *change.Codec // nil until it is needed
}

func (o *ordering) of(m *kafka.Fetched) dispatch.Order {
	if t := TransactionIn(m); t != nil {
		return t.Order
	}
	if tableevent.Is(m) { // the keys of a renamed table change
		e := eventOf(m)
		return dispatch.Order{Fence: e != nil && e.Rename != nil}
	}
	// In a stream, a message may have several rows, or a row and no key.
	isStream := tableevent.Has(m.Headers, tableevent.StreamHeader)
	if isStream || len(o.columns) > 0 || m.Key == nil && o.decodesKeyless {
		if order, ok := o.ofRows(m); ok {
			return order
		}
		if isStream && m.Key == nil {
			return dispatch.Order{Table: tableKey(m), FencesTable: true}
		}
	}
	return dispatch.Order{Table: tableKey(m), Keys: []dispatch.Key{messageKey(m)}}
}

// decode returns a message's rows, which last until the next call. It returns none if they are unreadable.
func (o *ordering) decode(row *kafka.Fetched) change.Message {
	if o.codec == nil {
		codec, err := change.NewCodec(o.converters)
		if err != nil {
			return change.Message{}
		}
		o.codec = codec
	}
	o.codec.Recycle()
	decoded, _ := o.codec.Decode(row) // the function's call reports the error
	return decoded
}

// canaryKey returns the key by which a canary takes its share. The two versions have a dispatcher each,
// so messages that must stay in order need the same key.
func (o *ordering) canaryKey(m *kafka.Fetched) []byte {
	row := tableevent.Unwrap(*m)
	if len(o.columns) > 0 {
		return []byte(row.Topic)
	}
	if row.Unwrapped && m.Offset < 0 && !tableevent.Is(m) { // a source's queued rows may lack their message's key
		if keys, _ := o.decode(&row).OrderKeys(nil); len(keys) > 0 {
			return []byte(keys[0])
		}
	}
	return m.Key
}

// ofRows reports false for a message without readable rows.
func (o *ordering) ofRows(m *kafka.Fetched) (order dispatch.Order, ok bool) {
	row := tableevent.Unwrap(*m)
	decoded := o.decode(&row)
	if len(decoded.Changes) == 0 {
		return order, false
	}
	texts, known := decoded.OrderKeys(o.columns)
	for _, text := range texts {
		order.Keys = append(order.Keys, dispatch.Key(maphash.Comparable(keySeed, [2]string{row.Topic, text})))
	}
	order.Table, order.FencesTable = tableKey(m), !known
	return order, true
}

// messageKey returns the hash of a message's own key. Without one, it is that of its table.
func messageKey(m *kafka.Fetched) dispatch.Key {
	if m.Key == nil {
		return tableKey(m) + 1
	}
	label, _ := tableevent.RawLabel(m.Headers) // in a stream, keys are unique only within a table
	return dispatch.Key(maphash.Bytes(keySeed, label)*31 + maphash.Bytes(keySeed, m.Key))
}

// tableKey returns the hash of a message's table, or outside a stream, of its partition.
func tableKey(m *kafka.Fetched) dispatch.Key {
	if label, ok := tableevent.RawLabel(m.Headers); ok {
		return dispatch.Key(maphash.Bytes(keySeed, label))
	}
	return dispatch.Key(maphash.Comparable(keySeed, kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}))
}

// countChanges returns the number of rows in a message. Only a stream's keyless ones have several.
func countChanges(m *kafka.Fetched) int {
	if m.Key != nil || !tableevent.Has(m.Headers, tableevent.StreamHeader) {
		return 1
	}
	return change.CountRows(m.Value, m.Draft)
}
