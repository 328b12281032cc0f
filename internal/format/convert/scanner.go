package convert

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// plainString returns the text of a JSON string without escapes; false: it is something else.
func plainString(raw []byte) ([]byte, bool) {
	if len(raw) < 2 || raw[0] != '"' || bytes.IndexByte(raw, '\\') >= 0 {
		return nil, false
	}
	return raw[1 : len(raw)-1], true
}

// scanner walks over JSON that is taken to be right: where it is not, it stops early and what it found is not used.
type scanner struct {
	b  []byte
	at int
}

var blanks = [256]bool{' ': true, '\t': true, '\n': true, '\r': true}

func (s *scanner) space() {
	for s.at < len(s.b) && blanks[s.b[s.at]] {
		s.at++
	}
}

// take passes over c if it comes next.
func (s *scanner) take(c byte) bool {
	s.space()
	if s.at < len(s.b) && s.b[s.at] == c {
		s.at++
		return true
	}
	return false
}

// plain passes over a string without escapes, and returns its text; false: something else comes next, and stays.
func (s *scanner) plain() ([]byte, bool) {
	s.space()
	if s.at == len(s.b) || s.b[s.at] != '"' {
		return nil, false
	}
	b := s.b[s.at+1:]
	n := plainRun(b)
	if n == len(b) || b[n] != '"' {
		return nil, false
	}
	s.at += n + 2
	return b[:n], true
}

// plainRun returns the number of bytes before the first quote or backslash. It looks at eight bytes at a time: most
// strings are so short that two calls of bytes.IndexByte cost more than the search.
func plainRun(b []byte) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; n+8 <= len(b); n += 8 {
		word := binary.LittleEndian.Uint64(b[n:])
		quotes, slashes := word^(ones*'"'), word^(ones*'\\') // zero in the bytes that match
		if found := ((quotes-ones)&^quotes | (slashes-ones)&^slashes) & highs; found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	for n < len(b) && b[n] != '"' && b[n] != '\\' {
		n++
	}
	return n
}

// member passes over the name of an object's member and its colon; false: there is none, or the name has escapes.
func (s *scanner) member() ([]byte, bool) {
	name, ok := s.plain()
	return name, ok && s.take(':')
}

// more passes over a comma, and reports whether what follows may go on: another element, or the end.
func (s *scanner) more(end byte) bool {
	if s.take(',') {
		s.space()
		return s.at < len(s.b) && s.b[s.at] != end
	}
	return s.at < len(s.b) && s.b[s.at] == end
}

// ends are the bytes that a number or a word ends before.
var ends = [256]bool{
	',': true, ':': true, '{': true, '}': true, '[': true, ']': true, '"': true,
	' ': true, '\t': true, '\n': true, '\r': true,
}

// value passes over a value and returns its bytes; nil: there is none.
func (s *scanner) value() []byte {
	s.space()
	from, depth := s.at, 0
	for s.at < len(s.b) {
		switch s.b[s.at] {
		case '"':
			if !s.text() {
				return nil
			}
		case '{', '[':
			depth++
			s.at++
		case '}', ']':
			if depth == 0 {
				return nil
			}
			depth--
			s.at++
		case ',', ':', ' ', '\t', '\n', '\r':
			if depth == 0 {
				return nil
			}
			s.at++
			continue
		default:
			for s.at < len(s.b) && !ends[s.b[s.at]] {
				s.at++
			}
		}
		if depth == 0 {
			return s.b[from:s.at]
		}
	}
	return nil
}

// text passes over a string.
func (s *scanner) text() bool {
	for at := s.at + 1; at < len(s.b); at += 2 { // behind a backslash and what it escapes
		if at += plainRun(s.b[at:]); at < len(s.b) && s.b[at] == '"' {
			s.at = at + 1
			return true
		}
	}
	return false
}
