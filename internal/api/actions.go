package api

// PipelineActions says which actions apply to a pipeline, so that a client offers only these.
type PipelineActions struct {
	// Copies names the targets that keep tables. Users can pause these tables.
	Copies []string `json:"copies,omitempty"`
	// Incomparable names the sources whose tables cannot be compared with their copies.
	Incomparable []string `json:"incomparable,omitempty"`
	// Replay names the targets that accept a replay.
	Replay []string `json:"replay,omitempty"`
	// Cutover is true if the sources and at least one target support a cut-over.
	Cutover bool `json:"cutover"`
	// Confirm has the repairs that wait for a confirmation.
	Confirm []WaitingRepair `json:"confirm,omitempty"`
}

// WaitingRepair describes the effect of a confirmation on one copy.
type WaitingRepair struct {
	Source string `json:"source"`
	Target string `json:"target"`
	// Table is empty if the repair concerns all tables of the target.
	Table string `json:"table"`
	// Deletes, Overwrites and Inserts count rows as of the last comparison. All are 0 if no
	// comparison has counted them.
	Deletes    int64 `json:"deletes"`
	Overwrites int64 `json:"overwrites"`
	Inserts    int64 `json:"inserts"`
	// AtLeast is true if the counts cover only a part of the copy.
	AtLeast bool `json:"at_least,omitempty"`
}
