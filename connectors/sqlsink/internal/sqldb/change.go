package sqldb

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
)

// Change is a pending write or delete of one row.
type Change struct {
	Table *record.Table
	Shape *Shape     // of a delete: its keys alone count
	Row   record.Row // nil: delete
	Key   record.Row // of a delete: the row that holds the key
	Index int        // of its record in the batch
	// Since is the index of the key's first change, until that of its next one; 0: there is none.
	Since, Until int
	// Partial: the row lacks columns, and its shape is without them.
	Partial bool
	// Fresh: the source has just made the row.
	Fresh bool
	// Gone is the delete that the row came after. An insert needs it done.
	Gone *Change
}

// ValueError is about a value of one row that a statement was to be made of.
type ValueError struct {
	Row    int // in the statement's list
	Column string
	Err    error
}

func (e *ValueError) Error() string { return fmt.Sprintf("column %s: %v", e.Column, e.Err) }

func (e *ValueError) Unwrap() error { return e.Err }

// ValueErrors are those of all values of a list, in its order.
type ValueErrors []*ValueError

func (e ValueErrors) Error() string { return e[0].Error() }

// Add adds the error of one row.
func (e ValueErrors) Add(row int, err error) ValueErrors {
	one, ok := errors.AsType[*ValueError](err)
	if !ok {
		one = &ValueError{Err: err}
	}
	one.Row = row
	return append(e, one)
}

// Joins reports whether two changes can be in one statement: it has the same columns for all of its rows. Those of
// plain JSON come in several shapes, for 5 and 5.5 are of different types.
func (c Change) Joins(o Change) bool {
	return c.Shape == o.Shape || c.Shape.places == o.Shape.places && c.Partial == o.Partial
}

// Pointers returns the destinations that scan a query's row into texts.
func Pointers(row []string) []any {
	out := make([]any, len(row))
	for i := range row {
		out[i] = &row[i]
	}
	return out
}
