package convert

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// escapedPrefix begins a field's name that is written in hexadecimal.
const escapedPrefix = "_millrace_x"

func escapeName(name string) string {
	if avroWord(name) == name && !strings.HasPrefix(name, escapedPrefix) {
		return name
	}
	return escapedPrefix + hex.EncodeToString([]byte(name))
}

func restoreName(name string) string {
	if digits, ok := strings.CutPrefix(name, escapedPrefix); ok {
		if original, err := hex.DecodeString(digits); err == nil {
			return string(original)
		}
	}
	return name
}

// exactNames keeps the names of fields in a format that forbids most characters. It always restores escaped names, but
// escapes them only on request, because that changes the registered schemas.
type exactNames struct {
	coder
	escapes bool
	out, in renamer
}

func withExactNames(c coder, escapes bool) coder {
	return &exactNames{coder: c, escapes: escapes, out: renamer{name: escapeName}, in: renamer{name: restoreName}}
}

func (c *exactNames) append(dst []byte, topic string, v any) ([]byte, bool, error) {
	if c.escapes {
		v = c.out.value(v)
	}
	return c.coder.append(dst, topic, v)
}

func (c *exactNames) read(b []byte) (any, error) {
	v, err := c.coder.read(b)
	return c.in.value(v), err
}

// renamer renames the fields of a struct and of the structs in its fields.
type renamer struct {
	name    func(string) string
	schemas map[*record.Schema]*record.Schema
}

func (r *renamer) value(v any) any {
	s, _ := v.(*record.Struct)
	if s == nil || r.schema(s.Schema) == s.Schema {
		return v
	}
	out := &record.Struct{Schema: r.schema(s.Schema), Values: make([]any, len(s.Values))}
	for i := range s.Values {
		out.Values[i] = r.value(s.Values[i])
	}
	return out
}

// schema returns s itself if no name changes.
func (r *renamer) schema(s *record.Schema) *record.Schema {
	if len(s.Fields) == 0 {
		return s
	}
	if known := r.schemas[s]; known != nil {
		return known
	}
	out, fields := s, slices.Clone(s.Fields)
	for i, f := range fields {
		fields[i].Name, fields[i].Schema = r.name(f.Name), r.schema(f.Schema)
	}
	if !slices.Equal(fields, s.Fields) {
		out = new(*s)
		out.Fields = fields
	}
	if r.schemas == nil || len(r.schemas) >= cacheMax {
		r.schemas = map[*record.Schema]*record.Schema{}
	}
	r.schemas[s] = out
	return out
}
