package searchsink

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/misfit"
)

// idMax is the longest id in bytes. The servers refuse a whole bulk request for one that is longer.
const idMax = 512

// idOf makes the id of a document: of a key with one column its value, of one with several a JSON array of them.
func idOf(t *record.Table, key []int, row record.Row) (string, error) {
	parts := make([]string, len(key))
	for i, at := range key {
		if at >= len(row) || row[at].Kind <= record.KindNull {
			return "", fmt.Errorf("the row has no value for column %q of its key", t.Columns[at].Name)
		}
		c := t.Columns[at]
		c.Items = nil // the id has the text of PostgreSQL's array
		raw, err := appendValue(nil, &c, row[at])
		if err != nil {
			return "", fmt.Errorf("column %s: %w", t.Columns[at].Name, err)
		}
		parts[i] = string(raw)
	}
	id := parts[0]
	if len(parts) > 1 {
		id = "[" + strings.Join(parts, ",") + "]"
	} else if id[0] == '"' {
		if err := json.Unmarshal([]byte(id), &id); err != nil {
			return "", err
		}
		if t.Columns[key[0]].Family == record.FamilyJSON && json.Valid([]byte(id)) {
			id = parts[0] // the JSON string "1" is another key than the number 1
		}
	}
	switch {
	case id == "":
		return "", errors.New("the key is empty, but a document's id must not be empty")
	case len(id) > idMax:
		return "", fmt.Errorf("the key has %d bytes, but a document's id may have at most %d", len(id), idMax)
	}
	return id, nil
}

// idOfRecord makes the id of a document that stands for one record.
func idOfRecord(r *record.Record) string {
	id := fmt.Sprintf("%s+%d+%d", r.From(), r.Partition, r.Offset)
	if r.Nth > 0 {
		id += "." + strconv.Itoa(int(r.Nth))
	}
	return id
}

// document is a row as JSON: the names of its fields in their order, and their values.
type document struct {
	names  []string
	values map[string]json.RawMessage
	// lacks has the columns without a value in the row. The document needs their stored values.
	lacks []string
	// deleted is true for a soft delete, which needs no stored document.
	deleted bool
	// zeroDates and numbers count the values that have become null.
	zeroDates, numbers int64
}

// valueRules decide how a document stores the values that no field can search.
type valueRules struct {
	// analytics stores NaN and infinite numbers as text.
	analytics bool
	// nullsDates replaces the dates that no calendar has, except in the key. Otherwise they are text.
	nullsDates bool
	// nullsNumbers replaces NaN and infinite numbers. Otherwise their record fails.
	nullsNumbers bool
}

func rulesOf(v configdef.Values) valueRules {
	r := tables.ReplacerOf(v)
	return valueRules{analytics: tables.ForAnalytics(v), nullsDates: r.Dates, nullsNumbers: r.Numbers}
}

// limits describes the values that a document keeps as they are.
func (r valueRules) limits() (l connectors.Limits) {
	if r.nullsDates {
		l = tables.MicrosLimits
	}
	l.Finite = !r.analytics
	return l
}

func isNotFinite(c *record.Column, d record.Datum) bool {
	switch c.Family {
	case record.FamilyDecimal, record.FamilyNumeric, record.FamilyFloat, record.FamilyDouble:
		cause, _ := misfit.Check(&connectors.Limits{Finite: true}, []byte(specialNumber(d)))
		return cause == misfit.NotFinite
	default:
		return false
	}
}

func isOddDate(c *record.Column, d record.Datum) bool {
	switch c.Family {
	case record.FamilyTimestamp, record.FamilyInstant:
		return d.Kind == record.KindInt && (d.Int() == record.InfinityMax || d.Int() == record.InfinityMin)
	case record.FamilyDate, record.FamilyDateTime:
		cause, _ := misfit.Check(&tables.MicrosLimits, d.B)
		return d.Kind == record.KindText && cause != misfit.Fits
	default:
		return false
	}
}

// documentOf makes a document of a row.
func documentOf(t *record.Table, row record.Row, rules valueRules) (*document, error) {
	if len(row) != len(t.Columns) {
		return nil, fmt.Errorf("a row of table %s has %d values for %d columns", t.Name, len(row), len(t.Columns))
	}
	d := &document{values: make(map[string]json.RawMessage, len(row))}
	for i := range row {
		c := &t.Columns[i]
		if c.Name == "_id" && slices.Contains(t.RecordKey(), i) {
			continue // MongoDB's, which is the document's id; the servers refuse it as a field
		}
		if row[i].Kind == record.KindAbsent {
			if !c.Untyped {
				d.lacks = append(d.lacks, c.Name)
			}
			continue
		}
		raw, err := appendValue(nil, c, row[i])
		if err != nil && isNotFinite(c, row[i]) {
			switch {
			case rules.analytics && mayBeNaN(c):
				d.set(c.Name, appendString(nil, specialNumber(row[i])))
			case rules.nullsNumbers:
				d.numbers++
				d.set(c.Name, []byte("null"))
			default:
				return nil, tables.Misfit(t.Name, c.Name, "double", err, tables.AllowsNumbers)
			}
			continue
		}
		if rules.nullsDates && isOddDate(c, row[i]) && !slices.Contains(t.Key, i) {
			raw = []byte("null")
		}
		if err != nil {
			return nil, fmt.Errorf("column %s: %w", c.Name, err)
		}
		if string(raw) == "null" && !row[i].IsNull() && c.Family != record.FamilyJSON {
			d.zeroDates++
		}
		d.set(c.Name, raw)
	}
	return d, nil
}

