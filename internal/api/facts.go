package api

// Marker is a sink's progress with the sync tokens of one source.
type Marker struct {
	// Passed is the highest token that the sink has made durable.
	Passed int64 `json:"passed"`
	// Overtaking is the highest token that has passed changes which wait for a step.
	Overtaking int64 `json:"overtaking,omitempty"`
	// Checked is the highest token that needs no further check of the target. It is at most Passed.
	Checked int64 `json:"checked"`
	// Order is the highest ID of the leader's orders whose reloads precede a passed token.
	Order uint64 `json:"order,omitempty"`
	// Gap is the ID of the gap that was open at the source's latest answer to Passed. The source's own
	// report may show that gap later.
	Gap string `json:"gap,omitempty"`
}

// Gap stands for the changes of a source that its copies may lack, until they are repaired.
type Gap struct {
	ID string `json:"id"`
	// LostLog is true if the source itself has missed changes, and false for a requested repair.
	LostLog bool `json:"lost_log,omitempty"`
	// Sinks lists the connectors that need the repair. Empty means all.
	Sinks []string `json:"sinks,omitempty"`
}
