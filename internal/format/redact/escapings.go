package redact

import (
	"html"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// escapeReader returns the meaning and the size of the escape sequence at the start of a text, which
// is not empty. The size is 0 if there is none.
type escapeReader func(text string) (meaning string, size int)

var escapings = []struct {
	read escapeReader
	// needs is a part of each text for which the escaping gives a view of its own.
	needs string
	// isInnermost ends the search for further layers.
	isInnermost bool
}{
	{read: readBackslash, needs: `\`},
	{read: readLatinBackslash, needs: `\x`},
	{read: readPercent, needs: "%"},
	{read: readForm, needs: "+"},
	{read: readDoubled("'"), needs: "''"},
	{read: readDoubled(`"`), needs: `""`},
	{read: readEntity, needs: "&"},
	{read: readHex, isInnermost: true}, // the SDKs print a binary key so
}

// readBackslash reads the escapes of JSON, Go, Python, JavaScript and key labels. \xNN is a byte.
func readBackslash(text string) (string, int) {
	if len(text) < 2 || text[0] != '\\' {
		return "", 0
	}
	if high, low := codeAfter(text, `\u`), codeAfter(text[min(len(text), 6):], `\u`); utf16.IsSurrogate(high) {
		if r := utf16.DecodeRune(high, low); r != utf8.RuneError {
			return string(r), 12
		}
	}
	r, isRune, rest, err := strconv.UnquoteChar(text, 0)
	switch {
	case err == nil && isRune:
		return string(r), len(text) - len(rest)
	case err == nil:
		return string([]byte{byte(r)}), len(text) - len(rest) //nolint:gosec // UnquoteChar has read a byte
	case text[1] == '0':
		return "\x00", 2
	case strings.IndexByte("'\"`/,", text[1]) >= 0:
		return text[1:2], 2
	}
	return "", 0
}

// codeAfter returns the value of the four hex digits after a prefix, or 0.
func codeAfter(text, prefix string) rune {
	digits, found := strings.CutPrefix(text, prefix)
	if !found || len(digits) < 4 {
		return 0
	}
	code, _ := strconv.ParseUint(digits[:4], 16, 16)
	return rune(code) //nolint:gosec // it has 16 bits
}

// readLatinBackslash is readBackslash for Python and JavaScript, where \xNN is a character.
func readLatinBackslash(text string) (string, int) {
	meaning, size := readBackslash(text)
	if size > 0 && text[1] == 'x' {
		meaning = string(rune(meaning[0]))
	}
	return meaning, size
}

func readPercent(text string) (string, int) {
	if text[0] == '%' {
		if meaning, size := readHex(text[1:]); size > 0 {
			return meaning, size + 1
		}
	}
	return "", 0
}

// readForm is readPercent for a URL's query, where + is a space.
func readForm(text string) (string, int) {
	if text[0] == '+' {
		return " ", 1
	}
	return readPercent(text)
}

// readDoubled reads a quote in a literal of SQL or CSV.
func readDoubled(quote string) escapeReader {
	doubled := quote + quote
	return func(text string) (string, int) {
		if strings.HasPrefix(text, doubled) {
			return quote, len(doubled)
		}
		return "", 0
	}
}

// readEntity reads a character reference of HTML or XML.
func readEntity(text string) (string, int) {
	const sizeMax = len("&#x10FFFF;")
	if text[0] != '&' {
		return "", 0
	}
	entity := text[:strings.IndexByte(text[:min(len(text), sizeMax)], ';')+1]
	if meaning := html.UnescapeString(entity); utf8.RuneCountInString(meaning) == 1 {
		return meaning, len(entity)
	}
	return "", 0
}

func readHex(text string) (string, int) {
	if len(text) < 2 || !isHexDigit(text[0]) || !isHexDigit(text[1]) {
		return "", 0
	}
	code, _ := strconv.ParseUint(text[:2], 16, 8)
	return string([]byte{byte(code)}), 2
}

func isHexDigit(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'f' }