// deletedDocument returns the document that stays after a delete, or nil.
func (t *task) deletedDocument(c *record.ChangeEvent) *document {
	if t.follower.Shape != tables.SoftDelete {
		return nil
	}
	d := &document{values: source{}, deleted: true}
	for i := range c.Table.Columns {
		if name := c.Table.Columns[i].Name; !follow.IsOwn(name) {
			d.lacks = append(d.lacks, name)
		}
	}
	d.setTime(tables.DeletedAt, c.Source.TimeUS)
	return d
}

func (d *document) setTime(field string, us int64) {
	d.set(field, appendInt(nil, &record.Column{Family: record.FamilyInstant}, us))
}

func (d *document) set(name string, raw json.RawMessage) {
	if _, ok := d.values[name]; !ok {
		d.names = append(d.names, name)
	}
	d.values[name] = raw
}

// complete adds the fields that d lacks from an older state of the document.
func (d *document) complete(old *document) {
	for _, name := range old.names {
		if _, ok := d.values[name]; !ok {
			d.set(name, old.values[name])
		}
	}
	d.lacks = slices.DeleteFunc(d.lacks, func(name string) bool { return !slices.Contains(old.lacks, name) })
}

// append writes the document as one line.
func (d *document) append(dst []byte) []byte {
	dst = append(dst, '{')
	for i, name := range d.names {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(appendString(dst, name), ':'), d.values[name]...)
	}
	return append(dst, '}')
}

func appendString(dst []byte, s string) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a text always is JSON
	return append(dst, bytes.TrimRight(b.Bytes(), "\n")...)
}

// appendValue writes a column's value. Times are in ISO 8601, by which the servers know dates.
func appendValue(dst []byte, c *record.Column, d record.Datum) ([]byte, error) {
	switch d.Kind {
	case record.KindAbsent, record.KindNull:
	case record.KindInt:
		return appendInt(dst, c, d.Int()), nil
	case record.KindUint:
		return appendUint(dst, c, d.Uint())
	case record.KindFloat32:
		return appendFloat(dst, float64(d.Float32()), 32)
	case record.KindFloat64:
		return appendFloat(dst, d.Float64(), 64)
	case record.KindBytes:
		if c.Family == record.FamilyVector && len(d.B)%4 == 0 {
			return appendVector(dst, d.B)
		}
		return appendString(dst, base64.StdEncoding.EncodeToString(d.B)), nil
	case record.KindText:
		return appendText(dst, c, d.B)
	}
	return append(dst, "null"...), nil
}

func isBoolean(c *record.Column) bool {
	return c.Family == record.FamilyBoolean || c.Type == "boolean" || c.Type == "bool"
}

func appendInt(dst []byte, c *record.Column, v int64) []byte {
	switch {
	case isBoolean(c): // MySQL's tinyint(1) is none: a field of booleans would refuse its other values
		return strconv.AppendBool(dst, v != 0)
	case c.Family == record.FamilyTimestamp || c.Family == record.FamilyInstant:
		switch {
		case tables.DateCause(c, record.Int(v)) == misfit.ZeroDate:
			return append(dst, "null"...)
		case v == record.InfinityMax:
			return append(dst, `"infinity"`...)
		case v == record.InfinityMin:
			return append(dst, `"-infinity"`...)
		}
		return append(time.UnixMicro(v).UTC().AppendFormat(append(dst, '"'), "2006-01-02T15:04:05.999999Z"), '"')
	}
	return strconv.AppendInt(dst, v, 10)
}

func appendUint(dst []byte, c *record.Column, v uint64) ([]byte, error) {
	switch {
	case c.Family == record.FamilyEnum || c.Family == record.FamilySet:
		names, err := tables.AppendMembers(nil, c, v)
		return appendString(dst, string(names)), err
	case isBoolean(c) || c.Family == record.FamilyBit && c.Length <= 1 && v <= 1:
		return strconv.AppendBool(dst, v != 0), nil
	}
	return strconv.AppendUint(dst, v, 10), nil
}

