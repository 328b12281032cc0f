package postgres

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// COPY's binary form saves the server the parsing. A value has one here only where it plainly means the same as its
// text (text.go), which stays the rule. Rows with any other value go as text.

const (
	binaryHeader  = "PGCOPY\n\xff\r\n\x00" + "\x00\x00\x00\x00" + "\x00\x00\x00\x00" // no flags, no extension
	binaryTrailer = "\xff\xff"
	// pgEpoch is 2000-01-01, in µs since 1970.
	pgEpoch = 946_684_800_000_000
)

var errOnlyText = errors.New("a value has no binary form")

// BinaryTypes are the types that have a binary form here, by their names.
var BinaryTypes = map[string]uint32{
	"smallint": pgtype.Int2OID, "integer": pgtype.Int4OID, "bigint": pgtype.Int8OID, "numeric": pgtype.NumericOID,
	"real": pgtype.Float4OID, "double precision": pgtype.Float8OID, "boolean": pgtype.BoolOID,
	"text": pgtype.TextOID, "character varying": pgtype.VarcharOID, "character": pgtype.BPCharOID,
	"json": pgtype.JSONOID, "jsonb": pgtype.JSONBOID, "bytea": pgtype.ByteaOID, "uuid": pgtype.UUIDOID,
	"date": pgtype.DateOID, "timestamp without time zone": pgtype.TimestampOID,
	"timestamp with time zone": pgtype.TimestamptzOID,
}

// binaryRows writes rows whose fields have these types.
type binaryRows struct {
	types    []uint32
	zeroNull bool
	text     []byte // of the current value
}

func (w *binaryRows) append(dst []byte, fields []sqldb.Field, row record.Row) ([]byte, error) {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(fields)))
	for i := range fields {
		f, from := &fields[i], len(dst)
		d := &row[f.At]
		if dst = append(dst, 0xff, 0xff, 0xff, 0xff); d.Kind <= record.KindNull { // the length of NULL is -1
			continue
		}
		out := appendDirect(dst, w.types[i], f, d)
		if out == nil {
			var err error
			if w.text, err = appendField(w.text[:0], f, d, w.zeroNull); err != nil {
				return dst, errOnlyText // which finds the error again, and those of other rows
			}
			if bytes.Equal(w.text, pgNull) {
				continue
			}
			if out = appendParsed(dst, w.types[i], w.text); out == nil {
				return dst, errOnlyText
			}
		}
		dst = out
		binary.BigEndian.PutUint32(dst[from:], uint32(len(dst)-from-4))
	}
	return dst, nil
}

// appendDirect writes values that need not become text first; nil: this one must.
func appendDirect(dst []byte, typ uint32, f *sqldb.Field, d *record.Datum) []byte {
	family := f.From.Family
	switch {
	case d.Kind == record.KindInt && (family == record.FamilyTimestamp || family == record.FamilyInstant):
		// 0 may be MySQL's zero date; the ends are infinity.
		if us := d.Int(); isTimestamp(typ) && us != 0 && -1<<62 < us && us < 1<<62 {
			return binary.BigEndian.AppendUint64(dst, uint64(us-pgEpoch))
		}
	case d.Kind == record.KindInt:
		return appendInteger(dst, typ, d.Int())
	case d.Kind == record.KindFloat64 && typ == pgtype.Float8OID:
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(d.Float64()))
	case d.Kind == record.KindFloat32 && typ == pgtype.Float4OID:
		return binary.BigEndian.AppendUint32(dst, math.Float32bits(d.Float32()))
	case d.Kind == record.KindText && isText(typ) && family != record.FamilyDate && family != record.FamilyDateTime:
		if bytes.IndexByte(d.B, 0) < 0 {
			return append(dst, d.B...)
		}
	case d.Kind == record.KindBytes && typ == pgtype.ByteaOID && family != record.FamilyGeometry:
		return append(dst, d.B...)
	}
	return nil
}

func isText(typ uint32) bool {
	return typ == pgtype.TextOID || typ == pgtype.VarcharOID || typ == pgtype.BPCharOID || typ == pgtype.JSONOID
}

func isTimestamp(typ uint32) bool { return typ == pgtype.TimestampOID || typ == pgtype.TimestamptzOID }

