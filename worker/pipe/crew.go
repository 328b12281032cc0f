package pipe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// crew is who works on a task's records: the pool of the current version and, while there is a canary, that of another version for its share of the keys.
//
//	submit ──► by the hash of the key ──► canary's pool ──► what it can't do ──┐
//	                                  └─► current version's pool ◄─────────────┘
type crew struct {
	runner.Deps
	opts   Options
	routes map[string]bool // nil: a function may name any topic
	state  *taskState      // nil unless the function may keep state
	pool   *pool
	shadow atomic.Pointer[shadow] // nil: there is none
	// canaryPool is the pool of the latest canary, which may have ended.
	canaryPool atomic.Pointer[pool]
	// checkpoint is nil if the step has no contract. contract is that of the version in the checkpoint.
	book       *contractBook
	checkpoint *checkpoint
	contract   atomic.Pointer[Contract]
	// finished is nil unless the step keeps its results across a planned stop.
	finished *finishedCalls
	// unread and queued count the changes that wait for the step in its input, and as parked changes.
	// stopped counts the parked changes behind a failure, which need no instances.
	unread, queued, stopped atomic.Int64

	// door has room for who lets records in, or who changes shares: the latter waits inside until all that is in is done.
	door   chan struct{}
	canary *canary     // nil: there is none; who is in the door may look, follow changes it there
	filter tableFilter // belongs to the holder of the door
	tally  *tally      // of the canary that there is to be; follow's own
	// truncation is the latest reload that hideReloads has let pass.
	truncation string

	deliveries deliveryLister
}

// newCrew starts the function and returns when it is up. A version that has never worked and does not start leaves the work to the one that has.
func newCrew(ctx context.Context, d runner.Deps, o Options, state *taskState, book *contractBook) (*crew, error) {
	if state != nil && o.State.Operator != nil {
		state = nil // it belongs to the operator, and does not expire
	}
	ctx = keyed.With(ctx, keyed.Access{Enabled: state != nil})
	c := &crew{Deps: d, opts: o, state: state, door: make(chan struct{}, 1), filter: tableFilter{tables: o.Tables}}
	c.book, c.checkpoint = book, newStepCheckpoint(book, &o)
	if o.Output != "" {
		c.routes = map[string]bool{o.Output: true}
		for _, t := range o.Routes {
			c.routes[t] = true
		}
	}
	defer d.Live.Enter(runner.WaitFunction)()
	c.finished = loadFinishedCalls(ctx, d, &o)
	if err := c.begin(ctx); err != nil {
		return nil, err
	}
	if o.Canary != nil {
		// Before the first record: its keys are with it already, and stay.
		if err := c.resumeCanary(ctx); err != nil {
			c.close()
			return nil, err
		}
	}
	if c.finished != nil {
		d.EndCallsOnStop(c.endCallsBy)
	}
	if o.Program {
		d.FinishCallsOnStop()
		d.Progress.Load.WatchFunction(func() *clusterv1.FunctionLoad { return c.pool.load(c.backlog() + c.stopped.Load()) })
	}
	return c, nil
}

// resumeCanary gives the canary its keys. If it was promoted while the function started, it becomes the current version
// first, so that its keys do not return to the older one.
func (c *crew) resumeCanary(ctx context.Context) error {
	if c.opts.Now != nil {
		if now, err := c.opts.Now(); err == nil && now.Digest != c.opts.Plan.Digest {
			if _, _, err := c.followVersion(ctx, &patience{}); err != nil && !errors.Is(err, errOutdated) {
				return err
			}
		}
	}
	_, _, err := c.followCanary(ctx, c.pool.current(), &patience{})
	return err
}

