package verify

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
)

// Filter selects the rows of a copy in which a column has a value: one shard, or the rows that are not deleted.
type Filter struct {
	Column string
	// Value is nil for NULL. A boolean is 0 or 1.
	Value *string
}

func (f Filter) matches(value []byte) bool {
	if f.Value == nil || value == nil {
		return f.Value == nil && value == nil
	}
	return *f.Value == string(value)
}

// addFilters adds the filters of a copy to the condition for its current rows.
func (v *versioned) addFilters(p Place, columns []*column) error {
	for _, f := range p.Filters {
		c := find(columns, f.Column)
		if c == nil {
			return &TableError{text: fmt.Sprintf("table %s lacks the sink's column %s", p, f.Column)}
		}
		test := " IS NULL"
		switch {
		case f.Value == nil:
		case !c.pg && (c.is(whole...) || c.is(record.FamilyDecimal)) && plain.MatchString(*f.Value):
			test = "=" + *f.Value
		default:
			test = "=" + c.literal(pair{}, *f.Value)
		}
		v.alive = cmp.Or(v.alive, "1=1") + " AND " + c.quoted + test
	}
	return nil
}