// appendInteger returns nil if the type is no integer, or too small.
func appendInteger(dst []byte, typ uint32, v int64) []byte {
	switch {
	case typ == pgtype.Int8OID:
		return binary.BigEndian.AppendUint64(dst, uint64(v))
	case typ == pgtype.Int4OID && v == int64(int32(v)):
		return binary.BigEndian.AppendUint32(dst, uint32(v))
	case typ == pgtype.Int2OID && v == int64(int16(v)):
		return binary.BigEndian.AppendUint16(dst, uint16(v))
	}
	return nil
}

// appendParsed writes what the server would make of a value's text for COPY; nil: only the server knows.
func appendParsed(dst []byte, typ uint32, text []byte) []byte {
	if isText(typ) {
		return appendUnescaped(dst, text)
	}
	switch typ {
	case pgtype.JSONBOID:
		return appendUnescaped(append(dst, 1), text) // the version of its form
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID:
		if v, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return appendInteger(dst, typ, v)
		}
	case pgtype.NumericOID:
		return appendNumeric(dst, text)
	case pgtype.BoolOID:
		if v := bytes.Index([]byte("ft"), text); len(text) == 1 && v >= 0 {
			return append(dst, byte(v))
		}
	case pgtype.UUIDOID:
		return appendUUID(dst, text)
	case pgtype.DateOID, pgtype.TimestampOID, pgtype.TimestamptzOID:
		return appendBinaryMoment(dst, typ, text)
	}
	return nil
}

var unescapes = [256]byte{'\\': '\\', 't': '\t', 'n': '\n', 'r': '\r'}

// appendUnescaped undoes appendEscaped.
func appendUnescaped(dst, text []byte) []byte {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 {
			return append(dst, text...)
		}
		if at+1 == len(text) || unescapes[text[at+1]] == 0 {
			return nil
		}
		dst, text = append(append(dst, text[:at]...), unescapes[text[at+1]]), text[at+2:]
	}
}

// appendNumeric writes a number of the form -123.450 in digits of the base 10000, which begin at its point. The server
// strips those that are zero at both ends.
func appendNumeric(dst, text []byte) []byte {
	const minus, mostDigits = 0x4000, 1000
	text, negative := bytes.CutPrefix(text, []byte("-"))
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	if len(whole) == 0 || len(text) > mostDigits {
		return nil
	}
	before, behind, sign := (len(whole)+3)/4, (len(fraction)+3)/4, 0
	if negative {
		sign = minus
	}
	for _, v := range [...]int{before + behind, before - 1, sign, len(fraction)} {
		dst = binary.BigEndian.AppendUint16(dst, uint16(v))
	}
	digit, filled := uint16(0), 4*before-len(whole)
	for _, part := range [...][]byte{whole, fraction, []byte("000")[:4*behind-len(fraction)]} {
		for _, c := range part {
			if c < '0' || c > '9' {
				return nil
			}
			digit = 10*digit + uint16(c-'0')
			if filled++; filled == 4 {
				dst, digit, filled = binary.BigEndian.AppendUint16(dst, digit), 0, 0
			}
		}
	}
	return dst
}

// appendUUID reads 32 hexadecimal digits, with the usual four dashes or none.
func appendUUID(dst, text []byte) []byte {
	if len(text) == 36 && text[8] == '-' && text[13] == '-' && text[18] == '-' && text[23] == '-' {
		text = bytes.ReplaceAll(text, []byte("-"), nil)
	}
	if dst, err := hex.AppendDecode(dst, text); err == nil && len(text) == 32 {
		return dst
	}
	return nil
}

// appendBinaryMoment relies on the session's zone, UTC. It leaves 24:00:00 and leap seconds to the server.
func appendBinaryMoment(dst []byte, typ uint32, text []byte) []byte {
	const day = len("2024-02-29")
	if len(text) > len("2024-02-29+00") {
		text = bytes.TrimSuffix(text, []byte("+00"))
	}
	if !sqldb.PlainMoment(text) || len(text) > day && (string(text[11:13]) > "23" || text[17] > '5') {
		return nil
	}
	switch t, err := record.ParseTime(text); {
	case err != nil:
	case isTimestamp(typ):
		return binary.BigEndian.AppendUint64(dst, uint64(t.Micros()-pgEpoch))
	case len(text) == day:
		return binary.BigEndian.AppendUint32(dst, uint32((t.Micros()-pgEpoch)/86_400_000_000))
	}
	return nil
}
