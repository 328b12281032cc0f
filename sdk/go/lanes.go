package millrace

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// cancelGrace is the time in which a cancelled handler must return.
const cancelGrace = time.Second

// The phases of a lane. Its goroutine sets the first two, and the watchdog advances the others. So
// the deadlines cost a fast handler neither a timer nor a reading of the clock.
const (
	phaseIdle int32 = iota
	phaseStarted
	phaseWatched
	phaseCancelled
	phaseAbandoned
)

// lane runs one handler at a time.
type lane struct {
	ctx    context.Context // it lasts for many calls
	cancel context.CancelCauseFunc
	phase  atomic.Int32
	// since is the beginning of the phase, as the watchdog has seen it.
	since time.Time
	// abandon reports the running item as late, and ends the lane's share of its batch.
	abandon func()
	was     original
	// reports is also in ctx.
	reports *Reports
	// work has the next run of its goroutine. A new goroutine for each call would have to grow its
	// stack.
	work chan func(*lane)
}

// serve runs the lane's work until the stream has ended.
func (l *lane) serve(ended <-chan struct{}) {
	for {
		select {
		case run := <-l.work:
			run(l)
		case <-ended:
			return
		}
	}
}

// lanes bounds the handlers of one stream, and keeps their deadlines.
type lanes struct {
	// busy has an item for each lane in use.
	busy chan struct{}
	// stuck stops the start of handlers: a late one still runs, or the stream has ended.
	stuck atomic.Bool

	// ended is closed with the stream.
	ended <-chan struct{}
	// newContext returns a child of the stream's context.
	newContext func() (context.Context, context.CancelCauseFunc)

	mu        sync.Mutex // guards: free, all, and the lanes' cancel
	free, all []*lane
}

func newLanes(ctx context.Context, limit int) *lanes {
	p := &lanes{
		busy:       make(chan struct{}, max(1, limit)),
		ended:      ctx.Done(),
		newContext: func() (context.Context, context.CancelCauseFunc) { return context.WithCancelCause(ctx) },
	}
	context.AfterFunc(ctx, func() { p.stuck.Store(true) })
	return p
}

// acquire waits for a lane. It returns nil if ctx ends.
func (p *lanes) acquire(ctx context.Context) *lane {
	select {
	case p.busy <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.free) - 1; last >= 0 {
		l := p.free[last]
		p.free = p.free[:last]
		return l
	}
	l := &lane{work: make(chan func(*lane))}
	go l.serve(p.ended)
	p.giveContext(l)
	p.all = append(p.all, l)
	return l
}

// renew replaces a lane's cancelled context.
func (p *lanes) renew(l *lane) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.giveContext(l)
}

// giveContext needs mu.
func (p *lanes) giveContext(l *lane) {
	ctx, cancel := p.newContext()
	l.ctx, l.reports = CollectReports(ctx)
	l.cancel = cancel
}

func (p *lanes) release(l *lane, abandoned bool) {
	if !abandoned {
		l.abandon = nil
		p.mu.Lock()
		p.free = append(p.free, l)
		p.mu.Unlock()
	}
	<-p.busy
}

// watch cancels late handlers until ctx ends. If the worker restarts processes, it also gives up
// on handlers that ignore the cancellation.
func (p *lanes) watch(ctx context.Context, timeout time.Duration, restarts bool) {
	tick := time.NewTicker(min(max(timeout/16, 5*time.Millisecond), 250*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		p.mu.Lock()
		for _, l := range p.all {
			switch elapsed := time.Since(l.since); {
			case l.phase.CompareAndSwap(phaseStarted, phaseWatched):
				l.since = time.Now()
			case elapsed >= timeout && l.phase.CompareAndSwap(phaseWatched, phaseCancelled):
				l.since = time.Now()
				l.cancel(context.DeadlineExceeded)
			case restarts && elapsed >= cancelGrace && l.phase.CompareAndSwap(phaseCancelled, phaseAbandoned):
				p.stuck.Store(true)
				go l.abandon() // in place of the lane's goroutine
			}
		}
		p.mu.Unlock()
	}
}

// job runs the items of one batch. R is the type of their results.
type job[R any] struct {
	lanes *lanes
	// groups lists the items that run one after the other.
	groups [][]int
	handle func(ctx context.Context, l *lane, item int) (result *R, failed bool)
	// late and unstarted are the results of such items.
	late, unstarted *R
	// done is called once, when results is complete.
	done    func(handlerTime time.Duration)
	results []*R

	next, holders, handlerTime atomic.Int64
	// hasLate stops the job. The worker sends the rest again, with a new time limit.
	hasLate atomic.Bool
}

// groupByKey returns the items 0 to n-1 by their keys, or as one group if they cannot run concurrently.
func groupByKey[K comparable](n, concurrency int, key func(int) K) [][]int {
	items := make([]int, n)
	for i := range items {
		items[i] = i
	}
	if concurrency <= 1 || n <= 1 {
		return [][]int{items}
	}
	groups, places := make([][]int, 0, n), make(map[K]int, n)
	for i := range n {
		k := key(i)
		if at, known := places[k]; known {
			groups[at] = append(groups[at], i)
		} else {
			places[k] = len(groups)
			groups = append(groups, items[i:i+1:i+1])
		}
	}
	return groups
}

// start returns when the job has all the lanes that it can use.
func (j *job[R]) start(ctx context.Context) {
	j.holders.Add(1)
	defer j.leave()
	for range min(len(j.groups), cap(j.lanes.busy)) {
		if j.next.Load() >= int64(len(j.groups)) {
			return
		}
		l := j.lanes.acquire(ctx)
		if l == nil {
			return
		}
		j.holders.Add(1)
		select {
		case l.work <- j.run:
		case <-j.lanes.ended: // the lane's goroutine may have ended
			go j.run(l)
		}
	}
}

func (j *job[R]) leave() {
	if j.holders.Add(-1) > 0 {
		return
	}
	for i, result := range j.results {
		if result == nil {
			j.results[i] = j.unstarted
		}
	}
	j.done(time.Duration(j.handlerTime.Load()))
}

func (j *job[R]) run(l *lane) {
	began, item := time.Now(), 0
	end := func(abandoned bool) {
		j.handlerTime.Add(int64(time.Since(began)))
		j.lanes.release(l, abandoned)
		j.leave()
	}
	l.abandon = func() {
		j.results[item] = j.late
		end(true)
	}
	for group := j.nextGroup(); group != nil; group = j.nextGroup() {
		for _, item = range group {
			if j.hasLate.Load() || j.lanes.stuck.Load() {
				break
			}
			l.phase.Store(phaseStarted)
			result, failed := j.handle(l.ctx, l, item)
			switch l.phase.Swap(phaseIdle) {
			case phaseAbandoned:
				return
			case phaseCancelled:
				j.lanes.renew(l)
				if failed { // otherwise its work is done, and a retry would only repeat it
					result = j.late
					j.hasLate.Store(true)
				}
			}
			j.results[item] = result
		}
	}
	end(false)
}

func (j *job[R]) nextGroup() []int {
	if at := j.next.Add(1) - 1; at < int64(len(j.groups)) {
		return j.groups[at]
	}
	return nil
}
