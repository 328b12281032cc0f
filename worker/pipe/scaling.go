package pipe

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

const (
	// startAgain is the pause after a failed start, while other instances work.
	startAgain = 5 * time.Second
	// demandMax keeps the reported demand a plausible number.
	demandMax = 10_000
)

// workTime returns how long one instance would need for the changes that have not started.
func (p *pool) workTime() float64 {
	counts := p.work.Counts()
	return float64(int64(counts.Ready+counts.Blocked)+p.behind) * float64(p.speed.cost())
}

// demand returns how many instances would finish the work within Scale.Drain.
func (p *pool) demand() int {
	needed := math.Ceil(p.workTime() / float64(max(1, p.scale.Drain)))
	return max(int(min(needed, demandMax)), 1+p.instances.countStuck())
}

// resize starts instances for the backlog, and ends idle or surplus ones.
func (p *pool) resize(now time.Time, want int) {
	set := &p.instances
	if set.count() == 0 && p.work.CanStart(now) {
		p.usage.ColdStart()
		p.start()
	}
	for set.count() < p.scale.Min || set.count() < want && p.needsInstance(now) {
		if now.Before(set.notBefore) {
			p.wakeAt(set.notBefore)
			break
		}
		p.start()
	}
	p.wakeAt(set.shrink(now, p.scale))
}

func (p *pool) needsInstance(now time.Time) bool {
	set := &p.instances
	switch {
	case !p.work.CanStart(now) || set.countWorking() < len(set.up):
		return false
	case set.starting*p.speed.slots() >= p.work.Counts().Ready:
		return false
	case p.scale.Auto && set.starting >= len(set.up): // doubling shows the service's limit before it is far exceeded
		return false
	case set.countStuck() == set.count():
		return true
	case p.workTime()/float64(set.count()) <= float64(set.startTime):
		return false
	}
	if !p.scale.Auto || !p.speed.waitsBriefly() {
		return true
	}
	return set.growth.allows(now, len(set.up), set.starting, p.speed.isCongested())
}

// start launches an instance. The result is closed when it is up, or when the others do without it.
func (p *pool) start() (up chan struct{}) {
	up = make(chan struct{})
	plan, open := p.plan, p.plan.Open
	if p.scale.Auto && plan.OpenExtra != nil && p.instances.count() > 0 {
		open = plan.OpenExtra
	}
	p.instances.starting++
	p.usage.Up(1)
	p.wg.Go(func() {
		p.guard(func() error {
			began := time.Now()
			f, err := open(p.ctx)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.instances.starting--
			p.usage.Up(-1)
			if err == nil {
				p.adopt(f, plan, time.Since(began))
			} else if err := p.noteFailedStart(err); err != nil {
				return err
			}
			close(up)
			p.schedule()
			return nil
		})
	})
	return up
}

// noteFailedStart returns the error if it ends the pool.
func (p *pool) noteFailedStart(err error) error {
	set := &p.instances
	set.notBefore, set.isFleetFull = time.Now().Add(startAgain), errors.Is(err, ErrNoCapacity)
	switch {
	case set.isFleetFull:
	case set.count() == 0 || errors.Is(err, context.Canceled):
		return err
	default:
		p.log.Warn("cannot start one more instance of the function; the others continue", "instances", set.count(),
			"err", err)
	}
	return nil
}

// adopt takes a started function, and closes it when it retires or the pool ends.
func (p *pool) adopt(f Function, plan *Plan, startTime time.Duration) {
	in := newInstance(f)
	in.digest = plan.Digest
	p.instances.up, p.instances.startTime = append(p.instances.up, in), startTime
	if plan == p.plan {
		p.speed.noteProfile(time.Now(), ProfileOf(f), p.backlog.isSerial)
		p.work.noteFunction(f)
	} else {
		p.instances.retire(in)
	}
	p.log.Debug("function instance started", "instances", p.instances.count(), "elapsed", startTime)
	p.usage.Up(1)
	p.wg.Go(func() {
		defer p.usage.Up(-1)
		select {
		case <-in.ended:
		case <-p.ctx.Done():
		}
		p.mu.Lock() // a running schedule may not have seen the end yet
		close(in.calls)
		p.mu.Unlock()
		in.calling.Wait()
		p.guard(func() error {
			_ = f.Close() // all its results are in
			return nil
		})
	})
}

