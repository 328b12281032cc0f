package postgres

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// AppendRow writes a row in COPY's text form: the server reads each value as its column's type does, whatever that is.
func AppendRow(dst []byte, c *sqldb.Change, deletes, zeroNull bool) ([]byte, error) {
	row := c.Row
	if deletes {
		row = c.Key
	}
	for i := range c.Shape.Fields {
		if i > 0 {
			dst = append(dst, '\t')
		}
		f := &c.Shape.Fields[i]
		var err error
		if dst, err = appendField(dst, f, &row[f.At], zeroNull); err != nil {
			return dst, &sqldb.ValueError{Column: f.To.Name, Err: err}
		}
	}
	return append(dst, '\n'), nil
}

var pgNull = []byte(`\N`)

// appendField writes one value.
func appendField(dst []byte, f *sqldb.Field, d *record.Datum, zeroNull bool) ([]byte, error) {
	if f.To.Times != sqldb.NoTimes && f.Counts(d) {
		text, _ := sqldb.NumberText(*d)
		t, err := sqldb.MomentOfNumber(f, text)
		if err != nil {
			return dst, err
		}
		return sqldb.AppendInstant(dst, t.Micros()), nil
	}
	switch d.Kind {
	case record.KindInt:
		return appendInt(dst, f, d.Int(), zeroNull)
	case record.KindUint:
		return appendUint(dst, f, d.Uint())
	case record.KindFloat32:
		return sqldb.AppendFloat(dst, float64(d.Float32()), 32), nil
	case record.KindFloat64:
		if f.IsGuessedDecimal() {
			b, err := sqldb.GuessedDecimal(f, d.Float64())
			return append(dst, b...), err
		}
		return sqldb.AppendFloat(dst, d.Float64(), 64), nil
	case record.KindText:
		return appendText(dst, f, d.B, zeroNull)
	case record.KindBytes:
		return appendBytes(dst, f, d.B)
	case record.KindAbsent, record.KindNull:
	}
	return append(dst, pgNull...), nil
}

func zeroDate(dst []byte, f *sqldb.Field, text string, zeroNull bool) ([]byte, error) {
	switch {
	case sqldb.Textual(f.To):
		return append(dst, text...), nil
	case zeroNull && !f.To.Key:
		return append(dst, pgNull...), nil
	}
	return dst, sqldb.ErrZeroDate
}

func appendInt(dst []byte, f *sqldb.Field, v int64, zeroNull bool) ([]byte, error) {
	switch {
	case f.From.Family == record.FamilyTimestamp:
		if v == 0 && !tables.Zoned(f.From) {
			return zeroDate(dst, f, "0000-00-00 00:00:00", zeroNull)
		}
		return sqldb.AppendInstant(dst, v), nil
	case f.From.Family == record.FamilyInstant:
		return sqldb.AppendInstant(dst, v), nil
	case f.From.Duration && strings.HasPrefix(f.To.Type.Base, "interval"):
		return appendSpan(dst, v), nil
	case f.To.Type.Base == "boolean":
		return appendBool(dst, uint64(v))
	}
	return strconv.AppendInt(dst, v, 10), nil
}

// appendSpan writes µs as an interval: in hours, for servers before 15 have 32 bits for the number of a unit.
func appendSpan(dst []byte, us int64) []byte {
	abs := uint64(us)
	if us < 0 {
		dst, abs = append(dst, '-'), -abs
	}
	s := abs / 1_000_000
	return fmt.Appendf(dst, "%02d:%02d:%02d.%06d", s/3600, s/60%60, s%60, abs%1_000_000)
}

func appendBool(dst []byte, v uint64) ([]byte, error) {
	if v > 1 {
		return dst, fmt.Errorf("%d is not a boolean: make the column smallint", int64(v))
	}
	return append(dst, "ft"[v]), nil
}

