package filesink

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// For analytics, Parquet files have lists and decimals where others have text.

// A number with too many digits, or without a precision, begins with numericScale fraction digits.
// Engines add the scales of two factors, so that leaves 20 whole digits in their product. The column
// grows as its values need.
// It begins with only numericWhole whole digits, because a reader gives several files one type of 38
// digits, and rounds if their whole and fraction digits together exceed that.
const numericWhole, numericScale, numericScaleMax = 18, 9, most - numericWhole

// typeOf returns the type of a source's column. A key has the same type for all purposes.
func (s *settings) typeOf(src *record.Table, at int) ctype {
	if s.analytics && !slices.Contains(src.Key, at) {
		return analyticTypeOf(&src.Columns[at])
	}
	return typeOf(&src.Columns[at])
}

func analyticTypeOf(c *record.Column) ctype {
	typ := typeOf(c)
	switch item := tables.ArrayItem(c); {
	case item != nil:
		typ = analyticTypeOf(item)
		typ.Kind, typ.Item = kindList, typ.Kind
	case tables.ExceedsDigits(c, most):
		typ = decimal(numericWhole, numericScale)
	case typ.Kind == kindDecimal && typ.Precision > narrowest:
		typ.Precision = most // DuckDB multiplies shorter ones within 18 digits
	}
	return typ
}

// item returns the type of a list's items.
func (t ctype) item() ctype { return ctype{Kind: t.Item, Precision: t.Precision, Scale: t.Scale} }

// grows reports whether a column's type depends on the digits of its values.
func grows(c *record.Column, typ ctype) bool {
	return (typ.Kind == kindDecimal || typ.Item == kindDecimal) && tables.ExceedsDigits(c, most)
}

// grownFor returns the type that a growing column needs for a value. It stays as it is if no decimal
// holds both the value and the earlier ones.
func (t ctype) grownFor(c *record.Column, d record.Datum, r tables.Replacer) ctype {
	whole, scale := t.Precision-t.Scale, r.WiderScale(c, d, t.Scale, numericScaleMax)
	if len(d.B) > whole {
		needed, _ := tables.DigitsOf(c, d)
		whole = max(whole, needed)
	}
	if whole+scale <= most {
		t.Precision, t.Scale = whole+scale, scale
	}
	return t
}

// fitOrReplace is fit with the replacements that the user allows.
func (t *task) fitOrReplace(src *record.Table, at int, to ctype, d record.Datum) (record.Datum, error) {
	c, setting := &src.Columns[at], tables.AllowsNumbers
	hasDecimals := to.Kind == kindDecimal || to.Item == kindDecimal
	if t.replacer.Numbers && hasDecimals && !slices.Contains(src.Key, at) {
		var isReplaced bool
		if d, isReplaced = t.replacer.FitNumber(c, d, to.Precision, to.Scale); isReplaced {
			t.numerics++
		}
	}
	v, err := fit(c, to, d)
	if err == nil && to.Kind == kindList && !v.IsNull() {
		_, err = appendList(nil, to, v.B, 0)
	}
	if err == nil {
		return v, nil
	} else if !errors.Is(err, errRange) {
		return v, fmt.Errorf("column %s: %w", c.Name, err)
	}
	inKey := slices.Contains(src.Key, at)
	switch to.Kind {
	case kindDate, kindTimestamp, kindDateTime:
		if t.replacer.NullsDate(c, d, inKey) {
			t.zeroDates++
			return record.Null(), nil
		}
		setting = tables.AllowsDates
	case kindList:
		if t.replacer.Numbers {
			t.numerics++
			return record.Null(), nil
		}
	default:
		if !hasDecimals {
			setting = ""
		}
	}
	if inKey {
		setting = ""
	}
	return v, tables.Misfit(src.Name, c.Name, string(to.Kind), err, setting)
}

// limits describes the values that a planned column holds, also by growing.
func (t ctype) limits(c *record.Column) connectors.Limits {
	switch {
	case t.Kind == kindDate || t.Kind == kindTimestamp || t.Kind == kindDateTime:
		return tables.MicrosLimits
	case t.Kind == kindDecimal && grows(c, t):
		return connectors.Limits{Finite: true, Digits: most - numericScale + numericScaleMax, Scale: numericScaleMax}
	}
	return connectors.Limits{Finite: t.Kind == kindDecimal}
}

// The definition levels of a list that can be null and have null items.
const (
	emptyList = iota + 1
	nullItem
	presentItem
)

// appendList appends the values of one of PostgreSQL's arrays to a row.
func appendList(row parquet.Row, typ ctype, text []byte, column int) (parquet.Row, error) {
	if !bytes.HasPrefix(text, []byte("{")) {
		return nil, errRange
	}
	begin := len(row)
	err := record.PostgresArray(text, func(element []byte, null, nested bool) error {
		repeated, d := min(len(row)-begin, 1), record.Text(bytes.Clone(element))
		switch {
		case null:
			row = append(row, parquet.NullValue().Level(repeated, nullItem, column))
			return nil
		case nested:
			return fmt.Errorf("%w: the array has several dimensions", errRange)
		case typ.Item == kindBool:
			d = record.Int(int64(bytes.Count(element, []byte("t"))))
		}
		d, err := fit(&madeUp, typ.item(), d)
		if err != nil {
			return err
		}
		v, err := parquetValue(typ.item(), d)
		row = append(row, v.Level(repeated, presentItem, column))
		return err
	})
	if len(row) == begin {
		row = append(row, parquet.NullValue().Level(0, emptyList, column))
	}
	return row, err
}

// firstQuery returns DuckDB's statements for the current rows in a table's directory. It is empty
// unless the files are for analytics, and have the markers of loads.
func (s *settings) firstQuery(dir string, src *record.Table, f tables.Following) string {
	op, version := slices.Index(s.added, addOp), slices.Index(s.added, addVersion)
	if !s.analytics || !f.Truncate || op < 0 || version < 0 || !src.HasKey() || strings.Contains(dir, "${") {
		return ""
	}
	var key []string
	for _, at := range src.Key {
		key = append(key, src.Columns[at].Name)
	}
	name := func(name string) string { return tables.QuoteNames([]string{name}, "") }
	shards := ""
	if f.Shard != "" {
		shards = "PARTITION BY " + name(f.Shard)
	}
	return fmt.Sprintf("SET VARIABLE files = (SELECT list(DISTINCT __file) FROM (FROM ("+
		"SELECT *, max(if(%[1]s IN ('b', 't'), %[2]s, 0)) OVER (%[3]s) AS __load "+
		"FROM read_parquet(%[4]s, union_by_name=true, filename='__file')) "+
		"QUALIFY __load >= max(if(%[1]s IN ('e', 't'), __load, 0)) OVER (%[5]s))); "+
		"SELECT %[6]s FROM read_parquet(getvariable('files'), union_by_name=true) WHERE %[1]s IN ('r', 'c', 'u', 'd') "+
		"QUALIFY row_number() OVER (PARTITION BY %[7]s ORDER BY %[2]s DESC) = 1 AND %[1]s <> 'd' LIMIT 10",
		name(s.extras[op].Name), name(s.extras[version].Name),
		strings.TrimSpace(shards+" ORDER BY "+name(s.extras[version].Name)),
		tables.QuoteText(strings.TrimSuffix(s.shown, "/")+"/"+dir+"/*.parquet"), shards,
		cmp.Or(tables.QuoteNames(tables.UserColumns(src), ", "), "*"), tables.QuoteNames(key, ", "))
}
