package httpsink

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/dispatch"
)

// sender makes the requests of a task beside the task's loop.
//
// It drives two dispatchers. order decides which items may form the next batch. requests decides when
// a batch is sent, so a retry has the same items and the same idempotency key.
type sender struct {
	task *task
	// wake makes run look for work. changed tells a waiting Put that a request has ended.
	wake, changed chan struct{}
	stop          context.CancelFunc
	stopped       <-chan struct{}
	running       sync.WaitGroup

	mu       sync.Mutex // guards: the rest, and the results of all items
	order    *dispatch.Dispatcher[*item]
	requests *dispatch.Dispatcher[*batch]
	mayAct   func() error
	// begun is the highest message number in a batch. While resting, no later message is sent.
	begun   uint64
	resting bool
	// notBefore keeps the waits that the endpoint has asked of recalled batches.
	notBefore time.Time
	// halted is true from a failure that is no record's fault until Put is called again. failure is its
	// error, until Put has returned it.
	halted  bool
	failure error
}

// startSender returns a sender whose goroutines run until close.
func startSender(ctx context.Context, t *task, caps dispatch.Caps) *sender {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	s := &sender{
		task: t, wake: make(chan struct{}, 1), changed: make(chan struct{}, 1), stop: stop, stopped: ctx.Done(),
		order:    dispatch.New[*item](dispatch.Options{}),
		requests: dispatch.New[*batch](dispatch.Options{Retry: dispatch.RetryPolicy{For: -1}}), // batches count retries
		mayAct:   func() error { return nil },
	}
	s.requests.SetCaps(caps)
	s.running.Go(func() { s.run(ctx) })
	return s
}

func (s *sender) close() {
	s.stop()
	s.running.Wait()
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *sender) run(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if at := s.startRequests(ctx); !at.IsZero() {
			due = time.After(min(time.Until(at), time.Second))
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-due:
			s.task.moved() // an endpoint may ask for a longer wait than task.hang.timeout.ms
		}
	}
}

// startRequests starts all requests that may start. It returns when to try again, or the zero time.
func (s *sender) startRequests(ctx context.Context) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	for now := time.Now(); !s.halted; {
		if now.Before(s.notBefore) {
			return s.notBefore
		}
		if !s.requests.CanStart(now) {
			s.formBatch(now)
		}
		if !s.requests.CanStart(now) {
			return s.requests.WakeAt(now)
		}
		if err := s.mayAct(); err != nil {
			s.halt(connectors.Retriable(err))
			break
		}
		call := s.requests.Next(now, dispatch.Shape[*batch]{Changes: 1})
		s.running.Go(func() { s.finish(call, call.Jobs[0].Item.attempt(ctx, s.task)) })
	}
	return time.Time{}
}

// formBatch queues one more batch, if a request is free for it.
func (s *sender) formBatch(now time.Time) {
	t, counts := s.task, s.requests.Counts()
	free := t.inFlight - counts.Running
	if counts.Ready > 0 || free <= 0 {
		return
	}
	mustWait := func(it *item) bool { return s.resting && it.message > s.begun }
	bytes := len("[]")
	call := s.order.Next(now, dispatch.Shape[*item]{
		Changes: t.size, Chain: true, Heads: (s.order.Counts().Ready + free - 1) / free,
		Fits: func(earlier []*dispatch.Job[*item], next *dispatch.Job[*item]) bool {
			bytes += len(earlier[len(earlier)-1].Item.body) + 1
			return bytes+len(next.Item.body)+1 <= t.bytes && t.canShare(earlier[0].Item, next.Item) && !mustWait(next.Item)
		},
	})
	if call == nil {
		return
	}
	items := make([]*item, len(call.Jobs))
	for i, j := range call.Jobs {
		items[i] = j.Item
	}
	if mustWait(items[0]) {
		s.end(dispatch.Repeat, items...)
		return
	}
	s.begun = max(s.begun, items[len(items)-1].message)
	b := &batch{open: slices.Clone(items), parts: []part{{items: items, retries: t.client.Retries}}}
	s.requests.Add(&dispatch.Job[*batch]{Item: b}, dispatch.Order{})
}

// finish applies the outcome of a request.
func (s *sender) finish(call *dispatch.Call[*batch], o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := call.Jobs[0].Item
	for _, it := range b.sent {
		it.answer.Attempts++
	}
	answer := strconv.Itoa(b.status) + " " + http.StatusText(b.status)
	for _, it := range o.accepted {
		it.done, it.answer.Text = true, answer
	}
	for it, cause := range o.blamed {
		it.blame = cause
	}
	s.releaseKeys(b)
	if o.result.Verdict == dispatch.Done {
		// A blamed item keeps its keys until errors.tolerance has decided (I4). The rest queues again.
		s.end(dispatch.Repeat, slices.DeleteFunc(b.open, (*item).isAnswered)...)
		s.releaseOldest()
	}
	if o.err != nil {
		s.halt(o.err)
	}
	s.requests.Finish(time.Now(), call, func(int) dispatch.Result { return o.result })
	signal(s.wake)
	signal(s.changed)
}

