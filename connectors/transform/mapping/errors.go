package mapping

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"cel.dev/cel-go/common"
)

// ErrNotARow is in the error of ApplyRow if the mapping returns a single value.
var ErrNotARow = errors.New("it must return a row, true or false")

// MissingColumnError is the error of ApplyRow if the mapping reads row.NAME without a test, and the
// row lacks that column.
type MissingColumnError struct {
	Column string
	cause  error
}

// Error returns CEL's message.
func (e *MissingColumnError) Error() string { return e.cause.Error() }

// Unwrap returns CEL's error.
func (e *MissingColumnError) Unwrap() error { return e.cause }

// lookalike explains an error at a character that editors, web pages and input methods put in the
// place of a plain one. It returns "" for other characters.
func lookalike(text string, at common.Location) string {
	lines := strings.Split(text, "\n")
	if at.Line() < 1 || at.Line() > len(lines) {
		return ""
	}
	line := []rune(lines[at.Line()-1])
	if at.Column() < 0 || at.Column() >= len(line) {
		return ""
	}
	const fullWidthShift = '！' - '!'
	switch r := line[at.Column()]; {
	case r <= unicode.MaxASCII:
	case strings.ContainsRune("\u00a0\u2007\u202f", r):
		return fmt.Sprintf("this is a no-break space (%U); replace it with a plain space", r)
	case unicode.IsSpace(r):
		return fmt.Sprintf("this is a special space (%U); replace it with a plain space", r)
	case unicode.Is(unicode.Cf, r):
		return fmt.Sprintf("this is an invisible character (%U); remove it", r)
	case r >= '！' && r <= '～':
		return fmt.Sprintf("%c is a full-width character (%[1]U); replace it with %c", r, r-fullWidthShift)
	case unicode.Is(unicode.Quotation_Mark, r):
		return fmt.Sprintf(`%c is a typographic quote (%[1]U); replace it with ' or "`, r)
	case unicode.Is(unicode.Dash, r):
		return fmt.Sprintf("%c is a typographic dash (%[1]U); replace it with -", r)
	}
	return ""
}
