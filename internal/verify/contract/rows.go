package contract

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// RowOpener is a source task that can read rows as its first load emits them. It needs no position
// in the log, and changes nothing in the source.
type RowOpener interface {
	// OpenRows may connect later. The caller closes the result.
	OpenRows(ctx context.Context, config map[string]string) (RowReader, error)
}

// RowReader reads the rows of a source. It belongs to one goroutine. It looks each table up once,
// so it may fail or lack columns after DDL.
type RowReader interface {
	// ReadRows passes the selected rows in batches, which are valid only during the call. each may
	// call ReadRows, and its error ends the read. No statement is open during each if the table has
	// a key.
	ReadRows(ctx context.Context, s Selection, each func([]record.Record) error) error
	Close()
}

// FirstRowsReader is a RowReader that reads many small tables faster together than one by one.
type FirstRowsReader interface {
	RowReader
	// ReadFirstRows reads at most BatchRows rows of each selection, in any order. It passes them to each,
	// with the selection's index. each may keep the records, and is not called concurrently.
	//
	// It leaves out a selection that fails or is too large, and stops after about bytesMax. It returns
	// the memory that the records take. each may have been called despite an error.
	ReadFirstRows(ctx context.Context, list []Selection, bytesMax int, each func(at int, records []record.Record),
	) (bytes int, err error)
}

// Selection names rows of a source.
type Selection struct {
	Schema, Table string
	// Where is a condition in the source's SQL. It is empty for all rows, and for a source without
	// SQL.
	Where string
	// Keys, if it has values, replaces Where for a KeyScanner.
	Keys Keys
	// BatchRows is the largest number of rows in a batch.
	BatchRows int
	// Enough is the number of rows after which the caller will end the read, or 0. Readers may ignore it.
	Enough int
}
