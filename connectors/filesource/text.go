package filesource

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// errPartial: the last row has no end yet. To ask again takes it as it is.
var errPartial = errors.New("the last line is incomplete")

// bufferBytes is what is read of a file at a time.
const bufferBytes = 256 << 10

// text is what is read of a file's text and was not taken yet. Slices of it are valid until the next call of more.
type text struct {
	r     io.Reader
	close func()
	wide  bool // the file is in UTF-16
	cr    bool // lines end in CR alone

	buf  []byte
	from int
	err  error // why there is no more behind buf
	// whole: the end of the text ends its last row.
	whole bool

	at int64 // place in the file's text, unpacked, of what is next
	// line is its number, from 1; 0: unknown.
	line int64
	// takenLine is the line on which the last taken part has begun.
	takenLine int64
}

// lastLine returns the first line of the last record, or 0 if it is unknown.
func (t *text) lastLine() int64 { return t.takenLine }

// rest is what there is.
func (t *text) rest() []byte { return t.buf[t.from:] }

// more reads about as much again as there is, so that a row that is looked at anew each time costs no more than twice
// its length.
func (t *text) more() error {
	if t.err != nil {
		return t.err
	}
	rest := t.rest()
	want := max(len(rest), bufferBytes)
	if cap(t.buf)-len(t.buf) < want {
		if cap(t.buf) >= len(rest)+want {
			t.buf = t.buf[:copy(t.buf[:cap(t.buf)], rest)]
		} else {
			t.buf = append(make([]byte, 0, len(rest)+want), rest...)
		}
		t.from = 0
	}
	had := len(t.buf)
	for len(t.buf) < had+want && t.err == nil {
		var n int
		n, t.err = t.r.Read(t.buf[len(t.buf) : had+want])
		t.buf = t.buf[:len(t.buf)+n]
	}
	if len(t.buf) > had {
		return nil
	}
	return t.err
}

// take passes over what was looked at.
func (t *text) take(n int) {
	part := t.rest()[:n]
	t.from += n
	t.takenLine = t.line
	if t.wide {
		t.at += utf16Width(part)
	} else {
		t.at += int64(n)
	}
	if t.line > 0 {
		t.line += int64(countEnds(part, t.cr))
	}
}

// end is the place of the first line end in b; -1: there is none.
func (t *text) end(b []byte) int { return endOf(b, t.cr) }

func endOf(b []byte, cr bool) int {
	i := bytes.IndexByte(b, '\n')
	if cr {
		if i >= 0 {
			b = b[:i]
		}
		if j := bytes.IndexByte(b, '\r'); j >= 0 {
			return j
		}
	}
	return i
}

func countEnds(b []byte, cr bool) int {
	if cr {
		return bytes.Count(b, []byte{'\r'})
	}
	return bytes.Count(b, []byte{'\n'})
}

// nextLine returns the length of the next line with its end, or errLong when more than most bytes have none.
func (t *text) nextLine(most int) (int, error) {
	for seen := 0; ; {
		rest := t.rest()
		if i := t.end(rest[seen:]); i >= 0 {
			return seen + i + 1, nil
		}
		if seen = len(rest); seen > most {
			return seen, errLong
		}
		err := t.more()
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF) || seen == 0:
			return 0, err
		case t.whole:
			return seen, nil
		default:
			t.whole = true
			return 0, errPartial
		}
	}
}

// skipHole passes over zero bytes before a line. A program that does not append goes on at its old place when its log
// was cut (copytruncate of logrotate), and leaves a hole before it.
func (t *text) skipHole() error {
	for !t.wide {
		rest := t.rest()
		n := len(rest) - len(bytes.TrimLeft(rest, "\x00"))
		t.take(n)
		if n < len(rest) {
			return nil
		}
		if err := t.more(); errors.Is(err, io.EOF) {
			return nil // who reads the line says so, too
		} else if err != nil {
			return err
		}
	}
	return nil
}

// errLong: a row is longer than the longest that is kept.
var errLong = errors.New("the line is too long")

// long is a row of which only the beginning is kept.
type long struct {
	head []byte
	size int64
	open bool // a quote is
	// at and line are its own place, where says that to people: the position is there until its end is found.
	at, line int64
	where    string
}

// drop passes over a row that is too long, to the end of its line; where quotes count, to that of the line in which the
// last one closes. When the text ends before, it may be called again.
func (t *text) drop(l *long, quotes bool) error {
	for {
		rest := t.rest()
		n := t.end(rest) + 1
		part := rest[:n]
		if n == 0 {
			part = rest
		}
		if quotes && bytes.Count(part, []byte{'"'})%2 == 1 {
			l.open = !l.open
		}
		l.size += int64(len(part))
		t.take(len(part))
		if n > 0 && !l.open {
			return nil
		}
		if n > 0 {
			continue
		}
		err := t.more()
		if errors.Is(err, io.EOF) && t.whole {
			return nil
		}
		if errors.Is(err, io.EOF) {
			t.whole = true
			return errPartial
		}
		if err != nil {
			return err
		}
	}
}

// stoppable ends the reading of unpacked text when the task ends. One read of packed bytes can hold millions of lines.
type stoppable struct {
	io.Reader
	file *heard
}

func (s stoppable) Read(b []byte) (int, error) {
	if err := s.file.alive(); err != nil {
		s.file.err = err
		return 0, err
	}
	return s.Reader.Read(b)
}

// openText goes to a place in a file's text.
func (j *job) openText(at int64, f *form) (*text, error) {
	t := &text{close: func() {}, wide: f.wide(), cr: f.CR, at: at}
	var r io.Reader = j.c
	if packed(j.name) {
		if _, err := j.c.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		var err error
		if r, t.close, err = unpacked(j.name, j.c); err != nil {
			return nil, err
		}
		r = stoppable{r, j.c}
		if _, err := io.CopyN(io.Discard, r, at); err != nil {
			t.close()
			return nil, fmt.Errorf("cannot continue at byte %d of the text: %w", at, err)
		}
	} else if _, err := j.c.Seek(at, io.SeekStart); err != nil {
		return nil, err
	}
	t.r = decoded(f.Encoding, r)
	return t, nil
}
