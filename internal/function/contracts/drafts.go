package contracts

import (
	"bytes"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
)

// Decoding each message and its results for protect cost 18 % of a pipeline's processor time. So this
// file first looks at the rows that the encoder has not written yet. It only proves that a value is
// absent, and leaves each doubt to the exact check.

// DraftValues appends the watched values of a draft's rows from to to. It reports false if only a
// decoder knows their text.
func (w *Watch) DraftValues(values [][]byte, rows convert.DraftView, from, to int) ([][]byte, bool) {
	at := slices.IndexFunc(rows.Columns(), func(c record.Column) bool { return c.Name == w.Column })
	if at < 0 || len(w.Path)+len(w.Members) > 0 {
		return values, at < 0
	}
	family := rows.Columns()[at].Family
	for i := from; i < to; i++ {
		var last []byte
		for _, row := range rows.Images(i) {
			if row == nil || row[at].Kind == record.KindNull || row[at].Kind == record.KindAbsent {
				continue
			}
			value, ok := plainText(family, &row[at])
			if !ok {
				return values, false
			}
			if !bytes.Equal(value, last) && isTelling(value) {
				values, last = append(values, value), value
			}
		}
	}
	return values, true
}

// plainText returns a value's text, if steps get it exactly so.
func plainText(family record.Family, d *record.Datum) (text []byte, ok bool) {
	switch family {
	case record.FamilyChar, record.FamilyVarchar, record.FamilyText, record.FamilyUUID, record.FamilyDate:
		return d.B, d.Kind == record.KindText && utf8.Valid(d.B)
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt:
		return strconv.AppendInt(nil, d.Int(), 10), d.Kind == record.KindInt
	}
	return nil, false
}

// Suspects is a set of watched values, to search the drafts of results. The zero value is empty.
type Suspects struct {
	values [][]byte
	// set is nil for a few values.
	set map[string]bool
	// integers and floats are the values that are numbers. hasTime is true if one may be a time.
	integers []int64
	floats   []float64
	hasTime  bool
}

// fewValues is the number of values up to which a list is faster than a set.
const fewValues = 8

// Reset replaces the values, whose memory it shares.
func (s *Suspects) Reset(values [][]byte) {
	*s = Suspects{values: values, integers: s.integers[:0], floats: s.floats[:0]}
	if len(values) > fewValues {
		s.set = make(map[string]bool, len(values))
	}
	for _, value := range values {
		if s.set != nil {
			s.set[string(value)] = true
		}
		if slices.ContainsFunc(value, isNoPartOfNumber) {
			continue
		}
		if n, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			s.integers = append(s.integers, n)
		}
		if f, err := strconv.ParseFloat(string(value), 64); err == nil {
			s.floats = append(s.floats, f)
		}
		s.hasTime = s.hasTime || bytes.IndexByte(value, ':') >= 0
	}
}

func isNoPartOfNumber(c byte) bool {
	return (c < '+' || c > ':') && c != 'e' && c != 'T' && c != 'Z' && c != ' '
}

func (s *Suspects) has(text []byte) bool {
	if s.set != nil {
		return s.set[string(text)]
	}
	return slices.ContainsFunc(s.values, func(value []byte) bool { return bytes.Equal(text, value) })
}

// MayBeInText is MayBeIn for a key, a header, or the text of a column.
func (s *Suspects) MayBeInText(text []byte) bool {
	if len(text) > 0 && isDocumentStart(text[0]) {
		return slices.ContainsFunc(s.values, func(value []byte) bool { return IsInText(text, value) }) || s.has(text)
	}
	return s.has(text)
}

// MayBeIn returns false if no value is in a draft's rows from to to.
func (s *Suspects) MayBeIn(rows convert.DraftView, from, to int) bool {
	columns := rows.Columns()
	for i := from; i < to && len(s.values) > 0; i++ {
		for _, row := range rows.Images(i) {
			for at := range row {
				if s.mayBe(&columns[at], &row[at]) {
					return true
				}
			}
		}
	}
	return s.hasTime // a time has several spellings
}

func (s *Suspects) mayBe(column *record.Column, d *record.Datum) bool {
	switch d.Kind { //nolint:exhaustive // NULL and absent values are no leak
	case record.KindText, record.KindBytes:
		return s.MayBeInText(d.B)
	case record.KindInt:
		return slices.Contains(s.integers, d.Int())
	case record.KindUint:
		return slices.Contains(s.floats, float64(d.Uint())) || s.mayName(column)
	case record.KindFloat32:
		return len(s.floats) > 0
	case record.KindFloat64:
		return slices.Contains(s.floats, d.Float64())
	}
	return false
}

// mayName reports whether a value may be the text of a boolean, an enum or a set.
func (s *Suspects) mayName(column *record.Column) bool {
	if column.Family == record.FamilyBoolean {
		return s.has([]byte("true"))
	}
	return len(column.Values) > 0 && slices.ContainsFunc(s.values, func(value []byte) bool {
		first, _, _ := bytes.Cut(value, []byte(","))
		return slices.Contains(column.Values, string(first))
	})
}
