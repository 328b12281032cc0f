package verify

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/misfit"
	"github.com/millrace/millrace/internal/format/padding"
	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Derived describes the rows that steps make of a source's tables. They stand for the source.
type Derived struct {
	// Columns are as a sink gets them. A copy may lack the Untyped ones, which are always NULL.
	Columns []record.Column
	Key     []string
	// ByKey means that each row has the key of its row in the Place's table, which has a DB.
	ByKey bool
	// DropsDeletes means that a step keeps rows which the source has deleted.
	DropsDeletes bool
	// Lookup returns the results of the rows with some keys. It may be set for a source without a DB.
	Lookup func(contract.Keys) *Derived
	// Shortcut may be set with ByKey.
	Shortcut *Shortcut
	// Read passes the results of the source's rows that meet a condition, and returns the number of
	// rows that it has read. where is empty unless ByKey is set. Read limits its own speed.
	// The steps get the rows as the format writes them. A row is valid only during its call of each.
	Read func(ctx context.Context, where string, f Format, each func(DerivedRow)) (read int, err error)
}

// DerivedRow is a row that the copy must have. A column that it lacks is NULL.
type DerivedRow struct {
	Row change.Row
	// Basis is a checksum of the rows that a sum has added up, or 0. They were read at different
	// times, so the sum proves a difference only while its basis stays the same.
	Basis uint64
	// Failed means that a step has failed on the row with this key. The copy may have any row there.
	Failed bool
}

// describeDerived returns the columns of the results. With ByKey, the key's columns are the table's
// own, because conditions use them.
func (p Place) describeDerived(ctx context.Context) (out []*column, err error) {
	d := p.Derived
	var stored []*column
	if p.Derived = nil; d.ByKey {
		if stored, err = p.columns(ctx); err != nil {
			return nil, err
		}
	}
	for _, described := range d.Columns {
		c := &column{Column: described, pg: p.Postgres}
		if c.Type == "money" { // Canal JSON gives it no family, and its copy may have more fraction digits
			c.Family = record.FamilyDecimal
		}
		if d.ByKey && slices.Contains(d.Key, c.Name) {
			if c = find(stored, c.Name); c == nil {
				return nil, &TableError{Cause: fmt.Sprintf("table %s no longer has column %s", p, described.Name)}
			}
		}
		c.derived, c.Untyped = true, described.Untyped
		out = append(out, c)
	}
	return out, nil
}

// readDerived passes the results of the source's rows that meet a condition, with their values.
func (s *side) readDerived(ctx context.Context, where string, keep bool, each func(*row, []sql.RawBytes)) error {
	values := make([]sql.RawBytes, len(s.columns))
	read, err := s.Derived.Read(ctx, where, s.format, func(d DerivedRow) {
		for i, c := range s.columns {
			values[i] = c.render(s.pairs[i], d.Row.Get(c.Name))
		}
		r := s.row(values, keep)
		r.basis, r.failed = d.Basis, d.Failed
		each(r, values)
	})
	s.lastRead = read
	return s.readerError(err)
}

// render returns a value as read would select it from a source's column. NULL is nil.
func (c *column) render(p pair, f *change.Field) []byte {
	if f.GetType() == change.Null {
		return nil
	}
	text := append([]byte{}, f.Value...) // an empty value is not NULL
	switch p.kind {
	case asNumber, asFloat:
		if f.Type == change.Boolean {
			return []byte{"01"[b2i(string(text) == "true")]}
		}
		if c.is(record.FamilyInterval) {
			return renderMicros(text)
		}
		if p.trim && p.kind == asNumber {
			return trimFraction(text)
		}
	case asBits, asBytes:
		return c.renderBits(p, text)
	case asGeometry:
		if f.Type != change.Bytes {
			return decodeHex(text)
		}
	case asMoment:
		return renderMoment(p, f.Type == change.Instant, text)
	case asClock:
		return trimFraction(text)
	case asUUID:
		if len(text) == 32 {
			text = decodeHex(text)
		}
		if len(text) == 16 {
			return fmt.Appendf(nil, "%x-%x-%x-%x-%x", text[:4], text[4:6], text[6:8], text[8:10], text[10:])
		}
		return bytes.ToLower(text)
	case asText:
		if p.trim {
			return padding.TrimText(text)
		}
	case asJSON, asList:
	}
	return text
}

// renderMicros writes an interval as its microseconds. Other values stay.
func renderMicros(text []byte) []byte {
	interval, err := value.Plain(value.Interval).Parse(string(text))
	if us, isFixed := interval.Length(); err == nil && isFixed {
		return strconv.AppendInt(nil, us, 10)
	}
	return text
}

func decodeHex(text []byte) []byte {
	if b, err := hex.AppendDecode([]byte{}, text); err == nil {
		return b
	}
	return text
}

// renderBits writes the number of a BIT column as digits or bytes. Other values stay.
func (c *column) renderBits(p pair, text []byte) []byte {
	if n, err := strconv.ParseUint(string(text), 10, 64); err == nil && c.is(record.FamilyBit) {
		if p.kind == asBytes {
			return binary.BigEndian.AppendUint64(nil, n)[8-min(8, max(1, (c.Length+7)/8)):]
		}
		text = strconv.AppendUint(nil, n, 2)
	}
	if p.kind == asBits {
		return text[len(text)-len(bytes.TrimLeft(text, "0")):]
	}
	return text
}

// renderMoment writes a date or a time in ISO 8601 as the databases do.
func renderMoment(p pair, instant bool, value []byte) []byte {
	text, era, _ := strings.Cut(string(value), " ")
	if era != "" {
		era = " " + era
	}
	if at := strings.Index(text[min(1, len(text)):], "-") + 1; instant && !strings.Contains(text, "-00T") {
		if year, err := strconv.Atoi(text[:at]); err == nil && year <= 0 { // ISO 8601 has a year 0
			text, era = fmt.Sprintf("%04d%s", 1-year, text[at:]), " BC"
		}
	}
	day, clock, timed := strings.Cut(strings.TrimSuffix(text, "Z"), "T")
	switch {
	case strings.HasSuffix(text, "infinity"):
		return value
	case p.nullDates && misfit.IsZeroDate(value):
		return nil
	case timed:
		day += " " + string(trimFraction([]byte(clock)))
	case p.dated:
		day += " 00:00:00"
	}
	return []byte(day + era)
}

// Selector writes conditions that select a table's rows by the values of some columns.
type Selector struct{ side side }

// NewSelector returns a Selector for a place with a DB. It fails for columns whose values cannot be
// written into a condition.
func NewSelector(ctx context.Context, p Place, columns []string) (*Selector, error) {
	all, err := p.columns(ctx)
	if err != nil {
		return nil, err
	}
	s := side{Place: p, keys: len(columns)}
	for _, name := range columns {
		c := find(all, name)
		if c == nil {
			return nil, fmt.Errorf("table %s has no column %s", p, name)
		}
		form := new(Comparison).pair(c, c)
		if !form.kind.keys() {
			return nil, fmt.Errorf("no condition can select column %s of table %s", name, p)
		}
		s.columns, s.pairs = append(s.columns, c), append(s.pairs, form)
	}
	return &Selector{s}, nil
}

// Among returns a condition for the rows that have one of the values, and maybe for others. Each
// value has a field for each column, and no NULL.
func (x *Selector) Among(values []change.Row) string {
	keys := make([][]string, len(values))
	for n, value := range values {
		for i, c := range x.side.columns {
			keys[n] = append(keys[n], string(c.render(x.side.pairs[i], value[i])))
		}
	}
	return x.side.among(keys)
}