// send gives an instance a call. Its goroutines stay, because a new one would have to grow its stack.
func (p *pool) send(in *instance, c *call, now time.Time) {
	in.beginCall(c, now)
	if in.callers >= in.openCalls {
		return
	}
	in.callers++
	in.calling.Go(func() {
		for c := range in.calls {
			p.guard(func() error { return p.run(in, c) })
		}
	})
}

// poolState is a pool's work and capacity at one moment.
type poolState struct {
	scale  Scale
	speed  speed
	counts dispatch.Counts
	// active counts the changes that need only an instance.
	active int
	// instances is at least 1.
	instances      int
	handlesChanges bool
}

func (p *pool) state() poolState {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.work.Counts()
	active := counts.Total()
	if p.work.isKeyed {
		active = counts.Ready + counts.Running
	}
	return poolState{p.scale, p.speed, counts, active, max(1, p.instances.count()), p.work.handlesChanges}
}

// perSecond returns the expected number of changes a second, or 0 if it is unknown.
func (s poolState) perSecond() float64 {
	if s.speed.changes == 0 {
		return 0
	}
	instances := float64(s.instances)
	if s.scale.CallsMax > 0 {
		instances = min(instances, float64(s.scale.CallsMax)/float64(s.speed.slots()))
	}
	rate := instances / max(s.speed.cost(), 1).Seconds()
	if s.scale.CallsPerSecond > 0 {
		return min(rate, s.scale.CallsPerSecond)
	}
	return rate
}

// slots returns the number of changes that keep all instances busy.
func (s poolState) slots() int {
	slots := s.instances * max(s.speed.slots(), s.speed.latency.least())
	if s.speed.changes == 0 {
		slots = max(slots, firstRecords)
	}
	if s.instances < s.scale.Max { // only a change that waits for an instance starts one
		slots++
	}
	if s.scale.CallsMax > 0 {
		slots = min(slots, s.scale.CallsMax)
	}
	if s.scale.CallsPerSecond > 0 {
		slots = min(slots, s.counts.Running+1)
	}
	return slots
}

// portion returns how many changes the instances handle in about a second. A larger transaction would
// keep the output of a slow function from its readers.
func (s poolState) portion() int { return max(s.slots(), int(min(s.perSecond(), math.MaxInt32))) }

// isSlow reports whether the function limits the task more than the task's own work does.
func (s poolState) isSlow() bool {
	return s.speed.isSlow() || s.scale.hasCaps()
}

// load describes the pool for the status. behind counts the changes that are not submitted yet.
func (p *pool) load(behind int64) *clusterv1.FunctionLoad {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.work.Counts()
	load := &clusterv1.FunctionLoad{
		Backlog: behind + int64(counts.Total()), Instances: map[string]int32{}, Concurrency: int32(p.speed.concurrency),
		InstancesWanted: int32(len(p.instances.up)),
	}
	for _, in := range p.instances.up {
		load.Instances[ProfileOf(in.function).Worker]++
		load.CallsInFlight += int32(min(in.openChanges, in.concurrency))
	}
	limit := p.limit(time.Now())
	if limit == dispatch.LimitInstances || limit == dispatch.LimitWorkers {
		load.InstancesWanted = int32(p.demand())
	}
	load.Limit = string(limit)
	return load
}

// limit returns the limit that delays the waiting changes.
func (p *pool) limit(now time.Time) dispatch.Limit {
	limit, set := p.work.Limit(now), &p.instances
	switch {
	case p.work.Counts().Total() == 0:
		return dispatch.LimitNone
	case limit != dispatch.LimitNone && limit != dispatch.LimitOrder:
		return limit
	case p.demand() <= 1:
		return dispatch.LimitNone
	case p.backlog.isSerial:
		return dispatch.LimitState
	case !p.work.CanStart(now) && p.work.isKeyed:
		return dispatch.LimitOrder
	case p.demand() <= set.count():
		return dispatch.LimitNone
	case len(set.up) >= p.scale.Max:
		return dispatch.LimitInstances
	case set.isFleetFull && now.Before(set.notBefore.Add(startAgain)):
		return dispatch.LimitWorkers
	}
	return dispatch.LimitNone
}
