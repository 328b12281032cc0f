package contract

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// A source of files gives these headers to records that become rows. Record.Offset is then the
// number of the record's line or row, or 0 if it is unknown.
const (
	// FileHeader has the file's name.
	FileHeader = "millrace.file"
	// SeparatorHeader has the separator of a CSV file, or SheetSeparator. Other files lack it.
	SeparatorHeader = "millrace.separator"
)

// SheetSeparator marks the rows of a workbook.
const SheetSeparator = "sheet"

// NumbersHeader has a byte for each field of a workbook's row: 1 if the cell stores a number, else 0.
// Such a number has a decimal point in any locale.
const NumbersHeader = "millrace.numbers"

// CSVDecimalKey is the key with which a source of files converts decimal commas itself.
const CSVDecimalKey = "csv.decimal"

// FileScanner is a source task that can read ahead in a file. The task need not be open.
type FileScanner interface {
	// ScanFile passes a file's records to each, from the first, until each returns false. It changes
	// nothing. It stops without an error at a damaged or incomplete part.
	ScanFile(ctx context.Context, config map[string]string, name string, each func([]record.Record) bool) error
}
