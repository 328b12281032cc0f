package control

import (
	"maps"
	"slices"
	"time"
)

// A round of checks costs a server some logins, a read of its catalog, and a lookup of each key. So
// the budget limits both the number of rounds and their keys. It does not pace single reads, because
// a round that waits behind fifty others would find a wrong change too late.

const (
	// checkShare is the part of a server's rate that checks may take from the sweeps.
	checkShare = 0.75
	// A pipeline has one round in each period. The period is periodPerPipeline for each busy pipeline
	// of the server, from checkDelay up to periodMax.
	periodPerPipeline, periodMax = 700 * time.Millisecond, 35 * time.Second
	// busyTime is how long a pipeline counts as busy after its last request.
	busyTime = time.Minute
	// roundSeconds sizes the rounds of a pipeline that has a rate of its own.
	roundSeconds = 12
	// unlimited exceeds the keys of any round.
	unlimited = 1 << 30
)

// checkLoad has the checks of all busy pipelines on one server.
type checkLoad struct {
	claims map[string]*checkClaim
	// nextStart is the earliest start that no round has reserved.
	nextStart time.Time
}

// checkClaim is one pipeline's part of a checkLoad.
type checkClaim struct {
	// rows is the demand of the latest request. It is unlimited for a backlog, whose size is unknown.
	rows  float64
	asked time.Time
	// rate is the cost of the latest round in rows a second, spread over the time up to until.
	rate  float64
	until time.Time
}

// checkTurn has the time before which a pipeline starts no round.
type checkTurn struct {
	at time.Time
	// isReserved means that at is a reserved start, and not the end of the previous period.
	isReserved bool
}

func (l *checkLoad) claim(pipeline string, rows float64, now time.Time) {
	if l.claims[pipeline] == nil {
		l.claims[pipeline] = &checkClaim{}
	}
	l.claims[pipeline].rows, l.claims[pipeline].asked = rows, now
}

func (l *checkLoad) period() time.Duration {
	return min(max(time.Duration(len(l.claims))*periodPerPipeline, checkDelay), periodMax)
}

// reserveStart spreads the rounds that are due together over about half a period. It forgets the
// pipelines that are no longer busy.
func (l *checkLoad) reserveStart(now time.Time) time.Time {
	maps.DeleteFunc(l.claims, func(_ string, c *checkClaim) bool { return now.Sub(c.asked) > busyTime })
	start := later(now, l.nextStart)
	l.nextStart = start.Add(min(periodPerPipeline, periodMax/time.Duration(len(l.claims))) / 2)
	return start
}

// shareOf returns the rows that a pipeline may read in a period. Pipelines that need less than an
// equal share leave the rest to the others.
func (l *checkLoad) shareOf(pipeline string, rate int, period time.Duration) float64 {
	var others []float64
	for name, c := range l.claims {
		if name != pipeline {
			others = append(others, c.rows)
		}
	}
	slices.Sort(others)
	rows := checkShare * float64(rate) * period.Seconds()
	for i, demand := range others {
		rows -= min(demand, rows/float64(len(others)-i+1))
	}
	return rows
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// checksOn returns the load of a server.
func (b *Budget) checksOn(s Server) *checkLoad {
	id := b.queueOf(s)
	if b.checks[id] == nil {
		b.checks[id] = &checkLoad{claims: map[string]*checkClaim{}}
	}
	return b.checks[id]
}

// sweepRateOf returns the part of a server's rate that the checks leave.
func (b *Budget) sweepRateOf(s Server, now time.Time) int {
	rate, used := float64(b.rateOf(s)), 0.0
	for _, c := range b.checksOn(s).claims {
		if now.Before(c.until) {
			used += c.rate
		}
	}
	return int(rate - min(used, checkShare*rate))
}

// admitRound returns the number of keys that a round may check now, or 0 if it must wait. reads has
// the rows that one key costs each server.
func (b *Budget) admitRound(pipeline string, keys float64, reads map[Server]float64, now time.Time) int {
	turn, period := b.turns[pipeline], checkDelay
	needsStart := !turn.isReserved && !now.Before(turn.at)
	for server, rows := range reads {
		load := b.checksOn(server)
		load.claim(pipeline, keys*rows, now)
		if needsStart {
			turn = checkTurn{at: later(turn.at, load.reserveStart(now)), isReserved: true}
		}
		period = max(period, load.period())
	}
	if now.Before(turn.at) {
		b.turns[pipeline] = turn
		return 0
	}
	allowed, end := float64(unlimited), now.Add(period)
	for server, rows := range reads {
		allowed = min(allowed, b.checksOn(server).shareOf(pipeline, b.rateOf(server), period)/rows)
	}
	for server, rows := range reads {
		c := b.checksOn(server).claims[pipeline]
		c.rate, c.until = min(keys, allowed)*rows/period.Seconds(), end
	}
	b.turns[pipeline] = checkTurn{at: end}
	return max(1, int(allowed))
}

// Admit reports whether a batch may start now, and the caller must then start it. Admit completes a
// batch of checks, and charges it to the budget. name is the pipeline's name there.
func (p *Pipeline) Admit(b *Budget, name string, batch *Batch, now time.Time) bool {
	if batch.Lane.Class != ChangedKeys {
		return true
	}
	if p.view.Servers == nil {
		batch.KeysMax = roundSeconds * batch.RowsPerSecond
		return true
	}
	keys, reads := p.measureChecks(b, batch.Tasks)
	batch.KeysMax = b.admitRound(name, keys, reads, now)
	for i, t := range batch.Tasks { // include the changes that arrived while the round waited
		batch.Tasks[i].Recent.Ordered = max(t.Recent.Ordered, p.streamOf(t.ID).Tables[t.ID.Table].Changes)
	}
	return batch.KeysMax > 0
}

// measureChecks returns the keys of the busiest stream, and the rows that one key costs each server.
// A row and its copy on the same server count once.
func (p *Pipeline) measureChecks(b *Budget, tasks []Task) (keys float64, reads map[Server]float64) {
	changes := map[ID]float64{}
	for _, t := range tasks {
		stream := ID{Source: t.ID.Source, Target: t.ID.Target}
		changes[stream] += float64(t.Recent.Changes())
		if t.Recent.HasBacklog {
			changes[stream] = unlimited
		}
		keys = max(keys, changes[stream])
	}
	reads = map[Server]float64{}
	isCounted := map[string]bool{}
	for stream := range changes {
		source, target := p.view.Servers[stream.Source], p.view.Servers[stream.Target]
		reads[target]++
		isCounted[stream.Source] = isCounted[stream.Source] || b.queueOf(source) == b.queueOf(target)
	}
	for source, counted := range isCounted {
		if !counted {
			reads[p.view.Servers[source]]++
		}
	}
	return keys, reads
}
