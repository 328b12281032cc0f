package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// Parking keeps a failed step from stopping a stream. The failed change goes to a queue in the topic
// of package parked, and so do the later changes of its table, or with suspend-row, of its key.
// The changes of a slow table queue there too (diverting.go). A drain takes them out in order, beside
// the task's loop (unparking.go).
//
// A nil Parking holds nothing back. Except for Busy and signals, it belongs to one goroutine.
type Parking struct {
	runner.Deps
	topics *runner.Topics
	output string
	log    *parked.Log
	codec  *change.Codec
	rules  *contracts.Rules
	// Steps must be set before the first message. It is nil if the task no longer has any.
	Steps *Inline
	// ownStep is the alias of the main step, if the task is that of a step's own connector.
	ownStep string
	// SourceMS, if set, is the source's time of the next messages. Their own timestamps are at most an hour old.
	SourceMS int64
	// accepts is false if new failures are left to errors.tolerance, and only earlier ones wait.
	accepts, created bool
	busy             atomic.Bool

	sequence *sequence
	retries  *retrySchedule
	drains   map[parked.QueueID]*drain
	reader   parkedReader
	// unwanted has the late tickets of the present Run that no drain has taken.
	unwanted []ticket
	// renamed has the queues with renames, the latest last.
	renamed []*parked.Queue
	// shared is the latest shared queue (sharedqueue.go). isSharedEnded is true if a commit mark is
	// its last entry.
	shared        *parked.Queue
	isSharedEnded bool
	// holdsGate is true while queued changes are in the steps. keepsInput is the result of KeepsInput.
	holdsGate, keepsInput bool
	// The times of the latest Advance, feed, await and divert.
	advancedAt, fedAt, awaitedAt, queuedAt time.Time
	budget                                 holdBudget
	inputFirst                             inputPriority
	// returnAt and failedReturns space the attempts of awaitLastChanges.
	returnAt      time.Time
	failedReturns int
}

// OpenParking restores the changes that wait before an output topic. It returns nil if the task's
// config has no secret for them. The task's producer must already have fenced earlier ones. It sets
// the step's patience in d.
func OpenParking(ctx context.Context, d *runner.Deps, admin *kafka.Admin, topics *runner.Topics, output string,
) (_ *Parking, err error) {
	if d.Settings.ParkSecret == "" || output == "" || d.Task > 0 {
		return nil, nil
	}
	p := &Parking{
		Deps: *d, topics: topics, output: output, log: parked.NewLog(output, d.Settings.ParkSecret),
		// Other tasks would write rows of a waiting table, which then would not be in order.
		accepts:  d.Tasks == 1 && !d.Settings.Dead.TolerateAll && !d.Settings.AtLeastOnce,
		sequence: &sequence{changed: make(chan struct{}, 1)}, retries: newRetrySchedule(),
		drains: map[parked.QueueID]*drain{},
	}
	p.reader = parkedReader{Deps: *d, admin: admin, log: p.log}
	if p.codec, err = change.NewCodec(d.Converters); err != nil {
		return nil, err
	}
	if p.rules, err = contracts.ParsePolicy(d.Settings.Contracts); err != nil {
		return nil, fmt.Errorf("cannot read the contracts in the config: %w", err)
	}
	if err := p.log.Load(ctx, d.Kafka, admin); err != nil {
		return nil, fmt.Errorf("cannot read the changes that wait for a step: %w", err)
	}
	if len(p.log.Tables) > 0 && d.Tasks > 1 {
		return nil, configdef.Errorf("changes wait for a step, which needs a single task: set %s=1 until they have "+
			"passed", configdef.Ref("tasks.max"))
	}
	if p.accepts {
		d.Settings.StepRetry = runner.StepPatience
	}
	p.renamed = slices.DeleteFunc(p.log.Queues(), func(q *parked.Queue) bool { return len(q.Renamed) == 0 })
	slices.SortFunc(p.renamed, func(a, b *parked.Queue) int { return cmp.Compare(a.RenamedAt, b.RenamedAt) })
	for _, q := range p.log.Queues() {
		if len(q.Shared) > 0 {
			p.shared = q
		}
	}
	p.retries.applyRequests(p.log)
	p.report()
	return p, nil
}

