package millrace

import (
	"errors"
	"fmt"
	"slices"
)

// ErrUnknownOldValue is in the error of a question about a column whose old value is unknown. If
// the handler returns that error, the change waits.
var ErrUnknownOldValue = errors.New("its old value is unknown")

// ChangedColumns tells which columns a change has changed: all of an insert, and none of a delete.
type ChangedColumns struct {
	// Known names the columns that have certainly changed.
	Known []string
	// Unknown names the columns that may or may not have changed, because their old values are
	// unknown.
	Unknown []string

	// schema and table are for errors.
	schema, table string
}

// Has reports whether a column has changed. It returns an error if that is unknown.
func (c ChangedColumns) Has(column string) (bool, error) {
	if slices.Contains(c.Unknown, column) {
		return false, c.unknownError(column)
	}
	return slices.Contains(c.Known, column), nil
}

// All returns the changed columns. It returns an error if the list may be incomplete.
func (c ChangedColumns) All() ([]string, error) {
	if len(c.Unknown) > 0 {
		return nil, c.unknownError(c.Unknown[0])
	}
	return c.Known, nil
}

func (c ChangedColumns) unknownError(column string) error {
	return fmt.Errorf("cannot tell whether column %s has changed: %w. Let the source log old rows; in PostgreSQL, run "+
		"ALTER TABLE %q.%q REPLICA IDENTITY FULL. millrace pipeline plan names the fix for other sources, and for "+
		"earlier steps. Changes that are already logged stay as they are: skip them, or decide about them with "+
		"Changed.Unknown", column, ErrUnknownOldValue, c.schema, c.table)
}
