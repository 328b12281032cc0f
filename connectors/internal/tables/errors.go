package tables

import (
	"context"
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// TableError is a problem of a whole table, such as a missing table, column, key or privilege. The table's records are
// valid and can be written after the fix, so errors.tolerance must not skip them.
type TableError struct {
	// Table is the name of the target table.
	Table string
	// Err names the table, the cause and the fix.
	Err error
}

func (e *TableError) Error() string { return e.Err.Error() }
func (e *TableError) Unwrap() error { return e.Err }

// Errorf returns a *TableError of the target table.
func Errorf(table, format string, args ...any) error {
	return &TableError{Table: table, Err: configdef.Errorf(format, args...)}
}

// OfTable marks err as a *TableError of the target table. It returns nil for nil.
func OfTable(table string, err error) error {
	if err == nil {
		return nil
	}
	return &TableError{Table: table, Err: err}
}

// Blame returns the error that Put reports when the record with this index has failed with err. It is a
// *connectors.RecordError only if err is the record's own. Errors of a table, outages and ended contexts are returned
// unchanged, so that the worker cannot tolerate them.
func Blame(index int, err error) error {
	_, ofTable := errors.AsType[*TableError](err)
	if err == nil || ofTable || transient(err) {
		return err
	}
	return &connectors.RecordError{Index: index, Err: err}
}

// transient reports whether err is an outage or an ended context.
func transient(err error) bool {
	return connectors.IsRetriable(err) || connectors.WantsRestart(err) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
