// Package redact replaces known values in a text, also where a program has escaped them.
//
// The escaped forms of a value are too many to list: each language escapes other characters. So
// Replace decodes the text instead, searches each decoded view, and maps the matches back.
package redact

import (
	"cmp"
	"slices"
	"sort"
	"strings"
)

const (
	// layersMax is the number of nested escapings that Replace undoes, as for JSON in a quoted string.
	// It bounds the views of a text, so the cost is linear in the text's length.
	layersMax = 2
	// decodedBytesMin is the length of the shortest match in a decoded view. Shorter ones are chance.
	decodedBytesMin = 4
)

// Match is a range of bytes in a text, and the text that replaces it.
type Match struct {
	From, To int
	With     string
}

// Finder returns the places of values in a text. They may overlap, and have any order.
type Finder func(text string) []Match

// Find returns the places in a text at which find sees a value, plain or escaped.
func Find(text string, find Finder) []Match {
	return append(find(text), findEscaped(text, find, layersMax)...)
}

func findEscaped(text string, find Finder, layers int) (all []Match) {
	for _, e := range escapings {
		if !strings.Contains(text, e.needs) {
			continue
		}
		v := decode(text, e.read)
		if len(v.escapes) == 0 {
			continue
		}
		matches := slices.DeleteFunc(find(v.text), func(m Match) bool { return m.To-m.From < decodedBytesMin })
		if layers > 1 && !e.isInnermost {
			matches = append(matches, findEscaped(v.text, find, layers-1)...)
		}
		for _, m := range matches {
			m.From, _ = v.origin(m.From)
			_, m.To = v.origin(m.To - 1)
			all = append(all, m)
		}
	}
	return all
}

// Replace returns a text without its matches, which it sorts. Overlapping matches get one replacement.
func Replace(text string, matches []Match) string {
	if len(matches) == 0 {
		return text
	}
	slices.SortFunc(matches, func(a, b Match) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.To, a.To), cmp.Compare(a.With, b.With))
	})
	var out strings.Builder
	done := 0
	for _, m := range matches {
		if m.From >= done {
			out.WriteString(text[done:m.From])
			out.WriteString(m.With)
		}
		done = max(done, m.To)
	}
	return out.String() + text[done:]
}

// view is a text after the decoding of one escaping.
type view struct {
	text    string
	escapes []escape
}

// escape has the ranges of an escape sequence in the original text, and of its meaning in the view.
type escape struct{ from, to, viewFrom, viewTo int }

func decode(text string, read escapeReader) (v view) {
	var out []byte
	copied := 0
	for at := 0; at < len(text); {
		meaning, size := read(text[at:])
		if size == 0 {
			at++
			continue
		}
		out = append(out, text[copied:at]...)
		v.escapes = append(v.escapes, escape{at, at + size, len(out), len(out) + len(meaning)})
		out = append(out, meaning...)
		at += size
		copied = at
	}
	if len(v.escapes) > 0 {
		v.text = string(out) + text[copied:]
	}
	return v
}

// origin returns the range in the original text that has become a byte of the view.
func (v *view) origin(at int) (from, to int) {
	if n := sort.Search(len(v.escapes), func(i int) bool { return v.escapes[i].viewFrom > at }); n > 0 {
		e := v.escapes[n-1]
		if at < e.viewTo {
			return e.from, e.to
		}
		at += e.to - e.viewTo
	}
	return at, at + 1
}
