package sqlsink

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
)

// loadForm is how LOAD DATA reads the values of a column.
type loadForm uint8

const (
	notLoaded   loadForm = iota
	loadText             // texts alone: the server takes a number in INSERT for something else than its digits
	loadInteger          // texts and integers
	loadFloat            // texts, integers and floats
	loadHex              // bytes, which would not pass as UTF-8
	loadBits             // integers, whose digits the server would take for bytes
)

// formOf returns the form for a column of MySQL or MariaDB.
func formOf(c *column) loadForm {
	switch c.kind {
	case "whole":
		return loadInteger
	case "float":
		return loadFloat
	case "bytes":
		return loadHex
	case "bit":
		return loadBits
	case "text", "datetime", "timestamp", "time":
		return loadText
	}
	switch c.typ.Base {
	case "date", "json", "enum", "set":
		return loadText
	case "year":
		return loadInteger
	}
	return notLoaded
}

// loadColumns returns the end of a LOAD DATA for rows of a shape, or an unloaded.
func loadColumns(tgt *target, s *shape) (string, error) {
	for i := range tgt.read {
		c := &tgt.read[i]
		if !c.generated && !slices.ContainsFunc(s.fields, func(f field) bool { return f.to.name == c.name }) {
			return "", unloaded(fmt.Sprintf("the rows have no value for column %q", c.name)) // REPLACE would reset it
		}
	}
	var into, set []string
	for i, f := range s.fields {
		name, variable := mysqlDialect{}.quote(f.to.name), "@millrace"+strconv.Itoa(i)
		switch formOf(f.to) {
		case notLoaded:
			return "", unloaded(fmt.Sprintf("column %q has the type %s", f.to.name, f.to.typ.Base))
		case loadHex:
			into, set = append(into, variable), append(set, name+"=UNHEX("+variable+")")
		case loadBits:
			into, set = append(into, variable), append(set, name+"=CAST("+variable+" AS UNSIGNED)")
		case loadText, loadInteger, loadFloat:
			into = append(into, name)
		}
	}
	if len(set) == 0 {
		return "(" + strings.Join(into, ",") + ")", nil
	}
	return "(" + strings.Join(into, ",") + ") SET " + strings.Join(set, ","), nil
}

// loadRows writes rows as text while the server reads them. It ends before a row that has no such text. It never fails,
// because the driver would then drop the server's answer.
type loadRows struct {
	list  []change
	sent  int
	ended bool
	forms []loadForm
	buf   []byte
	at    int // in buf
}

// Read implements io.Reader.
func (r *loadRows) Read(p []byte) (int, error) {
	if r.at == len(r.buf) {
		r.buf, r.at = slices.Grow(r.buf[:0], 2*len(p)), 0 // not nil, which stands for a row without text
		for !r.ended && r.sent < len(r.list) && len(r.buf) < len(p) {
			if longer := r.appendRow(r.buf, &r.list[r.sent]); longer != nil {
				r.buf = longer
				r.sent++
			} else {
				r.ended = true
			}
		}
		if len(r.buf) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(p, r.buf[r.at:])
	r.at += n
	return n, nil
}

// appendRow returns nil if the row has no text. A large row has none, since LOAD DATA ignores max_allowed_packet.
func (r *loadRows) appendRow(dst []byte, c *change) []byte {
	from := len(dst)
	for i := range c.shape.fields {
		f := &c.shape.fields[i]
		d := &c.row[f.at]
		if i == len(r.forms) {
			r.forms = append(r.forms, formOf(f.to))
		}
		if len(dst)-from+len(d.B) > aheadBytes {
			return nil
		}
		if longer := appendCommon(dst, f, d); longer != nil {
			dst = longer
		} else if dst = appendLoaded(dst, r.forms[i], f, d); dst == nil {
			return nil
		}
		dst = append(dst, '\t')
	}
	dst[len(dst)-1] = '\n'
	return dst
}

// appendCommon is appendLoaded without allocations, for the values that most tables have; nil: it is another one.
func appendCommon(dst []byte, f *field, d *record.Datum) []byte {
	instant := f.from.Family == record.FamilyTimestamp || f.from.Family == record.FamilyInstant
	switch {
	case d.Kind == record.KindInt && !instant && f.to.kind == "whole":
		return strconv.AppendInt(dst, d.Int(), 10)
	case d.Kind == record.KindUint && f.to.kind == "whole":
		return strconv.AppendUint(dst, d.Uint(), 10)
	case d.Kind == record.KindInt && instant && f.to.times == moments && d.Int() > 0 && d.Int() != record.InfinityMax:
		return bytes.TrimSuffix(appendInstant(dst, d.Int()), []byte("+00"))
	case d.Kind != record.KindText:
	case f.to.times == moments && plainMoment(d.B), f.to.kind == "text", f.to.typ.Base == "json":
		if utf8.Valid(d.B) {
			return appendLoadedText(dst, d.B)
		}
	}
	return nil
}

// appendLoaded writes a value with the meaning that it has in INSERT; nil: it can't.
func appendLoaded(dst []byte, form loadForm, f *field, d *record.Datum) []byte {
	value, err := mysqlArgument(*f, *d)
	if err != nil {
		return nil
	}
	switch v := value.(type) {
	case nil:
		// After LOAD DATA has failed at a NULL, MySQL 8.0 takes the column's values in later statements for NULL too.
		if !notNull(f.to) {
			return append(dst, `\N`...)
		}
	case int, int64, uint64:
		if form != loadInteger && form != loadFloat && form != loadBits {
			return nil
		}
		from := len(dst)
		dst = appendLiteral(dst, v)
		if f.to.typ.Base == "year" && len(dst)-from != 4 { // the number 0 is the year 0000, and the text is 2000
			return nil
		}
		return dst
	case float32, float64:
		if form == loadFloat {
			return appendLiteral(dst, v)
		}
	case string:
		if form == loadHex {
			return hex.AppendEncode(dst, []byte(v))
		}
		if form != loadBits && utf8.ValidString(v) {
			return appendLoadedText(dst, v)
		}
	case []byte:
		if form == loadHex {
			return hex.AppendEncode(dst, v)
		}
	}
	return nil
}

func appendLoadedText[T string | []byte](dst []byte, text T) []byte {
	from := 0
	for i := range len(text) {
		if c := text[i]; c == '\\' || c == '\t' || c == '\n' {
			dst, from = append(append(dst, text[from:i]...), '\\'), i // the next part begins with the character
		}
	}
	return append(dst, text[from:]...)
}