func appendFloat(dst []byte, v float64, bits int) ([]byte, error) {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return dst, fmt.Errorf("a document cannot contain the number %v", v)
	}
	at := len(dst)
	return withFraction(strconv.AppendFloat(dst, v, 'g', -1, bits), at), nil
}

// withFraction adds a fraction to the number that begins at a place. If the first value of a field were 1, the servers
// would take it for a field of whole numbers, and find 1.5 as 1 later.
func withFraction(dst []byte, at int) []byte {
	if bytes.ContainsAny(dst[at:], ".eE") {
		return dst
	}
	return append(dst, ".0"...)
}

// appendVector writes MySQL's vector as the array that dense_vector and knn_vector fields take.
func appendVector(dst, b []byte) ([]byte, error) {
	dst = append(dst, '[')
	for i := 0; i < len(b); i += 4 {
		if i > 0 {
			dst = append(dst, ',')
		}
		var err error
		if dst, err = appendFloat(dst, float64(math.Float32frombits(binary.LittleEndian.Uint32(b[i:]))), 32); err != nil {
			return dst, err
		}
	}
	return append(dst, ']'), nil
}

// appendList writes PostgreSQL's arrays, and pgvector's vectors, as arrays; false: the column has no lists.
func appendList(dst []byte, c *record.Column, b []byte) ([]byte, bool) {
	element, isArray := strings.CutSuffix(c.Type, "[]")
	base := tables.ParseType(element).Base
	if !isArray && tables.PGVector(base) == "" {
		return dst, false
	}
	var list []json.Number
	whole := isArray && base != "real" && base != "double precision" && base != "numeric"
	if whole || json.Unmarshal(b, &list) != nil {
		out, err := compact(dst, b)
		return out, err == nil
	}
	dst = append(dst, '[')
	for i, v := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		if v == "" {
			dst = append(dst, "null"...)
			continue
		}
		at := len(dst)
		dst = withFraction(append(dst, v...), at)
	}
	return append(dst, ']'), true
}

// appendArray writes an array that has PostgreSQL's text form. An item without a JSON form, such as
// NaN or infinity, stays text.
func appendArray(dst []byte, item *record.Column, text []byte) ([]byte, error) {
	dst = append(dst, '[')
	begin := len(dst)
	err := record.PostgresArray(text, func(element []byte, null, nested bool) (err error) {
		if len(dst) > begin {
			dst = append(dst, ',')
		}
		switch {
		case null:
			dst = append(dst, "null"...)
		case nested:
			dst, err = appendArray(dst, item, element)
		default:
			dst = appendItem(dst, item, element)
		}
		return err
	})
	return append(dst, ']'), err
}

func appendItem(dst []byte, item *record.Column, text []byte) []byte {
	if d, err := record.PostgresDatum(item, text, func(n int) []byte { return make([]byte, n) }); err == nil {
		if value, err := appendValue(nil, item, d); err == nil && string(value) != "null" {
			return append(dst, value...)
		}
	}
	return appendString(dst, string(text))
}

func appendText(dst []byte, c *record.Column, b []byte) ([]byte, error) {
	switch c.Family {
	case record.FamilyDecimal, record.FamilyNumeric:
		if _, err := record.ParseNumber(b); err != nil || !json.Valid(b) {
			return dst, fmt.Errorf("a document cannot contain the number %s", b)
		}
		at := len(dst)
		if dst = append(dst, b...); c.Family == record.FamilyNumeric || c.Scale > 0 {
			dst = withFraction(dst, at)
		}
		return dst, nil
	case record.FamilyJSON:
		if !json.Valid(b) {
			return dst, errors.New("the value is not valid JSON")
		}
		return compact(dst, b)
	case record.FamilyDate, record.FamilyDateTime:
		cause := tables.DateCause(c, record.Text(b))
		if cause == misfit.ZeroDate {
			return append(dst, "null"...), nil
		}
		if c.Family == record.FamilyDateTime && cause == misfit.Fits {
			return appendString(dst, strings.Replace(string(b), " ", "T", 1)), nil
		}
	default:
		if len(b) > 0 && b[0] == '[' && json.Valid(b) {
			if out, ok := appendList(dst, c, b); ok {
				return out, nil
			}
		}
		if item := tables.ArrayItem(c); item != nil && utf8.Valid(b) {
			if out, err := appendArray(dst, item, b); err == nil {
				return out, nil
			}
		}
	}
	if !utf8.Valid(b) {
		return dst, errors.New("the text is not valid UTF-8")
	}
	return appendString(dst, string(b)), nil
}

// compact writes JSON without line breaks, which would end the document in a bulk request.
func compact(dst, b []byte) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	err := json.Compact(out, b)
	return out.Bytes(), err
}
