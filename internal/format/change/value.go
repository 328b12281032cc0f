package change

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

const zeroInstant = "0000-00-00T00:00:00Z"

// TypeOf returns the type of a column's fields.
func TypeOf(c *record.Column) transformv1.Type {
	switch c.Family {
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt,
		record.FamilyBit, record.FamilyYear:
		return Integer
	case record.FamilyDecimal, record.FamilyNumeric:
		return Decimal
	case record.FamilyFloat, record.FamilyDouble:
		return Float
	case record.FamilyBoolean:
		return Boolean
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob, record.FamilyGeometry, record.FamilyVector:
		return Bytes
	case record.FamilyJSON:
		return JSON
	case record.FamilyDate:
		return Date
	case record.FamilyTime:
		return Time
	case record.FamilyDateTime:
		return DateTime
	case record.FamilyTimestamp, record.FamilyInstant:
		return Instant
	}
	return Text
}

// shortTextBytes holds the text of any number or time.
const shortTextBytes = 32

// rowOf converts a decoded row. The result shares its memory.
func (c *Codec) rowOf(t *record.Table, values record.Row) Row {
	if values == nil {
		return nil
	}
	block, row := c.memory.fields.Take(len(values)), c.NewRow(len(values))[:0]
	for i := range values {
		if values[i].Kind != record.KindAbsent {
			c.setField(&block[i], &t.Columns[i], &values[i])
			row = append(row, &block[i])
		}
	}
	return row
}

// oldRowOf is rowOf for the old values of an update. It takes the unchanged fields from the new row.
func (c *Codec) oldRowOf(t *record.Table, x convert.Images, row Row) Row {
	if len(row) < len(x.Row) {
		return c.rowOf(t, x.Before)
	}
	old := append(c.NewRow(len(row))[:0], row...)
	for i := range x.Before {
		if !x.Before[i].Equal(x.Row[i]) {
			old[i] = c.NewField()
			c.setField(old[i], &t.Columns[i], &x.Before[i])
		}
	}
	return old
}

// setField fills an empty field.
func (c *Codec) setField(f *Field, column *record.Column, d *record.Datum) {
	f.Name = column.Name
	if d.IsNull() {
		return
	}
	f.Type, f.Value = TypeOf(column), d.B
	if f.Type == DateTime || !hasText(d) {
		f.Value = appendText(c.memory.texts.Take(shortTextBytes)[:0], column, d)
	}
}

func hasText(d *record.Datum) bool { return d.Kind == record.KindText || d.Kind == record.KindBytes }

// Filled returns the value that existing rows got when a decoded table's column was added, or nil if it is unknown.
func Filled(c *record.Column) *Field {
	if !c.Added {
		return &Field{Name: c.Name}
	}
	f := &Field{Name: c.Name, Type: TypeOf(c), Value: []byte(c.Default)}
	if truth, err := strconv.ParseBool(c.Default); f.Type == Boolean && err == nil {
		f.Value = strconv.AppendBool(nil, truth)
	}
	d, ok := datumOf(c, f)
	if !ok {
		return nil
	}
	f.Value = appendText(nil, c, &d)
	return f
}

func appendText(dst []byte, c *record.Column, d *record.Datum) []byte {
	switch kind := TypeOf(c); {
	case kind == DateTime:
		day, clock, found := bytes.Cut(d.B, []byte(" "))
		if dst = append(dst, day...); found {
			dst = append(append(dst, 'T'), clock...)
		}
		return dst
	case hasText(d):
		return append(dst, d.B...)
	case d.Kind == record.KindFloat32:
		return record.AppendFloat(dst, float64(d.Float32()), 32)
	case d.Kind == record.KindFloat64:
		return record.AppendFloat(dst, d.Float64(), 64)
	case kind == Boolean:
		return strconv.AppendBool(dst, d.Uint() != 0)
	case kind == Instant:
		return appendInstant(dst, c, d.Int())
	case c.Family == record.FamilyEnum || c.Family == record.FamilySet:
		return append(dst, memberNames(c, d.Uint())...)
	case d.Kind == record.KindUint:
		return strconv.AppendUint(dst, d.Uint(), 10)
	}
	return strconv.AppendInt(dst, d.Int(), 10)
}

