package millrace

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// The results of changes and records whose handlers are late, or have not started.
var (
	lateRecord      = &transformv1.Result{Action: transformv1.Action_ACTION_FAIL, Retriable: true, Late: true}
	lateChange      = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Retriable: true, Late: true}
	unstartedRecord = &transformv1.Result{}
	unstartedChange = &transformv1.ChangeResult{}
)

func (a *applyStream) startRecords(ctx context.Context, b *transformv1.Batch) {
	key := func(i int) string {
		if r := b.Records[i]; r.Key == nil {
			return fmt.Sprint(r.Topic, "-", r.Partition)
		}
		return string(b.Records[i].Key)
	}
	out := &transformv1.BatchResult{Id: b.Id, Results: make([]*transformv1.Result, len(b.Records))}
	j := job[transformv1.Result]{
		lanes: a.lanes, groups: groupByKey(len(b.Records), a.server.Function.Concurrency, key),
		results: out.Results, late: lateRecord, unstarted: unstartedRecord,
	}
	j.handle = func(ctx context.Context, l *lane, i int) (*transformv1.Result, bool) {
		result := a.server.one(ctx, b.Records[i], &l.was)
		return result, result.Action == transformv1.Action_ACTION_FAIL
	}
	j.done = func(handlerTime time.Duration) {
		out.HandlerTimeNs, out.Stuck = int64(handlerTime), a.lanes.stuck.Load()
		a.respond(ctx, &transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Result{Result: out}}, nil)
	}
	j.start(ctx)
}

// batchMemory is the memory of one batch of changes.
type batchMemory struct {
	unpacker unpacker
	changes  []changeMemory
}

// changeMemory has the usual result of one change. A later batch of a stream reuses it, and a handler
// sees nothing of it.
type changeMemory struct {
	result  transformv1.ChangeResult
	change  transformv1.Change
	changes [1]*transformv1.Change
	fields  []*transformv1.Field
	edited  transformv1.Field
	given   []any
}

func (a *applyStream) startChanges(ctx context.Context, b *transformv1.ChangeBatch) {
	memory, ok := a.spare.Get().(*batchMemory)
	if !ok {
		memory = &batchMemory{}
	}
	if p := b.Packed; p != nil {
		a.shapes = append(a.shapes[:p.ShapesKept], p.NewShapes...)
		b.Changes = memory.unpacker.unpack(p, a.shapes)
	}
	if a.server.Function.OnTransaction != nil {
		a.startTransactions(ctx, b)
		return
	}
	memory.changes = resized(memory.changes, len(b.Changes))
	key := func(i int) uint32 { return b.Changes[i].Group }
	out := &transformv1.ChangeBatchResult{Id: b.Id, Results: make([]*transformv1.ChangeResult, len(b.Changes))}
	j := job[transformv1.ChangeResult]{
		lanes: a.lanes, groups: groupByKey(len(b.Changes), a.server.Function.Concurrency, key),
		results: out.Results, late: lateChange, unstarted: unstartedChange,
	}
	var blocked sync.Map // the groups that wait for a retry
	var anyBlocked atomic.Bool
	j.handle = func(ctx context.Context, l *lane, i int) (*transformv1.ChangeResult, bool) {
		if anyBlocked.Load() {
			if _, waits := blocked.Load(key(i)); waits {
				return unstartedChange, false
			}
		}
		result, err := a.server.handleChange(ctx, b.Changes[i], b.States, &memory.changes[i])
		if err != nil {
			result = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: valid(err.Error())}
			result.Retriable, result.RetryAfterMs = retryOf(err)
		}
		result = withReports(result, l.reports)
		if result.Retriable {
			blocked.Store(key(i), true)
			anyBlocked.Store(true)
		}
		return result, result.Action == transformv1.Action_ACTION_FAIL
	}
	j.done = func(handlerTime time.Duration) {
		out.HandlerTimeNs, out.Stuck = int64(handlerTime), a.lanes.stuck.Load()
		if b.Packed != nil {
			packResults(out, b.Changes)
		}
		reusable := memory
		if out.Stuck {
			reusable = nil // the late handler may still use it
		}
		a.respond(ctx, &transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Changes{Changes: out}}, reusable)
	}
	j.start(ctx)
}

// handleChange runs the handler. If it succeeds, states has the new state of the change's group.
func (s *Server) handleChange(ctx context.Context, in *transformv1.Change, states [][]byte, m *changeMemory) (
	result *transformv1.ChangeResult, err error,
) {
	defer func() {
		if p := recover(); p != nil {
			reason, trace := describePanic(p, in.Sample, rowLabel(in))
			result = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: reason, Trace: trace}
		}
	}()
	c, given := changeOf(in, m.given[:0])
	m.given = given
	defer clear(given)
	if s.Function.State {
		c.State = &State{value: states[in.Group]}
	}
	changes, err := s.Function.OnChange(ctx, c)
	if err != nil {
		if !in.Sample {
			logFailure(rowLabel(in), err.Error())
		}
		return nil, err
	}
	result = &m.result
	result.Action, result.Changes, result.State = transformv1.Action_ACTION_DROP, m.changes[:0], nil
	result.Ignore = slices.ContainsFunc(changes, RowChange.Ignored)
	if result.Ignore {
		if len(changes) > 1 {
			return nil, errIgnoreInList
		}
		changes = nil
	}
	for i := range changes {
		made, out, fields, spare := &changes[i], &m.change, m.fields[:0], &m.edited
		if i > 0 {
			out, fields, spare = &transformv1.Change{}, nil, nil
		}
		out.Op, out.Table, out.Key, out.Topic = made.Op, made.Table, made.Key, made.Topic
		out.Row, err = made.Row.appendFields(fields, in.Row, given, spare)
		if err != nil {
			return nil, err
		}
		m.fields = m.change.Row
		result.Action, result.Changes = transformv1.Action_ACTION_REPLACE, append(result.Changes, out)
	}
	if c.State != nil {
		result.State, states[in.Group] = c.State.update, c.State.value
	}
	return result, nil
}

// describePanic returns the reason and the stack of a recovered panic. It prints both, unless the
// row is a sample: a handler may well reject invented values.
func describePanic(p any, sample bool, subject string) (reason, trace string) {
	reason = valid(fmt.Sprintf("panic: %v", p))
	trace = valid(string(debug.Stack()))
	trace = trace[strings.Index(trace, "\npanic(")+1:] // the calls above it only recover
	trace = "    " + strings.ReplaceAll(strings.TrimSpace(trace), "\n", "\n    ")
	if !sample {
		logFailure(subject, reason+"\n"+trace)
	}
	return reason, trace
}

// withoutResults returns the function with handlers that drop their results.
func (f *Function) withoutResults() Function {
	quiet := *f
	quiet.Handle = func(ctx context.Context, r Record) ([]Record, error) {
		_, err := f.Handle(ctx, r)
		return nil, err
	}
	if f.OnChange != nil {
		quiet.OnChange = func(ctx context.Context, c RowChange) ([]RowChange, error) {
			_, err := f.OnChange(ctx, c)
			return nil, err
		}
	}
	return quiet
}
