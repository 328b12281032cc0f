package pipe

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/runner"
)

// A version that can't be started is tried again after so long, twice as long each time.
const (
	switchAgain    = 2 * time.Second
	switchAgainMax = time.Minute
)

// fork hands each word of a change on to all who follow.
func fork(ctx context.Context, from <-chan struct{}, to ...chan struct{}) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-from:
		}
		for _, c := range to {
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}
}

// patience says when something that failed is tried again: later each time.
type patience struct {
	with     string // what failed last
	failures int
}

// after notes that something failed, and returns how long to wait.
func (p *patience) after(what string) time.Duration {
	if p.with != what {
		*p = patience{with: what}
	}
	p.failures++
	return backoff.Policy{Min: switchAgain, Max: switchAgainMax}.Delay(p.failures - 1)
}

// follow makes the crew what the deployed function says, whenever that changes. A version that can't take over leaves the old one at work.
func (c *crew) follow(ctx context.Context, changed <-chan struct{}) error {
	var ofVersions, ofCanaries patience
	for {
		wanted, again, err := c.followVersion(ctx, &ofVersions)
		if errors.Is(err, errOutdated) {
			continue
		}
		var broken <-chan struct{}
		if err == nil {
			var later time.Duration
			broken, later, err = c.followCanary(ctx, wanted, &ofCanaries)
			if again == 0 || later > 0 && later < again {
				again = later
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		var timer <-chan time.Time
		if again > 0 {
			timer = time.After(again)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-broken:
		case <-timer:
		}
	}
}

// followVersion has the version take over that is the current one by now, and returns it, and when to try again; 0: it works.
func (c *crew) followVersion(ctx context.Context, p *patience) (wanted Plan, again time.Duration, err error) {
	d := c.opts.Deployed
	plan, err := c.opts.Now()
	if err == nil {
		c.pool.rescale(plan.Scale)
	}
	switch old := c.pool.current(); {
	case ctx.Err() != nil:
		return plan, 0, ctx.Err()
	case err == nil && old.Digest == plan.Digest:
		*p = patience{}
		if old.Version == plan.Version {
			d.Mended()
		} else {
			c.pool.rename(plan.Version)
			d.Works(plan.Function, plan.Version)
		}
		return plan, 0, nil
	case err == nil:
		began := time.Now()
		err = c.pool.switchTo(ctx, plan, func() bool {
			now, err := c.opts.Now()
			return err == nil && now.Digest == plan.Digest
		})
		if err == nil {
			*p = patience{}
			d.Works(plan.Function, plan.Version)
			c.Logger.Info("the function's version has changed", "function", plan.Function, "version", plan.Version, "before",
				old.Version, "elapsed", time.Since(began).Round(time.Millisecond))
			return plan, 0, nil
		}
	}
	if ctx.Err() != nil || errors.Is(err, errOutdated) || errors.Is(err, runner.ErrAgain) {
		return plan, 0, err
	}
	again = p.after(plan.Digest)
	d.Fails(plan.Version, err, time.Now().Add(again))
	c.Logger.Warn("the function's new version cannot take over; the previous one stays in use", "function", plan.Function, "version", plan.Version, "works", c.pool.current().Version, "again_in", again, "err", err)
	return plan, again, nil
}

// current is the plan of new instances.
func (p *pool) current() Plan {
	p.mu.Lock()
	defer p.mu.Unlock()
	return *p.plan
}

// rename notes that what works is another version by now, with the same in it. The plan stays: its instances are known by it.
func (p *pool) rename(version string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.plan.Version = version
	p.named()
}

// errOutdated: while a version was started, another was asked for.
var errOutdated = errors.New("the function already has a newer version")

// switchTo starts as many instances of another version as there are now, and has them take over when all of them are up and still says that they are
// wanted. With an error all is as it was.
func (p *pool) switchTo(ctx context.Context, plan Plan, still func() bool) error {
	p.mu.Lock()
	n := min(max(1, p.instances.count(), plan.Scale.Min), plan.Scale.Max)
	p.mu.Unlock()
	if plan.Scale.Auto { // the old instances still hold the fleet's capacity
		n = 1
	}
	began := time.Now()
	up := make([]Function, n)
	g, start := errgroup.WithContext(ctx)
	for i := range up {
		g.Go(func() (err error) {
			up[i], err = plan.Open(start)
			return err
		})
	}
	err := g.Wait()
	if err == nil && !still() {
		err = errOutdated
	}
	if err == nil && p.ctx.Err() != nil {
		err = p.failure()
	}
	if err != nil {
		for _, f := range up {
			if f != nil {
				_ = f.Close()
			}
		}
		return err
	}
	took := time.Since(began)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.plan = &plan
	p.named()
	p.instances.notBefore, p.instances.growth, p.speed = time.Time{}, growth{}, speed{}
	for _, old := range slices.Clone(p.instances.up) {
		p.instances.retire(old)
	}
	for _, f := range up {
		p.adopt(f, p.plan, took)
	}
	p.work.RetryNow() // the new version may correct the failures
	p.schedule()
	return nil
}

// rescale takes other bounds and caps.
func (p *pool) rescale(s Scale) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Min != p.scale.Min || s.Max != p.scale.Max {
		p.instances.shrink(time.Now().Add(s.Idle), s)
		p.log.Info("the function's scale has changed", "min", s.Min, "max", s.Max)
	}
	p.scale = s
	p.schedule()
}

func (p *pool) setCapShare(share float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.capShare = share
	p.applyCaps()
}

// hurry makes a retry restart the task, from now until settle returns. Retries may go on for ever, and
// the new task begins with the change that has waited for them.
func (p *pool) hurry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isHurried = true
	p.schedule()
}

// settle returns when all submitted messages are finished.
func (p *pool) settle(ctx context.Context) error {
	done := make(chan struct{})
	p.mu.Lock()
	p.emptied = done
	p.mu.Unlock()
	p.hurry()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.isHurried = false
	}()
	select {
	case <-done:
		return nil
	case <-p.ctx.Done():
		return p.failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}
