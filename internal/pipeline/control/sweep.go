package control

import (
	"slices"
	"time"
)

// A sweep is the routine comparison of all tables. This file decides when it runs, and how fast.

const (
	// Large tables rest for restFactor times the duration of a sweep, up to restMax.
	restFactor, restMax = 3, 7 * 24 * time.Hour
	// slowdown divides the rate for a stream whose lag has outlasted the patience.
	slowdown = 4
	// siblingPatience is how long a copy waits for a lagging copy of the same table, to share its read.
	siblingPatience = 15 * time.Second
	// A job asks again after yieldPause while it yields, and after at most waitMax otherwise.
	yieldPause, waitMax = time.Second, 5 * time.Second
)

// Reading is a job's request to read rows of a copy and of its source table.
type Reading struct {
	Copy ID
	// Rows is 0 if the job only repeats its request. Sharers counts the copies that one read serves.
	Rows, Sharers int
	// Identities has the identities of the running servers, by source or target. It may be nil.
	Identities map[string]string
	// Current has all copies that the job works on now. A Reading without a Copy only announces these.
	Current []ID
}

// Grant answers a Reading.
type Grant struct {
	// Wait is the time after which the job asks again. 0 allows the read.
	Wait time.Duration
	// OthersContinue means that the copy yields while other streams do not. They must not wait for it.
	OthersContinue bool
	// Withdrawn means that the job no longer has an order for the copy.
	Withdrawn bool
}

// Grant decides whether a job of the lanes SmallTables and LargeTables may read now. name is the
// pipeline's name in the budget.
func (p *Pipeline) Grant(b *Budget, name string, r Reading, now time.Time) Grant {
	c, who := p.copies[r.Copy], reader{name, r.Copy}
	for part, identity := range r.Identities {
		if server, ok := p.view.Servers[part]; ok && identity != "" {
			b.identities[server] = identity
		}
	}
	var wait time.Duration
	request := func(id queueID, rate, sharers int) {
		wait = max(wait, b.request(id, max(1, rate), who, r.Rows, sharers, now))
	}
	isRecovery := c.Cause != "" && !c.AwaitsUser() || p.IsDoubted(r.Copy)
	if p.view.Servers == nil || isRecovery { // other pipelines must not delay a repair
		request(queueID{pipeline: name}, p.view.RowsPerSecond, r.Sharers)
	} else {
		source, target := p.view.Servers[r.Copy.Source], p.view.Servers[r.Copy.Target]
		request(b.queueOf(target), b.sweepRateOf(target, now), 1)
		if b.queueOf(source) != b.queueOf(target) {
			request(b.queueOf(source), b.sweepRateOf(source, now), r.Sharers)
		}
	}
	switch {
	case !p.canWait(r.Copy, c):
	case p.Yields(r.Copy):
		return Grant{Wait: yieldPause, OthersContinue: !p.allYield()}
	case p.Lags(r.Copy):
		request(queueID{pipeline: name, isSlowed: true}, p.view.RowsPerSecond/slowdown, r.Sharers)
	}
	return Grant{Wait: min(wait, waitMax)}
}

// canWait reports whether nothing suggests that a copy is wrong.
func (p *Pipeline) canWait(id ID, c Copy) bool {
	return c.Cause == "" && !c.Excused && !p.IsDoubted(id)
}

// IsDoubted reports whether a doubt waits for a copy's next comparison.
func (p *Pipeline) IsDoubted(id ID) bool { return !p.copies[id].Doubted.IsZero() }

// isDeferred reports whether a copy's routine comparison must not begin yet.
func (p *Pipeline) isDeferred(id ID, c Copy) bool {
	if c.Order.Action != Compare || !p.canWait(id, c) {
		return false
	}
	isRecent := p.lagOf(id).updated.Sub(c.Order.Issued) < siblingPatience
	return p.Yields(id) || isRecent && slices.ContainsFunc(p.siblings(id), p.Yields)
}

// siblings returns the other comparable copies of a copy's table.
func (p *Pipeline) siblings(id ID) (ids []ID) {
	for _, s := range p.view.Streams {
		other := ID{Source: id.Source, Target: s.Target, Table: id.Table}
		if _, listed := s.Tables[id.Table]; listed && s.Source == id.Source && other != id && p.isSwept(other) {
			ids = append(ids, other)
		}
	}
	return ids
}

func (p *Pipeline) isSwept(id ID) bool {
	policy, _, exists := p.view.Describe(id)
	return exists && policy.Compares && policy.Kind == TableCopy && !policy.CutOver
}

// pauseOf returns the pause between two routine comparisons of a copy. A copy joins the comparison of
// a sibling after half of its pause. At any offset, one of two copies has waited that long.
func (p *Pipeline) pauseOf(id ID, policy Policy, f *Facts) time.Duration {
	pause, c := policy.Every, p.copies[id]
	if policy.Compares && c.mayRest(f.Version) && p.LargePause() > p.view.Every && p.isLarge(id, c) {
		pause = p.LargePause()
	}
	hasBegun := func(other ID) bool {
		o := p.copies[other]
		isRoutine := o.Order.Action == Compare && o.Cause == "" && !o.Skipped
		return isRoutine && o.Order.Issued.Equal(p.lagOf(id).updated)
	}
	if f.RoundBegins && slices.ContainsFunc(p.siblings(id), hasBegun) {
		return pause * 2 / 3 // the round takes off another quarter
	}
	return pause
}

// mayRest reports whether the latest comparison justifies a long pause. version is that of the
// present functions.
func (c Copy) mayRest(version string) bool {
	hasUnsweptFunction := version != c.Version && version != c.SweptVersion
	return !c.SkipsRest && !c.IsWrong() && !hasUnsweptFunction
}

// LargePause returns the pause between two routine comparisons of a large table.
func (p *Pipeline) LargePause() time.Duration {
	if !p.view.AdaptsPause {
		return p.view.Every
	}
	return max(p.view.Every, min(restFactor*p.SweepTime(), restMax))
}

// SweepTime estimates the duration of a sweep, with the pipeline's share of its servers.
func (p *Pipeline) SweepTime() time.Duration { return max(p.timeAlone, p.timeShared) }

// Declare tells the budget the size of the pipeline's sweep, and updates SweepTime.
func (p *Pipeline) Declare(b *Budget, name string) {
	p.timeShared = b.Declare(name, p.demand, p.advanced)
}

// measureSweep counts the rows of a sweep. A row and its copy on the same server count once.
func (p *Pipeline) measureSweep() {
	var all int64
	p.demand = map[Server]int64{}
	isRead := map[ID]bool{}
	for _, s := range p.view.Streams {
		var copied, read int64
		for table := range s.Tables {
			id, origin := ID{s.Source, s.Target, table}, ID{Source: s.Source, Table: table}
			if !s.Running || !p.isSwept(id) {
				continue
			}
			copied += p.rows(id)
			if !isRead[origin] {
				isRead[origin], read = true, read+p.rows(id)
			}
		}
		all += read
		if source, target := p.view.Servers[s.Source], p.view.Servers[s.Target]; p.view.Servers != nil {
			p.demand[target] += copied
			if source != target {
				p.demand[source] += read
			}
		}
	}
	p.timeAlone = timeFor(float64(all), p.view.RowsPerSecond)
}
