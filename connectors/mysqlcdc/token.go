package mysqlcdc

import (
	"encoding/binary"
	"strings"
)

// A statement of the log is read as tokens: comments, quotes and the session's SQL mode are settled here, once for all
// who look at statements.

type tokenKind uint8

const (
	tokenEnd    tokenKind = iota
	tokenWord             // a keyword, a name or a number
	tokenName             // a name in quotes
	tokenText             // text in quotes
	tokenSymbol           // any other character
)

// token is a part of a statement. text has no quotes; gap says that something stood between the token and the one
// before.
type token struct {
	kind tokenKind
	text string
	gap  bool
}

// is reports whether the token is one of some keywords or symbols.
func (t token) is(words ...string) bool {
	if t.kind != tokenWord && t.kind != tokenSymbol {
		return false
	}
	for _, w := range words {
		if strings.EqualFold(t.text, w) {
			return true
		}
	}
	return false
}

func (t token) isName() bool { return t.kind == tokenWord || t.kind == tokenName }

// dialect is what of a session decides how its statements are read.
type dialect struct {
	mariadb          bool // /*M! … */ is executed
	ansiQuotes       bool // "x" is a name
	plainBackslashes bool // a backslash in text stands for itself
	realAsFloat      bool // the type REAL is FLOAT, not DOUBLE
	client, server   uint64
}

// The log's codes for what a statement needs of its session, and the bits of its SQL mode.
const (
	statusFlags, statusMode, statusCatalog, statusIncrement, statusCharset, statusCatalogName = 0, 1, 2, 3, 4, 6

	modeRealAsFloat        = 1 << 0
	modeANSIQuotes         = 1 << 2
	modeNoBackslashEscapes = 1 << 20
)

// sessionOf reads the status variables of a query event. Servers write them in the order of their codes, and those
// that matter stand in front.
func sessionOf(vars []byte, mariadb bool) dialect {
	d := dialect{mariadb: mariadb}
	for len(vars) > 0 {
		var size int
		code := vars[0]
		vars = vars[1:]
		switch code {
		case statusFlags, statusIncrement:
			size = 4
		case statusMode:
			size = 8
		case statusCharset:
			size = 6
		case statusCatalog, statusCatalogName:
			if len(vars) == 0 {
				return d
			}
			if size = 1 + int(vars[0]); code == statusCatalog {
				size++
			}
		default:
			return d
		}
		if len(vars) < size {
			return d
		}
		switch code {
		case statusMode:
			mode := binary.LittleEndian.Uint64(vars)
			d.ansiQuotes, d.plainBackslashes = mode&modeANSIQuotes != 0, mode&modeNoBackslashEscapes != 0
			d.realAsFloat = mode&modeRealAsFloat != 0
		case statusCharset:
			d.client, d.server = little(vars[:2]), little(vars[4:6])
		}
		vars = vars[size:]
	}
	return d
}

// lexer makes tokens of a statement.
type lexer struct {
	dialect
	rest string
	// executed is how many comments are open whose content the server executes: /*! … */. Those that it did not execute
	// are plain ones in its log.
	executed int
}

func (l *lexer) next() token {
	gap := l.skip()
	if l.rest == "" {
		return token{kind: tokenEnd, gap: gap}
	}
	t := token{kind: tokenSymbol, gap: gap}
	switch c := l.rest[0]; {
	case isWord(c):
		n := 1
		for n < len(l.rest) && isWord(l.rest[n]) {
			n++
		}
		t.kind, t.text, l.rest = tokenWord, l.rest[:n], l.rest[n:]
	case c == '`' || c == '"' && l.ansiQuotes:
		t.kind, t.text = tokenName, l.quoted(c, false)
	case c == '\'' || c == '"':
		t.kind, t.text = tokenText, l.quoted(c, !l.plainBackslashes)
	default:
		t.text, l.rest = l.rest[:1], l.rest[1:]
	}
	return t
}

// isWord says which characters names and numbers have without quotes.
func isWord(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '$' || c >= 0x80
}

// skip passes over blanks and comments, and says if there were any.
func (l *lexer) skip() (gap bool) {
	for l.rest != "" {
		var n int
		switch s := l.rest; {
		case s[0] <= ' ':
			n = 1
		case s[0] == '#', strings.HasPrefix(s, "--") && (len(s) == 2 || s[2] <= ' '):
			if n = strings.IndexByte(s, '\n') + 1; n == 0 {
				n = len(s)
			}
		case strings.HasPrefix(s, "/*!"), l.mariadb && strings.HasPrefix(s, "/*M!"):
			n = strings.IndexByte(s, '!') + 1
			for n < len(s) && s[n] >= '0' && s[n] <= '9' {
				n++
			}
			l.executed++
		case l.executed > 0 && strings.HasPrefix(s, "*/"):
			n = 2
			l.executed--
		case strings.HasPrefix(s, "/*"):
			if n = strings.Index(s[2:], "*/") + 4; n == 3 {
				n = len(s)
			}
		default:
			return gap
		}
		l.rest, gap = l.rest[n:], true
	}
	return gap
}

// quoted reads up to the closing quote, which stands for itself where it is doubled.
func (l *lexer) quoted(quote byte, escapes bool) string {
	s := l.rest[1:]
	end, plain := 0, true
	for end < len(s) {
		switch {
		case escapes && s[end] == '\\':
			plain = false
			end++
		case s[end] == quote && end+1 < len(s) && s[end+1] == quote:
			plain = false
			end++
		case s[end] == quote:
			l.rest = s[end+1:]
			if plain {
				return s[:end]
			}
			return unescaped(s[:end], quote, escapes)
		}
		end++
	}
	l.rest = ""
	return s
}

func unescaped(s string, quote byte, escapes bool) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case i+1 == len(s):
		case c == quote:
			i++
		case c == '\\' && escapes:
			i++
			if s[i] == '%' || s[i] == '_' { // they keep it, for LIKE
				b.WriteByte(c)
			}
			c = unescape(s[i])
		}
		b.WriteByte(c)
	}
	return b.String()
}

// tokensOf reads a whole statement.
func tokensOf(sql string, d dialect) []token {
	l := lexer{dialect: d, rest: sql}
	var out []token
	for {
		t := l.next()
		if t.kind == tokenEnd {
			return out
		}
		out = append(out, t)
	}
}

// textOf writes tokens as a statement that any session reads alike.
func textOf(tokens []token) string {
	var b strings.Builder
	for i, t := range tokens {
		if t.gap && i > 0 {
			b.WriteByte(' ')
		}
		switch t.kind {
		case tokenName:
			b.WriteString(quoteName(t.text))
		case tokenText:
			b.WriteString(quoteText(t.text))
		default:
			b.WriteString(t.text)
		}
	}
	return b.String()
}
