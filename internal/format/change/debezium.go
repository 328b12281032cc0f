package change

import (
	"errors"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// DebeziumWriter turns Canal messages into Debezium's envelopes. It belongs to one goroutine.
type DebeziumWriter struct {
	codec   *Codec
	encoder *convert.Encoder
}

// NewDebeziumWriter returns a writer that reads with a connector's converters. With withSchema, each
// envelope has the members schema and payload. database is that of a PostgreSQL source, which Canal
// JSON lacks, or empty.
func NewDebeziumWriter(config convert.Config, withSchema bool, database string) (*DebeziumWriter, error) {
	codec, err := NewCodec(config)
	if err != nil {
		return nil, err
	}
	codec.catalog = database
	encoder, err := convert.NewEncoder(convert.Config{
		Value: convert.Debezium, ValueOptions: map[string]string{"schemas.enable": strconv.FormatBool(withSchema)},
	})
	return &DebeziumWriter{codec: codec, encoder: encoder}, err
}

// Envelope returns the envelope of a truncation, or of a message with one row. Equal messages give
// equal bytes, so a retry sends the same message.
func (w *DebeziumWriter) Envelope(m *kafka.Fetched) ([]byte, error) {
	defer w.codec.Recycle()
	decoded, err := w.codec.DecodeForReceiver(m)
	if err != nil {
		return nil, err
	}
	if len(decoded.Changes) != 1 || decoded.Changes[0].format != canal {
		return nil, errors.New("the message is not the Canal JSON of one change")
	}
	c := &decoded.Changes[0]
	hasOldRow := c.Op == Update && len(c.Old().Unknown) == 0

	records, err := w.codec.decoder.Decode(nil, *m)
	if err != nil {
		return nil, err
	}
	event, ok := records[0].Value.(*record.ChangeEvent)
	if !ok {
		return nil, errNoChange
	}
	event.Table = c.Table
	if event.Op == record.OpUpdate && !hasOldRow { // an envelope has all old values or none
		event.Before = nil
	}
	if event.Op == record.OpCreate && tableevent.OriginOf(m.Headers) != tableevent.OriginLog {
		event.Op = record.OpRead
		event.Source.Snapshot = true
	}
	w.encoder.Pin(max(1, event.Source.TimeMS))
	envelope, _, err := w.encoder.Value(nil, c.Table.Database+"."+c.Table.Name, event)
	return envelope, err
}
