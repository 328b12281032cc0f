package contract

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// KeyScanner is a connectors.TableScanner that can also look rows up by their keys.
type KeyScanner interface {
	// ScanKeys is ScanTable for the rows with some keys. It may pass further rows. It returns a
	// NoLookupError if only a scan can find the rows.
	ScanKeys(ctx context.Context, config map[string]string, name string, keys Keys,
		columns func([]connectors.ScannedColumn) error, row func(values [][]byte) error) error
}

// Keys names rows of a table.
type Keys struct {
	// Columns are the source's key columns.
	Columns []record.Column
	// Values has a text for each column of each key, in the form of connectors.TableScanner.
	Values [][]string
}

// NoLookupError says why rows cannot be read by their keys.
type NoLookupError string

func (e NoLookupError) Error() string { return string(e) }