// begin starts the current version, or the one that it falls back to.
func (c *crew) begin(ctx context.Context) (err error) {
	plan, back := c.opts.Plan, c.opts.Fallback
	options := poolOptions{
		apply: c.apply, log: c.Logger, usage: cmp.Or(c.opts.Usage, &c.Progress.Usage), backlog: c.backlogRules(),
		noteRetry: c.Settings.Retry.Note, tablesCanWait: c.Settings.StepRetry > 0 && !c.Settings.Dead.TolerateAll,
		finished: c.finished,
	}
	options.backlog.accept = c.state.accept
	c.pool, err = newPool(ctx, plan, options)
	c.begun(plan, err)
	if err == nil || back.Open == nil || ctx.Err() != nil {
		return err
	}
	c.Logger.Warn("the function's new version does not start; the previous one stays in use", "function", plan.Function, "version", plan.Version, "works", back.Version, "err", err)
	before, why := newPool(ctx, back, options)
	if why != nil {
		return err // the version that is to work is what people look at
	}
	c.pool = before
	c.begun(back, nil)
	return nil
}

const (
	// firstRetryDelay is Kafka Connect's.
	firstRetryDelay = 300 * time.Millisecond
	// retriesWhileBusy keeps a table from waiting only because its service limits the rate.
	retriesWhileBusy = 6
)

func (c *crew) backlogRules() backlogRules {
	retry := dispatch.RetryPolicy{
		For: c.Settings.Retry.For, Backoff: backoff.Policy{Min: firstRetryDelay, Max: c.Settings.Retry.MaxDelay},
	}
	if retry.For <= 0 && c.Settings.StepRetry > 0 {
		retry.For, retry.WhileBusy = c.Settings.StepRetry, retriesWhileBusy
	}
	return backlogRules{
		order: ordering{converters: c.Converters, columns: c.opts.OrderBy}, retry: retry, isSerial: c.opts.State != nil,
		isDestination: c.opts.Destination, toleratesFailures: c.Settings.Dead.TolerateAll, locate: c.locateFailures,
		takesTransactions: c.opts.Transactions != nil,
	}
}

// apply makes one call of the current version.
func (c *crew) apply(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	out, err := c.applyChecked(c.state.offer(ctx), f, in)
	if c.opts.Destination && c.Pipeline != "" && err == nil && len(out) == len(in) {
		c.deliveries.list(&c.Deps, in, out)
	}
	if err == nil && slices.ContainsFunc(out, func(o Outcome) bool { return !again(&o) }) {
		c.Live.Moved() // a function that works has not stalled, however long it takes for the whole batch
	}
	return out, err
}

// backlog returns the number of changes that wait for the step, and are not submitted yet.
func (c *crew) backlog() int64 { return c.unread.Load() + c.queued.Load() }

// begun notes how the first version did.
func (c *crew) begun(plan Plan, err error) {
	switch d := c.opts.Deployed; {
	case d == nil:
	case err != nil:
		d.Works(plan.Function, "")
		d.Fails(plan.Version, err, time.Time{})
	default:
		d.Works(plan.Function, plan.Version)
	}
}

// run follows what is deployed until ctx ends.
func (c *crew) run(ctx context.Context, g *errgroup.Group) {
	if c.opts.Now == nil {
		return
	}
	ctx = keyed.With(ctx, keyed.Access{Enabled: c.state != nil})
	toFollow, toShadows := make(chan struct{}, 1), make(chan struct{}, 1)
	g.Go(runner.Guard(c.Logger, func() error { return fork(ctx, c.opts.Deployed.Changed(), toFollow, toShadows) }))
	g.Go(runner.Guard(c.Logger, func() error { return c.follow(ctx, toFollow) }))
	g.Go(runner.Guard(c.Logger, func() error { return c.shadows(ctx, toShadows) }))
}

// endCallsBy is pool.endCallsBy for all versions. It does not take the lock crew.door, which a
// change of a canary's shares may hold for long.
func (c *crew) endCallsBy(end time.Time) {
	c.pool.endCallsBy(end)
	if p := c.canaryPool.Load(); p != nil {
		p.endCallsBy(end)
	}
}

// close ends all instances, and saves their results if the task stops as planned.
func (c *crew) close() {
	if c.opts.Program {
		c.Progress.Load.WatchFunction(nil)
	}
	if k := c.canary; k != nil {
		k.cut()
		k.pool.close()
	}
	c.pool.close()
	c.finished.save(c.pool.ctx)
}

