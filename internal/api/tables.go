package api

// TableState is the state of one table in a sink.
type TableState string

// The states of a table. Only streaming tables show whole transactions of the source.
const (
	TableLoading    TableState = "loading"
	TableReloading  TableState = "reloading"
	TableStreaming  TableState = "streaming"
	TablePaused     TableState = "paused"
	TableSuspended  TableState = "suspended"
	TableCatchingUp TableState = "catching-up"
)

// TableProgress is the progress of one source table in a sink.
type TableProgress struct {
	// Source is the name of the source connector.
	Source string `json:"source"`
	// Table is the name at the source, as schema.name.
	Table string     `json:"table"`
	State TableState `json:"state"`
	// Cause is the error that has suspended the table.
	Cause string `json:"cause,omitempty"`
	// RowsLoaded counts the rows of the latest snapshot, and Changes the records from the log.
	RowsLoaded int64 `json:"rows_loaded"`
	Changes    int64 `json:"changes"`
	// LagMS is the age of the oldest change that is not yet in the target, or -1 if it is unknown.
	LagMS int64 `json:"lag_ms"`
	// WaitingSinceUnixMS is the time of the oldest change that is paused or suspended, or 0.
	WaitingSinceUnixMS int64 `json:"waiting_since_unix_ms,omitempty"`
	// ReloadedUnixMS is the end of the latest reload after the first load.
	ReloadedUnixMS int64 `json:"reloaded_unix_ms,omitempty"`
}