func appendInstant(dst []byte, c *record.Column, us int64) []byte {
	switch {
	case us == record.InfinityMax:
		return append(dst, "infinity"...)
	case us == record.InfinityMin:
		return append(dst, "-infinity"...)
	case us == 0 && c.Family == record.FamilyTimestamp:
		return append(dst, zeroInstant...)
	}
	return time.UnixMicro(us).UTC().AppendFormat(dst, time.RFC3339Nano)
}

func memberNames(c *record.Column, v uint64) string {
	var names []string
	for i, name := range c.Values {
		if c.Family == record.FamilyEnum && v == uint64(i+1) || c.Family == record.FamilySet && v&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// widestTypes are the declarations of new columns. The first one that fits a value is used.
var widestTypes = map[transformv1.Type][]string{
	Null: {"longtext"}, Text: {"longtext"}, Bytes: {"longblob"}, Boolean: {"boolean"}, Integer: {"bigint", "numeric"},
	Float: {"double"}, Decimal: {"numeric"}, Date: {"date"}, Time: {"time(6)"}, DateTime: {"datetime(6)"},
	Instant: {"timestamp(6) with time zone", "timestamp(6)"}, JSON: {"json"},
}

// Column returns a nullable column of a type in MySQL's or PostgreSQL's words.
func Column(name, declaration string) record.Column {
	c := record.ParseCanalType(declaration)
	c.Name, c.Nullable = name, true
	restoreInstant(&c)
	return c
}

// restoreInstant tells PostgreSQL's instants from MySQL's timestamps, whose epoch is written as the zero date.
func restoreInstant(c *record.Column) {
	if c.Family == record.FamilyTimestamp && strings.HasSuffix(c.Type, "with time zone") {
		c.Family = record.FamilyInstant
	}
}

// ParseDatum returns the value of a column from its text, as a database prints it in UTC.
func ParseDatum(c *record.Column, text []byte) (_ record.Datum, ok bool) {
	f := &Field{Type: TypeOf(c), Value: text}
	if truth, err := strconv.ParseBool(string(text)); f.Type == Boolean && err == nil {
		f.Value = strconv.AppendBool(nil, truth)
	}
	if f.Type == Date { // a comparison has dates as times
		f.Value = bytes.Replace(text, []byte(" 00:00:00"), nil, 1)
	}
	// MySQL prints all digits of a fraction, and PostgreSQL none of its last zeros.
	isPadded := (f.Type == Time || f.Type == DateTime) && c.Scale > 0 && !strings.HasSuffix(c.Type, "time zone")
	if whole, fraction, _ := strings.Cut(string(text), "."); isPadded {
		f.Value = []byte(whole + "." + fraction + strings.Repeat("0", max(0, c.Scale-len(fraction))))
	}
	return datumOf(c, f)
}

// datumOf returns a field as a value of the column. It reports false if the column cannot hold it exactly.
func datumOf(c *record.Column, f *Field) (record.Datum, bool) {
	kind := TypeOf(c)
	if f.Type == Null {
		return record.Null(), true
	}
	if c.Untyped || f.Type != kind && (f.Type != Integer || kind != Decimal && kind != Float) {
		return record.Datum{}, false
	}
	switch kind {
	case Boolean:
		if string(f.Value) == "true" {
			return record.Uint(1), true
		}
		return record.Uint(0), string(f.Value) == "false"
	case Integer:
		return integerDatum(c, string(f.Value))
	case Float:
		return floatDatum(c, f)
	case Decimal:
		return decimalDatum(c, f.Value)
	case Bytes:
		return record.Bytes(f.Value), fitsLength(c, f.Value, len(f.Value))
	case JSON:
		return record.Text(f.Value), len(f.Value) == 0 || json.Valid(f.Value)
	case Time, DateTime:
		_, fraction, _ := bytes.Cut(trimFraction(bytes.TrimSuffix(f.Value, []byte(" BC"))), []byte("."))
		return record.Text(bytes.Replace(f.Value, []byte("T"), []byte(" "), 1)), len(fraction) <= c.Scale || c.Scale >= 6
	case Instant:
		return instantDatum(c, f.Value)
	default:
		return textDatum(c, f.Value)
	}
}

var integerBits = map[record.Family]int{
	record.FamilyTinyInt: 8, record.FamilySmallInt: 16, record.FamilyMediumInt: 24, record.FamilyInt: 32,
	record.FamilyBigInt: 64, record.FamilyYear: 16,
}

func integerDatum(c *record.Column, text string) (record.Datum, bool) {
	bits := integerBits[c.Family]
	if c.Family == record.FamilyBit {
		bits = c.Length
	}
	if c.Unsigned || c.Family == record.FamilyBit {
		n, err := strconv.ParseUint(text, 10, bits)
		return record.Uint(n), err == nil
	}
	n, err := strconv.ParseInt(text, 10, bits)
	return record.Int(n), err == nil
}

func floatDatum(c *record.Column, f *Field) (record.Datum, bool) {
	v, err := strconv.ParseFloat(string(f.Value), 64)
	if err != nil || f.Type == Integer && strconv.FormatFloat(v, 'f', 0, 64) != string(f.Value) {
		return record.Datum{}, false
	}
	if c.Family == record.FamilyDouble {
		return record.Float64(v), true
	}
	return record.Float32(float32(v)), strconv.FormatFloat(v, 'g', -1, 32) == strconv.FormatFloat(v, 'g', -1, 64)
}

func decimalDatum(c *record.Column, text []byte) (record.Datum, bool) {
	n, err := record.ParseNumber(text)
	if err != nil {
		return record.Text(text), slices.Contains([]string{"NaN", "Infinity", "-Infinity"}, string(text))
	}
	if c.Family == record.FamilyNumeric && !bytes.ContainsAny(text, "eE") {
		return record.Text(text), true // with its own scale
	}
	text = n.Append(nil)
	if c.Family == record.FamilyNumeric {
		return record.Text(text), true
	}
	if n.Scale() > c.Scale || c.Length > 0 && len(n.Digits) > 0 && n.Point > c.Length-c.Scale {
		return record.Datum{}, false
	}
	if n.Scale() == 0 && c.Scale > 0 {
		text = append(text, '.')
	}
	return record.Text(append(text, strings.Repeat("0", c.Scale-n.Scale())...)), true
}

func instantDatum(c *record.Column, text []byte) (record.Datum, bool) {
	mysql := c.Family == record.FamilyTimestamp
	if string(text) == zeroInstant {
		return record.Int(0), mysql
	}
	t, err := record.ParseTime(text)
	unit := int64(1)
	for range 6 - c.Scale {
		unit *= 10
	}
	us := t.Micros()
	return record.Int(us), err == nil && (t.End != 0 || us%unit == 0) && (!mysql || us > 0 && t.End == 0)
}

func textDatum(c *record.Column, text []byte) (record.Datum, bool) {
	switch c.Family {
	case record.FamilyEnum:
		at := slices.Index(c.Values, string(text))
		return record.Uint(uint64(at + 1)), at >= 0 || len(text) == 0
	case record.FamilySet:
		var mask uint64
		for name := range strings.SplitSeq(string(text), ",") {
			at := slices.Index(c.Values, name)
			if at < 0 {
				return record.Uint(0), len(text) == 0
			}
			mask |= 1 << at
		}
		return record.Uint(mask), true
	}
	return record.Text(text), utf8.Valid(text) && fitsLength(c, text, utf8.RuneCount(text))
}

func fitsLength(c *record.Column, value []byte, length int) bool {
	switch c.Family {
	case record.FamilyChar, record.FamilyVarchar, record.FamilyBinary, record.FamilyVarbinary:
		return length <= c.Length || !strings.Contains(c.Type, "(")
	}
	switch c.Type {
	case "tinytext", "tinyblob":
		return len(value) <= 255
	case "blob":
		return len(value) <= 65535
	}
	return true
}

// hasSyntax reports whether a column takes only some texts or bytes, and datumOf cannot tell which.
func hasSyntax(c *record.Column) bool {
	switch c.Family {
	case record.FamilyChar:
		return strings.HasPrefix(c.Type, "inet")
	case record.FamilyUnknown, record.FamilyUUID, record.FamilyXML, record.FamilyArray, record.FamilyInterval,
		record.FamilyBits, record.FamilyTimeZoned, record.FamilyLabel, record.FamilyGeometry:
		return true
	}
	return false
}