func appendUint(dst []byte, f *sqldb.Field, v uint64) ([]byte, error) {
	switch f.From.Family {
	case record.FamilyEnum, record.FamilySet:
		at := len(dst)
		dst, err := tables.AppendMembers(dst, f.From, v)
		if bytes.ContainsAny(dst[at:], "\\\t\n\r") {
			dst = appendEscaped(dst[:at], bytes.Clone(dst[at:]))
		}
		return dst, err
	default:
	}
	switch f.To.Type.Base {
	case "boolean":
		return appendBool(dst, v)
	case "bit", "bit varying":
		n := f.To.Type.N
		if f.To.Type.Base == "bit varying" || n == 0 {
			n = min(max(f.From.Length, 1), 64) // a number has no more
		}
		if n < 64 && v>>n != 0 {
			return dst, fmt.Errorf("the value has more than the column's %d bits", n)
		}
		for i := n - 1; i >= 0; i-- {
			dst = append(dst, '0'+byte(v>>i&1))
		}
		return dst, nil
	case "bytea":
		b := binary.BigEndian.AppendUint64(nil, v)
		return appendHex(dst, b[8-max(1, (f.From.Length+7)/8):]), nil
	}
	return strconv.AppendUint(dst, v, 10), nil
}

func appendText(dst []byte, f *sqldb.Field, b []byte, zeroNull bool) ([]byte, error) {
	switch {
	case f.To.Times == sqldb.Moments:
		return appendMoment(dst, f, b, zeroNull)
	case f.To.Type.Base == "numeric":
		if err := sqldb.Exact(b, f.To.Type); err != nil {
			return dst, err
		}
	case f.To.Times == sqldb.Clocks && f.From.Family == record.FamilyTime && !sqldb.TimeOfDay(b) &&
		!strings.Contains(f.From.Type, "zone"): // PostgreSQL's own
		return dst, fmt.Errorf("%s is outside PostgreSQL's type time, which ends at 24:00:00: make the column interval", b)
	}
	switch f.From.Family {
	case record.FamilyDate, record.FamilyDateTime:
		if sqldb.ZeroDated(b) {
			return zeroDate(dst, f, string(b), zeroNull)
		}
	case record.FamilyDecimal, record.FamilyNumeric:
		if f.To.Kind == "whole" && f.To.Type.Base != "numeric" {
			if n, err := record.ParseNumber(b); err == nil && n.Scale() == 0 {
				return n.Append(dst), nil // 5.00, which the server takes for no integer
			}
		}
	case record.FamilyBits:
		if f.To.Kind == "whole" {
			return append(dst, tables.Digits(f.From, b)...), nil
		}
	default:
	}
	switch {
	case f.To.Type.Base == "bytea":
		return appendHex(dst, b), nil
	case strings.HasSuffix(f.To.Text, "[]") && len(b) > 0 && b[0] == '[' && !hasBounds(b):
		var err error
		if b, err = arrayOf(b, f.To.Text == "bytea[]" && tables.Base64Items(f.From)); err != nil {
			return dst, err
		}
	case f.To.Type.Base == "hstore" || strings.HasSuffix(f.To.Type.Base, ".hstore"):
		b = hstoreOf(b)
	case len(b) > 0 && b[0] == '[' && tables.PGVector(f.To.Type.Base) == "sparsevec":
		list, err := numbersOf(b)
		if err != nil {
			return dst, err
		}
		return appendSparse(dst, list), nil
	}
	if bytes.IndexByte(b, 0) >= 0 {
		return dst, errors.New("the text has a NUL byte, which PostgreSQL's text types do not support: make the column bytea, or replace the byte in a transform")
	}
	return appendEscaped(dst, b), nil
}

var copyEscapes = [256]bool{'\\': true, '\t': true, '\n': true, '\r': true}

// appendEscaped writes text as COPY reads it.
func appendEscaped(dst, b []byte) []byte {
	for len(b) > 0 {
		i := 0 // bytes.IndexAny would build its set anew for each short value
		for i < len(b) && !copyEscapes[b[i]] {
			i++
		}
		if i == len(b) {
			return append(dst, b...)
		}
		dst = append(dst, b[:i]...)
		switch b[i] {
		case '\t':
			dst = append(dst, `\t`...)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		default:
			dst = append(dst, `\\`...)
		}
		b = b[i+1:]
	}
	return dst
}

// appendHex writes bytes as bytea reads them.
func appendHex(dst, b []byte) []byte { return hex.AppendEncode(append(dst, `\\x`...), b) }

