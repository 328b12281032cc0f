package verify

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// The clickhouse sink writes the source's text into a String column if ClickHouse has no better type.
// So the source's column decides how a pair is compared, and the copy's text is brought into the form
// that forms.go selects from the source.

// wrappers match types that store the values of the type within.
var wrappers = regexp.MustCompile(`^(?:Nullable\(|LowCardinality\(|SimpleAggregateFunction\(\w+, )(.*)\)$`)

// clickHouseColumn describes a column by its type. Types that are compared as text have no family.
func clickHouseColumn(name, quoted, decl string) *column {
	for wrappers.MatchString(decl) {
		decl = wrappers.FindStringSubmatch(decl)[1]
	}
	c := &column{Column: record.Column{Name: name, Type: decl}, clickhouse: true, quoted: quoted}
	switch word := c.base(); {
	case strings.HasPrefix(word, "int"), strings.HasPrefix(word, "uint"):
		c.Family = record.FamilyBigInt
	case word == "datetime64":
		c.Family = record.FamilyDateTime
		_, _ = fmt.Sscanf(decl, "DateTime64(%d", &c.Scale) // the server always prints it
	default:
		c.Family = clickHouseFamilies[word]
	}
	return c
}

var clickHouseFamilies = map[string]record.Family{
	"bool": record.FamilyBoolean, "decimal": record.FamilyDecimal, "float32": record.FamilyFloat,
	"float64": record.FamilyDouble, "date": record.FamilyDate, "date32": record.FamilyDate,
	"datetime": record.FamilyDateTime, "uuid": record.FamilyUUID,
}

// canCompare reports whether the copy's column b can be compared with the source's column a. Nested
// types of ClickHouse do not keep the form of the source's value.
func canCompare(a, b *column) bool {
	return !b.clickhouse || a.is(record.FamilyVector) && b.Type == "Array(Float32)" ||
		!slices.Contains([]string{"array", "map", "tuple", "nested", "json", "variant", "dynamic", "point"}, b.base())
}

// pairClickHouse says how a column of the source and its copy are compared. If conditions cannot use
// the copy's column as it is, b.quoted becomes an expression of text.
func (c *Comparison) pairClickHouse(a, b *column) pair {
	p := pair{scale: -1}
	numbers := slices.Concat(whole, decimal, float)
	switch {
	case a.is(numbers...) && (a.is(float...) || b.is(float...)):
		f := foldFloat(a.is(record.FamilyFloat) || b.is(record.FamilyFloat))
		p.kind, p.fold = asFloat, [2]func([]byte) []byte{f, f}
	case a.is(numbers...):
		p.kind, p.trim, p.fold[1] = asNumber, true, trimFraction
		if b.is(record.FamilyBoolean) {
			b.Family, b.quoted = record.FamilyBigInt, "toUInt8("+b.quoted+")"
		}
		if a.pg && a.is(record.FamilyBit) {
			p.fold[0] = foldUnsigned
		}
		if b.is(numbers...) {
			return p
		}
	case a.is(moments...):
		p.kind, p.fold[1] = asMoment, trimFraction
		if b.is(moments...) {
			p.dated = a.is(record.FamilyDate) && !b.is(record.FamilyDate)
			p.nullDates, p.fold[0] = c.o.ZeroNull && !a.pg, cutMoment(b)
			return p
		}
	case a.is(record.FamilyUUID) || a.base() == "uuid" || b.is(record.FamilyUUID):
		if p.kind = asUUID; b.is(record.FamilyUUID) {
			return p
		}
	case a.is(record.FamilyTime):
		p.kind = asClock
	case a.is(record.FamilyJSON):
		p.kind, p.fold = asJSON, [2]func([]byte) []byte{foldJSON, foldJSON}
	case a.is(record.FamilyVector) && b.base() == "array":
		p.kind, p.fold = asList, [2]func([]byte) []byte{foldVector, foldFloats}
	case a.is(record.FamilyArray):
		p.kind, p.fold = asList, [2]func([]byte) []byte{foldList, foldList}
	case a.is(record.FamilyGeometry):
		if p.kind, p.fold[1] = asGeometry, foldHex; !a.pg {
			p.fold[0] = foldGeometry
		}
	case a.is(octets...), a.is(record.FamilyVector):
		p.kind, p.fold[1] = asBytes, foldHex
	default:
		p.trim = a.filled()
	}
	b.makeText(p)
	return p
}

