package pipe

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// Canary is a version that a share of the keys is to go through.
type Canary struct {
	Version, Digest string
	// Share is in hundredths of a percent; 0: there is no canary.
	Share uint32
	// Began says which canary it is: two of one version are two.
	Began int64
	// Plan makes the version's plan, whose use is counted in usage. Its functions answer a call that breaks with ErrBroken.
	Plan func(usage *runner.Usage) (Plan, error)
}

func (a Canary) same(b Canary) bool { return a.Digest == b.Digest && a.Began == b.Began }

// ErrBroken is a function's answer to records on which it crashed or hung, and which it does not try again. The next call may do.
var ErrBroken = errors.New("the connection to the function broke")

// Whole is the share that is all keys.
const Whole = 10000

// canaryEnds is how long a canary that is taken back may take for the calls that are under way; then the current version gets their records.
const canaryEnds = time.Second

// canary runs a version for its share of the keys. It can't harm the task: what it fails, breaks on or sends where it may not is done by the current version,
// while the key's later records wait (I4), and counted.
type canary struct {
	Canary // Share changes in the door only
	crew   *crew
	pool   *pool
	tally  *tally
	order  ordering // belongs to the holder of the door
	// calls ends when what is under way is to go to the current version.
	calls context.Context
	cut   context.CancelFunc
	// broken is closed when the version can't be started any more.
	broken chan struct{}
}

// tally is what a canary has done. It outlives the canary's end by failure.
type tally struct {
	of      Canary
	usage   *runner.Usage
	current func() *clusterv1.FunctionUsage

	mu      sync.Mutex // guards: the rest
	share   uint32     // that goes through it now
	records uint64
	worse   uint64
	why     error // it does not run
}

func (c *crew) newTally(of Canary) *tally {
	base := c.Progress.Usage.Message()
	current := func() *clusterv1.FunctionUsage { return runner.Since(c.Progress.Usage.Message(), base) }
	return &tally{of: of, usage: c.Progress.Side.NewCanary(), current: current}
}

// has notes which share goes through it by now.
func (t *tally) has(share uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.share = share
}

// rests notes that it does not run, and why; nil: it is about to.
func (t *tally) rests(why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.share, t.why = 0, why
}

func (t *tally) reason() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.why
}

func (t *tally) add(records, worse int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records += uint64(records)
	t.worse += uint64(worse)
}

// message is the state of things as it goes to the leader.
func (t *tally) message() *clusterv1.CanaryState {
	usage, current := t.usage.Message(), t.current()
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &clusterv1.CanaryState{
		Version: t.of.Version, BeganUnixMs: t.of.Began, Share: t.share, Records: t.records, Worse: t.worse, Usage: usage, Current: current,
	}
	if t.why != nil {
		m.Error = t.why.Error()
	}
	return m
}

// inShare reports whether a record goes through the canary: the same for all records of a key, on every worker, and for a larger share whenever for a smaller one.
// Records without a key go by their partition.
func inShare(m *kafka.Fetched, share uint32) bool {
	h := xxhash.Sum64(m.Key)
	if m.Key == nil {
		h = xxhash.Sum64String(fmt.Sprintf("%s-%d", m.Topic, m.Partition))
	}
	return h%Whole < uint64(share)
}

// split says which records of a batch are the canary's.
func (k *canary) split(b *batch, indexes []int) (others, own []int) {
	for _, i := range indexes {
		m := b.in[i]
		m.Key = k.order.canaryKey(&m)
		if inShare(&m, k.Share) {
			own = append(own, i)
		} else {
			others = append(others, i)
		}
	}
	return others, own
}

// fail notes that the version does not start: from here on the current one does its work.
func (k *canary) fail(err error) {
	k.tally.mu.Lock()
	defer k.tally.mu.Unlock()
	if k.tally.why == nil {
		k.tally.why = err
		close(k.broken)
	}
}

// apply has an instance do records, and the current version what it can't.
func (k *canary) apply(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	var out []Outcome
	err := k.tally.reason()
	if err == nil {
		err = k.calls.Err() // a function whose call was broken off gets no other one
	}
	if err == nil {
		out, err = k.crew.applyChecked(k.calls, f, in) //nolint:contextcheck // it ends when the canary is taken back
		if err == nil && len(out) != len(in) {
			err = fmt.Errorf("%w: the function returned %d results for %d records", ErrBroken, len(out), len(in))
		}
	}
	if errors.Is(err, ErrInstanceLost) {
		return nil, err
	}
	blamed := k.calls.Err() == nil
	if err != nil {
		out = make([]Outcome, len(in)) // none fits
		if blamed && !errors.Is(err, ErrBroken) {
			k.fail(err)
		}
	}
	todo := redo(in, func(i int) bool { return !k.crew.fits(&out[i]) })
	if len(todo) == 0 {
		k.tally.add(countHandled(out), 0)
		return out, nil
	}
	b := &batch{in: make([]kafka.Fetched, len(todo)), outcomes: make([]Outcome, len(todo))}
	for n, i := range todo {
		b.in[n] = in[i]
	}
	k.crew.pool.submit(b, 0)
	if err := k.crew.pool.wait(ctx, b); err != nil {
		return nil, err
	}
	worse := 0
	for n, i := range todo {
		// What may pass later is no fault of the version: a service that was away may be back by now.
		guilty := !k.crew.fits(&out[i]) && !again(&out[i])
		if out[i] = b.outcomes[n]; guilty && k.crew.fits(&out[i]) {
			worse++
		}
	}
	if !blamed || err != nil && worse < len(todo) { // of a call that broke, a record may be guilty that breaks the current version, too
		worse = 0
	}
	k.tally.add(max(countHandled(out), worse), worse)
	return out, nil
}

