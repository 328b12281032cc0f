package pipe

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// Scale bounds a pool of instances of a function.
type Scale struct {
	Min, Max int
	// Idle is after how long without work an instance beyond Min ends.
	Idle time.Duration
	// Drain is how long the work at hand may take, as predicted, before one more instance works on it.
	Drain time.Duration
	// Auto lets the fleet's capacity limit the instances, through Plan.OpenExtra. Max still applies.
	Auto bool
	// CallsMax and CallsPerSecond are the task's share of the function's caps, in changes. Zero is no cap.
	CallsMax       int
	CallsPerSecond float64
}

func (s Scale) hasCaps() bool { return s.CallsMax > 0 || s.CallsPerSecond > 0 }

// caps returns a share of the caps. It allows at least one call in flight.
func (s Scale) caps(share float64) dispatch.Caps {
	inFlight := max(int(float64(s.CallsMax)*share), min(s.CallsMax, 1))
	return dispatch.Caps{InFlight: inFlight, PerSecond: s.CallsPerSecond * share}
}

// poolOptions are the fixed settings of a pool.
type poolOptions struct {
	// apply makes one call of an instance.
	apply   func(context.Context, Function, []kafka.Fetched) ([]Outcome, error)
	log     *slog.Logger
	usage   *runner.Usage
	backlog backlogRules
	// noteRetry, if set, gets the cause of a retry, and nil when no change waits for one.
	noteRetry func(error)
	// finished, which may be nil, gets the outcomes of a slow function.
	finished *finishedCalls
	// tablesCanWait turns an unreachable function into a failure of its rows, and not of the task.
	tablesCanWait bool
}

// pool runs the calls of one version of a function on its instances.
//
//	submit ──► backlog (the dispatcher) ──► schedule ──► instances ──► outcomes, in their batches
//
// An instance of a function that waits gets many small, concurrent calls. Any other instance
// gets one large call at a time. Batches may finish in any order.
type pool struct {
	poolOptions
	ctx    context.Context // of the instances; ends with the first failure
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	mu        sync.Mutex // guards the rest
	scale     Scale
	plan      *Plan
	work      *backlog
	instances instanceSet
	speed     speed
	// capShare is the pool's part of the caps in scale.
	capShare float64
	// behind is the expected number of changes that are still to be submitted.
	behind int64
	// timer calls schedule at timerAt, which is zero if the timer does not run.
	timer   *time.Timer
	timerAt time.Time
	// emptied, if set, is closed when all work is finished. While isHurried, a retry restarts the task.
	emptied   chan struct{}
	isHurried bool
	// lastStartAt, if set, is the time after which no call starts, because the task stops.
	lastStartAt time.Time
	// retryNotedAt is zero unless noteRetry has a cause.
	retryNotedAt time.Time
}

// call is the work of one Apply.
type call struct {
	jobs *dispatch.Call[slot]
	in   []kafka.Fetched
	// slots is the number of changes that share the instance's time in such calls, or 0 for a large
	// call.
	slots int
	// isCostly is true unless the function is known to be fast.
	isCostly  bool
	startedAt time.Time
	// inOpen is its element in the instance's list of open calls.
	inOpen *list.Element
}

// newPool starts the least number of instances and returns when they are up.
func newPool(ctx context.Context, plan Plan, options poolOptions) (*pool, error) {
	least := plan.Scale.Min
	if plan.Prove {
		least = max(1, least)
	}
	p := &pool{poolOptions: options, scale: plan.Scale, plan: &plan, work: newBacklog(options.backlog)}
	p.setCapShare(1)
	p.named()
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	ups := make([]chan struct{}, least)
	p.mu.Lock()
	for i := range ups {
		ups[i] = p.start()
	}
	p.mu.Unlock()
	for _, up := range ups {
		select {
		case <-up:
		case <-p.ctx.Done():
			p.close()
			return nil, p.failure()
		}
	}
	return p, nil
}

// named tells usage which function it is, if that is known before it runs.
func (p *pool) named() {
	if p.plan.Function != "" {
		p.usage.Is(p.plan.Function, p.plan.Version)
	}
}

// failure is why the pool has ended.
func (p *pool) failure() error { return context.Cause(p.ctx) }