// submit queues a batch; behind is how many records there are after it.
func (c *crew) submit(ctx context.Context, b *batch, behind int64) error {
	c.door <- struct{}{}
	defer func() { <-c.door }()
	refused, err := c.screen(ctx, b.in)
	if err != nil {
		return err
	}
	b.open()
	mine := make([]int, 0, len(b.in))
	for i := range b.in {
		o, isRefused := refused[i]
		if !isRefused && c.filter.needsCall(&b.in[i]) {
			mine = append(mine, i)
			continue
		}
		if !isRefused {
			b.outcomes[i] = Outcome{Action: Keep, Bypassed: true}
			if err := c.checkpoint.checkValues(ctx, b.in[i:i+1], b.outcomes[i:i+1]); err != nil {
				return err
			}
			o = b.outcomes[i]
		}
		b.finish(i, &o)
	}
	if c.canary != nil {
		var theirs []int
		mine, theirs = c.canary.split(b, mine)
		theirs, err = c.reuseResults(ctx, b, theirs, c.canary.pool)
		if err != nil {
			return err
		}
		c.canary.pool.add(b, theirs, behind*int64(c.canary.Share)/Whole)
	}
	mine, err = c.reuseResults(ctx, b, mine, c.pool)
	if err == nil && len(mine) > 0 {
		c.pool.add(b, mine, behind)
	}
	return err
}

// reuseResults finishes the messages that a pool's version has handled before a stop. It returns
// the indexes of the others.
func (c *crew) reuseResults(ctx context.Context, b *batch, indexes []int, p *pool) (rest []int, _ error) {
	isRow := func(i int) bool { return !tableevent.Is(&b.in[i]) }
	if !c.finished.hasEarlier() || !slices.ContainsFunc(indexes, isRow) {
		return indexes, nil
	}
	c.finished.emptyTopic(ctx)
	digest := p.current().Digest
	for _, i := range indexes {
		o, ok := c.finished.take(digest, &b.in[i])
		if !ok {
			rest = append(rest, i)
			continue
		}
		out := []Outcome{o}
		if err := c.checkpoint.checkValues(ctx, b.in[i:i+1], out); err != nil {
			return nil, err
		}
		p.acceptEarlier(out)
		b.finish(i, &out[0])
	}
	return rest, nil
}

func (c *crew) hasCanary() bool {
	c.door <- struct{}{}
	defer func() { <-c.door }()
	return c.canary != nil
}

// wait returns when all records of the batch are done, or none will be.
func (c *crew) wait(ctx context.Context, b *batch) error { return c.pool.wait(ctx, b) }

// show hands batches that are committed to the shadow, if there is one.
func (c *crew) show(done []*batch) {
	if s := c.shadow.Load(); s != nil {
		for _, b := range done {
			s.offer(b)
		}
	}
}

// showCopies gives the shadow, if there is one, messages whose memory the caller will use again.
func (c *crew) showCopies(in []kafka.Fetched, out []Outcome) {
	if c.shadow.Load() == nil || len(in) == 0 {
		return
	}
	encodeResults(out)
	b := &batch{}
	for i := range in {
		if !out[i].Skipped && out[i].code == "" {
			b.in, b.outcomes = append(b.in, detach(in[i])), append(b.outcomes, out[i])
		}
	}
	b.size = kafka.Size(b.in)
	c.show([]*batch{b})
}

// detach returns an encoded copy of a message that shares no memory with it.
func detach(m kafka.Fetched) kafka.Fetched {
	m.Key, m.Value, m.Headers = slices.Clone(m.Key), slices.Clone(m.Value), slices.Clone(m.Headers)
	for i := range m.Headers {
		m.Headers[i].Value = slices.Clone(m.Headers[i].Value)
	}
	m.Continued, m.Batch = false, nil
	if TransactionIn(&m) == nil {
		m.Encode()
	}
	return m
}

// fits reports whether an outcome can be written as it is.
func (c *crew) fits(o *Outcome) bool {
	switch o.Action {
	case Keep, Drop:
		return true
	case Replace:
		return c.routes == nil || !slices.ContainsFunc(o.Records, func(m kafka.Message) bool { return m.Topic != "" && !c.routes[m.Topic] })
	case Fail:
	}
	return false
}
