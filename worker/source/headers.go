package source

import (
	"fmt"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// SnapshotHeader marks rows that were read by an initial snapshot; its value is "true".
const SnapshotHeader = tableevent.SnapshotHeader

// headersOf are the record's own, and then those that it has in common with others.
func (l *loop) headersOf(r *record.Record) (shared []kafka.Header, err error) {
	if l.Settings.Transform == nil { // else the record has them already
		if shared, err = l.common(r.Topic, commonOf(r)); err != nil || len(r.Headers) == 0 {
			return shared, err
		}
	}
	if len(r.Headers) == 0 {
		return nil, nil
	}
	out, err := l.headers(make([]kafka.Header, 0, len(r.Headers)+len(shared)), r.Topic, r.Headers)
	return append(out, shared...), err
}

// headers appends headers as they are written.
func (l *loop) headers(out []kafka.Header, topic string, list []record.Header) ([]kafka.Header, error) {
	for i := range list {
		h := &list[i]
		value := h.Value
		if h.Row != nil || h.Typed != nil {
			written, ok, err := l.enc.Header(nil, topic, h)
			if err != nil {
				return nil, fmt.Errorf("header %s: %w", h.Key, err)
			}
			if value = nil; ok {
				value = append([]byte{}, written...) // an empty one is not null
			}
		}
		out = append(out, kafka.Header{Key: h.Key, Value: value})
	}
	return out, nil
}

// shared are the headers that all events of an envelope have, written once.
type shared struct {
	from *record.Header
	list []kafka.Header
}

// commonOf returns the headers that a record has with all of its envelope. Rows of a snapshot are marked where the
// envelope has no headers of its own to tell.
func commonOf(r *record.Record) []record.Header {
	if e := envelopeOf(r); e != nil && len(e.Headers) > 0 {
		return e.Headers
	}
	if c, ok := r.Value.(*record.ChangeEvent); ok && c != nil && c.Source.Snapshot {
		return snapshotMark
	}
	return nil
}

// common returns them as they are written.
func (l *loop) common(topic string, list []record.Header) ([]kafka.Header, error) {
	if len(list) == 0 {
		return nil, nil
	}
	if l.shared.from != &list[0] {
		written, err := l.headers(nil, topic, list)
		if err != nil {
			return nil, err
		}
		l.shared = shared{&list[0], written}
	}
	return l.shared.list, nil
}

// envelopeOf finds what the source said on its events; nil: nothing.
func envelopeOf(r *record.Record) *record.Envelope {
	if k, ok := r.Key.(*record.KeyRow); ok && k != nil {
		return k.Table.Envelope
	}
	if c, ok := r.Value.(*record.ChangeEvent); ok && c != nil {
		return c.Table.Envelope
	}
	return nil
}

var snapshotMark = []record.Header{{Key: SnapshotHeader, Value: []byte("true")}}
