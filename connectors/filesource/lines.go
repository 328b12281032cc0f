package filesource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// reader reads a file's records.
type reader interface {
	// next returns a record's value; what can't be read of the file is a *record.Unreadable. io.EOF: there is no more.
	next() (any, error)
	// move puts a position behind the last record.
	move(*position)
	close()
}

// lines reads records that are lines of JSON. CSV's rows are read on the same ground.
type lines struct {
	*text
	decoder
	max   int
	value func(line []byte) (any, error)
	long  *long // a row too long to keep, whose end is looked for
	cut   bool  // the dead letter of a row has not all of it
}

func (l *lines) move(p *position) {
	if p.At, p.Line = l.at, l.line; l.long != nil {
		p.At, p.Line = l.long.at, l.long.line
	}
	p.Kept = p.Kept || l.cut
}

func (l *lines) close() { l.text.close() }

func (l *lines) next() (any, error) {
	for {
		if l.long != nil {
			return l.skip(false)
		}
		if err := l.skipHole(); err != nil {
			return nil, err
		}
		n, err := l.nextLine(l.max)
		if errors.Is(err, errLong) {
			l.keep()
			continue
		}
		if err != nil {
			return nil, err
		}
		line, at := bytes.TrimRight(l.rest()[:n], "\r\n"), l.where()
		l.take(n)
		if n > l.max {
			return l.tooLong(line, int64(len(line)), at), nil
		}
		whole, err := l.row(line)
		if err == nil && len(bytes.TrimSpace(whole)) == 0 {
			continue
		}
		var v any
		if err == nil {
			v, err = l.value(whole)
		}
		if err != nil {
			return unreadable(line, fmt.Errorf("%s: %w", at, err)), nil
		}
		return v, nil
	}
}

// where says which line is next.
func (l *lines) where() string {
	if l.line == 0 { // an offset of before lines were counted
		return fmt.Sprintf("at byte %d", l.at)
	}
	return fmt.Sprintf("line %d", l.line)
}

// keep begins a row that is too long: its beginning is for the dead letter.
func (l *lines) keep() {
	l.long = &long{head: bytes.Clone(l.rest()[:l.max]), at: l.at, line: l.line, where: l.where()}
}

// skip passes over the rest of that row.
func (l *lines) skip(quotes bool) (any, error) {
	if err := l.drop(l.long, quotes); err != nil {
		return nil, err
	}
	was := l.long
	l.long = nil
	return l.tooLong(was.head, was.size, was.where), nil
}

// tooLong makes a row an error that is longer than its limit.
func (l *lines) tooLong(text []byte, size int64, at string) any {
	if len(text) > l.max {
		text = text[:l.max]
	}
	l.cut = l.cut || int64(len(text)) < size
	return unreadable(text, configdef.Errorf("%s: a row of %d bytes is longer than %s=%d", at, size,
		configdef.Ref(MaxRecord), l.max))
}

// unreadable makes an error that of one record.
func unreadable(text []byte, err error) any {
	return &record.Unreadable{Text: bytes.Clone(text), Err: err}
}

// json is a line of JSON, decoded where transforms look inside.
func (s *source) json(line []byte) (any, error) {
	if !s.decode {
		if !json.Valid(line) {
			return nil, notJSON(line)
		}
		return bytes.Clone(line), nil
	}
	d := json.NewDecoder(bytes.NewReader(line))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil || len(bytes.TrimSpace(line[d.InputOffset():])) > 0 {
		return nil, notJSON(line)
	}
	return v, nil
}

func notJSON(line []byte) error {
	var v any
	err := json.Unmarshal(line, &v)
	at := 0
	if bad := (*json.SyntaxError)(nil); errors.As(err, &bad) {
		at = int(bad.Offset)
	}
	return fmt.Errorf("byte %d is not part of a JSON value (each line must be one value): %w", at, err)
}
