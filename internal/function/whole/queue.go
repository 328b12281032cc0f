package whole

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
)

// A failed transaction that is not parked waits between these times for its retry.
const shortestRetry, longestRetry = time.Second, 15 * time.Second

// Failure is the result of a failed call.
type Failure struct {
	Reason    string
	Retriable bool
	// After is the shortest wait before a retry.
	After time.Duration
}

// calls is a transaction's state in the queue.
type calls struct {
	isOpen, isFinished bool
	// maySkip is true if a user has asked to discard it should it fail again.
	maySkip bool
	// retryAt is zero for a parked transaction.
	retryAt time.Time
	delay   time.Duration
}

type stream struct {
	*Assembler
	restored Progress
	// ahead follows the beginning of the newest finished transaction.
	ahead int64
}

// Queue has the unfinished transactions of all streams. It holds back the followers of a failed one.
// The dispatcher orders the others.
type Queue struct {
	// Parks lets a transaction that has failed for good hold back only its rows, and not its tables.
	Parks bool

	streams map[string]*stream
	list    []*Transaction
	// problems are the failed and the incomplete transactions.
	problems []*Transaction
	bytes    int
	// Each transaction before cursor has its call, or is part of held.
	cursor int
	held   held
}

// AddStream registers a stream with its stored progress.
func (q *Queue) AddStream(a *Assembler, restored Progress) {
	if q.streams == nil {
		q.streams = map[string]*stream{}
	}
	q.streams[a.stream] = &stream{Assembler: a, restored: restored, ahead: restored.ahead}
}

// Add takes a transaction, unless an earlier task has finished it.
func (q *Queue) Add(t *Transaction) {
	if q.streams[t.Stream].restored.hasFinished(t) {
		return
	}
	q.list = append(q.list, t)
	if t.IsWhole() {
		q.bytes += t.Size.Bytes
	} else {
		q.problems = append(q.problems, t)
	}
}

// HasRoom reports whether the caller may read on (I8).
func (q *Queue) HasRoom(bytesMax int) bool {
	return len(q.list) < dispatch.WindowMax && q.bytes < bytesMax
}

// Unstarted returns the number of transactions that Next has yet to consider.
func (q *Queue) Unstarted() int { return len(q.list) - q.cursor }

// Next returns up to n transactions to call, in order. Each needs Succeed, Fail or PutBack.
func (q *Queue) Next(now time.Time, n int) (next []*Transaction) {
	for _, t := range q.problems {
		isDue := !t.calls.retryAt.IsZero() && !t.calls.retryAt.After(now)
		if isDue && !t.calls.isOpen && len(next) < n {
			t.calls.isOpen, next = true, append(next, t)
		}
	}
	for ; q.cursor < len(q.list) && len(next) < n; q.cursor++ {
		switch t := q.list[q.cursor]; {
		case t.calls.isFinished:
		case t.Failure != nil || !t.IsWhole():
			q.held.add(t, !q.IsParked(t))
		case t.calls.isOpen:
		case q.held.blocks(t):
			q.held.add(t, false)
		default:
			t.calls.isOpen, next = true, append(next, t)
		}
	}
	return next
}

// IsParked reports whether a problem holds back only its rows, until a user asks for a retry.
func (q *Queue) IsParked(t *Transaction) bool {
	return q.Parks && t.Failure != nil && !t.Failure.Retriable
}

// Succeed finishes a transaction.
func (q *Queue) Succeed(t *Transaction) {
	if t.IsWhole() {
		q.bytes -= t.Size.Bytes
	}
	t.calls.isFinished, t.Changes = true, nil
	s := q.streams[t.Stream]
	s.ahead = max(s.ahead, t.first+1)
	if t.Failure != nil || !t.IsWhole() {
		q.problems = slices.DeleteFunc(q.problems, func(other *Transaction) bool { return other == t })
		q.reconsider()
	}
}

// PutBack takes back a transaction that the function has not got.
func (q *Queue) PutBack(t *Transaction) {
	t.calls.isOpen = false
	q.reconsider()
}

// Fail notes a failed call. It reports whether it has discarded the transaction at a user's request.
func (q *Queue) Fail(now time.Time, t *Transaction, f Failure) (isSkipped bool) {
	if t.Failure == nil {
		q.problems = append(q.problems, t)
	}
	t.Failure = &f
	if t.calls.maySkip {
		q.Succeed(t)
		return true
	}
	t.calls.delay = min(max(2*t.calls.delay, shortestRetry), longestRetry)
	t.calls.retryAt = now.Add(max(t.calls.delay, f.After))
	if q.IsParked(t) {
		t.calls.retryAt = time.Time{}
	}
	q.PutBack(t)
	return false
}

// Retry calls a failed transaction again at once. With maySkip, another failure discards it. It reports
// whether it has discarded the transaction already, because that is not whole.
func (q *Queue) Retry(now time.Time, t *Transaction, maySkip bool) (isSkipped bool) {
	if t.IsWhole() {
		t.calls.retryAt, t.calls.maySkip = now, maySkip
		return false
	}
	if maySkip {
		q.Succeed(t)
	}
	return maySkip
}

// Problems returns the failed transactions and the ones that are not whole, in the order of
// their discovery.
func (q *Queue) Problems() []*Transaction { return slices.Clone(q.problems) }

func (q *Queue) reconsider() { q.cursor, q.held = 0, held{} }

// Sweep forgets the finished transactions. It returns the number of the others' changes, and the time
// of the oldest one.
func (q *Queue) Sweep() (changes int, oldestMS int64) {
	left, cursor := q.list[:0], q.cursor
	for i, t := range q.list {
		if !t.calls.isFinished {
			left, changes = append(left, t), changes+max(1, t.Size.Changes)
		} else if i < cursor {
			q.cursor--
		}
	}
	clear(q.list[len(left):])
	q.list = left
	if len(left) > 0 {
		oldestMS = left[0].TimeMS
	}
	return changes, oldestMS
}

// Progress returns the place to store for a stream.
func (q *Queue) Progress(name string) Progress {
	s := q.streams[name]
	p := Progress{Offset: s.safe, ahead: s.ahead}
	for _, t := range q.list {
		if t.Stream != name || t.calls.isFinished {
			continue
		}
		p.Offset = min(p.Offset, t.resume)
		if t.first >= p.ahead {
			break
		}
		p.unfinished = append(p.unfinished, t.first)
	}
	unread, _ := slices.BinarySearch(s.restored.unfinished, s.safe)
	p.unfinished = append(p.unfinished, s.restored.unfinished[unread:]...)
	return p
}

// held has the rows and tables whose later transactions must wait.
type held struct {
	keys map[dispatch.Key]bool
	// tables is true for a table that waits as a whole, and false if only some of its rows do.
	tables map[[2]string]bool
}

func (h *held) add(t *Transaction, holdsTables bool) {
	if h.keys == nil {
		h.keys, h.tables = map[dispatch.Key]bool{}, map[[2]string]bool{}
	}
	for _, key := range t.Order.Keys {
		h.keys[key] = true
	}
	for _, table := range t.Tables {
		at := [2]string{t.Stream, table}
		h.tables[at] = h.tables[at] || holdsTables || t.Order.Fence
	}
}

func (h *held) blocks(t *Transaction) bool {
	for _, table := range t.Tables {
		if all, some := h.tables[[2]string{t.Stream, table}]; all || some && t.Order.Fence {
			return true
		}
	}
	return slices.ContainsFunc(t.Order.Keys, func(key dispatch.Key) bool { return h.keys[key] })
}