// Busy reports whether changes wait. It is safe for concurrent use.
func (p *Parking) Busy() bool { return p != nil && p.busy.Load() }

// Run returns the outcomes of a stream's messages. That of a message which has to wait has entries
// for the topic of parked changes. out has the outcomes of an earlier call of the steps, or is nil.
func (p *Parking) Run(ctx context.Context, in []kafka.Fetched, out []Outcome) (_ []Outcome, err error) {
	var late []ticket
	if out == nil {
		if out, late, err = p.call(ctx, in); err != nil {
			return nil, err
		}
	}
	p.keepsInput = late != nil
	if late == nil && !p.Busy() && !slices.ContainsFunc(out, func(o Outcome) bool { return o.Action == Fail }) {
		return out, nil
	}
	defer p.report()
	if p.queuesSlowTables() && p.Steps.IsSlow() {
		p.inputFirst.noteTurn(in)
	}
	if p.created && time.Since(p.reader.indexedAt) > 2*indexEvery {
		p.reader.index(ctx)
	}
	for i := range in {
		var t ticket
		if late != nil {
			t = late[i]
		}
		if err := p.route(ctx, &in[i], &out[i], t); err != nil {
			return nil, err
		}
	}
	if late != nil {
		abandon(p.unwanted)
		p.unwanted = nil
		p.holdGate()
		for _, d := range p.drains { // feed starts them again, behind the changes of other tables
			d.withdrawTail()
		}
	}
	if late != nil || time.Since(p.fedAt) >= AdvanceEvery {
		err = p.feed(ctx)
	}
	return out, err
}

// KeepsInput reports whether calls still read the messages of the latest Run. The caller must then
// leave their memory to the garbage collector.
func (p *Parking) KeepsInput() bool { return p != nil && p.keepsInput }

// route queues a new message if it must wait, and then replaces its outcome by the entries. late has
// a flight if the steps are still working on it.
func (p *Parking) route(ctx context.Context, m *kafka.Fetched, o *Outcome, late ticket) error {
	id, waits := p.queueFor(m)
	how := arrival{late: late}
	switch {
	case waits:
	case p.sharedQueue() != nil && tableevent.IsFinalCommit(m):
		marks, err := p.CommitMarks(ctx, p.output)
		*o = Outcome{Action: Replace, Records: marks}
		return err
	case late.flight != nil:
		id = parked.QueueID{Table: tableOf(m)}
	case o.Action != Fail || !p.accepts || tableOf(m) == "":
		p.markSync(m, o)
		return nil
	case o.Skipped || len(change.Split(*m)) > 1: // the retry finds the failing row, and lets the others pass
		id = parked.QueueID{Table: tableOf(m)}
	default:
		id, _ = p.ownQueue(m, o)
		how.failure = o
	}
	entries, err := p.divert(ctx, id, m, how)
	if err != nil {
		return err
	}
	marks, err := p.markStray(ctx, p.log.Get(id), m)
	*o = Outcome{Action: Replace, Records: append(entries, marks...)}
	return err
}

func tableOf(m *kafka.Fetched) string {
	label, _ := tableevent.StreamOf(m)
	return label.Table
}

// eventOf returns the table event of a message, or nil.
func eventOf(m *kafka.Fetched) *tableevent.Event {
	if !tableevent.Is(m) || tableevent.IsCommit(m) {
		return nil
	}
	e, _ := tableevent.Decode(m) // the sink reports a damaged event
	return e
}

// formerName returns the name that an event's table has had before it.
func formerName(e *tableevent.Event) string {
	return cmp.Or(e.FormerName(), e.Name)
}

