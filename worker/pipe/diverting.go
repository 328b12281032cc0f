package pipe

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// holdMax is how long a slow step may hold its task before its tables queue in Kafka.
	holdMax = 1500 * time.Millisecond
	// briefHold is the wait for a small batch that does not count. shortestHold is the least for a large one.
	briefHold, shortestHold = 300 * time.Millisecond, 20 * time.Millisecond
	// largeBatchRows and largeBatchBytes show that more input waits behind a batch.
	largeBatchRows, largeBatchBytes = 256, 256 << 10
	// holdMemory is the time without a hold after which earlier ones no longer count.
	holdMemory = 3 * time.Second
)

// returnDelay spaces the attempts to return a table to the fast path, because each holds the task.
var returnDelay = backoff.Policy{Min: time.Second, Max: 30 * time.Second}

// holdBudget decides how long a task waits for its step. Many short waits delay the other tables as
// much as a long one, so they add up while the task is behind its input.
type holdBudget struct {
	used   time.Duration
	usedAt time.Time
}

// limit returns how long the task may wait for a batch.
func (b *holdBudget) limit(now time.Time, isLarge bool) time.Duration {
	if now.Sub(b.usedAt) > holdMemory {
		b.used = 0
	}
	if isLarge {
		return max(holdMax-b.used, shortestHold)
	}
	return max(holdMax-b.used, briefHold)
}

// spend counts a wait that has ended now.
func (b *holdBudget) spend(now time.Time, waited time.Duration, isLarge bool) {
	if waited >= briefHold || isLarge && waited >= shortestHold {
		b.used, b.usedAt = b.used+waited, now
	}
}

// idle counts a time in which the task has not waited for the step.
func (b *holdBudget) idle(d time.Duration) { b.used = max(0, min(b.used, 2*holdMax)-d) }

// inputPriority limits the calls of queued changes while the task is behind its input. Thousands of
// concurrent calls would otherwise take the processor from the reading, for which the other tables wait.
type inputPriority struct {
	// calls may still start before the next large batch.
	calls int
	// turnsLeft counts down the task's turns without a large batch. A clock would end the priority just
	// when the calls make the turns long.
	turnsLeft int
}

const (
	// rowsPerCall is the number of rows that a task reads for each call while it is behind.
	rowsPerCall = 4
	// behindTurns is the number of turns without a large batch after which a task has caught up.
	behindTurns = 3
	// cheapSlots is the number of concurrent calls that leaves the reading enough processor time.
	cheapSlots = 256
)

func (p *inputPriority) isBehind() bool { return p.turnsLeft > 0 }

// noteTurn counts a batch, or with nil, a turn without one.
func (p *inputPriority) noteTurn(in []kafka.Fetched) {
	if !isLargeBatch(in) {
		p.turnsLeft = max(0, p.turnsLeft-1)
		return
	}
	rows := 0
	for i := range in {
		rows += countChanges(&in[i])
	}
	if !p.isBehind() {
		p.calls = 0
	}
	p.calls, p.turnsLeft = p.calls+rows/rowsPerCall+1, behindTurns
}

// grant returns how many of the wanted calls may start.
func (p *inputPriority) grant(wanted int, steps *Inline) int {
	if p.isBehind() && steps.main.pool.state().slots() > cheapSlots {
		wanted = min(wanted, p.calls)
		p.calls -= wanted
	}
	return wanted
}

// queuesSlowTables reports whether the step's slow tables move to the topic. It is safe for concurrent use.
func (p *Parking) queuesSlowTables() bool {
	if p == nil || !p.accepts || p.Steps == nil || !p.Steps.main.opts.Program {
		return false
	}
	step := p.Steps.main
	return step.opts.OnSlow == SlowQueue || step.opts.OnSlow == "" && step.pool.state().scale.Auto
}

