package pipe

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// parkedKeysMax bounds the parked keys of a table (I8). At the next failure, the table waits.
	parkedKeysMax = 10_000
	// causeBytesMax bounds a stored cause. Errors may quote large values.
	causeBytesMax = 1000
)

// ApplyFunc runs messages through a task's steps.
type ApplyFunc func(context.Context, []kafka.Fetched) ([]Outcome, error)

// Parking keeps a failed step from stopping a stream. The failed change goes to a queue in the topic
// of package parked, and so do the later changes of its table, or with on_error: park, of its key.
// A retry takes them out in order (unparking.go).
//
// A nil Parking holds nothing back. Except for Busy and signals, it belongs to one goroutine.
type Parking struct {
	runner.Deps
	admin  *kafka.Admin
	topics *runner.Topics
	output string
	log    *parked.Log
	codec  *change.Codec
	// Apply must be set before the first message.
	Apply ApplyFunc
	// accepts is false if new failures are left to errors.tolerance, and only earlier ones wait.
	accepts, created bool
	busy             atomic.Bool
	retrier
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
		Deps: *d, admin: admin, topics: topics, output: output, log: parked.NewLog(output, d.Settings.ParkSecret),
		// Other tasks would write rows of a waiting table, which then would not be in order.
		accepts: d.Tasks == 1 && !d.Settings.Dead.TolerateAll && !d.Settings.AtLeastOnce,
	}
	if p.codec, err = change.NewCodec(d.Converters); err != nil {
		return nil, err
	}
	if err := p.log.Load(ctx, d.Kafka, admin); err != nil {
		return nil, fmt.Errorf("cannot read the changes that wait for a step: %w", err)
	}
	if len(p.log.Tables) > 0 && d.Tasks > 1 {
		return nil, errors.New("changes wait for a step, which needs a single task: set tasks.max=1 until they have passed")
	}
	if p.accepts {
		d.Settings.StepRetry = runner.StepPatience
	}
	p.requests = append(p.requests, request{}) // a new task may have a corrected step
	p.report()
	return p, nil
}

// Busy reports whether changes wait. It is safe for concurrent use.
func (p *Parking) Busy() bool { return p != nil && p.busy.Load() }