// replacesRows reports whether earlier rows of the table must not follow an event, which may be nil.
func replacesRows(e *tableevent.Event) bool {
	return e != nil && (e.Kind == connectors.TableReloadBegun && e.For == "" || e.Kind == connectors.TableDropped ||
		formerName(e) != e.Name)
}

// queueFor returns the queue in which a new message must wait for earlier ones.
func (p *Parking) queueFor(m *kafka.Fetched) (id parked.QueueID, waits bool) {
	if p.joinsSharedQueue(m) {
		return p.shared.QueueID, true
	}
	names := []string{tableOf(m)}
	if len(p.log.Tables) == 0 || names[0] == "" {
		return id, false
	}
	if e := eventOf(m); e != nil {
		names = append(names, formerName(e))
	}
	for _, name := range names {
		if q := p.tableQueue(name); q != nil {
			return q.QueueID, true
		}
	}
	return p.behindKeys(m)
}

// tableQueue returns the queue for all changes under a name, or nil. A queue that has got the name by
// a rename has later changes than the name's own queue.
func (p *Parking) tableQueue(name string) *parked.Queue {
	for _, q := range slices.Backward(p.renamed) {
		if q.Waiting > 0 && slices.Contains(q.Renamed, name) {
			return q
		}
	}
	return p.log.Get(parked.QueueID{Table: name})
}

// parkedKeys returns the number of a table's keys that have a queue.
func (p *Parking) parkedKeys(table string) int {
	if p.log.Get(parked.QueueID{Table: table}) != nil {
		return len(p.log.Tables[table]) - 1
	}
	return len(p.log.Tables[table])
}

// behindKeys is queueFor without the queues of whole tables. A message that concerns a parked key
// and other rows gets the table's queue.
func (p *Parking) behindKeys(m *kafka.Fetched) (id parked.QueueID, waits bool) {
	if tableevent.Is(m) {
		if e := eventOf(m); replacesRows(e) {
			id.Table = formerName(e)
		}
		return id, p.parkedKeys(id.Table) > 0
	}
	if id.Table = tableOf(m); p.parkedKeys(id.Table) == 0 {
		return id, false
	}
	keys := p.keysOf(m)
	if len(keys) == 1 {
		id.Key = keys[0]
	}
	return id, slices.ContainsFunc(keys, func(key string) bool { return p.log.Tables[id.Table][key] != nil })
}

// keysOf returns the hashes of the keys that a message changes. It returns none without a key.
func (p *Parking) keysOf(m *kafka.Fetched) (keys []string) {
	decoded, _ := p.codec.Decode(new(tableevent.Unwrap(*m)))
	for _, c := range decoded.Changes {
		if len(c.Key) == 0 {
			return nil
		}
		keys = append(keys, parked.HashKey(c.Row.KeyLabel(c.Key)))
	}
	return slices.Compact(keys)
}

// ownQueue returns the queue of a failed message's key, if only that key needs to wait.
func (p *Parking) ownQueue(m *kafka.Fetched, o *Outcome) (id parked.QueueID, ok bool) {
	id.Table = tableOf(m)
	if !slices.Contains(p.Settings.ParkSteps, o.step) && !slices.Contains(p.Settings.ParkSteps, "*") ||
		o.Retriable || o.code != "" || p.parkedKeys(id.Table) >= parked.RowsMax {
		return id, false
	}
	if keys := p.keysOf(m); len(keys) == 1 && !isWhole(&p.Settings, id.Table) {
		id.Key = keys[0]
	}
	return id, id.Key != ""
}

// arrival says why a message joins a queue. With the zero value, it only follows earlier ones.
type arrival struct {
	// failure is set if it has just failed.
	failure *Outcome
	// late has a flight if the steps are still working on it.
	late ticket
}

