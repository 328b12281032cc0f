package parked

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
)

// This file has the rules for suspended tables and rows. Steps, copies, targets of events and targets
// of whole transactions share them, although each stores its waiting changes in another way.

// RowsMax bounds the suspended rows of a table (I8). At the next failure, the whole table is suspended.
const RowsMax = 10_000

// causeBytesMax bounds a stored cause. Errors may quote large values.
const causeBytesMax = 1000

// The actions of a Request.
const (
	ActionRetry = "retry"
	ActionSkip  = "skip"
)

// The commands that messages recommend.
const (
	ListCommand  = "millrace pipeline suspended list"
	RetryCommand = "millrace pipeline suspended retry"
	SkipCommand  = "millrace pipeline suspended skip"
)

// RetryDelay returns the time between two automatic retries.
func RetryDelay() backoff.Policy { return backoff.Policy{Min: time.Second, Max: 15 * time.Second} }

// CutCause shortens an error's text, so that it can be stored.
func CutCause(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), causeBytesMax)], "\uFFFD")
}

// Request is the data of a RetrySignal. The zero value retries everything.
type Request api.ParkedAction

// DecodeRequest reads the data of a RetrySignal.
func DecodeRequest(data string) (Request, error) {
	var r Request
	if err := json.Unmarshal([]byte(data), &r); err != nil {
		return Request{}, fmt.Errorf("the signal's data is invalid: %w", err)
	}
	return r, nil
}

// Skips reports whether the changes that fail again may be discarded.
func (r Request) Skips() bool { return r.Action == ActionSkip }

// Selects reports whether the request applies to the changes that have failed at a row of a table.
func (r Request) Selects(table, row string) bool {
	return (r.Table == "" || r.Table == table) && (r.Key == "" || r.Key == row)
}

// SuspendedRows describes the rows of one table that wait while its other rows continue.
type SuspendedRows struct {
	Table string
	Count int
	// Row and Cause are those of the oldest failure.
	Row, Cause string
	// InInput is true if the changes stay in the task's input, whose retention can delete them.
	InInput bool
}

// String returns the cause with the number of rows.
func (s SuspendedRows) String() string {
	return fmt.Sprintf("%s (suspended rows of the table: %d)", s.Cause, s.Count)
}

// Finding returns the problem for the status of a pipeline.
func (s SuspendedRows) Finding(pipeline string) connectors.Finding {
	correct := "Correct the step. If the row is still suspended afterwards, run " // an edit retries it
	if s.InInput {
		correct = "Correct the cause, then run "
	}
	return connectors.Finding{
		Code: connectors.CodeRowsParked, Table: s.Table, Message: s.String(),
		Fix: correct + shell.Command(RetryCommand, pipeline, s.Table) + "\n" +
			"If the row is wrong, correct it at the source, and discard its failed change with " +
			SkipRowCommand(pipeline, s.Table, s.Row),
	}
}

// SkipRowCommand returns the command that discards the failed changes of one row or transaction.
func SkipRowCommand(pipeline, table, row string) string {
	return shell.Command(SkipCommand+" --row-key "+shell.Word(row), pipeline, table)
}
