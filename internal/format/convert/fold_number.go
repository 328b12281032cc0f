package convert

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
)

// leastFraction is the least decimal that a number with a fraction fits.
const leastFraction = "decimal(2,1)"

// leastWhole is the least type that a whole number surely needs; empty: any may do.
func leastWhole(n int64) string {
	switch {
	case n < math.MinInt32 || n > math.MaxUint32:
		return "bigint"
	case n > math.MaxInt32:
		return "int unsigned"
	}
	return ""
}

// ofNumber is the type of a column for a number in JSON, which has one kind of them: a double only
// where it has the same digits, otherwise a decimal.
func ofNumber(v json.Number) (decl, least string) {
	if n, err := v.Int64(); err == nil {
		return "bigint", leastWhole(n)
	}
	if _, err := strconv.ParseUint(v.String(), 10, 64); err == nil {
		return "bigint unsigned", "bigint unsigned"
	}
	n, err := record.ParseNumber([]byte(v))
	if err != nil {
		return "numeric", ""
	}
	if _, ok := n.Float(); !ok {
		return "numeric", fmt.Sprintf("decimal(%d,%d)", max(n.Point, 0)+n.Scale(), n.Scale())
	}
	switch {
	case n.Scale() > 0:
		least = leastFraction
	case n.Point > 18:
		least = fmt.Sprintf("decimal(%d,0)", n.Point)
	}
	return "double", least
}

// numberDatum reads a number in JSON with all its digits.
func numberDatum(c *record.Column, v json.Number) (record.Datum, error) {
	switch c.Family {
	case record.FamilyDouble, record.FamilyFloat:
		f, err := v.Float64()
		return record.Float64(f), err
	case record.FamilyNumeric, record.FamilyDecimal:
		n, err := record.ParseNumber([]byte(v))
		return record.Text(n.Append(nil)), err
	default:
	}
	if n, err := v.Int64(); err == nil {
		return intDatum(c, n)
	}
	n, err := strconv.ParseUint(v.String(), 10, 64)
	return record.Uint(n), err
}
