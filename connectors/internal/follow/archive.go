package follow

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// Archive is a target that can save the rows of a copy in other tables. Such a table has the
// copy's columns and key. Columns are matched by name, and those that one table lacks are left out.
// Each method can be repeated, and sees all rows that the sink has flushed or staged.
type Archive interface {
	// HasTable is that of Ledger.
	HasTable(ctx context.Context, table string) (bool, error)
	// HasKeys reports for each key of a copy whether a table has a row with it. That table is the
	// copy, or has rows of it. A missing table has none.
	HasKeys(ctx context.Context, copyName string, keys Keys, table string) ([]bool, error)
	// SaveKeys copies the rows with some keys to another table, which it creates if necessary. A row
	// that this table already has for a key stays.
	SaveKeys(ctx context.Context, from string, keys Keys, to Destination) error
	// SaveAll is SaveKeys for the rows that Shard and Only select. It may ignore Stamp.
	SaveAll(ctx context.Context, from string, rows Stale, to Destination) error
	// DropEqual removes those rows from a saved table that another table has with the same values.
	// With KeysOnly, the same key is enough.
	DropEqual(ctx context.Context, saved Destination, other string) error
	// Restore writes all rows of a saved table to the copy, in place of the rows with their keys.
	// Records from the offset of the present event on replace them. It removes the rows that an
	// index or a constraint of the copy refuses from the saved table, and returns their number.
	Restore(ctx context.Context, saved, copyName string) (refused int64, err error)
}

// Destination is a table that gets rows of a copy.
type Destination struct {
	Table string
	// KeysOnly means that the table needs no other columns than those of the key.
	KeysOnly bool
	// Key names them for a target without primary keys. If it is empty, such a target copies all columns.
	Key []string
}

// Keys names rows of a copy. The same key may be there more than once.
type Keys struct {
	// Table is that of a change as Target.Locate returns it. It has a key.
	Table *record.Table
	// Rows are rows of Table, of which only the key counts.
	Rows []record.Row
	// Copy names the copy if SaveKeys reads from one of its saved tables.
	Copy string
}

// project returns a table with some columns, and their indexes in src. keep must select the key.
func project(src *record.Table, keep func(at int) bool) (narrow *record.Table, from []int) {
	narrow = new(*src)
	narrow.Columns, narrow.Key, narrow.MessageKey = nil, nil, nil
	for at, c := range src.Columns {
		if keep(at) {
			narrow.Columns, from = append(narrow.Columns, c), append(from, at)
		}
	}
	for _, at := range src.Key {
		narrow.Key = append(narrow.Key, slices.Index(from, at))
	}
	return narrow, from
}

// narrowed returns the keys without the other columns, which a saved table may lack.
func (k Keys) narrowed() Keys {
	table, from := project(k.Table, func(at int) bool { return slices.Contains(k.Table.Key, at) })
	narrow := Keys{Table: table, Copy: k.Copy}
	for _, row := range k.Rows {
		key := make(record.Row, len(from))
		for i, at := range from {
			key[i] = row[at]
		}
		narrow.Rows = append(narrow.Rows, key)
	}
	return narrow
}

// only returns the keys that a result of HasKeys has found.
func (k Keys) only(found []bool) Keys {
	some := Keys{Table: k.Table, Copy: k.Copy}
	for i, row := range k.Rows {
		if found[i] {
			some.Rows = append(some.Rows, row)
		}
	}
	return some
}