// divert returns the entries that add a message to a queue.
func (p *Parking) divert(ctx context.Context, id parked.QueueID, m *kafka.Fetched, how arrival,
) (entries []kafka.Message, err error) {
	if !p.created {
		if err := p.topics.EnsureLog(ctx, p.log.Topic); err != nil {
			return nil, fmt.Errorf("cannot create the topic for changes that wait for a step: %w", err)
		}
		p.created = true
	}
	p.queuedAt = time.Now()
	isNew, timeMS, whole := p.log.Get(id) == nil, TimeOf(m), detach(*m)
	timeMS = min(timeMS, cmp.Or(p.SourceMS, timeMS))
	if whole.Offset < 0 { // a source's change has no offset that would tell its era
		whole.Masked = p.Settings.Masks.LastEdit(whole.Topic)
	}
	rows := change.Split(whole)
	for _, row := range rows {
		entries = append(entries, p.log.Append(id, row, timeMS))
	}
	q, e := p.log.Get(id), eventOf(m)
	if isNew {
		q.SinceMS, q.OldestMS, q.Slow = p.queuedAt.UnixMilli(), timeMS, how.late.flight != nil
		if how.failure == nil {
			p.beginDrain(q)
		} else {
			p.noteFailure(q, how.failure)
			p.retries.afterFailure(id, how.failure.RetryAfter)
		}
	}
	entry := waitingEntry{message: whole, number: p.log.Last(), rows: int64(len(rows)), timeMS: timeMS, ticket: how.late}
	if !p.drains[id].offer(entry, rows, p.drainBytes()) && how.late.flight != nil {
		p.unwanted = append(p.unwanted, how.late)
	}
	hasNewTable := p.noteShared(q, m, isNew)
	if replacesRows(e) {
		p.noteRename(q, e)
		p.retries.atOnce(id, false)
	} else if !isNew && !hasNewTable {
		return entries, nil
	}
	return append(entries, p.log.Status(q)), nil
}

// TimeOf returns the time of a change in Unix milliseconds, for its lag.
func TimeOf(m *kafka.Fetched) int64 {
	now := time.Now().UnixMilli()
	if m.TimestampMS > 0 {
		return min(m.TimestampMS, now)
	}
	return now
}

// noteRename sends the later changes under both names of a renamed table to its queue.
func (p *Parking) noteRename(q *parked.Queue, e *tableevent.Event) {
	if formerName(e) == e.Name {
		return
	}
	for _, name := range []string{e.Name, formerName(e)} {
		if !slices.Contains(q.Renamed, name) {
			q.Renamed = append(q.Renamed, name)
		}
	}
	q.RenamedAt = p.log.Last()
	p.renamed = slices.DeleteFunc(p.renamed, func(other *parked.Queue) bool { return other == q || other.Waiting == 0 })
	p.renamed = append(p.renamed, q)
}

func (p *Parking) noteFailure(q *parked.Queue, o *Outcome) {
	cause := o.Reason
	if hide := p.Settings.Dead.Hide; hide != nil {
		cause = hide(errors.New(cause)).Error()
	}
	q.FailedTable = ""
	if q == p.shared || o.table != q.Table {
		q.FailedTable = o.table
	}
	q.Code, q.Busy = o.code, o.Busy
	q.Step, q.Row, q.Cause = o.step, o.Key, parked.CutCause(cause)
}

// markSync tells the sinks that a sync event has overtaken waiting changes.
func (p *Parking) markSync(m *kafka.Fetched, o *Outcome) {
	e := eventOf(m)
	if e == nil || e.Kind != connectors.StreamSynced || len(p.log.Tables) == 0 {
		return
	}
	e.Cause = "changes wait for a step"
	headers, _ := e.Encode() // it was decoded from JSON
	headers = append(headers, tableevent.Without(m.Headers, tableevent.Header)...)
	*o = Outcome{Action: Replace, Records: []kafka.Message{{Headers: headers}}}
}
