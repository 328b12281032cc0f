package transform

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

const functionDeletes = "set the function's option deletes"

// TakesSamples reports whether the function can tell the sample rows of table events from real rows.
func (f *Function) TakesSamples() bool { return f.sessions.latest().changes != nil }

// TakesDrafts reports whether the function gets rows, and not the bytes of messages.
func (f *Function) TakesDrafts() bool { return f.sessions.latest().changes != nil }

// changeCaller converts the calls of a function that handles changes. Concurrent calls share its
// codec, whose memory is recycled only while no call is open.
type changeCaller struct {
	mu     sync.Mutex // guards the fields, and keeps requests in the order of the packer's shapes
	runner changeRunner
	// packer is nil unless the function reads packed changes.
	packer *packer
	// open counts the calls. A broken one stays open, because the stream may still read its memory.
	open int
	// spare has a *changeCall for the calls that begin while another is open.
	spare sync.Pool
}

func newChangeCaller(ctx context.Context, o *Options, options *transformv1.ChangeOptions) (*changeCaller, error) {
	if access, inTask := keyed.From(ctx); options.State && inTask && !access.Enabled {
		return nil, configdef.WithAdvice(fmt.Errorf("%w: it keeps state", errRefused), configdef.Advice{
			Connector: ", so it needs a transform connector with " + spec.State + "=true",
			Pipeline:  ", so it needs " + spec.State + "=true",
		})
	}
	codec, err := change.NewCodec(o.Converters)
	if err != nil {
		return nil, err
	}
	o.columns.share(codec)
	k := &changeCaller{runner: changeRunner{
		codec: codec, options: options, output: o.Output, enableDeletes: functionDeletes,
		places: o.columns.sharedPlaces(), isDeterministic: options.Deterministic && !options.State,
	}}
	k.runner.destination = o.Destination || options.Transactions
	if !k.runner.destination {
		k.runner.oldRows, k.runner.oldReaders = oldRowsOfFunction(o.OldRows, options), newOldRowPolicy(o.OldRows)
	}
	if !k.runner.destination {
		k.runner.effects = o.effectLog(!options.Deterministic || options.State)
	}
	if options.Packed {
		k.packer = &packer{}
	}
	return k, nil
}

// newCall needs mu.
func (k *changeCaller) newCall() *changeCall {
	k.open++
	if k.open == 1 {
		return &k.runner.call
	}
	if c, ok := k.spare.Get().(*changeCall); ok {
		return c
	}
	return &changeCall{}
}

// endCall needs mu.
func (k *changeCaller) endCall(c *changeCall) {
	c.end()
	if c != &k.runner.call {
		k.spare.Put(c)
	}
	k.open--
	if k.open == 0 {
		k.runner.codec.Recycle()
	}
}

// stateView returns the state of the next call, or nil if the function keeps none. Outside a task, the function gets a
// store of its own, which starts empty.
func (f *Function) stateView(ctx context.Context, s *session) (view *keyed.View, err error) {
	access, inTask := keyed.From(ctx)
	switch {
	case s.changes == nil || !s.changes.runner.options.State:
		return nil, nil
	case inTask && access.View == nil:
		return nil, errors.New("a function with state cannot run as a canary or shadow")
	case inTask:
		return access.View, nil
	case f.scratch == nil:
		if f.scratch, err = keyed.Open(""); err != nil {
			return nil, err
		}
	}
	return f.scratch.View(), f.scratch.Err()
}

// keepState lets later calls see the state that a call has written.
func (f *Function) keepState(view *keyed.View, out []pipe.Outcome) {
	for i := range out {
		if f.scratch != nil {
			f.scratch.Put(out[i].State...)
		} else if view != nil {
			view.Put(out[i].State...)
		}
	}
}

func (s *session) callChanges(ctx context.Context, records []kafka.Fetched, state *keyed.View) (reply, error) {
	got := reply{outcomes: make([]pipe.Outcome, len(records))}
	c, response := s.postChanges(records, got.outcomes, state)
	answer, err := s.awaitBatch(ctx, response, len(c.batch.Changes))
	if err == nil {
		err = s.readChanges(c, records, answer.GetChanges(), &got)
	}
	if err != nil {
		return reply{}, fmt.Errorf("cannot read the response of function %s: %w", s.name, err)
	}
	for i := 0; s.opts.OnReport != nil && i < len(got.reports); i++ {
		s.opts.OnReport(got.reports[i].Value)
	}
	if err := s.opts.reports.write(ctx, s.name, got.reports); err != nil {
		got.failReported(err)
	}
	return got, nil
}