// close ends all instances.
func (p *pool) close() {
	p.mu.Lock()
	p.cancel(context.Canceled)
	if p.timer != nil {
		p.timer.Stop()
	}
	p.showRetry(time.Time{}, nil)
	p.mu.Unlock()
	p.wg.Wait()
}

// submit queues a whole batch. behind is the number of changes after it.
func (p *pool) submit(b *batch, behind int64) {
	b.open()
	p.add(b, b.indexes(), behind)
}

// add queues some messages of an open batch.
func (p *pool) add(b *batch, indexes []int, behind int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.behind = max(behind, 0)
	p.work.add(b, indexes, p)
	p.schedule()
}

// wait returns when all records of the batch are done, or none will be.
func (p *pool) wait(ctx context.Context, b *batch) error {
	select {
	case <-b.done:
		return nil
	case <-p.ctx.Done():
		return p.failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// acceptEarlier stores the keyed state of outcomes that have needed no call.
func (p *pool) acceptEarlier(out []Outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.backlog.accept != nil {
		p.backlog.accept(out)
	}
}

// withdraw skips jobs if all of them wait in this pool, and reports whether it has done so.
func (p *pool) withdraw(jobs []job) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range jobs {
		if j := &jobs[i]; j.Item.pool != p || j.State() == dispatch.Running || j.State().IsFinal() {
			return false
		}
	}
	for i := range jobs {
		p.work.skip(&jobs[i])
	}
	p.wakeAt(time.Now())
	return true
}

// endCallsBy starts only calls that will probably end before a time. Until then, the task may still
// finish all its work.
func (p *pool) endCallsBy(end time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastStartAt = end.Add(-max(time.Until(end)/2, 2*p.speed.changeTime, 2*p.speed.cost()))
}

// schedule starts the calls and the instances that the work needs. It runs after each event, with mu held.
func (p *pool) schedule() {
	if p.ctx.Err() != nil {
		return
	}
	now, want := time.Now(), min(p.demand(), p.scale.Max)
	if want > 1 || p.speed.waits() {
		p.work.orderByKeys()
	}
	if !p.lastStartAt.IsZero() && now.After(p.lastStartAt) {
		return
	}
	usesSpare := p.applyCaps()
	for p.work.CanStart(now) {
		in := p.instances.free(now, p.speed.waits(), want)
		if in == nil && usesSpare {
			in = p.instances.withSpareRoom(now)
		}
		if in == nil {
			break
		}
		c := p.nextCall(now, in, want)
		c.isCostly = p.speed.changes == 0 || p.speed.isSlow() || p.scale.hasCaps()
		p.send(in, c, now)
	}
	p.resize(now, want)
	p.wakeAt(p.work.WakeAt(now))

	counts := p.work.Counts()
	switch {
	case counts.Failing == 0:
		p.showRetry(now, nil)
	case p.isHurried:
		p.cancel(runner.ErrAgain)
	}
	if counts.Total() > 0 {
		p.wakeAt(now.Add(stuckTime))
	} else if p.emptied != nil {
		close(p.emptied)
		p.emptied = nil
	}
}

// applyCaps gives the dispatcher the user's caps, and reports whether calls may wait inside
// instances. A handler then gets its next change without a round trip through the worker. Such
// calls do not count towards the cap, so the instances' own concurrency must keep it.
func (p *pool) applyCaps() (usesSpare bool) {
	caps := p.scale.caps(p.capShare)
	concurrency, spare, openChanges := p.instances.totals()
	hasRetiredCalls := p.work.Counts().Running > openChanges
	keepsCap := caps.InFlight == 0 || concurrency <= caps.InFlight && !hasRetiredCalls
	usesSpare = keepsCap && caps.PerSecond == 0 && p.speed.waitsBriefly()
	if usesSpare && caps.InFlight > 0 {
		caps.InFlight += spare
	}
	p.work.SetCaps(caps)
	return usesSpare
}

// wakeAt makes schedule run at a time, or earlier. It ignores the zero time.
func (p *pool) wakeAt(at time.Time) {
	if at.IsZero() || !p.timerAt.IsZero() && !at.Before(p.timerAt) {
		return
	}
	p.timerAt = at
	if p.timer != nil {
		p.timer.Reset(time.Until(at))
		return
	}
	p.timer = time.AfterFunc(time.Until(at), func() {
		p.guard(func() error {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.timerAt = time.Time{}
			p.schedule()
			return nil
		})
	})
}

// guard runs a function whose error or panic ends the pool.
func (p *pool) guard(run func() error) {
	if err := runner.Guard(p.log, run)(); err != nil {
		p.cancel(err)
	}
}

func (p *pool) nextCall(now time.Time, in *instance, want int) *call {
	if p.speed.waits() && in.concurrency > 1 {
		c := p.work.nextUnordered(now, p.waitingCallSize(now, in))
		c.slots = max(in.concurrency, in.openChanges+1)
		return c
	}
	counts := p.work.Counts()
	instances := max(want, p.instances.countWorking()+1)
	return p.work.next(now, p.speed.callSize(counts.Ready+counts.Blocked, instances, p.scale))
}

// waitingCallSize returns the size of a call of a function that waits. Changes can share a call only if
// the instance runs them concurrently, and queues the calls beyond its concurrency, as spare calls show.
// Under a cap, finished changes of a shared call would occupy places that others need.
func (p *pool) waitingCallSize(now time.Time, in *instance) int {
	if p.scale.hasCaps() || in.spare == 0 || !p.work.hasRowConcurrency {
		return 1
	}
	p.speed.noteCallTime(now, in.oldestCallAge(now))
	return p.speed.sharedCallSize(now)
}

// run makes a call, and records its results.
func (p *pool) run(in *instance, c *call) error {
	began := time.Now()
	out, err := p.apply(p.ctx, in.function, c.in)
	if err == nil && len(out) == len(c.in) && c.isCostly {
		p.finished.add(in.digest, c.in, out)
	}
	switch {
	case p.ctx.Err() != nil:
		return p.ctx.Err()
	case err == nil && len(out) != len(c.in):
		return fmt.Errorf("the function returned %d results for %d records", len(out), len(c.in))
	case err != nil && !errors.Is(err, ErrInstanceLost) && !connectors.IsRetriable(err):
		return err
	}
	now, profile := time.Now(), ProfileOf(in.function)
	p.mu.Lock()
	defer p.mu.Unlock()
	in.endCall(c, now)
	p.speed.noteCallTime(now, now.Sub(began))
	switch {
	case errors.Is(err, ErrInstanceLost):
		if p.instances.retire(in) {
			p.log.Info("an instance of the function has gone; others get its changes", "worker", profile.Worker, "err", err)
		}
		p.work.repeat(now, c)
	case err != nil:
		mayFail := p.tablesCanWait && hasOnlyRowsOfTables(c.in)
		if !p.work.finishUnanswered(now, c, err, mayFail) {
			p.cancel(err) // now, or the later changes of its keys could start
		}
		p.showRetry(now, err)
	default:
		if !in.isRetired {
			p.speed.noteProfile(now, profile, p.backlog.isSerial)
		}
		p.speed.observe(c, out, now.Sub(began))
		p.instances.growth.finished += c.jobs.Changes
		if cause := p.work.finish(now, c, out); cause != nil {
			p.showRetry(now, fmt.Errorf("%w: %w", errNotYet, cause))
		}
	}
	p.schedule()
	return nil
}

func hasOnlyRowsOfTables(in []kafka.Fetched) bool {
	for i := range in {
		if tableevent.Is(&in[i]) || tableOf(&in[i]) == "" {
			return false
		}
	}
	return true
}

// errNotYet begins the status of a task that retries changes.
var errNotYet = connectors.Retriable(errors.New("records failed, but a retry may help"))

// showRetry reports the cause of retries at most once a second. A nil cause reports their end.
func (p *pool) showRetry(now time.Time, cause error) {
	switch {
	case p.noteRetry == nil:
	case cause == nil && !p.retryNotedAt.IsZero():
		p.retryNotedAt = time.Time{}
		p.noteRetry(nil)
	case cause != nil && p.ctx.Err() == nil && now.Sub(p.retryNotedAt) >= time.Second:
		p.retryNotedAt = now
		p.noteRetry(cause)
	}
}
