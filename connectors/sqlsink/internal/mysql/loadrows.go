package mysql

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
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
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
func formOf(c *sqldb.Column) loadForm {
	switch c.Kind {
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
	switch c.Type.Base {
	case "date", "json", "enum", "set":
		return loadText
	case "year":
		return loadInteger
	}
	return notLoaded
}

// loadColumns returns the end of a LOAD DATA for rows of a shape, or an unloaded.
func loadColumns(tgt *sqldb.Table, s *sqldb.Shape) (string, error) {
	for i := range tgt.Columns {
		c := &tgt.Columns[i]
		if !c.Generated && !slices.ContainsFunc(s.Fields, func(f sqldb.Field) bool { return f.To.Name == c.Name }) {
			return "", sqldb.Unloaded(fmt.Sprintf("the rows have no value for column %q", c.Name)) // REPLACE would reset it
		}
	}
	var into, set []string
	for i, f := range s.Fields {
		name, variable := dialect{}.Quote(f.To.Name), "@millrace"+strconv.Itoa(i)
		switch formOf(f.To) {
		case notLoaded:
			return "", sqldb.Unloaded(fmt.Sprintf("column %q has the type %s", f.To.Name, f.To.Type.Base))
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
	list  []sqldb.Change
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
func (r *loadRows) appendRow(dst []byte, c *sqldb.Change) []byte {
	from := len(dst)
	for i := range c.Shape.Fields {
		f := &c.Shape.Fields[i]
		d := &c.Row[f.At]
		if i == len(r.forms) {
			r.forms = append(r.forms, formOf(f.To))
		}
		if len(dst)-from+len(d.B) > AheadBytes {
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
func appendCommon(dst []byte, f *sqldb.Field, d *record.Datum) []byte {
	instant := f.From.Family == record.FamilyTimestamp || f.From.Family == record.FamilyInstant
	switch {
	case d.Kind == record.KindInt && !instant && f.To.Kind == "whole":
		return strconv.AppendInt(dst, d.Int(), 10)
	case d.Kind == record.KindUint && f.To.Kind == "whole":
		return strconv.AppendUint(dst, d.Uint(), 10)
	case d.Kind == record.KindInt && instant && f.To.Times == sqldb.Moments &&
		d.Int() > 0 && d.Int() != record.InfinityMax:
		return bytes.TrimSuffix(sqldb.AppendInstant(dst, d.Int()), []byte("+00"))
	case d.Kind != record.KindText:
	case f.To.Times == sqldb.Moments && sqldb.PlainMoment(d.B), f.To.Kind == "text", f.To.Type.Base == "json":
		if utf8.Valid(d.B) {
			return appendLoadedText(dst, d.B)
		}
	}
	return nil
}

// appendLoaded writes a value with the meaning that it has in INSERT; nil: it can't.
func appendLoaded(dst []byte, form loadForm, f *sqldb.Field, d *record.Datum) []byte {
	value, err := mysqlArgument(*f, *d)
	if err != nil {
		return nil
	}
	switch v := value.(type) {
	case nil:
		// After LOAD DATA has failed at a NULL, MySQL 8.0 takes the column's values in later statements for NULL too.
		if !sqldb.NotNull(f.To) {
			return append(dst, `\N`...)
		}
	case int, int64, uint64:
		if form != loadInteger && form != loadFloat && form != loadBits {
			return nil
		}
		from := len(dst)
		dst = appendLiteral(dst, v)
		if f.To.Type.Base == "year" && len(dst)-from != 4 { // the number 0 is the year 0000, and the text is 2000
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