// call runs the messages that need not wait through the steps. If a table is too slow, its messages
// from the first unfinished one on get a ticket in late instead of an outcome. late is otherwise nil.
func (p *Parking) call(ctx context.Context, in []kafka.Fetched) (out []Outcome, late []ticket, err error) {
	free := in
	var waits []bool
	if p.Busy() {
		free, waits = nil, make([]bool, len(in))
		for i := range in {
			_, waits[i] = p.queueFor(&in[i])
			if !waits[i] {
				free = append(free, in[i])
			}
		}
	}
	started, err := p.Steps.start(ctx, free, p.sequence, false)
	if err == nil {
		err = p.await(ctx, started)
	}
	if err != nil {
		return nil, nil, err
	}
	if waits == nil && started.batch.left.Load() == 0 {
		out, err = started.take(ctx, 0, len(in))
		return out, nil, err
	}
	return takeTimely(ctx, started, len(in), waits)
}

// takeTimely divides a batch of n messages into outcomes and late tickets, as call returns them.
// waits marks the messages that are not part of the flight. It may be nil.
func takeTimely(ctx context.Context, started *flight, n int, waits []bool) (out []Outcome, late []ticket, _ error) {
	var timely []ticket
	var places []int
	slow, t := map[string]bool{}, ticket{started, -1}
	for i := range n {
		if waits != nil && waits[i] {
			continue
		}
		t.index++
		if t.isFinished() && (late == nil || !slow[tableOf(t.message())]) {
			timely, places = append(timely, t), append(places, i)
			continue
		}
		if late == nil {
			late = make([]ticket, n)
		}
		late[i], slow[tableOf(t.message())] = t, true
	}
	got, err := takeAll(ctx, timely)
	if err != nil {
		return nil, nil, err
	}
	out = make([]Outcome, n)
	for k, i := range places {
		out[i] = got[k]
	}
	return out, late, nil
}

// await waits for a flight, or for as long as the step may hold the task.
func (p *Parking) await(ctx context.Context, started *flight) error {
	if started.batch.left.Load() == 0 || !p.queuesSlowTables() {
		return p.Steps.wait(ctx, started)
	}
	// A fast step is part of the task's own work, which a queue would only increase.
	began, isLarge := time.Now(), isLargeBatch(started.in) && p.Steps.IsSlow()
	p.budget.idle(began.Sub(p.awaitedAt))
	limit := p.budget.limit(began, isLarge)
	defer func() {
		p.awaitedAt = time.Now()
		p.budget.spend(p.awaitedAt, p.awaitedAt.Sub(began), isLarge)
	}()
	for {
		slice, cancel := context.WithTimeout(ctx, min(limit, AdvanceEvery))
		err := p.Steps.wait(slice, started)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || p.Steps.failure() != nil {
			return err
		}
		if time.Since(began) >= limit && canQueue(started) {
			return nil
		}
		if err := p.feed(ctx); err != nil {
			return err
		}
	}
}

func isLargeBatch(in []kafka.Fetched) bool {
	rows := 0
	for i := 0; i < len(in) && rows < largeBatchRows; i++ {
		rows += countChanges(&in[i])
	}
	return rows >= largeBatchRows || kafka.Size(in) >= largeBatchBytes
}

// canQueue reports whether each unfinished message belongs to a table.
func canQueue(f *flight) bool {
	for i := range f.in {
		if !(ticket{f, i}).isFinished() && tableOf(&f.in[i]) == "" {
			return false
		}
	}
	return true
}

// awaitLastChanges holds the task briefly for the queues that have almost caught up. Under a steady
// load, they would otherwise never be empty, and their tables would never return to the fast path.
func (p *Parking) awaitLastChanges(ctx context.Context) {
	isDue := time.Now().After(p.returnAt) && time.Since(p.queuedAt) < holdMemory && !p.inputFirst.isBehind()
	if p.Steps == nil || !isDue {
		return
	}
	state := p.Steps.main.pool.state()
	var last []*drain
	for _, d := range p.drains {
		isShort := d.isComplete() && d.started == len(d.entries) && d.started <= max(state.slots(), state.portion()/5)
		if isShort && d.queue.Key == "" && d.queue.Cause == "" {
			last = append(last, d)
		}
	}
	limit := time.After(briefHold)
	for slices.ContainsFunc(last, func(d *drain) bool { return d.finished() < d.started }) {
		select {
		case <-p.sequence.changed:
		case <-ctx.Done():
			return
		case <-limit:
			p.returnAt = time.Now().Add(returnDelay.Delay(p.failedReturns))
			p.failedReturns++
			return
		}
	}
	if len(last) > 0 {
		p.failedReturns = 0
	}
}