// Run returns the outcomes of a stream's messages. That of a message which has to wait has entries
// for the topic of parked changes. out has the outcomes of an earlier call of the steps, or is nil.
func (p *Parking) Run(ctx context.Context, in []kafka.Fetched, out []Outcome) (_ []Outcome, err error) {
	if out == nil {
		if out, err = p.callExcept(ctx, in, p.mustWait); err != nil {
			return nil, err
		}
	}
	if !p.Busy() && !slices.ContainsFunc(out, func(o Outcome) bool { return o.Action == Fail }) {
		return out, nil
	}
	defer p.report()
	kafka.EncodeAll(in)
	for i := range in {
		m, o := &in[i], &out[i]
		id, waits := p.queueFor(m)
		switch {
		case waits:
			o.Records, err = p.divert(ctx, id, m, nil)
		case o.Skipped && p.accepts && tableOf(m) != "":
			o.Records, err = p.divert(ctx, parked.QueueID{Table: tableOf(m)}, m, nil)
		case o.Action == Fail && p.accepts && tableOf(m) != "":
			o.Records, err = p.park(ctx, m, o)
		default:
			p.markSync(m, o)
			continue
		}
		if *o = (Outcome{Action: Replace, Records: o.Records}); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// callExcept calls the steps with the messages that need not wait. The others get no action.
func (p *Parking) callExcept(ctx context.Context, in []kafka.Fetched, waits func(*kafka.Fetched) bool,
) ([]Outcome, error) {
	if !p.Busy() {
		return p.Apply(ctx, in)
	}
	var free []kafka.Fetched
	var places []int
	for i := range in {
		if !waits(&in[i]) {
			free, places = append(free, in[i]), append(places, i)
		}
	}
	got, err := p.Apply(ctx, free)
	if err != nil {
		return nil, err
	}
	out := make([]Outcome, len(in))
	for n, i := range places {
		out[i] = got[n]
	}
	return out, nil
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
	if e.Rename == nil {
		return e.Name
	}
	return e.Rename.Former.Schema + "." + e.Rename.Former.Name
}

// replacesRows reports whether earlier rows of the table must not follow an event, which may be nil.
func replacesRows(e *tableevent.Event) bool {
	return e != nil && (e.Kind == connectors.TableReloadBegun && e.For == "" || e.Kind == connectors.TableDropped ||
		formerName(e) != e.Name)
}

func (p *Parking) mustWait(m *kafka.Fetched) bool {
	_, waits := p.queueFor(m)
	return waits
}

// queueFor returns the queue in which a new message must wait for earlier ones.
func (p *Parking) queueFor(m *kafka.Fetched) (id parked.QueueID, waits bool) {
	names := []string{tableOf(m)}
	if len(p.log.Tables) == 0 || names[0] == "" {
		return id, false
	}
	if e := eventOf(m); e != nil {
		names = append(names, formerName(e))
	}
	for _, name := range names {
		for table, queues := range p.log.Tables {
			if whole := queues[""]; whole != nil && (table == name || slices.Contains(whole.Renamed, name)) {
				return whole.QueueID, true
			}
		}
	}
	return p.behindKeys(m)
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
		keys = append(keys, fmt.Sprintf("%.12x", sha256.Sum256([]byte(c.Row.KeyLabel(c.Key)))))
	}
	return slices.Compact(keys)
}

// ownQueue returns the queue of a failed message's key, if only that key needs to wait.
func (p *Parking) ownQueue(m *kafka.Fetched, o *Outcome) (id parked.QueueID, ok bool) {
	id.Table = tableOf(m)
	if !slices.Contains(p.Settings.ParkSteps, o.step) && !slices.Contains(p.Settings.ParkSteps, "*") ||
		o.Retriable || p.parkedKeys(id.Table) >= parkedKeysMax {
		return id, false
	}
	if keys := p.keysOf(m); len(keys) == 1 {
		id.Key = keys[0]
	}
	return id, id.Key != ""
}

// park begins a queue with a failed message.
func (p *Parking) park(ctx context.Context, m *kafka.Fetched, o *Outcome) ([]kafka.Message, error) {
	id, _ := p.ownQueue(m, o)
	if len(change.Split(*m)) > 1 { // the retry finds the row, and lets the others pass
		return p.divert(ctx, parked.QueueID{Table: id.Table}, m, nil)
	}
	return p.divert(ctx, id, m, o)
}

// divert returns the entries that add a message to a queue. failure is nil unless it has just failed.
func (p *Parking) divert(ctx context.Context, id parked.QueueID, m *kafka.Fetched, failure *Outcome,
) (entries []kafka.Message, err error) {
	if !p.created {
		if err := p.topics.EnsureLog(ctx, p.log.Topic); err != nil {
			return nil, fmt.Errorf("cannot create the topic for changes that wait for a step: %w", err)
		}
		p.created = true
	}
	isNew := p.log.Get(id) == nil
	for _, row := range change.Split(*m) {
		entries = append(entries, p.log.Append(id, row))
	}
	q, e := p.log.Get(id), eventOf(m)
	switch {
	case replacesRows(e):
		if e.Name != q.Table && !slices.Contains(q.Renamed, e.Name) {
			q.Renamed = append(q.Renamed, e.Name)
		}
	case !isNew:
		return entries, nil
	}
	if isNew {
		q.SinceMS = time.Now().UnixMilli()
	}
	if failure != nil {
		p.noteFailure(q, failure)
	}
	p.schedule(failure == nil)
	return append(entries, p.log.Status(q)), nil
}

func (p *Parking) noteFailure(q *parked.Queue, o *Outcome) {
	cause := o.Reason
	if hide := p.Settings.Dead.Hide; hide != nil {
		cause = hide(errors.New(cause)).Error()
	}
	q.Step, q.Row, q.Cause = o.step, o.Key, strings.ToValidUTF8(cause[:min(len(cause), causeBytesMax)], "")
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

// report shows one finding for each waiting table, and one for its parked keys.
func (p *Parking) report() {
	p.busy.Store(len(p.log.Tables) > 0)
	var found []connectors.Finding
	listed, catchingUp := map[string]bool{}, map[string]bool{}
	for _, q := range p.log.Queues() {
		f := connectors.Finding{
			Code: connectors.CodeStepFails, Table: q.Table, Message: describeFailure(q.Step, q.Table, q.Row, q.Cause),
		}
		switch {
		case q.Cause == "" && catchingUp[q.Table]:
			continue
		case q.Cause == "":
			catchingUp[q.Table] = true
			f.Message = fmt.Sprintf("Changes of table %s have waited for a step, and are catching up", q.Table)
		case q.Key == "":
			f.Fix = FixForWaitingTable(p.Pipeline, q.Table)
		case listed[q.Table]:
			continue
		default:
			listed[q.Table], f.Code = true, connectors.CodeRowsParked
			f.Message = fmt.Sprintf("%s (parked rows of the table: %d)", f.Message, p.parkedKeys(q.Table))
			f.Fix = fixForParkedRows(p.Pipeline, q.Table, q.Row)
		}
		found = append(found, f)
	}
	p.SetFindings("parked changes", found...)
}
