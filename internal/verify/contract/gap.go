package contract

// A source can leave it to the comparison to find the rows that its copies lack: after it has lost a
// part of its log, and for a connectors.ReloadRequest with Repair. It then reports a gap until the
// comparison closes it.
const (
	// GapModeKey is the config key of such a source, and GapCompare the value that asks for this.
	GapModeKey = "snapshot.gap.mode"
	GapCompare = "compare"
	// CloseGapSignal is the kind of signal whose data is a CloseGap.
	CloseGapSignal = "close-gap"
)

// CloseGap tells a source that the copies of all its other tables have been equal since a gap.
type CloseGap struct {
	ID string `json:"id"`
	// Reload lists the tables to reload for the gap's sinks, as schema.name. All means every table.
	Reload []string `json:"reload,omitempty"`
	All    bool     `json:"all,omitempty"`
}
