package filesource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/connectors/configdef"
)

const blanks = " \t\r\n"

// isDocument reports whether JSON is something else than one value a line: an array of records, records over several
// lines, or records without line ends between them. An array in a single line is a valid file of JSON lines, too. It
// counts as a document only if it holds objects and namedJSON is true.
func isDocument(head []byte, namedJSON bool) bool {
	b := bytes.TrimLeft(bytes.TrimPrefix(head, mark), blanks)
	line, more := b, false
	if end := bytes.IndexAny(b, "\r\n"); end >= 0 {
		line, more = bytes.TrimSpace(b[:end]), true
	}
	if inside, array := bytes.CutPrefix(line, []byte{'['}); array {
		inside = bytes.TrimLeft(inside, blanks)
		objects := bytes.HasPrefix(inside, []byte{'{'})
		if namedJSON && (objects || string(inside) == "]") && len(bytes.TrimLeft(b[len(line):], blanks)) == 0 {
			return true
		}
		return more && (len(inside) == 0 || string(inside) == "{" || bytes.HasSuffix(line, []byte{','}) ||
			objects && valueEnd(line) == 0 && json.Valid(b[:valueEnd(b)]))
	}
	if string(line) == "{" {
		return more
	}
	n := valueEnd(b)
	if !bytes.HasPrefix(b, []byte{'{'}) || !json.Valid(b[:n]) {
		return false
	}
	return n > len(line) || bytes.HasPrefix(bytes.TrimLeft(line[n:], blanks), []byte{'{'})
}

// document reads the values of such a file: the elements of an array, or what is there without one.
type document struct {
	lines
	began bool // the bracket of the array is behind
}

func (d *document) next() (any, error) {
	for {
		b := d.rest()
		n := 0
		for n < len(b) && bytes.IndexByte([]byte(" \t\r\n,]\xef\xbb\xbf"), b[n]) >= 0 {
			n++
		}
		if !d.began && n < len(b) {
			if d.began = true; b[n] == '[' {
				n++
			}
		}
		if n > 0 {
			d.take(n)
			continue
		}
		n = valueEnd(b)
		if n == 0 && len(b) > d.max {
			return nil, configdef.Errorf("%s: a value is longer than %s=%d", d.where(), configdef.Ref(MaxRecord), d.max)
		}
		if n == 0 {
			err := d.more()
			switch {
			case err == nil:
				continue
			case !errors.Is(err, io.EOF) || len(b) == 0:
				return nil, err
			case !d.whole:
				d.whole = true
				return nil, errPartial
			}
			n = len(b)
		}
		at := d.where()
		d.take(n)
		text, err := d.row(b[:n])
		var line bytes.Buffer
		if err == nil {
			err = json.Compact(&line, text)
		}
		var v any
		if err == nil {
			v, err = d.value(line.Bytes())
		}
		if err != nil {
			return unreadable(b[:n], fmt.Errorf("%s: %w", at, err)), nil
		}
		return v, nil
	}
}

// valueEnd is the length of the value that b begins with; 0: it may have no end yet.
func valueEnd(b []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			if quoted = !quoted; !quoted && depth == 0 {
				return i + 1
			}
		case quoted:
		case c == '{' || c == '[':
			depth++
		case depth > 0 && (c == '}' || c == ']'):
			if depth--; depth == 0 {
				return i + 1
			}
		case depth == 0 && bytes.IndexByte([]byte(" \t\r\n,]}"), c) >= 0:
			return max(i, 1)
		}
	}
	return 0
}