func (s *sender) halt(err error) {
	if s.failure == nil || !connectors.IsRetriable(err) { // an error that needs a user says more
		s.failure = err
	}
	s.halted = true
	signal(s.changed)
}

// releaseKeys ends the accepted items of a batch that follow none of its other items.
func (s *sender) releaseKeys(b *batch) {
	var free []*item
	var blocked keySet
	b.open = slices.DeleteFunc(b.open, func(it *item) bool {
		if !it.done || blocked.blocks(s.task.orderOf(it)) {
			blocked.add(s.task.orderOf(it))
			return false
		}
		free = append(free, it)
		return true
	})
	s.end(dispatch.Done, free...)
}

// releaseOldest ends the items that are done, but had to wait behind a blamed one.
func (s *sender) releaseOldest() {
	var free []*item
	for j := range s.order.Unfinished() {
		if !j.Item.done {
			break
		}
		free = append(free, j.Item)
	}
	s.end(dispatch.Done, free...)
}

// end returns running items to the dispatcher of the order.
func (s *sender) end(verdict dispatch.Verdict, items ...*item) {
	call := &dispatch.Call[*item]{Jobs: make([]*dispatch.Job[*item], len(items)), Changes: len(items)}
	for i, it := range items {
		call.Jobs[i] = &it.job
	}
	s.order.Finish(time.Now(), call, func(int) dispatch.Result { return dispatch.Result{Verdict: verdict} })
}

// add queues items.
func (s *sender) add(items []*item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, it := range items {
		if !it.isAnswered() {
			it.job.Item = it
			s.order.Add(&it.job, s.task.orderOf(it))
		}
	}
	signal(s.wake)
}

// resolve frees the keys of a blamed item. If it is not tolerated, it is sent again.
func (s *sender) resolve(it *item, tolerated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tolerated {
		it.done = true
		s.releaseOldest()
	} else if it.job.State() == dispatch.Running {
		it.blame = nil
		s.end(dispatch.Repeat, it)
	}
	signal(s.wake)
}

// rest is that of the task. It returns the number of the last message that the sender has begun.
func (s *sender) rest(rests bool) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resting != rests {
		s.resting = rests
		signal(s.wake)
	}
	return s.begun
}

// countAnswered returns how many of n items in a row have a result, and whether the others wait
// for a Put.
func (s *sender) countAnswered(n int, itemAt func(int) *item) (count int, stuck bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; count < n; count++ {
		it := itemAt(count)
		if it == nil { // the worker holds the record back
			continue
		}
		if !it.isAnswered() {
			break
		}
		stuck = stuck || it.blame != nil
	}
	return count, stuck || s.hasFailed()
}

// hasFailed reports whether the sender has halted, and its last requests have ended.
func (s *sender) hasFailed() bool { return s.halted && s.requests.Counts().Running == 0 }

func (s *sender) isRetrying() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests.Counts().Failing > 0
}

// await waits until all items are accepted, some are blamed, or the sender has failed. If ctx ends
// first, so does the sender.
func (s *sender) await(ctx context.Context, items []*item) ([]*connectors.RecordError, error) {
	for next := 0; ; {
		var blamed []*connectors.RecordError
		var err error
		if next, blamed, err = s.inspect(items, next); next == len(items) || blamed != nil || err != nil {
			return blamed, err
		}
		select {
		case <-s.changed:
		case <-s.stopped:
			return nil, context.Canceled
		case <-ctx.Done():
			s.close()
			return nil, ctx.Err()
		}
	}
}

// inspect is one look of await. The items before next are accepted.
func (s *sender) inspect(items []*item, next int) (_ int, blamed []*connectors.RecordError, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for next < len(items) && items[next].done {
		next++
	}
	if next == len(items) {
		return next, nil, nil
	}
	if items[next].blame != nil || s.requests.Counts().Total() == 0 {
		for i := next; i < len(items); i++ {
			if items[i].blame != nil {
				blamed = append(blamed, &connectors.RecordError{Index: i, Err: items[i].blame})
			}
		}
	}
	switch {
	case blamed != nil:
	case s.failure == nil: // the items are needed, also during a rest or after a failure
		s.halted, s.begun = false, max(s.begun, items[next].message)
		signal(s.wake)
	case s.hasFailed():
		err, s.failure = s.failure, nil
	}
	return next, blamed, err
}
