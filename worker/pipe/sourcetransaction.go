package pipe

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

// TransactionLimits bound a transaction that a function gets in one call.
type TransactionLimits struct{ Changes, Bytes int }

// SourceTransaction has the selected changes of one transaction. It reaches the function as the draft
// of a single message, so that no retry, batch or instance can divide it. It never changes.
type SourceTransaction struct {
	// Table is the first of its tables, by which the status and a skip name it.
	Table string
	// Changes are in their tables' own topics.
	Changes []kafka.Fetched
	Order   dispatch.Order
}

// Message returns the message that stands for the transaction in a step.
func (t *SourceTransaction) Message(stream string) kafka.Fetched {
	return kafka.Fetched{Topic: stream, Offset: t.Changes[0].Offset, TimestampMS: t.Changes[0].TimestampMS, Draft: t}
}

// Append implements kafka.Draft. A transaction is never written, so it has no bytes.
func (*SourceTransaction) Append(dst []byte) []byte { return dst }

// Size implements kafka.Draft.
func (t *SourceTransaction) Size() int { return kafka.Size(t.Changes) }

// Rows implements kafka.Draft.
func (t *SourceTransaction) Rows() int { return len(t.Changes) }

// TransactionIn returns the transaction for which a message stands, or nil.
func TransactionIn(m *kafka.Fetched) *SourceTransaction {
	t, _ := m.Draft.(*SourceTransaction)
	return t
}

// TransactionSteps are the steps of a sink whose function takes transactions. They belong to one
// goroutine.
type TransactionSteps struct {
	Limits TransactionLimits
	// Window takes the messages of SourceTransactions to the function.
	Window *Window
	before []*crew
	order  ordering
}

// TransactionSteps returns nil unless the function takes transactions.
func (f *Inline) TransactionSteps() *TransactionSteps {
	if f == nil || f.main.opts.Transactions == nil {
		return nil
	}
	return &TransactionSteps{
		Limits: *f.main.opts.Transactions, Window: inlineOf(nil, f.main).NewWindow(), before: f.before,
		order: f.main.backlogRules().order,
	}
}

// Selected is the result of the steps before the function for one message.
type Selected struct {
	// Changes share no memory with the message.
	Changes []kafka.Fetched
	Order   dispatch.Order
	// Err is the failure of a step.
	Err error
}

// Select runs a stream's messages through the steps before the function.
func (s *TransactionSteps) Select(ctx context.Context, in []kafka.Fetched) ([]Selected, error) {
	outcomes := keepAll(len(in))
	for _, step := range s.before {
		if err := step.continueWith(ctx, in, outcomes, true); err != nil {
			return nil, err
		}
	}
	results, bounds := resultsOf(in, outcomes)
	selected := make([]Selected, len(in))
	for i := range in {
		o, out, own := &outcomes[i], &selected[i], results[bounds[i]:bounds[i+1]]
		if again(o) {
			return nil, o.Err()
		}
		if o.code != "" { // the task waits, and the user discards no transaction for it
			return nil, connectors.Retriable(o.Cause())
		}
		if o.Action == Fail {
			out.Err = o.Cause()
		}
		for n := range own {
			own[n] = detach(own[n])
			order := s.order.of(&own[n])
			out.Order.Keys, out.Order.Fence = append(out.Order.Keys, order.Keys...), out.Order.Fence || order.FencesTable
		}
		out.Changes, _, _ = rowsOf(own, false)
	}
	return selected, nil
}

// untilTransactionsOverlap ends a call before a transaction that shares a key with an earlier one.
func untilTransactionsOverlap() func([]*job, *job) bool {
	seen := map[dispatch.Key]bool{}
	return func(earlier []*job, next *job) bool {
		last, order := TransactionIn(earlier[len(earlier)-1].Item.message()).Order, TransactionIn(next.Item.message()).Order
		for _, key := range last.Keys {
			seen[key] = true
		}
		for _, key := range order.Keys {
			if seen[key] {
				return false
			}
		}
		return !last.Fence && !order.Fence
	}
}
