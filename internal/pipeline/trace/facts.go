// Package trace decides what has become of a row's changes in each target of a pipeline. It does no
// I/O: internal/verify/rowtrace gathers the facts.
//
//	source ─► topic ─► Stage ─► topic ─► Stage ─► receiver
//	          Sighting          Sighting
//
// A record of the outcome counts first: a recent delivery, or the change in the next topic. Next come
// the holds and offsets of a stage, and last the results of running its steps again. If these facts
// allow two outcomes, the verdict is unknown.
package trace

import "github.com/millrace/millrace/internal/api"

// Target has the facts about one table on its way to one target.
type Target struct {
	Name string
	// Excludes is true if the target's tables leave the table out.
	Excludes bool
	// Origins is nil for a copy.
	Origins []string
	// Stages are the connectors after the source. The last one delivers.
	Stages []Stage
	// IsLoading is true during the table's first load.
	IsLoading bool
	// Problem is a known defect of the copy, or empty.
	Problem string
	// EditedMS is the last edit of the steps or the condition. SkippedMS is a user's last skip in the table.
	EditedMS, SkippedMS int64
	// RowSteps is the result of the stages' steps for the source's present row, in a copy.
	RowSteps Passage
}

// Stage is a connector that reads a topic.
type Stage struct {
	// Name is "the target", or the label of a step.
	Name string
	// Passed is the committed offset in the topic. Joined is the offset at which the reading has begun.
	Passed, Joined int64
	// Described follows the table's first event in a sink of events with loads. It may skip earlier changes.
	Described int64
	// Doubt completes "…, but" for a stage that may leave out changes by itself.
	Doubt string
	// Obstacles of the whole stage, and of the table.
	IsPaused, IsTablePaused bool
	Trouble                 string
	// Hold is nil unless a sink holds the table.
	Hold *Hold
	// Waits are the parked keys and the queues of steps that may have the row.
	Waits []Wait
	// Transactions are those that keep a function of whole transactions from going on.
	Transactions []FailedTransaction
	// Deliveries are those of the stage's topic.
	Deliveries []api.Delivery
}

// FailedTransaction is a transaction on which a function has failed, or that it cannot get.
type FailedTransaction struct {
	ID, Cause string
	TimeMS    int64
	// IsBusy is true if the function has asked for a retry.
	IsBusy bool
	// HoldsTable is true if all later changes of the row's table wait for it.
	HoldsTable bool
}

// Failure is the reason why changes wait.
type Failure struct {
	// Cause is empty if the changes only catch up. Row is the key of the failed row, or empty.
	Cause, Row string
	// IsStep is true if a step has failed, and false if the receiver has.
	IsStep bool
	// IsBusy is true if the row may not be at fault.
	IsBusy bool
}

// Hold is a table that a sink has taken out of its normal reading.
type Hold struct {
	Failure
	// Next is the first offset that waits, and Failed that of the failure.
	Next, Failed int64
	// Settled has the later rows that need no delivery.
	Settled map[Place]bool
}

// Place locates a row in a topic. Row is its index in the message, or AllRows.
type Place struct {
	Offset int64
	Row    int
}

// AllRows is the Row of a whole message.
const AllRows = -1

// Wait is a parked key, or a table's queue for a step.
type Wait struct {
	Failure
	IsTable bool
	// Changes are in order, so the first has failed. A source's queue lists none.
	Changes []Place
}

// Sighting is a change in the topic before a stage.
type Sighting struct {
	Place
	// Key is the row's key in that topic, as in id=17.
	Key string
	// Origin is as the stage sees it.
	Origin string
	TimeMS int64
	// Transaction is the id of the source's transaction, or empty.
	Transaction string
	// IsForOthers is true for a row of another target's reload.
	IsForOthers bool
	// Steps is the result of the stage's steps.
	Steps Passage
}

// StepResult says how a run of steps has ended.
type StepResult int

// The results of steps.
const (
	// Passes is also the result without steps.
	Passes StepResult = iota
	Drops
	// Deletes means that the step turns the row into a delete, as a filter does for an update.
	Deletes
	Fails
	// NotRun means that the trace must not or cannot run the step.
	NotRun
)

// Passage is the result of running a change through some steps again.
type Passage struct {
	Result StepResult
	// Step labels the step that has decided. IsWhen is true for the target's condition.
	Step   string
	IsWhen bool
	// IsStale means that the results only remove stale rows from the copies, and are no events.
	IsStale bool
	// Why completes "because …" for NotRun.
	Why string
}

// Source has the facts about a row before its first topic.
type Source struct {
	// Excludes is true if the pipeline does not select the table.
	Excludes bool
	Presence api.Presence
	// Key is as in a Sighting.
	Key string
	// Steps is the result of the steps inside the source for the present row.
	Steps Passage
	// Waits are the queues of these steps.
	Waits    []Wait
	IsPaused bool
	Trouble  string
	// Search is nil if the topic could not be read.
	Search *api.TraceSearch
}