// makeText turns a ClickHouse column into an expression of text in the source's form. A String that
// needs no change stays as it is, so that conditions use its index.
func (c *column) makeText(p pair) {
	replace := func(pattern, with string) {
		c.quoted = "replaceRegexpOne(" + c.quoted + "," + clickHouseText(pattern) + "," + clickHouseText(with) + ")"
	}
	if c.Type != "String" && !(p.kind == asBytes && c.base() == "fixedstring") {
		c.quoted = "toString(" + c.quoted + ")" // which drops the zero bytes that fill a FixedString
	}
	c.Family = record.FamilyText
	switch {
	case p.kind == asNumber || p.kind == asMoment || p.kind == asClock:
		replace(`(\.\d*[1-9])0+$|\.0+$`, `\1`)
	case p.trim:
		replace(` +$`, "")
	}
}

func (c *column) readClickHouse(p pair) string {
	switch {
	case p.kind == asBytes || p.kind == asGeometry:
		return "hex(" + c.quoted + ")"
	case c.is(record.FamilyDateTime):
		return "toString(" + c.quoted + ",'UTC')"
	}
	return c.quoted
}

// literalClickHouse writes a value of the key into a condition.
func (c *column) literalClickHouse(v string) string {
	text := clickHouseText(v)
	switch {
	case c.is(record.FamilyBigInt) && plain.MatchString(v):
		if len(v) < len("18446744073709551615") || !strings.HasSuffix(c.Type, "128") && !strings.HasSuffix(c.Type, "256") {
			return v
		}
	case c.base() == "datetime64":
		return fmt.Sprintf("toDateTime64(%s,%d,'UTC')", text, c.Scale)
	case c.is(record.FamilyDateTime):
		return "toDateTime(" + text + ",'UTC')"
	case c.is(record.FamilyText):
		return text
	}
	return "CAST(" + text + " AS " + c.Type + ")"
}

// trimFraction removes the zeros that end a fraction.
func trimFraction(text []byte) []byte {
	if !bytes.Contains(text, []byte(".")) {
		return text
	}
	return bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
}

// cutMoment cuts a time to the digits of the copy's column. The sink does not round.
func cutMoment(to *column) func([]byte) []byte {
	length := len("2006-01-02 15:04:05.") + to.Scale
	if to.is(record.FamilyDate) {
		length = len("2006-01-02")
	}
	return func(text []byte) []byte { return trimFraction(text[:min(len(text), length)]) }
}

// foldUnsigned writes PostgreSQL's bit(64), which it casts to a signed number, without a sign.
func foldUnsigned(text []byte) []byte {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return text
	}
	return strconv.AppendUint(nil, uint64(n), 10)
}

func foldHex(text []byte) []byte {
	b, err := hex.AppendDecode([]byte{}, text)
	if err != nil {
		return text
	}
	return b
}

// foldFloats writes an Array(Float32) as foldVector writes a vector.
func foldFloats(text []byte) []byte {
	items := bytes.Split(bytes.Trim(text, "[]"), []byte(","))
	for i, item := range items {
		if v, err := strconv.ParseFloat(string(item), 32); err == nil {
			items[i] = strconv.AppendFloat(nil, v, 'g', -1, 32)
		}
	}
	return slices.Concat([]byte("["), bytes.Join(items, []byte(",")), []byte("]"))
}
