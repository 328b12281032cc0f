package postgres

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// hasBounds reports whether an array is PostgreSQL's own text with the bounds of its indexes,
// such as [0:1]={1,2}. It has them where the first index is not 1.
func hasBounds(b []byte) bool {
	rest := bytes.TrimLeft(b[1:], "-0123456789")
	return len(rest) > 0 && rest[0] == ':'
}

// decodeJSON reads JSON and keeps all digits of its numbers.
func decodeJSON(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(into)
}

// arrayOf writes a JSON array, as messages have it, as PostgreSQL's. With binary, the items are
// Base64 and become bytea.
func arrayOf(b []byte, binary bool) ([]byte, error) {
	var list []any
	if err := decodeJSON(b, &list); err != nil {
		return nil, fmt.Errorf("the array is not valid JSON: %w", err)
	}
	return appendArray(nil, list, binary)
}

func appendArray(dst []byte, list []any, binary bool) (_ []byte, err error) {
	dst = append(dst, '{')
	for i, v := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		if inner, ok := v.([]any); ok {
			if dst, err = appendArray(dst, inner, binary); err != nil {
				return nil, err
			}
			continue
		}
		if text, ok := v.(string); ok && binary {
			b, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return nil, fmt.Errorf("item %d of the array is not Base64: %w", i, err)
			}
			v = `\x` + hex.EncodeToString(b)
		}
		dst = appendItem(dst, v)
	}
	return append(dst, '}'), nil
}

// hstoreOf writes a JSON object as an hstore. It returns other text unchanged, for the server to
// read.
func hstoreOf(b []byte) []byte {
	var object map[string]any
	if !json.Valid(b) || decodeJSON(b, &object) != nil || object == nil {
		return b
	}
	out := []byte{}
	for i, key := range slices.Sorted(maps.Keys(object)) {
		if i > 0 {
			out = append(out, ',')
		}
		out = appendItem(append(appendItem(out, key), "=>"...), object[key])
	}
	return out
}

var itemEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// appendItem writes a JSON value as an item of an array or an hstore.
func appendItem(dst []byte, v any) []byte {
	if v == nil {
		return append(dst, "NULL"...)
	}
	text, ok := v.(string)
	if !ok {
		b, _ := json.Marshal(v) // it came out of JSON
		text = string(b)
	}
	return append(append(append(dst, '"'), itemEscapes.Replace(text)...), '"')
}
