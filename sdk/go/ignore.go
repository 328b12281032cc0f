package millrace

import "errors"

var errIgnoreInList = errors.New("the handler returned the result of Ignore together with other results")

// Ignore returns the handler's result that leaves out only this change. The copies keep the row as
// they have it, whereas an empty result removes it.
func (c RowChange) Ignore() []RowChange { return []RowChange{{ignored: true}} }

// Ignored reports whether c is the result of Ignore, for tests of a handler.
func (c RowChange) Ignored() bool { return c.ignored }

// Ignore is RowChange.Ignore for a record that has the change of a row.
func (r Record) Ignore() []Record { return []Record{{ignored: true}} }

// Ignored reports whether r is the result of Ignore, for tests of a handler.
func (r Record) Ignored() bool { return r.ignored }
