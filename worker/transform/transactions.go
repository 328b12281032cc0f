package transform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// checkKind refuses a function whose handler does not fit the target's key per.
func (o *Options) checkKind(d *transformv1.DescribeResponse) error {
	switch takes := d.Changes.GetTransactions(); {
	case takes && d.Changes.State:
		return fmt.Errorf("%w: a handler of transactions cannot keep state", errRefused)
	case takes == o.Transactions, o.AnyKind:
		return nil
	case takes:
		return fmt.Errorf("%w: %s handles whole transactions, so it runs only as a pipeline's target with "+
			"per: transaction", errRefused, d.Name)
	}
	return fmt.Errorf("%w: the target has per: transaction, but %s handles single changes; remove per, or deploy a "+
		"handler of transactions (OnTransaction, @on_transaction or onTransaction)", errRefused, d.Name)
}

func (s *session) takesTransactions() bool {
	return s.changes != nil && s.changes.runner.options.Transactions
}

// applyTransactions is Apply for a handler of transactions.
func (f *Function) applyTransactions(ctx context.Context, in []kafka.Fetched) (out []pipe.Outcome, _ error) {
	if len(in) == 0 || pipe.TransactionIn(&in[0]) != nil {
		return f.applyBatches(ctx, in)
	}
	if !f.opts.AnyKind {
		return nil, errors.New("only a running pipeline can give this function whole transactions: " +
			"use millrace pipeline replay, or try it with millrace function dev")
	}
	for len(in) > 0 {
		id, n := tableevent.TransactionOf(in[0].Headers), 1
		for n < len(in) && tableevent.TransactionOf(in[n].Headers) == id {
			n++
		}
		t := pipe.SourceTransaction{Changes: in[:n]}
		got, err := f.applyBatches(ctx, []kafka.Fetched{t.Message(in[0].Topic)})
		if err != nil {
			return nil, err
		}
		out, in = append(out, slices.Repeat(got, n)...), in[n:]
	}
	return out, nil
}

// addTransaction adds all changes of a transaction to the batch, or none if one is unreadable. Any
// other message counts as a transaction of its own.
func (c *changeCall) addTransaction(o *pipe.Outcome, m *kafka.Fetched, index int) {
	rows := []kafka.Fetched{*m}
	if t := pipe.TransactionIn(m); t != nil {
		rows = t.Changes
	}
	firstSent, firstPending := len(c.batch.Changes), len(c.pending)
	o.Action = pipe.Keep
	for i := range rows {
		if !isSample(&rows[i]) {
			c.addMessage(o, &rows[i], index)
		}
		if o.Action == pipe.Fail {
			c.batch.Changes, c.pending = c.batch.Changes[:firstSent], c.pending[:firstPending]
			return
		}
	}
	t := &transformv1.Transaction{}
	for _, x := range c.batch.Changes[firstSent:] {
		x.Group = uint32(index)
		t.Id, t.CommitTimeMs, t.Changes = x.Transaction, max(t.CommitTimeMs, x.CommitTimeMs), t.Changes+1
		t.Traceparent = cmp.Or(t.Traceparent, x.Traceparent)
		if len(x.Context) > 0 {
			t.Context = x.Context
		}
	}
	if t.Changes > 0 {
		c.batch.Transactions = append(c.batch.Transactions, t)
	}
}

// spreadResults gives each change of a batch the result of its transaction.
func spreadResults(b *transformv1.ChangeBatch, r *transformv1.ChangeBatchResult) error {
	if r == nil || len(r.Results) != len(b.Transactions) {
		return fmt.Errorf("it has %d results for %d transactions", len(r.GetResults()), len(b.Transactions))
	}
	results := make([]*transformv1.ChangeResult, 0, len(b.Changes))
	for i, t := range b.Transactions {
		for range t.Changes {
			results = append(results, r.Results[i])
		}
	}
	r.Results = results
	return nil
}
