package pipe

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"maps"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/finished"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/runner"
)

// This file has the stored forms of a call's input and outcome, for finishedCalls.

// inputHasher identifies the input of a call. It hashes rows and not bytes, because a source writes
// another time and id into a message that it reads again.
type inputHasher struct {
	// step is the hash of the pipeline's secret, and of the step's keys that can change its results.
	step [sha256.Size]byte
	rows ordering
	text []byte
}

// stepClass is the connector class that declares the keys of a step.
const stepClass = "transform"

func newInputHasher(d runner.Deps) inputHasher {
	keys, _ := workload.FunctionKeys(d.Config)
	keys = maps.Clone(keys)
	class, isKnown := connectors.Lookup(stepClass)
	maps.DeleteFunc(keys, func(name, _ string) bool {
		isOwn := strings.HasPrefix(name, "function.") || strings.HasPrefix(name, "transform.")
		if !isOwn || !isKnown {
			return !isOwn
		}
		key, _ := class.Spec.Lookup(name)
		return key.Rows == configdef.RowsStay
	})
	text, _ := json.Marshal([]any{keys, d.Settings.ParkSecret}) // it has only text
	return inputHasher{step: sha256.Sum256(text), rows: ordering{converters: d.Converters}}
}

// hash reports false for a message without readable rows. digest is that of the function's version.
func (h *inputHasher) hash(digest string, m *kafka.Fetched) (_ finished.Input, ok bool) {
	changes := h.rows.decode(new(tableevent.Unwrap(*m))).Changes
	if len(changes) == 0 || tableevent.Is(m) {
		return finished.Input{}, false
	}
	text := appendBytes(append(h.text[:0], h.step[:]...), digest)
	text = binary.AppendVarint(appendBytes(appendBytes(text, m.Topic), m.Key), m.Offset)
	if m.LogPosition != 0 || m.Offset >= 0 { // as in a change's id; a load may group its rows differently
		text = binary.AppendUvarint(text, m.LogPosition+uint64(m.Part))
	}
	text = appendHeaders(text, tableevent.Without(m.Headers, tracing.Header)) // each task samples anew
	for i := range changes {
		text = appendChange(text, &changes[i])
	}
	h.text = text
	return sha256.Sum256(text), true
}

func appendChange(text []byte, c *change.Change) []byte {
	text = appendBytes(appendBytes(appendBytes(text, c.Op), c.Table.Database), c.Table.Name)
	text = appendCount(text, len(c.Key))
	for _, name := range c.Key {
		text = appendBytes(text, name)
	}
	text = appendCount(text, len(c.Table.Columns))
	for i := range c.Table.Columns {
		text = appendBytes(text, c.Table.Columns[i].Type)
	}
	for _, row := range [...]change.Row{c.Row, c.Before} {
		text = appendCount(text, len(row))
		for _, f := range row {
			text = appendBytes(append(appendBytes(text, f.Name), byte(f.Type)), f.Value)
		}
	}
	return text
}

func appendHeaders(text []byte, headers []kafka.Header) []byte {
	text = appendCount(text, len(headers))
	for _, h := range headers {
		text = appendNullable(appendBytes(text, h.Key), h.Value)
	}
	return text
}

func appendCount(text []byte, n int) []byte { return binary.AppendVarint(text, int64(n)) }

func appendBytes[T string | []byte](text []byte, value T) []byte {
	return append(appendCount(text, len(value)), value...)
}

func appendNullable(text, value []byte) []byte {
	if value == nil {
		return appendCount(text, -1)
	}
	return appendBytes(text, value)
}

// outcomeFormat begins an encoded outcome. A task makes the call again for a format that it does
// not know.
const outcomeFormat = 1

// encodeOutcome returns a successful outcome as bytes that share no memory with it. JSON would take
// several times as long, for each call.
func encodeOutcome(o *Outcome) []byte {
	const usualOverhead = 256
	size := 0
	for i := range o.Records {
		size += o.Records[i].Size() + usualOverhead
	}
	text := appendCount(append(make([]byte, 0, size), outcomeFormat, byte(o.Action)), len(o.Records))
	for _, m := range o.Records {
		m.Encode()
		text = appendNullable(appendNullable(appendBytes(text, m.Topic), m.Key), m.Value)
		text = appendHeaders(binary.AppendVarint(text, m.TimestampMS), m.Headers)
	}
	text = appendCount(text, len(o.State))
	for _, e := range o.State {
		text = appendNullable(appendBytes(text, e.Key), e.Value)
	}
	return text
}

// decodeOutcome reverses encodeOutcome. The cipher has already checked that text is intact.
func decodeOutcome(text []byte) (o Outcome, ok bool) {
	if len(text) == 0 || text[0] != outcomeFormat {
		return o, false
	}
	o.Action, text = Action(text[1]), text[2:]
	number := func() int64 {
		n, size := binary.Varint(text)
		text = text[size:]
		return n
	}
	field := func() (value []byte) {
		if n := number(); n >= 0 {
			value, text = text[:n:n], text[n:]
		}
		return value
	}
	for range number() {
		m := kafka.Message{Topic: string(field()), Key: field(), Value: field(), TimestampMS: number()}
		for range number() {
			m.Headers = append(m.Headers, kafka.Header{Key: string(field()), Value: field()})
		}
		o.Records = append(o.Records, m)
	}
	for range number() {
		o.State = append(o.State, keyed.Entry{Key: string(field()), Value: field()})
	}
	return o, true
}
