// Package misfit decides whether a column of a target holds a value, and finds the replacement if
// the user allows that. It has no side effects.
//
// The sql sink asks it before it writes a row, and the plan before a load. The comparison asks it only
// to tell a replaced value from another difference, because no repair helps against the first.
package misfit

import (
	"bytes"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// Cause says why a column cannot hold a value.
type Cause uint8

// The causes.
const (
	// Fits means that the column holds the value.
	Fits Cause = iota
	// ZeroDate is MySQL's 0000-00-00, which stands for no date. Only this value may be replaced unasked.
	ZeroDate
	OddDay
	OutOfRange
	// TooFine is a time that the column would round or cut.
	TooFine
	NotFinite
	TooManyDigits
	NULByte
	TooDeep
	InexactJSON
)

var descriptions = [...]string{
	ZeroDate: "the date 0000-00-00", OddDay: "a date that no calendar has, such as 1985-00-00",
	OutOfRange: "infinity or a date outside the column's years", TooFine: "a time with more digits than the column",
	NotFinite: "NaN or an infinite number", TooManyDigits: "a number with more digits than the column",
	NULByte: "a NUL byte", TooDeep: "JSON with more levels than the server allows",
	InexactJSON: "JSON with a number whose last digits the server would change",
}

// String describes such a value, with its article.
func (c Cause) String() string { return descriptions[c] }

// Check returns why a column cannot hold a value, and the value's replacement, which is nil for NULL.
// It returns a value that fits as it is. The texts are those that databases print, with times in UTC.
// A text that is no value of the column's kind is left to the target, and so counts as fitting.
func Check(l *connectors.Limits, text []byte) (_ Cause, replacement []byte) {
	switch {
	case l.RealDays || l.LastYear != 0 || l.DateOnly || l.Tick > 1:
		return checkTime(l, text)
	case l.Finite || l.Digits > 0:
		return checkNumber(l, text)
	case l.SignificantDigits > 0:
		return checkSignificantDigits(text, l.SignificantDigits)
	case l.JSONDepth > 0 && exceedsDepth(text, l.JSONDepth):
		return TooDeep, nil
	case l.JSONDoubles:
		return checkJSONNumbers(text, l.InexactDoubles)
	case l.NoEscapedNUL && bytes.Contains(text, []byte(`\u0000`)):
		if replaced := escapedNULs.Replace(string(text)); replaced != string(text) {
			return NULByte, []byte(replaced)
		}
	case l.NoNUL && bytes.IndexByte(text, 0) >= 0:
		return NULByte, bytes.ReplaceAll(text, []byte{0}, []byte("\uFFFD"))
	}
	return Fits, text
}

// escapedNULs skips escaped backslashes, so that the text \\u0000 stays.
var escapedNULs = strings.NewReplacer(`\\`, `\\`, `\u0000`, `\ufffd`)
