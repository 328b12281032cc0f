package contract

// A source can leave it to the comparison to find the rows that its copies lack: after it has lost a
// part of its log, and for a connectors.ReloadRequest with Repair. It then reports a gap until the
// comparison closes it.
const (
	// GapModeKey is the config key of such a source, and GapCompare the value that asks for this.
	GapModeKey = "snapshot.gap.mode"
	GapCompare = "compare"
	// GapDetail is the key of the open gap's ID in the task's detail.
	GapDetail = "log_gap"
	// GapSinksDetail is the key of the sinks that a requested repair is for, as a list or as AllSinks.
	// The detail lacks it after a lost log.
	GapSinksDetail = "log_gap_sinks"
	AllSinks       = "*"
	// CloseGapSignal is the kind of signal whose data is a CloseGap.
	CloseGapSignal = "close-gap"
)

// MissedDeletesDetail, followed by schema.table, is a key in a sink's detail. Its value changes
// when a delete of that table finds no row. The comparison looks at these tables first.
const MissedDeletesDetail = "deletes.missed."

// CloseGap tells a source that the copies of all its other tables have been equal since a gap.
type CloseGap struct {
	ID string `json:"id"`
	// Reload lists the tables to reload for the gap's sinks, as schema.name. All means every table.
	Reload []string `json:"reload,omitempty"`
	All    bool     `json:"all,omitempty"`
}
