package verify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

func matches(f contract.Filter, value []byte) bool {
	if f.Value == nil || value == nil {
		return f.Value == nil && value == nil
	}
	return *f.Value == string(value)
}

// filterSQL returns the place's filters as conditions, each after AND. A scan needs none.
func (p Place) filterSQL(columns []*column) (string, error) {
	var conditions strings.Builder
	for _, f := range p.Filters {
		c := find(columns, f.Column)
		if c == nil {
			return "", &TableError{Cause: fmt.Sprintf("table %s lacks the sink's column %s", p, f.Column)}
		}
		test := " IS NULL"
		switch {
		case p.Scan != nil:
			continue
		case f.Value == nil:
		case !c.pg && (c.is(whole...) || c.is(record.FamilyDecimal)) && plain.MatchString(*f.Value):
			test = "=" + *f.Value
		default:
			test = "=" + c.literal(pair{}, *f.Value)
		}
		conditions.WriteString(" AND " + c.quoted + test)
	}
	return conditions.String(), nil
}

// filtersBy reports whether one of the place's filters reads a column.
func (p Place) filtersBy(name string) bool {
	return slices.ContainsFunc(p.Filters, func(f contract.Filter) bool { return strings.EqualFold(f.Column, name) })
}
