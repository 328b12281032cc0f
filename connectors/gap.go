package connectors

// Gap stands for the changes of a source that its copies may lack, until a pipeline has repaired them.
type Gap struct {
	// ID is empty if there is no gap.
	ID string
	// LostLog is true if the source itself has missed changes, and false for a requested repair.
	LostLog bool
	// For lists the sinks that need the repair, as in TableEvent.
	For string
}

// ReportGap replaces the gap in a source's progress. It is safe for concurrent use and never blocks.
func (tc TaskContext) ReportGap(g Gap) {
	if tc.Gaps != nil {
		tc.Gaps(g)
	}
}