func appendBytes(dst []byte, f *sqldb.Field, b []byte) ([]byte, error) {
	switch f.From.Family {
	case record.FamilyGeometry:
		wkb, err := record.EWKB(b)
		if err != nil {
			return dst, err
		}
		if f.To.Type.Base == "point" {
			return appendPoint(dst, b[4:]) // behind the SRID
		}
		if f.To.Type.Base == "bytea" {
			return appendHex(dst, wkb), nil
		}
		return hex.AppendEncode(dst, wkb), nil // as PostGIS reads it
	case record.FamilyVector:
		if f.To.Type.Base != "bytea" {
			return appendVector(dst, b, tables.PGVector(f.To.Type.Base))
		}
	default:
	}
	switch {
	case f.To.Type.Base == "bytea":
		return appendHex(dst, b), nil
	case f.To.Type.Base == "uuid" && len(b) == 16:
		return hex.AppendEncode(dst, b), nil
	case !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0:
		return dst, fmt.Errorf("binary data does not fit %s: make the column bytea", f.To.Text)
	}
	return appendEscaped(dst, b), nil
}

// appendPoint writes a WKB point as PostgreSQL's own type point.
func appendPoint(dst, wkb []byte) ([]byte, error) {
	var order binary.ByteOrder = binary.LittleEndian
	if len(wkb) > 0 && wkb[0] == 0 {
		order = binary.BigEndian
	}
	if len(wkb) != 21 || order.Uint32(wkb[1:]) != 1 {
		return dst, errors.New("the geometry is not a point with two coordinates: make the column geometry or bytea")
	}
	dst = sqldb.AppendFloat(append(dst, '('), math.Float64frombits(order.Uint64(wkb[5:])), 64)
	dst = sqldb.AppendFloat(append(dst, ','), math.Float64frombits(order.Uint64(wkb[13:])), 64)
	return append(dst, ')'), nil
}

// appendVector writes little-endian float32 values as a vector of pgvector's type. Without one it writes an array.
func appendVector(dst, b []byte, typ string) ([]byte, error) {
	if len(b)%4 != 0 {
		return dst, fmt.Errorf("a binary vector cannot have %d bytes", len(b))
	}
	list := make([]float64, 0, len(b)/4)
	for ; len(b) > 0; b = b[4:] {
		list = append(list, float64(math.Float32frombits(binary.LittleEndian.Uint32(b))))
	}
	switch typ {
	case "sparsevec":
		return appendSparse(dst, list), nil
	case "":
		return append(appendFloats(append(dst, '{'), list), '}'), nil
	}
	return append(appendFloats(append(dst, '['), list), ']'), nil
}

// numbersOf reads a JSON array of numbers.
func numbersOf(b []byte) ([]float64, error) {
	var list []*float64 // a null would become 0
	err := json.Unmarshal(b, &list)
	if err != nil || slices.Contains(list, nil) {
		return nil, errors.Join(errors.New("the vector is not a JSON array of numbers"), err)
	}
	out := make([]float64, len(list))
	for i, v := range list {
		out[i] = *v
	}
	return out, nil
}

func appendFloats(dst []byte, list []float64) []byte {
	for i, v := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = sqldb.AppendFloat(dst, v, 32)
	}
	return dst
}

// appendSparse writes a vector as sparsevec has it: the values that are not 0 by their places from 1, and the number of
// dimensions.
func appendSparse(dst []byte, list []float64) []byte {
	dst = append(dst, '{')
	first := true
	for i, v := range list {
		if v == 0 {
			continue
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		dst = sqldb.AppendFloat(append(strconv.AppendInt(dst, int64(i+1), 10), ':'), v, 32)
	}
	return strconv.AppendInt(append(dst, "}/"...), int64(len(list)), 10)
}

// appendMoment writes text for a column of PostgreSQL's that holds dates.
func appendMoment(dst []byte, f *sqldb.Field, b []byte, zeroNull bool) ([]byte, error) {
	if sqldb.PlainMoment(b) && !sqldb.ZeroDated(b) {
		return append(dst, b...), nil
	}
	t, err := record.ParseTime(b)
	switch {
	case errors.Is(err, record.ErrZeroDate):
		return zeroDate(dst, f, string(b), zeroNull)
	case errors.Is(err, record.ErrNoTime):
		return appendEscaped(dst, b), nil // the server may know it
	case err != nil:
		return dst, err
	case f.To.Type.Base == "date" && t.End == 0:
		return record.AppendDay(dst, t.Day()), nil
	}
	return sqldb.AppendInstant(dst, t.Micros()), nil
}
