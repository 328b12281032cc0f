package pipe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// AdvanceEvery is how often a task must call Parking.Advance while changes wait.
	AdvanceEvery = 100 * time.Millisecond
	// drainBytesMin is the least memory of a drain, however many there are.
	drainBytesMin = 4 << 10
)

// IsCalling reports whether queued changes are in the steps. A paused task must call Advance until
// none is, and only then rests.
func (p *Parking) IsCalling() bool { return p != nil && p.holdsGate }

func (p *Parking) isAdvanceDue() bool { return p.Busy() && time.Since(p.advancedAt) >= AdvanceEvery/2 }

// Advance starts queued changes, and returns the results of the finished ones. It does not wait for
// slow calls. The task must not call it inside a source's transaction.
//
// If there are messages, they have entered the gate as one batch. The caller must write them in one
// transaction, and then call committed, which may be nil.
func (p *Parking) Advance(ctx context.Context) (msgs []kafka.Message, committed func(), err error) {
	if !p.isAdvanceDue() || !p.holdsGate && !p.Gate.Enter() {
		return nil, nil, nil
	}
	p.holdsGate = true
	defer p.releaseGateIfIdle()
	p.inputFirst.noteTurn(nil)
	p.beginDrains()
	if err := p.feed(ctx); err != nil {
		return nil, nil, err
	}
	p.awaitLastChanges(ctx)
	for _, d := range p.drains {
		if msgs, err = p.collect(ctx, d, msgs); err != nil {
			return nil, nil, err
		}
	}
	p.advancedAt = time.Now()
	if len(p.drains) == 0 {
		p.reader.close()
	}
	if len(msgs) == 0 {
		return nil, nil, p.Steps.failure()
	}
	if slices.ContainsFunc(msgs, func(m kafka.Message) bool { return m.Topic == p.output }) {
		msgs = append(msgs, p.drainMark())
	}
	p.report()
	p.Gate.Join()
	return msgs, p.reader.trimmer(ctx), nil
}

// releaseGateIfIdle lets a paused task rest once no call's result would be lost.
func (p *Parking) releaseGateIfIdle() {
	for _, d := range p.drains {
		if d.started > 0 {
			return
		}
	}
	if p.holdsGate {
		p.holdsGate = false
		p.Gate.Done(1)
	}
}

func (p *Parking) rewind(ctx context.Context, d *drain) error {
	return d.rewind(ctx, p.Steps != nil && p.Steps.main.opts.Destination)
}

// holdGate must be called inside the gate, before queued changes start.
func (p *Parking) holdGate() {
	if !p.holdsGate {
		p.holdsGate = true
		p.Gate.Join()
	}
}

// Close ends the reading of the topic.
func (p *Parking) Close() {
	if p != nil {
		p.reader.close()
	}
}

// beginDrains starts the retries that are due.
func (p *Parking) beginDrains() {
	p.retries.applyRequests(p.log)
	for id, retry := range p.retries.due {
		d := p.drains[id]
		if d != nil && !d.isStopped || time.Now().Before(retry.at) {
			continue
		}
		delete(p.retries.due, id)
		if d != nil {
			d.isStopped, d.maySkip = false, retry.maySkip
		} else if q := p.log.Get(id); q != nil {
			p.beginDrain(q).maySkip = retry.maySkip
		}
	}
}

func (p *Parking) beginDrain(q *parked.Queue) *drain {
	d := &drain{queue: q, sequence: p.sequence, limit: 1}
	if q.Key != "" { // its failure must not stop the rest of its table
		d.sequence = &sequence{}
	} else if q.Slow && q.Cause == "" {
		d.limit = dispatch.WindowMax
	}
	p.drains[q.QueueID] = d
	return d
}

// drainBytes returns the memory that each drain may use (I8).
func (p *Parking) drainBytes() int {
	return max(2*p.Settings.MaxBytes/max(1, len(p.drains)), drainBytesMin)
}

