package millrace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"sync"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// eachByKey calls do for 0 to n-1. Up to limit keys run at the same time, and each key's items run in order.
func eachByKey[K comparable](n, limit int, key func(int) K, do func(int)) {
	if limit <= 1 {
		for i := range n {
			do(i)
		}
		return
	}
	groups := map[K][]int{}
	for i := range n {
		k := key(i)
		groups[k] = append(groups[k], i)
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, limit)
	for _, group := range groups {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			for _, i := range group {
				do(i)
			}
		})
	}
	running.Wait()
}

// handleRecords runs a batch of records. was is memory for one record at a time.
func (s *Server) handleRecords(ctx context.Context, b *transformv1.Batch, was *original) *transformv1.BatchResult {
	out := &transformv1.BatchResult{Id: b.Id, Results: make([]*transformv1.Result, len(b.Records))}
	key := func(i int) string {
		if r := b.Records[i]; r.Key == nil {
			return fmt.Sprint(r.Topic, "-", r.Partition)
		}
		return string(b.Records[i].Key)
	}
	eachByKey(len(b.Records), s.Function.Concurrency, key, func(i int) {
		own := was
		if s.Function.Concurrency > 1 {
			own = &original{}
		}
		out.Results[i] = s.one(ctx, b.Records[i], own)
	})
	return out
}

func (s *Server) handleChanges(ctx context.Context, b *transformv1.ChangeBatch) *transformv1.ChangeBatchResult {
	out := &transformv1.ChangeBatchResult{Id: b.Id, Results: make([]*transformv1.ChangeResult, len(b.Changes))}
	var blocked sync.Map // the groups that wait for a retry
	eachByKey(len(b.Changes), s.Function.Concurrency, func(i int) uint32 { return b.Changes[i].Group }, func(i int) {
		if _, waits := blocked.Load(b.Changes[i].Group); waits {
			out.Results[i] = &transformv1.ChangeResult{}
			return
		}
		result, err := s.handleChange(ctx, b.Changes[i], b.States)
		if err != nil {
			var again *retry
			result = &transformv1.ChangeResult{
				Action: transformv1.Action_ACTION_FAIL, Reason: valid(err.Error()), Retriable: errors.As(err, &again),
			}
		}
		if out.Results[i] = result; result.Retriable {
			blocked.Store(b.Changes[i].Group, true)
		}
	})
	return out
}

// handleChange runs the handler. If it succeeds, states has the new state of the change's group.
func (s *Server) handleChange(ctx context.Context, in *transformv1.Change, states [][]byte) (
	result *transformv1.ChangeResult, err error,
) {
	defer func() {
		if p := recover(); p != nil {
			fmt.Fprintf(os.Stderr, "panic: %v\n%s\n", p, debug.Stack())
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	c := RowChange{
		ID: in.Id, Op: in.Op, Schema: in.Schema, Table: in.Table, Key: in.Key, Row: valuesOf(in.Row),
		Before: valuesOf(in.Before), Sample: in.Sample,
	}
	if s.Function.State {
		c.State = &State{value: states[in.Group]}
	}
	changes, err := s.Function.OnChange(ctx, c)
	if err != nil {
		return nil, err
	}
	result = &transformv1.ChangeResult{Action: transformv1.Action_ACTION_DROP}
	for _, made := range changes {
		out := &transformv1.Change{Op: made.Op, Table: made.Table, Key: made.Key, Topic: made.Topic}
		if out.Row, err = made.Row.fields(in.Row); err != nil {
			return nil, err
		}
		result.Action, result.Changes = transformv1.Action_ACTION_REPLACE, append(result.Changes, out)
	}
	if c.State != nil {
		result.State, states[in.Group] = c.State.update, c.State.value
	}
	return result, nil
}