// again reports whether a record failed and may pass.
func again(o *Outcome) bool { return o.Action == Fail && o.Retriable }

// redo returns the failed records, and all later ones of their keys. Otherwise a service would end
// with an older record of the key (I4).
func redo(in []kafka.Fetched, failed func(int) bool) (list []int) {
	keys := map[dispatch.Key]bool{}
	for i := range in {
		if failed(i) || len(keys) > 0 && keys[messageKey(&in[i])] {
			keys[messageKey(&in[i])] = true
			list = append(list, i)
		}
	}
	return list
}

// gone stands for an instance that did not start.
type gone struct{}

func (gone) Apply(context.Context, []kafka.Fetched) ([]Outcome, error) { return nil, ErrBroken }
func (gone) Close() error                                              { return nil }

// between makes a change of who has which key when nothing is under way: a key would be in two hands otherwise (I4).
func (c *crew) between(ctx context.Context, change func()) error {
	c.door <- struct{}{}
	defer func() { <-c.door }()
	if c.canary != nil { // first, for it hands records to the other
		c.pool.hurry()
		if err := c.canary.pool.settle(ctx); err != nil {
			return err
		}
	}
	if err := c.pool.settle(ctx); err != nil {
		return err
	}
	change()
	c.shareCaps()
	return nil
}

// shareCaps divides the function's caps between the current version and the canary, by their keys.
func (c *crew) shareCaps() {
	if c.canary == nil {
		c.pool.setCapShare(1)
		return
	}
	const least = 0.01 // the current version still gets the changes on which the canary fails
	share := float64(c.canary.Share) / Whole
	c.canary.pool.setCapShare(share)
	c.pool.setCapShare(max(1-share, least))
}

// engage starts a canary and gives it its share.
func (c *crew) engage(ctx context.Context, want Canary, t *tally) error {
	t.rests(nil)
	plan, err := want.Plan(t.usage)
	if err != nil {
		return err
	}
	k := &canary{Canary: want, crew: c, tally: t, order: c.backlogRules().order, broken: make(chan struct{})}
	k.calls, k.cut = context.WithCancel(ctx)
	open := plan.Open
	plan.Prove = true
	plan.Open = func(ctx context.Context) (Function, error) {
		f, err := open(ctx)
		if err != nil {
			k.fail(err)
			return gone{}, nil
		}
		return f, nil
	}
	options := poolOptions{apply: k.apply, log: c.Logger, usage: t.usage, backlog: c.backlogRules(), finished: c.finished}
	options.backlog.retry = dispatch.RetryPolicy{} // the current version retries
	k.pool, err = newPool(ctx, plan, options)
	c.canaryPool.Store(k.pool)
	if err != nil {
		k.cut()
		return err
	}
	if err = t.reason(); err == nil {
		context.AfterFunc(k.pool.ctx, func() { //nolint:contextcheck // a child of ctx
			if err := k.pool.failure(); !errors.Is(err, context.Canceled) {
				c.pool.cancel(err) // a panic: what it held will not be done
			}
		})
		err = c.between(ctx, func() { c.canary = k })
	}
	if err != nil {
		k.cut()
		k.pool.close()
		return err
	}
	t.has(want.Share)
	c.Logger.Info("another version of the function now gets a share of the keys", "function", plan.Function, "version", want.Version, "percent", float64(want.Share)/100)
	return nil
}

// dismiss ends the canary, if there is one: its keys go back to the current version.
func (c *crew) dismiss(ctx context.Context) error {
	k := c.canary // only the caller's goroutine changes it
	if k == nil {
		return nil
	}
	late := time.AfterFunc(canaryEnds, k.cut)
	defer late.Stop()
	err := c.between(ctx, func() { c.canary = nil })
	k.cut()
	k.pool.close()
	k.tally.has(0)
	return err
}

// followCanary makes the canary what it is to be by now. It returns what is closed when it breaks, and when to try again; 0: it does what it is to.
func (c *crew) followCanary(ctx context.Context, wanted Plan, p *patience) (broken <-chan struct{}, again time.Duration, err error) {
	want, has := c.opts.Canary(), c.canary
	if want.Share == 0 {
		if has != nil && has.Digest == wanted.Digest && c.pool.current().Digest != wanted.Digest {
			return has.broken, 0, nil // it is to be the current version, and keeps its keys until it is: none goes back
		}
		c.opts.Deployed.Canary(nil)
		c.tally, *p = nil, patience{}
		return nil, 0, c.dismiss(ctx)
	}
	if c.tally == nil || !c.tally.of.same(want) {
		if err := c.dismiss(ctx); err != nil {
			return nil, 0, err
		}
		c.tally, has = c.newTally(want), nil
		c.opts.Deployed.Canary(c.tally.message)
	}
	why := c.tally.reason()
	switch {
	case has != nil && why == nil:
		has.pool.rescale(c.pool.state().scale)
		if has.Share != want.Share {
			err = c.between(ctx, func() { has.Share = want.Share })
			c.tally.has(want.Share)
		}
		return has.broken, 0, err
	case has != nil:
		if err := c.dismiss(ctx); err != nil {
			return nil, 0, err
		}
	default:
		if why = c.engage(ctx, want, c.tally); why == nil {
			return c.canary.broken, 0, nil
		}
	}
	if ctx.Err() != nil {
		return nil, 0, ctx.Err()
	}
	if errors.Is(why, runner.ErrAgain) {
		return nil, 0, why
	}
	c.tally.rests(why)
	again = p.after(want.Digest)
	c.Logger.Warn("the function's canary does not run; the current version gets all keys", "version", want.Version, "again_in", again, "err", why)
	return nil, again, nil
}
