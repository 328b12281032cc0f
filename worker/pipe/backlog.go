package pipe

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

type job = dispatch.Job[slot]

// slot is the place of a job's message.
type slot struct {
	batch *batch
	index int
	// pool is nil if the message needs no call.
	pool *pool
	// number grows with each message of the pool.
	number uint64
	// keys is empty for a fence. table is set after a failure.
	keys  []dispatch.Key
	table dispatch.Key
	// isTaken means that the caller has the outcome, or no longer wants it.
	isFinished, isTaken atomic.Bool
}

func (s *slot) message() *kafka.Fetched { return &s.batch.in[s.index] }

// blockFollowers stops the later messages of the slot's keys, or of its whole table.
func (s *slot) blockFollowers(wholeTable bool) {
	s.table = tableKey(s.message())
	if wholeTable || len(s.keys) == 0 {
		s.batch.sequence.block(s, s.table)
	}
	s.batch.sequence.block(s, s.keys...)
}

// backlogRules say how a step orders and retries its messages.
type backlogRules struct {
	order ordering
	retry dispatch.RetryPolicy
	// isSerial keeps all messages in one order, because any of them may share keyed state.
	isSerial bool
	// isDestination means that calls have effects, which must not overtake a failed change.
	isDestination bool
	// takesTransactions means that each message stands for a SourceTransaction.
	takesTransactions bool
	// toleratesFailures lets a key continue after a failed change.
	toleratesFailures bool
	// accept may be nil. It gets the final outcomes of each call, before the next call starts.
	accept func([]Outcome)
	// locate may be nil. It adds step and table to failed outcomes.
	locate func([]kafka.Fetched, []Outcome)
}

// backlog adapts the dispatcher to batches and outcomes. The pool's mutex guards it.
//
// While one instance makes one call at a time, all messages keep their order, and need no keys. The
// backlog decodes keys only when concurrency or a failure needs them, and until it is empty again.
type backlog struct {
	*dispatch.Dispatcher[slot]
	backlogRules
	isKeyed bool
	// handlesChanges is false for a function of raw records. hasRowConcurrency is true if it handles the
	// changes of different keys concurrently.
	handlesChanges, hasRowConcurrency bool
	added                             uint64
}

func newBacklog(rules backlogRules) *backlog {
	return &backlog{Dispatcher: dispatch.New[slot](dispatch.Options{Retry: rules.retry}), backlogRules: rules}
}

func (w *backlog) noteFunction(f Function) {
	w.handlesChanges = TakesDrafts(f)
	w.hasRowConcurrency = w.handlesChanges && ProfileOf(f).Concurrency > 1
}

func (w *backlog) add(b *batch, indexes []int, owner *pool) {
	if w.Counts().Total() == 0 {
		w.isKeyed = false
	}
	hasFailures := b.sequence.hasFailures()
	if hasFailures || b.isBackground || len(w.order.columns) > 0 {
		w.orderByKeys()
	}
	for _, i := range indexes {
		w.added++
		j := &b.jobs[i]
		j.Item.batch, j.Item.index, j.Item.pool, j.Item.number = b, i, owner, w.added
		j.Changes, j.Background = countChanges(&b.in[i]), b.isBackground
		w.Add(j, w.orderOf(j))
		if hasFailures {
			w.skipIfBlocked(j)
		}
	}
}

func (w *backlog) orderOf(j *job) dispatch.Order {
	if !w.isKeyed {
		return dispatch.Order{Fence: true}
	}
	order := w.order.of(j.Item.message())
	j.Item.keys = order.Keys
	return order
}

// orderByKeys lets messages of different keys overtake each other.
func (w *backlog) orderByKeys() {
	if !w.isKeyed && !w.isSerial {
		w.isKeyed, w.order.decodesKeyless = true, w.hasRowConcurrency
		w.Relax(w.orderOf)
	}
}

// next starts a call of up to size changes. CanStart must be true.
func (w *backlog) next(now time.Time, size int) *call {
	// Within a call, SDKs order only by the row's key, and continue with that key after a failure.
	shape := dispatch.Shape[slot]{Changes: size, Chain: true}
	if w.isDestination && w.hasRowConcurrency {
		w.orderByKeys()
	}
	switch {
	case w.isKeyed:
		shape.Chain = size > 1 && !w.isDestination && len(w.order.columns) == 0
	case w.takesTransactions:
		shape.Fits = untilTransactionsOverlap()
	case w.isDestination:
		shape.Fits = untilKeyRepeats()
	}
	return w.start(now, shape)
}

// nextUnordered starts a call of up to size changes that do not wait for each other. CanStart must be true.
func (w *backlog) nextUnordered(now time.Time, size int) *call {
	return w.start(now, dispatch.Shape[slot]{Changes: size})
}

func (w *backlog) start(now time.Time, shape dispatch.Shape[slot]) *call {
	c := &call{jobs: w.Next(now, shape)}
	c.in = messagesOf(c.jobs.Jobs)
	return c
}

