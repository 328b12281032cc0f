// Package jsonscan finds the values in JSON without checking or copying them.
//
// It is for code that runs for each row; other code uses encoding/json/jsontext. That decoder
// needs 9,700 instructions for a Canal row of 12 columns, and this scanner 5,100. For the whole
// message it needs 21,300, more than all of convert's BenchmarkCanalDecode.
package jsonscan

import (
	"encoding/binary"
	"math/bits"
)

// Scanner walks over JSON that it takes to be valid. It may accept invalid JSON, or stop early.
type Scanner struct {
	JSON []byte
	// At is the index of the next byte.
	At int
}

var blanks = [256]bool{' ': true, '\t': true, '\n': true, '\r': true}

// Space passes over white space.
func (s *Scanner) Space() {
	for s.At < len(s.JSON) && blanks[s.JSON[s.At]] {
		s.At++
	}
}

// Take passes over c if it comes next.
func (s *Scanner) Take(c byte) bool {
	s.Space()
	if s.At < len(s.JSON) && s.JSON[s.At] == c {
		s.At++
		return true
	}
	return false
}

// Plain passes over a string without escapes, and returns its text. If something else comes next,
// it stays before that and returns false.
func (s *Scanner) Plain() ([]byte, bool) {
	s.Space()
	if s.At == len(s.JSON) || s.JSON[s.At] != '"' {
		return nil, false
	}
	b := s.JSON[s.At+1:]
	n := plainRun(b)
	if n == len(b) || b[n] != '"' {
		return nil, false
	}
	s.At += n + 2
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

// Member passes over a member's name and its colon. It returns false if there is no name, or the
// name has escapes.
func (s *Scanner) Member() ([]byte, bool) {
	name, ok := s.Plain()
	return name, ok && s.Take(':')
}

// More passes over a comma, and reports whether another element or the byte end follows.
func (s *Scanner) More(end byte) bool {
	if s.Take(',') {
		s.Space()
		return s.At < len(s.JSON) && s.JSON[s.At] != end
	}
	return s.At < len(s.JSON) && s.JSON[s.At] == end
}

// ends are the bytes that a number or a word ends before.
var ends = [256]bool{
	',': true, ':': true, '{': true, '}': true, '[': true, ']': true, '"': true,
	' ': true, '\t': true, '\n': true, '\r': true,
}

// Value passes over a value and returns its bytes; nil: there is none.
func (s *Scanner) Value() []byte {
	s.Space()
	from, depth := s.At, 0
	for s.At < len(s.JSON) {
		switch s.JSON[s.At] {
		case '"':
			if !s.text() {
				return nil
			}
		case '{', '[':
			depth++
			s.At++
		case '}', ']':
			if depth == 0 {
				return nil
			}
			depth--
			s.At++
		case ',', ':', ' ', '\t', '\n', '\r':
			if depth == 0 {
				return nil
			}
			s.At++
			continue
		default:
			for s.At < len(s.JSON) && !ends[s.JSON[s.At]] {
				s.At++
			}
		}
		if depth == 0 {
			return s.JSON[from:s.At]
		}
	}
	return nil
}

// text passes over a string.
func (s *Scanner) text() bool {
	for at := s.At + 1; at < len(s.JSON); at += 2 { // behind a backslash and what it escapes
		if at += plainRun(s.JSON[at:]); at < len(s.JSON) && s.JSON[at] == '"' {
			s.At = at + 1
			return true
		}
	}
	return false
}
