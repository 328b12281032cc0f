package sqldb

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Servers read times in their own ways: MySQL's TIMESTAMP refuses 2024-05-01T10:00:00Z,
// PostgreSQL's timestamp passes over the zone, and both make some date of the seconds or
// milliseconds since 1970. So what does not come as a column of times has it is read here, and
// written as every server does.

// The kinds of times that a column may hold.
const (
	NoTimes = iota
	Moments // dates, with or without a time of day
	Clocks  // times of day
)

// TimesOf is the kind of a type.
func TimesOf(base string) uint8 {
	switch {
	case strings.HasSuffix(base, "[]"): // arrays are written as a whole
	case base == "date", base == "datetime", strings.HasPrefix(base, "timestamp"):
		return Moments
	case base == "time", strings.HasPrefix(base, "time with"):
		return Clocks
	}
	return NoTimes
}

// PlainMoment reports whether text is a date, or a date and a time, as all servers write them:
// 2024-02-29 10:11:12.123456.
func PlainMoment(b []byte) bool {
	if len(b) < 10 || b[4] != '-' || b[7] != '-' {
		return false
	}
	if len(b) > 10 && (len(b) < 19 || b[10] != ' ' || b[13] != ':' || b[16] != ':') {
		return false
	}
	for _, c := range b[min(len(b), 19):] {
		if c != '.' && (c < '0' || c > '9') {
			return false
		}
	}
	return len(b) <= len("2024-02-29 10:11:12.123456")
}

// ZeroDated reports MySQL's dates whose year, month or day is zero.
func ZeroDated(b []byte) bool {
	return len(b) >= 10 && (string(b[:4]) == "0000" || string(b[5:7]) == "00" || string(b[8:10]) == "00")
}

// MomentOfNumber reads a number for a column of dates. Only one that is plainly a date is taken:
// 20240229, 20240229101112.
func MomentOfNumber(f *Field, text []byte) (record.Time, error) {
	if f.To.Times == Clocks {
		return record.Time{}, fmt.Errorf("%s is a plain number that may count seconds or milliseconds: %w; give it a schema with the unit, or write it as 10:11:12", text, record.ErrAmbiguous)
	}
	return record.ParseTime(text)
}

// NumberText is a number of any kind; false: the value is none.
func NumberText(d record.Datum) ([]byte, bool) {
	switch d.Kind {
	case record.KindInt:
		return strconv.AppendInt(nil, d.Int(), 10), true
	case record.KindUint:
		return strconv.AppendUint(nil, d.Uint(), 10), true
	case record.KindFloat32:
		return strconv.AppendFloat(nil, float64(d.Float32()), 'f', -1, 32), true
	case record.KindFloat64:
		return strconv.AppendFloat(nil, d.Float64(), 'f', -1, 64), true
	case record.KindAbsent, record.KindNull, record.KindText, record.KindBytes:
	}
	return nil, false
}

// Counts reports a bare number for a column of times: one whose source's column is none of times
// itself.
func (f *Field) Counts(d *record.Datum) bool {
	own := f.From.Duration || f.From.Family == record.FamilyTimestamp || f.From.Family == record.FamilyInstant
	return !own && d.Kind != record.KindText && d.Kind > record.KindNull
}

// errFraction is about digits that a column has no place for.
func errFraction(has, room int) error {
	return fmt.Errorf("the value has %d fraction digits, but the column has %d: widen the column, or round the value in a transform", has, room)
}

// Exact refuses decimals that the server would round without an error.
func Exact(b []byte, to tables.Type) error {
	if to.N == 0 {
		return nil
	}
	point := bytes.IndexByte(b, '.')
	plain := bytes.IndexByte(b, 'e') < 0 && bytes.IndexByte(b, 'E') < 0
	if plain && (point < 0 || len(b)-point-1 <= to.S) {
		return nil // as nearly all are
	}
	if n, err := record.ParseNumber(b); err == nil && n.Scale() > to.S {
		return errFraction(n.Scale(), to.S)
	}
	return nil // what is no number is the server's to refuse
}

// GuessedDecimal writes a number of plain JSON, whose digits are its source's own, for a column of
// decimals.
func GuessedDecimal(f *Field, v float64) ([]byte, error) {
	n, err := record.ParseNumber(strconv.AppendFloat(nil, v, 'g', -1, 64))
	if err != nil {
		return nil, err
	}
	fits, ok := n.Round(f.To.Type.S)
	if !ok {
		return nil, errFraction(n.Scale(), f.To.Type.S)
	}
	return fits.Append(nil), nil
}

// IsGuessedDecimal reports whether GuessedDecimal is for a field.
func (f *Field) IsGuessedDecimal() bool {
	return f.From.Guessed && f.From.Family == record.FamilyDouble && IsDecimal(f.To.Type) && f.To.Type.N > 0
}

// TimeOfDay reports whether a TIME of MySQL's, which may be negative or have up to 838 hours, is one of a day.
func TimeOfDay(b []byte) bool {
	if len(b) == 0 || b[0] == '-' {
		return false
	}
	hours, _, _ := bytes.Cut(b, []byte(":"))
	return len(hours) <= 2 && (string(hours) < "24" || string(bytes.TrimRight(b, "0.")) == "24:00:")
}

// AppendInstant writes PostgreSQL's own time, which has infinity and years BC.
func AppendInstant(dst []byte, us int64) []byte {
	switch us {
	case record.InfinityMax:
		return append(dst, "infinity"...)
	case record.InfinityMin:
		return append(dst, "-infinity"...)
	}
	t := time.UnixMicro(us).UTC()
	if t.Year() > 0 {
		from := len(dst)
		dst = t.AppendFormat(dst, time.RFC3339Nano) // the one layout that package time does not interpret
		dst[from+bytes.IndexByte(dst[from:], 'T')] = ' '
		return append(dst[:len(dst)-len("Z")], "+00"...)
	}
	dst = fmt.Appendf(dst, "%04d", 1-t.Year())
	return append(t.AppendFormat(dst, "-01-02 15:04:05.999999+00"), " BC"...)
}

// ErrZeroDate rejects MySQL's zero dates.
var ErrZeroDate = configdef.Errorf("PostgreSQL does not support dates whose year, month or day is zero: set "+
	"%s=null, or make the column text", configdef.Ref("zero.dates"))

// AppendFloat writes a float in its shortest exact form.
func AppendFloat(dst []byte, v float64, bits int) []byte {
	switch {
	case math.IsInf(v, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(v, -1):
		return append(dst, "-Infinity"...)
	}
	return strconv.AppendFloat(dst, v, 'g', -1, bits)
}