// failReported makes all finished changes of a call run again, because their reports are not stored.
func (got *reply) failReported(err error) {
	for i := range got.outcomes {
		if o := &got.outcomes[i]; o.Action != pipe.Fail {
			fail(o, nil, err)
		}
	}
}

func (s *session) postChanges(records []kafka.Fetched, out []pipe.Outcome, state *keyed.View,
) (*changeCall, <-chan *transformv1.ApplyResponse) {
	k := s.changes
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.newCall()
	c.begin(&k.runner, records, out, state)
	b := &c.batch
	b.Id = s.lastID.Add(1)
	if k.packer != nil {
		b = &transformv1.ChangeBatch{Id: b.Id, States: b.States, Transactions: b.Transactions, Packed: k.packer.pack(c)}
	}
	return c, s.stream.post(b.Id, &transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Changes{Changes: b}})
}

func (s *session) readChanges(c *changeCall, records []kafka.Fetched, r *transformv1.ChangeBatchResult, got *reply,
) error {
	k := s.changes
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.endCall(c)
	if s.takesTransactions() {
		if err := spreadResults(&c.batch, r); err != nil {
			return err
		}
	} else if k.packer != nil {
		if err := c.unpack(r); err != nil {
			return err
		}
	}
	if err := checkChangeResults(&c.batch, r); err != nil {
		return err
	}
	got.reports = reportsOf(reporter{target: s.opts.target, function: s.name}, c.batch.Changes, r.Results)
	got.handlerTime, got.stuck = time.Duration(r.HandlerTimeNs), r.Stuck
	for i, result := range r.Results {
		if result.Late {
			result.Reason = s.lateReason()
		}
		if result.Action != transformv1.Action_ACTION_UNSPECIFIED {
			got.handled++
		}
		if c.batch.Changes[i].Sample { // a handler skips its real work for a sample
			got.handlerTime = 0
		}
	}
	c.finish(records, got.outcomes, r.Results)
	if got.handled < len(r.Results) {
		got.unstarted = c.findUnstarted(got.outcomes, r.Results)
	}
	if s.takesTransactions() {
		got.handled = len(c.batch.Transactions) - len(got.unstarted)
	}
	return nil
}

// findUnstarted returns the skipped messages that need not wait for a retry of one of their keys.
// It discards their state, because they are called again as a whole.
func (c *changeCall) findUnstarted(out []pipe.Outcome, results []*transformv1.ChangeResult) (messages []int) {
	sent := make([][]int, len(out))
	for _, p := range c.pending {
		if p.sent >= 0 {
			sent[p.message] = append(sent[p.message], p.sent)
		}
	}
	blocked := map[uint32]bool{}
	waits := func(i int) bool { return results[i].Retriable || blocked[c.batch.Changes[i].Group] }
	for message, changes := range sent {
		if slices.ContainsFunc(changes, waits) {
			for _, i := range changes {
				blocked[c.batch.Changes[i].Group] = true
			}
		} else if out[message].Skipped {
			out[message].State = nil
			messages = append(messages, message)
		}
	}
	return messages
}

func checkChangeResults(b *transformv1.ChangeBatch, r *transformv1.ChangeBatchResult) error {
	switch {
	case r == nil || r.Id != b.Id:
		return fmt.Errorf("it is not the result of batch %d", b.Id)
	case len(r.Results) != len(b.Changes):
		return fmt.Errorf("it has %d results for %d changes", len(r.Results), len(b.Changes))
	}
	cutShort := r.Stuck || slices.ContainsFunc(r.Results, (*transformv1.ChangeResult).GetLate)
	blocked := map[uint32]bool{}
	for i, result := range r.Results {
		switch action, n, group := result.Action, len(result.Changes), b.Changes[i].Group; {
		case action == transformv1.Action_ACTION_FAIL:
			blocked[group] = blocked[group] || result.Retriable
		case action == transformv1.Action_ACTION_UNSPECIFIED && (blocked[group] || cutShort):
		case action == transformv1.Action_ACTION_DROP && n == 0:
		case action == transformv1.Action_ACTION_REPLACE && n > 0 && !result.Ignore:
		case result.Ignore:
			return fmt.Errorf("result %d has ignore, which needs the action DROP and no changes", i)
		default:
			return fmt.Errorf("result %d has the action %v and %d changes", i, action, n)
		}
	}
	return nil
}
