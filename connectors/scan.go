package connectors

import "context"

// TableScanner is a sink task that can read its copy of a table, for a comparison with the source. ScanTable is called
// on a task that was never opened, with the config's secrets resolved.
type TableScanner interface {
	// ScanTable reads one state of the target that TargetPlan.Name names. It calls columns once, without columns if
	// the table does not exist. Then it calls row for each row, in any order. An error of either ends the scan.
	//
	// Values are valid only during the call. NULL is nil. Text and binary values are unchanged, numbers are decimal,
	// and booleans are 0 and 1. Dates and timestamps are in UTC, as 2006-01-02 and 2006-01-02 15:04:05.999999.
	ScanTable(ctx context.Context, config map[string]string, name string,
		columns func([]ScannedColumn) error, row func(values [][]byte) error) error
}

// ScannedColumn is a column of a scanned table.
type ScannedColumn struct {
	Name string
	// Type is Iceberg's name of the type, such as long, decimal(9, 2), timestamptz, string or binary.
	Type string
}
