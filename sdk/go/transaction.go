package millrace

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Transaction has all changes of one transaction at the source that the target selects.
type Transaction struct {
	// ID is the source's id of the transaction. As an idempotency key, use the ID of the first change,
	// which is also unique among sources.
	ID         string
	CommitTime time.Time
	// Context is that of the last change that has one, or nil.
	Context map[string]any
	// Changes are in the source's order. There is at least one.
	Changes []RowChange
	// Traceparent is that of the first sampled change, or empty.
	Traceparent string
}

func contextOf(text []byte) map[string]any {
	if len(text) == 0 {
		return nil
	}
	var object map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&object) // the source has checked it
	return object
}

var handledTransaction = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_DROP}

// startTransactions runs a batch whose changes are unpacked.
func (a *applyStream) startTransactions(ctx context.Context, b *transformv1.ChangeBatch) {
	n := len(b.Transactions)
	changes, rest := make([][]*transformv1.Change, n), b.Changes
	for i, t := range b.Transactions {
		changes[i], rest = rest[:t.Changes], rest[t.Changes:]
	}
	out := &transformv1.ChangeBatchResult{Id: b.Id, Results: make([]*transformv1.ChangeResult, n)}
	j := job[transformv1.ChangeResult]{
		lanes: a.lanes, groups: groupByKey(n, a.server.Function.Concurrency, func(i int) int { return i }),
		results: out.Results, late: lateChange, unstarted: unstartedChange,
	}
	j.handle = func(ctx context.Context, l *lane, i int) (*transformv1.ChangeResult, bool) {
		result := withReports(a.server.handleTransaction(ctx, b.Transactions[i], changes[i]), l.reports)
		return result, result.Action == transformv1.Action_ACTION_FAIL
	}
	j.done = func(handlerTime time.Duration) {
		out.HandlerTimeNs, out.Stuck = int64(handlerTime), a.lanes.stuck.Load()
		a.respond(ctx, &transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Changes{Changes: out}}, nil)
	}
	j.start(ctx)
}

func (s *Server) handleTransaction(ctx context.Context, in *transformv1.Transaction, changes []*transformv1.Change,
) (result *transformv1.ChangeResult) {
	defer func() {
		if p := recover(); p != nil {
			reason, trace := describePanic(p, false, "transaction "+in.Id)
			result = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: reason, Trace: trace}
		}
	}()
	t := Transaction{ID: in.Id, Context: contextOf(in.Context), Changes: make([]RowChange, len(changes))}
	t.Traceparent = in.Traceparent
	if in.CommitTimeMs != 0 {
		t.CommitTime = time.UnixMilli(in.CommitTimeMs).UTC()
	}
	var values []any
	for i, c := range changes {
		t.Changes[i], values = changeOf(c, values[:0])
	}
	err := s.Function.OnTransaction(ctx, t)
	if err == nil {
		return handledTransaction
	}
	logFailure("transaction "+in.Id, err.Error())
	result = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: valid(err.Error())}
	result.Retriable, result.RetryAfterMs = retryOf(err)
	return result
}
