package sink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/function/whole"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// shownTransactionsMax bounds the findings about transactions.
const shownTransactionsMax = 100

// transactionProblems reports the transactions that wait, and serves the user's retries and skips.
type transactionProblems struct {
	runner.Deps
	queue  *whole.Queue
	limits pipe.TransactionLimits
	// shown are the problems of the last report. isStale is true if one of them has failed again.
	shown   []*whole.Transaction
	isStale bool
}

// serveRequests retries the matching transactions. A skip applies to all parked ones, and to the
// first other one.
func (p *transactionProblems) serveRequests(actions []parked.Request) {
	for _, action := range actions {
		isFirst := true
		for _, t := range p.queue.Problems() {
			if !action.Selects(t.Tables[0], t.ID) {
				continue
			}
			maySkip := action.Skips() && (isFirst || p.queue.IsParked(t))
			isFirst = isFirst && p.queue.IsParked(t)
			if p.queue.Retry(time.Now(), t, maySkip) {
				p.noteSkip(t)
			}
		}
	}
}

func (p *transactionProblems) fail(t *whole.Transaction, o *pipe.Outcome) {
	p.isStale = true
	if p.queue.Fail(time.Now(), t, whole.Failure{Reason: o.Reason, Retriable: o.Retriable, After: o.RetryAfter}) {
		p.noteSkip(t)
	}
}

func (p *transactionProblems) noteSkip(t *whole.Transaction) {
	cause := p.findingOf(t).Message
	p.Logger.Warn("the sink skips a transaction", "cause", cause)
	p.Progress.Dropped(t.Size.Changes)
	p.Progress.Discarded(t.Tables[0], "transaction "+t.ID, t.Size.Changes)
	p.Progress.Notice("A waiting transaction was skipped. " + cause)
}

func (p *transactionProblems) report(ctx context.Context, notes connectors.Notes) error {
	problems := p.queue.Problems()
	if len(problems) > 0 {
		p.Live.Moved() // the findings explain the wait
	}
	if !p.isStale && slices.Equal(problems, p.shown) {
		return nil
	}
	p.shown, p.isStale = problems, false
	var found []connectors.Finding
	listed := []parked.Queue{}
	named := map[string]bool{}
	for i, t := range problems {
		if i < shownTransactionsMax || !named[t.Tables[0]] {
			found, named[t.Tables[0]] = append(found, p.findingOf(t)), true
			listed = append(listed, p.queueOf(t))
		}
	}
	for _, t := range problems {
		for _, table := range t.Tables {
			if !named[table] {
				named[table] = true
				found = append(found, connectors.Finding{
					Code: connectors.CodeTableSuspended, Table: table,
					Message: fmt.Sprintf("Changes of table %s wait with transaction %s", table, t.ID),
					Fix:     "Solve the problem of table " + t.Tables[0],
				})
			}
		}
	}
	defer p.SetFindings("transactions", found...) // their advice needs the note
	value, _ := json.Marshal(listed)              // it has only text and numbers
	return notes.Save(ctx, connectors.Note{Name: parked.TransactionsNote, Value: value})
}

func (p *transactionProblems) queueOf(t *whole.Transaction) parked.Queue {
	q := parked.Queue{
		Table: t.Tables[0], Step: "transaction", Row: t.ID, Cause: p.findingOf(t).Message,
		SinceMS: t.TimeMS, Waiting: int64(t.Size.Changes), Tables: t.Tables,
		Busy: t.Failure != nil && t.Failure.Retriable,
	}
	if p.queue.IsParked(t) {
		q.Key = t.ID
	}
	return q
}

func (p *transactionProblems) findingOf(t *whole.Transaction) connectors.Finding {
	f := connectors.Finding{Code: connectors.CodeStepFails, Table: t.Tables[0]}
	switch {
	case t.Defect != "":
		f.Message = fmt.Sprintf("Transaction %s %s", t.ID, t.Defect)
		f.Fix = "If the target's own steps or its when are the cause, correct them"
	case t.IsTooLarge:
		f.Message = fmt.Sprintf("Transaction %s is too large for one call: it has %d changes and %d bytes, and the "+
			"limits are %d and %d", t.ID, t.Size.Changes, t.Size.Bytes, p.limits.Changes, p.limits.Bytes)
		f.Fix = fmt.Sprintf("Raise the limits in the target, with config: {%s: %d, %s: %d}",
			connectors.TransactionChangesMaxKey, max(t.Size.Changes, p.limits.Changes),
			connectors.TransactionBytesMaxKey, max(t.Size.Bytes, p.limits.Bytes))
	default:
		f.Message = fmt.Sprintf("The function fails on transaction %s: %s", t.ID, t.Failure.Reason)
		f.Fix = "Later transactions of its tables wait, and continue by themselves when the function succeeds"
	}
	if p.queue.IsParked(t) {
		f.Fix = "Correct the function, then run " + shell.Command(parked.RetryCommand, p.Pipeline, f.Table)
	}
	f.Fix += "\nTo discard the whole transaction, run " + parked.SkipRowCommand(p.Pipeline, f.Table, t.ID)
	f.Message = parked.CutCause(p.Secrets.Error(errors.New(f.Message)).Error())
	return f
}
