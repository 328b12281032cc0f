package httpsink

import (
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/function/dispatch"
)

// item is a record on its way.
type item struct {
	place
	topic string // by which it goes to its URL; tp has the one that it was read from
	order dispatch.Order
	body  []byte // as it stands in a request
	// message numbers the task's messages. The records of one message share it.
	message uint64
	// traceparent is empty unless the record is traced.
	traceparent string

	job dispatch.Job[*item]
	// done is true if the item is accepted, ignored or tolerated. blame is the reason of its rejection.
	done  bool
	blame error
	// answer counts the requests since the worker has last asked.
	answer connectors.Answer
}

func (i *item) isAnswered() bool { return i.done || i.blame != nil }

// id is the same whenever the record is sent.
func (i *item) id() string {
	id := i.tp.Topic + "-" + strconv.Itoa(int(i.tp.Partition)) + "@" + strconv.FormatInt(i.offset, 10)
	if i.nth > 0 {
		id += "." + strconv.Itoa(int(i.nth))
	}
	return id
}

// UseTraceparents implements the worker's interface for sinks that pass on a trace context.
func (t *task) UseTraceparents(of func(*record.Record) string) { t.traceparentOf = of }

// errRows is no record's fault.
var errRows = configdef.Errorf("%s must not convert messages to rows: %s", configdef.Ref("value.converter"),
	rowsText)

// newItem returns a record's item, which already has its result if it is not to be sent.
func (t *task) newItem(r *record.Record) *item {
	it := &item{place: placeOf(r), topic: r.Topic}
	if t.traceparentOf != nil {
		it.traceparent = t.traceparentOf(r)
	}
	switch {
	case r.Value == nil && t.nulls == "ignore":
		it.done, it.answer = true, connectors.Answer{Omitted: true, Text: NullValues + "=ignore"}
	case r.Value == nil && t.nulls == "fail":
		it.blame = configdef.Errorf("the record has no value (%s=fail)", configdef.Ref(NullValues))
	default:
		it.blame = t.encode(r, it)
	}
	return it
}

// encode sets an item's body and order. All errors except errRows are the record's fault.
func (t *task) encode(r *record.Record, it *item) error {
	value, err := jsonOf(r.Value)
	if err != nil {
		return fmt.Errorf("value: %w", err)
	}
	key, err := keyOf(r.Key)
	if err != nil {
		return fmt.Errorf("key: %w", err)
	}
	it.order = t.keys.read(r, key, value)
	switch {
	case t.format == formatCloud:
		it.body = t.cloudEvent(r, it, key, value)
	case t.record == recordValue:
		it.body = value
	default:
		it.body = envelope(r, it, key, value)
	}
	return nil
}

// jsonOf is a value as JSON. Bytes that are JSON are taken as they are.
func jsonOf(v any) (json.RawMessage, error) {
	switch x := v.(type) {
	case nil:
		return json.RawMessage("null"), nil
	case []byte:
		if !json.Valid(x) {
			return nil, configdef.Errorf("the value is not JSON; set %s=string to send it as text",
				configdef.Ref("value.converter"))
		}
		return x, nil
	case *record.ChangeEvent, *record.KeyRow:
		return nil, errRows
	}
	return json.Marshal(v)
}

// keyOf is a key as JSON: as it is if it is JSON, else as a text, else its bytes in an object that says so.
func keyOf(v any) (json.RawMessage, error) {
	b, ok := v.([]byte)
	switch {
	case !ok:
		return jsonOf(v)
	case json.Valid(b):
		return b, nil
	case utf8.Valid(b):
		return json.Marshal(string(b))
	}
	return json.Marshal(map[string]string{"base64": base64.StdEncoding.EncodeToString(b)})
}

// envelope is the record with its place. The value stands in it as it came.
func envelope(r *record.Record, it *item, key, value json.RawMessage) []byte {
	b := make([]byte, 0, len(value)+len(key)+2*len(r.Topic)+160)
	b = appendText(append(b, `{"id":`...), it.id())
	b = appendText(append(b, `,"topic":`...), r.Topic)
	b = strconv.AppendInt(append(b, `,"partition":`...), int64(r.Partition), 10)
	b = strconv.AppendInt(append(b, `,"offset":`...), r.Offset, 10)
	b = strconv.AppendInt(append(b, `,"timestamp":`...), r.TimestampMS, 10)
	b = append(append(b, `,"key":`...), key...)
	for i, h := range r.Headers {
		if i == 0 {
			b = append(b, `,"headers":[`...)
		} else {
			b = append(b, ',')
		}
		b = append(appendText(append(b, `{"name":`...), h.Key), `,"value":`...)
		switch {
		case h.Value == nil:
			b = append(b, "null}"...)
		case utf8.Valid(h.Value):
			b = append(appendText(b, string(h.Value)), '}')
		default:
			b = append(appendText(b, base64.StdEncoding.EncodeToString(h.Value)), '}')
		}
	}
	if len(r.Headers) > 0 {
		b = append(b, ']')
	}
	return append(append(append(b, `,"value":`...), value...), '}')
}

// cloudEvent is the record as one of CloudEvents 1.0, with the extensions partitionkey, sequence,
// transaction and context.
func (t *task) cloudEvent(r *record.Record, it *item, key, value json.RawMessage) []byte {
	b := make([]byte, 0, len(value)+len(key)+2*len(r.Topic)+320)
	b = appendText(append(b, `{"specversion":"1.0","id":`...), it.id())
	b = appendText(append(b, `,"source":`...), "/millrace/"+t.tc.Connector)
	b = appendText(append(b, `,"type":"millrace.record","subject":`...), r.Topic)
	if r.TimestampMS > 0 {
		b = time.UnixMilli(r.TimestampMS).UTC().AppendFormat(append(b, `,"time":"`...), `2006-01-02T15:04:05.000Z"`)
	}
	b = append(b, `,"datacontenttype":"application/json"`...)
	if r.Key != nil {
		b = appendText(append(b, `,"partitionkey":`...), string(key))
	}
	b = fmt.Appendf(b, `,"sequence":"%020d"`, r.Offset)
	for _, h := range r.Headers {
		switch h.Key {
		case "millrace.transaction":
			b = appendText(append(b, `,"transaction":`...), string(h.Value))
		case "millrace.context":
			b = appendText(append(b, `,"context":`...), string(h.Value))
		}
	}
	return append(append(append(b, `,"data":`...), value...), '}')
}

// appendText writes a string of JSON.
func appendText(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s) // invalid UTF-8 becomes U+FFFD
	return b
}
