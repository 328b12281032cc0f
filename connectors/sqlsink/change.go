package sqlsink

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
)

type change struct {
	table *record.Table
	shape *shape     // of a delete: its keys alone count
	row   record.Row // nil: delete
	key   record.Row // of a delete: the row that holds the key
	index int        // of its record in the batch
	// since is the index of the key's first change, until that of its next one; 0: there is none.
	since, until int
	// partial: the row lacks columns, and its shape is without them.
	partial bool
	// fresh: the source has just made the row.
	fresh bool
	// gone is the delete that the row came after. An insert needs it done.
	gone *change
}

// valueError is about a value of one row that a statement was to be made of.
type valueError struct {
	row    int // in the statement's list
	column string
	err    error
}

func (e *valueError) Error() string { return fmt.Sprintf("column %s: %v", e.column, e.err) }

func (e *valueError) Unwrap() error { return e.err }

// valueErrors are those of all values of a list, in its order.
type valueErrors []*valueError

func (e valueErrors) Error() string { return e[0].Error() }

// add adds what appendRow has returned for a row.
func (e valueErrors) add(row int, err error) valueErrors {
	one, ok := errors.AsType[*valueError](err)
	if !ok {
		one = &valueError{err: err}
	}
	one.row = row
	return append(e, one)
}

// joins reports whether two changes can be in one statement: it has the same columns for all of its rows. Those of
// plain JSON come in several shapes, for 5 and 5.5 are of different types.
func (c change) joins(o change) bool {
	return c.shape == o.shape || c.shape.places == o.shape.places && c.partial == o.partial
}

func pointers(row []string) []any {
	out := make([]any, len(row))
	for i := range row {
		out[i] = &row[i]
	}
	return out
}
