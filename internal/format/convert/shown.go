package convert

import (
	"encoding/hex"
	"encoding/json"

	"github.com/millrace/millrace/connectors/record"
)

// shownBytes is how much of a binary value Shown writes: people do not read more.
const shownBytes = 4 << 10

// Shown writes a value for people; false: it is null, or the row lacks it.
func Shown(c *record.Column, d record.Datum) (string, bool) {
	switch d.Kind {
	case record.KindAbsent, record.KindNull:
		return "", false
	case record.KindText:
		return string(d.B), true
	case record.KindBytes:
		return "0x" + hex.EncodeToString(d.B[:min(len(d.B), shownBytes)]), true
	default:
	}
	b := appendNatural(nil, c, d)
	var text string
	if json.Unmarshal(b, &text) == nil {
		return text, true
	}
	return string(b), true
}

// Binary returns the name of the value's converter if its messages are no text, so that nobody can read them without
// the converter's settings; empty otherwise.
func (d *Decoder) Binary() string { return opaque(d, valuePrefix, d.s.value) }

// BinaryKey is Binary for keys.
func (d *Decoder) BinaryKey() string { return opaque(d, keyPrefix, d.s.key) }

func opaque(d *Decoder, prefix, name string) string {
	if _, fixed := fixedWidths[name]; fixed || d.coders[prefix] != nil {
		return name
	}
	return ""
}

// Key reads a message's key alone.
func (d *Decoder) Key(b []byte) (any, error) { return d.half(keyPrefix, b) }
