package verify

import (
	"bytes"
	"database/sql"
	"slices"
	"strings"
)

// replacement is the character that the sql sink writes to PostgreSQL for a NUL byte.
const replacement = "\uFFFD"

// escapedNUL skips escaped backslashes, so that the text \\u0000 stays.
var escapedNUL = strings.NewReplacer(`\\`, `\\`, `\u0000`, replacement)

// replaceNUL makes the pair replace NUL bytes as the sink does.
func (p *pair) replaceNUL() {
	if p.kind == asJSON { // on both sides, because the type json can keep the escape
		fold := func(text []byte) []byte { return foldJSON([]byte(escapedNUL.Replace(string(text)))) }
		p.fold = [2]func([]byte) []byte{fold, fold}
	}
	if p.replacesNUL = p.kind == asText; p.replacesNUL {
		p.fold[0] = chain(p.fold[0], func(text []byte) []byte {
			if bytes.IndexByte(text, 0) < 0 {
				return text
			}
			return bytes.ReplaceAll(text, []byte{0}, []byte(replacement))
		})
	}
}

// storedKey returns the key as the table stores it, or nil if that is the given key.
func (s *side) storedKey(key []string, values []sql.RawBytes) (stored []string) {
	for i := range key {
		folded := s.pairs[i].kind == asText && !s.columns[i].neutral && key[i] != string(values[i])
		if folded || s.original(i, key[i]) != "" {
			if stored == nil {
				stored = slices.Clone(key)
			}
			stored[i] = string(values[i])
		}
	}
	return stored
}

// original returns another value that the table may store for a value of key column i, or "".
func (s *side) original(i int, v string) string {
	switch p := &s.pairs[i]; {
	case !s.Postgres && p.replacesNUL && strings.Contains(v, replacement):
		return strings.ReplaceAll(v, replacement, "\x00")
	case s.at == 0 && v != "" && v == p.zeroKey:
		return "0000-00-00"
	}
	return ""
}

// equals returns the condition that key column i has a value.
func (s *side) equals(i int, v string) string {
	if original := s.original(i, v); original != "" {
		return s.columns[i].quoted + " IN (" + s.literal(i, v) + "," + s.literal(i, original) + ")"
	}
	return s.columns[i].quoted + "=" + s.literal(i, v)
}
