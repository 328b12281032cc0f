package convert

import "iter"

// FlatKeyNames returns the member names of a key that a lean decoder has left out.
func FlatKeyNames(key []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		s := scanner{b: key}
		for ok := s.take('{'); ok && !s.take('}'); ok = s.more('}') {
			name, _ := plainString(s.value())
			if !s.take(':') || !yield(name) {
				return
			}
			s.value()
		}
	}
}

// Lean lets the decoder leave out the keys of Canal messages, as connectors.Plugin.Lean allows. It still checks them.
func (d *Decoder) Lean() {
	d.lean = d.s.value == CanalJSON && d.coders[keyPrefix] == nil && !d.s.keyJSON.schemas &&
		(d.s.key == JSON || d.s.key == CanalJSON)
}