// feed keeps the steps busy with queued changes, which the drains share evenly. While the task is
// paused, it takes back the unstarted changes.
func (p *Parking) feed(ctx context.Context) error {
	if len(p.drains) == 0 {
		return nil
	}
	defer func() { p.fedAt = time.Now() }()
	if p.Gate.Paused() {
		for _, d := range p.drains {
			d.withdrawTail()
		}
		return nil
	}
	p.holdGate()
	if err := p.reader.refill(ctx, p.drains, p.drainBytes()); err != nil {
		return err
	}
	var waiting []*drain
	for _, d := range p.drains {
		if !d.isStopped && d.started < min(len(d.entries), d.limit) {
			waiting = append(waiting, d)
		}
	}
	slices.SortFunc(waiting, func(a, b *drain) int { return len(a.entries) - a.started - (len(b.entries) - b.started) })
	room := p.inputFirst.grant(p.Steps.room(p.sequence, 0, 0), p.Steps)
	for i, d := range waiting {
		n := min(room/(len(waiting)-i), min(len(d.entries), d.limit)-d.started)
		if d.started == 0 {
			n = max(n, 1)
		}
		room = max(0, room-n)
		if err := p.startEntries(ctx, d, n); err != nil {
			return err
		}
	}
	p.reportBacklog()
	return nil
}

// startEntries gives the steps up to n more entries of a drain.
func (p *Parking) startEntries(ctx context.Context, d *drain, n int) error {
	var in []kafka.Fetched
	var called []*waitingEntry
	for end := d.started + n; d.started < end; d.started++ {
		e := &d.entries[d.started]
		if d.queue.Key != "" {
			in, called = append(in, e.message), append(called, e)
			continue
		}
		id, isBehindKey := p.behindKeys(&e.message)
		stopsTable := isBehindKey && id.Key == ""
		if stopsTable && d.started > 0 || p.followsOtherQueue(d, e) {
			break
		}
		if stopsTable {
			end, d.limit = 1, 1
		} else if !isBehindKey && e.outcome == nil {
			in, called = append(in, e.message), append(called, e)
		}
	}
	if len(in) == 0 {
		return nil
	}
	started, err := p.Steps.start(ctx, in, d.sequence, true)
	if err != nil {
		return err
	}
	for i, e := range called {
		e.ticket, e.outcome = ticket{started, i}, nil
	}
	return nil
}

// followsOtherQueue reports whether an entry is a rename, and another queue may have earlier changes
// under one of its names.
func (p *Parking) followsOtherQueue(d *drain, entry *waitingEntry) bool {
	e := eventOf(&entry.message)
	if e == nil || formerName(e) == e.Name {
		return false
	}
	return slices.ContainsFunc(p.log.Queues(), func(q *parked.Queue) bool {
		if q == d.queue || q.Key != "" || !hasName(q, e.Name) && !hasName(q, formerName(e)) {
			return false
		}
		if other := p.drains[q.QueueID]; other != nil && len(other.entries) > 0 {
			return other.entries[0].number < entry.number
		}
		return q.Done < entry.number
	})
}

func hasName(q *parked.Queue, name string) bool {
	return q.Table == name || slices.Contains(q.Renamed, name)
}

// collect appends the results of a drain's finished head to msgs, and then the queue's new status.
func (p *Parking) collect(ctx context.Context, d *drain, msgs []kafka.Message) ([]kafka.Message, error) {
	n := min(d.finished(), max(1, p.Settings.MaxRecords))
	if n == 0 {
		return msgs, nil
	}
	if err := d.takeOutcomes(ctx, n); err != nil {
		return nil, err
	}
	notCalled := &Outcome{Action: Fail, Skipped: true}
	for range n {
		first := d.entries[0]
		made, passed, err := p.settle(ctx, d, &first.message, cmp.Or(first.outcome, notCalled))
		if err != nil {
			return nil, err
		}
		if !passed {
			break
		}
		p.markLate(d.queue, &first.message, made)
		msgs = append(msgs, made...)
		d.pass()
		p.retries.afterSuccess(d.queue.QueueID)
	}
	msgs = append(msgs, p.log.Status(d.queue))
	if d.queue.Waiting > 0 {
		return msgs, nil
	}
	delete(p.drains, d.queue.QueueID)
	// The table's queue may have passed over changes of this key, which must now go before its later ones.
	whole := p.drains[parked.QueueID{Table: d.queue.Table}]
	isUncalled := func(e waitingEntry) bool { return e.ticket.flight == nil && e.outcome == nil }
	if whole != nil && slices.ContainsFunc(whole.entries[:whole.started], isUncalled) {
		return msgs, p.rewind(ctx, whole)
	}
	return msgs, nil
}

