package convert

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/arena"
	"github.com/millrace/millrace/internal/format/jsonscan"
)

// plainString returns the text of a JSON string without escapes; false: it is something else.
func plainString(raw []byte) ([]byte, bool) {
	if len(raw) < 2 || raw[0] != '"' || bytes.IndexByte(raw, '\\') >= 0 {
		return nil, false
	}
	return raw[1 : len(raw)-1], true
}

// unquote returns the text of a JSON string with simple escapes, and false for any other value. Each
// value of a JSON column passes here. With jsontext.AppendUnquote, decoding a Canal message with one
// such column takes 2% more instructions.
func unquote(raw []byte) ([]byte, bool) {
	if len(raw) < 2 || raw[0] != '"' || raw[len(raw)-1] != '"' || !utf8.Valid(raw) {
		return nil, false
	}
	raw = raw[1 : len(raw)-1]
	out := make([]byte, 0, len(raw))
	for i := 0; i < len(raw); i++ {
		c := raw[i]
		if c < ' ' || c == '"' {
			return nil, false
		}
		if c == '\\' {
			if i++; i == len(raw) {
				return nil, false
			}
			switch raw[i] {
			case '"', '\\', '/':
				c = raw[i]
			case 'n':
				c = '\n'
			case 't':
				c = '\t'
			case 'r':
				c = '\r'
			case 'b':
				c = '\b'
			case 'f':
				c = '\f'
			default:
				return nil, false
			}
		}
		out = append(out, c)
	}
	return out, true
}

// flatObject reads an object of integers and plain strings, as keys of records are; false: it is something else.
func flatObject(b []byte) (map[string]any, bool) {
	out := make(map[string]any, 1)
	return out, flatMembers(b, out)
}

// flatMembers is flatObject into a map. With a nil one it only checks.
func flatMembers(b []byte, out map[string]any) bool {
	s := jsonscan.Scanner{JSON: b}
	if !s.Take('{') || !utf8.Valid(b) {
		return false
	}
	for !s.Take('}') {
		name, ok := plainText(s.Value())
		if !ok || !s.Take(':') {
			return false
		}
		raw := s.Value()
		text, ok := plainText(raw)
		switch {
		case !ok && !isInteger(raw), !s.More('}'):
			return false
		case out == nil:
		case ok:
			out[string(name)] = string(text)
		default:
			out[string(name)] = json.Number(string(raw))
		}
	}
	s.Space()
	return s.At == len(b)
}

// plainText is plainString for texts that nobody has checked.
func plainText(raw []byte) ([]byte, bool) {
	text, ok := plainString(raw)
	for _, c := range text {
		if c < ' ' || c == '"' {
			return nil, false
		}
	}
	return text, ok
}

func isInteger(raw []byte) bool {
	if len(raw) > 1 && raw[0] == '-' {
		raw = raw[1:]
	}
	for _, c := range raw {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(raw) == 1 || len(raw) > 1 && raw[0] != '0'
}

// slab has the memory of decoded rows.
type slab struct {
	data   arena.Arena[record.Datum]
	events arena.Arena[record.ChangeEvent]
	texts  arena.Arena[byte]
}

func (s *slab) row(n int) record.Row { return s.data.Take(n) }

func (s *slab) clone(row record.Row) record.Row { return append(s.row(len(row))[:0], row...) }

func (s *slab) event() *record.ChangeEvent { return s.events.New() }

// Recycle lets the decoder reuse the memory of all rows and events that it has returned. The bytes
// of their values stay valid, so a draft can share them.
func (d *Decoder) Recycle() {
	d.slab.data.Reset()
	d.slab.events.Reset()
}
