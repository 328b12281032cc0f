package convert

import (
	"iter"

	"github.com/millrace/millrace/internal/format/jsonscan"
)

// FlatKeyNames returns the member names of a key that a lean decoder has left out.
func FlatKeyNames(key []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		s := jsonscan.Scanner{JSON: key}
		for ok := s.Take('{'); ok && !s.Take('}'); ok = s.More('}') {
			name, _ := plainString(s.Value())
			if !s.Take(':') || !yield(name) {
				return
			}
			s.Value()
		}
	}
}

// Lean lets the decoder leave out the keys of Canal messages, as connectors.Plugin.Lean allows. It still checks them.
func (d *Decoder) Lean() {
	d.lean = d.s.value == CanalJSON && d.coders[keyPrefix] == nil && !d.s.keyJSON.schemas &&
		(d.s.key == JSON || d.s.key == CanalJSON)
}