// settle decides on the first change of a drain. passed is true if it leaves its queue. Otherwise the
// drain has started again, or has stopped.
func (p *Parking) settle(ctx context.Context, d *drain, m *kafka.Fetched, o *Outcome,
) (msgs []kafka.Message, passed bool, err error) {
	if p.rules.IsRemoved(tableOf(m)) { // its mask may have left the pipeline with it
		return nil, true, nil
	}
	q := d.queue
	keyQueue, isBehindKey := p.behindKeys(m)
	isBehindKey = isBehindKey && q.Key == ""
	if o.Action != Fail && !isBehindKey {
		msgs, err = p.results(ctx, m, o)
		if !errors.Is(err, kafka.ErrTooLarge) {
			return msgs, true, err
		}
		*o = Outcome{Action: Fail, Reason: err.Error()}
		if p.Settings.Protect == "" { // the key is that before the masks
			o.Key = p.codec.KeyLabel(m)
		}
	}
	ownQueue, canPark := p.ownQueue(m, o)
	switch {
	case d.entries[0].rows > 1: // the other rows must pass
		err = p.rewind(ctx, d)
		d.splitFirst()
	case isBehindKey && keyQueue.Key == "":
		err = p.stopDrain(ctx, d, &Outcome{Reason: "its next change must follow a suspended row"})
	case isBehindKey:
		msgs, err = p.divert(ctx, keyQueue, m, arrival{})
		return msgs, true, err
	case o.Skipped:
		err = p.rewind(ctx, d)
	case contracts.IsAboutTable(o.code):
		err = p.stopDrain(ctx, d, o)
	case d.maySkip && (q.Key != "" || q.Cause != ""), !o.Retriable && p.Settings.Dead.TolerateAll:
		p.discard(q, o)
		cause := contract.ToleratedInReload
		if d.maySkip {
			cause = contract.OmittedFromReload
			p.Progress.Discarded(cmp.Or(q.FailedTable, q.Table), q.Row, 1)
		}
		if marks := tableevent.ReloadOmissions(m, p.output, cause); marks != nil {
			return marks, true, nil
		}
		if q != p.shared { // its omission is in its original place
			return nil, true, nil
		}
		return Omissions(&p.Settings, p.output, m, omittedBySkip), true, nil
	case canPark && q.Key == "":
		msgs, err = p.divert(ctx, ownQueue, m, arrival{failure: o})
		return msgs, true, err
	default:
		err = p.stopDrain(ctx, d, o)
	}
	return nil, false, err
}

// results returns the messages for the output topic.
func (p *Parking) results(ctx context.Context, m *kafka.Fetched, o *Outcome) ([]kafka.Message, error) {
	if o.Action == Drop {
		p.Progress.Dropped(1)
	}
	msgs := Made(m, o)
	for i := range msgs {
		x := &msgs[i]
		x.Topic, x.Partition = p.output, 0
		x.Encode()
		if err := p.topics.Fits(ctx, x, p.Settings.Compression); err != nil {
			return nil, err
		}
	}
	return msgs, nil
}

func (p *Parking) stopDrain(ctx context.Context, d *drain, failure *Outcome) error {
	p.noteFailure(d.queue, failure)
	p.retries.afterFailure(d.queue.QueueID, failure.RetryAfter)
	err := p.rewind(ctx, d)
	d.isStopped, d.limit = true, 1
	hasResults := slices.ContainsFunc(d.entries, func(e waitingEntry) bool { return e.outcome != nil })
	if d.queue.Key != "" || !hasResults {
		delete(p.drains, d.queue.QueueID)
	}
	return err
}

// discard records that a failed change is skipped (I5). A later reload is no reason for that, because
// targets of events do not get it.
func (p *Parking) discard(q *parked.Queue, o *Outcome) {
	p.noteFailure(q, o)
	text := "A waiting change was skipped. " + p.describe(q)
	p.Logger.Warn("the task skips a change that has waited for a step", "table", q.Table, "cause", q.Cause)
	p.Progress.Dropped(1)
	p.Progress.Notice(text)
}