// messagesOf returns the messages of some jobs. Neighbours in one batch need no copy.
func messagesOf(jobs []*job) []kafka.Fetched {
	first, areNeighbours := &jobs[0].Item, true
	for i, j := range jobs {
		areNeighbours = areNeighbours && j.Item.batch == first.batch && j.Item.index == first.index+i
	}
	if areNeighbours {
		return slices.Clip(first.batch.in[first.index : first.index+len(jobs)])
	}
	in := make([]kafka.Fetched, len(jobs))
	for i, j := range jobs {
		in[i] = *j.Item.message()
	}
	return in
}

func untilKeyRepeats() func([]*job, *job) bool {
	seen := map[dispatch.Key]bool{}
	return func(earlier []*job, next *job) bool {
		seen[messageKey(earlier[len(earlier)-1].Item.message())] = true
		return !seen[messageKey(next.Item.message())]
	}
}

// repeat ends a call that no instance has answered. Its messages run again at once.
func (w *backlog) repeat(now time.Time, c *call) {
	w.Finish(now, c.jobs, func(int) dispatch.Result { return dispatch.Result{Verdict: dispatch.Repeat} })
	w.skipBlocked()
}

// finishUnanswered ends a call with a retriable error. After its last retry, the rows fail with that
// error if mayFail is true. Otherwise it reports false.
func (w *backlog) finishUnanswered(now time.Time, c *call, err error, mayFail bool) bool {
	if mayFail {
		out := slices.Repeat([]Outcome{{Action: Fail, Reason: err.Error(), Retriable: true}}, len(c.in))
		w.locate(c.in, out)
		_ = w.finish(now, c, out) // the caller has the cause
		return true
	}
	w.Finish(now, c.jobs, func(int) dispatch.Result { return dispatch.Result{Verdict: dispatch.Retry} })
	return !slices.ContainsFunc(c.jobs.Jobs, func(j *job) bool { return j.State() == dispatch.Exhausted })
}

// finish ends a call, and gives the final outcomes to their batches. It returns the cause of a retry
// that it has scheduled, or nil.
func (w *backlog) finish(now time.Time, c *call, out []Outcome) (retryCause error) {
	hasFailure := false
	for i := range out {
		hasFailure = hasFailure || out[i].Action == Fail
	}
	if hasFailure {
		w.orderByKeys()
	}
	w.Finish(now, c.jobs, func(i int) dispatch.Result {
		switch o := &out[i]; {
		case o.Action != Fail || c.jobs.Jobs[i].Item.isTaken.Load():
		case o.Skipped && i > 0:
			return dispatch.Result{Verdict: dispatch.Repeat}
		case o.Retriable:
			return dispatch.Result{Verdict: dispatch.Retry, After: o.RetryAfter}
		}
		return dispatch.Result{Verdict: dispatch.Done}
	})
	final, finalOutcomes := c.jobs.Jobs[:0], out[:0]
	for i, j := range c.jobs.Jobs {
		if j.State().IsFinal() {
			final, finalOutcomes = append(final, j), append(finalOutcomes, out[i])
		} else if j.State() == dispatch.Delayed && retryCause == nil {
			retryCause = out[i].Cause()
		}
	}
	if w.accept != nil {
		w.accept(finalOutcomes)
	}
	if hasFailure && !w.toleratesFailures {
		w.blockFollowers(final, finalOutcomes) // first, because the caller may take a finished failure at once
	}
	for i, j := range final {
		j.Item.batch.finish(j.Item.index, &finalOutcomes[i])
	}
	return retryCause
}

// blockFollowers skips the messages that must wait for a failed one. After its last retry, the whole
// table waits, so further calls would be wasted.
func (w *backlog) blockFollowers(jobs []*job, out []Outcome) {
	hasBlocked := false
	for i, j := range jobs {
		if out[i].Action == Fail && (out[i].Retriable || w.isDestination) {
			j.Item.blockFollowers(out[i].Retriable)
			hasBlocked = true
		}
	}
	if hasBlocked {
		w.skipBlocked()
	}
}

func (w *backlog) skipBlocked() {
	for _, j := range slices.Collect(w.Unfinished()) {
		w.skipIfBlocked(j)
	}
}

func (w *backlog) skipIfBlocked(j *job) {
	row := &j.Item
	if j.State() == dispatch.Running || !row.isTaken.Load() && row.batch.sequence.blocker(row) == nil {
		return
	}
	if len(row.keys) != 1 { // its other keys must now wait too
		row.blockFollowers(false)
	}
	w.skip(j)
}

// skip finishes a job without a call, unless it is running or finished.
func (w *backlog) skip(j *job) {
	if !w.Withdraw(j) {
		return
	}
	out := []Outcome{{Action: Fail, Reason: ErrSkipped.Error(), Skipped: true, Retriable: true}}
	if w.locate != nil {
		w.locate([]kafka.Fetched{*j.Item.message()}, out)
	}
	j.Item.batch.finish(j.Item.index, &out[0])
}
