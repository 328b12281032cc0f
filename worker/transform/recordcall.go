package transform

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// call sends one batch, and waits for its response. After an error, the session must end.
func (s *session) call(ctx context.Context, records []kafka.Fetched, state *keyed.View) (reply, error) {
	if s.changes != nil {
		return s.callChanges(ctx, records, state)
	}
	if s.opts.Destination {
		return s.callRecords(ctx, records)
	}
	var got reply
	out, err := s.stripper.around(s.opts.Converters, records, func(in []kafka.Fetched) (_ []pipe.Outcome, err error) {
		got, err = s.callRecords(ctx, in)
		return got.outcomes, err
	})
	got.outcomes = out
	return got, err
}

// recordBlocks has the memory of answered batches, as *[]transformv1.Record.
var recordBlocks sync.Pool

func (s *session) callRecords(ctx context.Context, records []kafka.Fetched) (reply, error) {
	kafka.EncodeAll(records) // the function may have handled changes before its restart
	b := &transformv1.Batch{Id: s.lastID.Add(1), Records: make([]*transformv1.Record, len(records))}
	block, ok := recordBlocks.Get().(*[]transformv1.Record)
	if !ok || len(*block) < len(records) {
		larger := make([]transformv1.Record, len(records))
		block = &larger
	}
	for i := range records {
		m, r := &records[i], &(*block)[i]
		r.Key, r.Value, r.Topic = m.Key, s.opts.enums.forStep(m.Value), m.Topic
		r.Partition, r.Offset, r.TimestampMs = m.Partition, m.Offset, m.TimestampMS
		r.Headers, r.Id = nil, recordID(m)
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, &transformv1.Header{Key: h.Key, Value: h.Value})
		}
		b.Records[i] = r
	}
	response := s.stream.post(b.Id, &transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Batch{Batch: b}})
	answer, err := s.awaitBatch(ctx, response, len(records))
	if err != nil {
		return reply{}, fmt.Errorf("cannot read the response of function %s: %w", s.name, err)
	}
	for _, r := range b.Records {
		r.Key, r.Value, r.Headers = nil, nil, nil
	}
	recordBlocks.Put(block)
	return s.readRecords(records, answer.GetResult())
}

func (s *session) readRecords(records []kafka.Fetched, r *transformv1.BatchResult) (got reply, err error) {
	switch {
	case r == nil:
		return got, fmt.Errorf("function %s answered a batch with a message of the wrong type", s.name)
	case len(r.Results) != len(records):
		return got, fmt.Errorf("function %s returned %d results for %d records", s.name, len(r.Results), len(records))
	}
	cutShort := r.Stuck
	for i, result := range r.Results {
		for _, x := range result.Records {
			x.Value = mapping.WithoutLostTypes(records[i].Value, s.opts.enums.fromStep(x.Value))
		}
		if result.Late {
			result.Reason, cutShort = s.lateReason(), true
		}
	}
	got = reply{handlerTime: time.Duration(r.HandlerTimeNs), handled: len(records), stuck: r.Stuck}
	got.outcomes, err = outcomesOf(r.Results, cutShort)
	if err != nil {
		return got, fmt.Errorf("function %s %w", s.name, err)
	}
	markOwnParts(records, got.outcomes)
	for i := 0; s.stale != nil && i < len(records); i++ {
		s.stale.settle(&records[i], &got.outcomes[i], r.Results[i].Ignore)
	}
	if cutShort {
		got.findUnstartedRecords(records)
	}
	return got, nil
}

// findUnstartedRecords lists the skipped records that need not wait for a retry of their key.
func (got *reply) findUnstartedRecords(records []kafka.Fetched) {
	blocked := map[[2]string]bool{}
	for i, o := range got.outcomes {
		key := [2]string{records[i].Topic, string(records[i].Key)}
		if !o.Skipped {
			blocked[key] = blocked[key] || o.Retriable
			continue
		}
		got.handled--
		if !blocked[key] {
			got.unstarted = append(got.unstarted, i)
		}
	}
}

// outcomesOf converts results. If a late handler has cut the batch short, some may have no action.
func outcomesOf(results []*transformv1.Result, cutShort bool) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(results))
	for i, r := range results {
		o := &out[i]
		if cutShort && r.GetAction() == transformv1.Action_ACTION_UNSPECIFIED {
			fail(o, nil, connectors.Retriable(pipe.ErrSkipped))
			continue
		}
		if r.GetIgnore() && r.Action != transformv1.Action_ACTION_DROP {
			return nil, fmt.Errorf("set ignore for record %d of the batch, which needs the action DROP", i)
		}
		switch r.GetAction() {
		case transformv1.Action_ACTION_KEEP:
			o.Action = pipe.Keep
		case transformv1.Action_ACTION_DROP:
			o.Action = pipe.Drop
		case transformv1.Action_ACTION_FAIL:
			o.Action, o.Reason, o.Retriable, o.Trace = pipe.Fail, r.Reason, r.Retriable, shortTrace(r.Trace)
			o.Busy = r.Retriable
			o.RetryAfter = retryAfter(r.RetryAfterMs)
			if o.Reason == "" {
				o.Reason = "the function gave no reason"
			}
		case transformv1.Action_ACTION_REPLACE:
			if len(r.Records) == 0 {
				return nil, fmt.Errorf("replaced record %d of the batch with an empty list; to remove a record, drop it", i)
			}
			o.Action = pipe.Replace
			for _, x := range r.Records {
				m := kafka.Message{Topic: x.Topic, Key: x.Key, Value: x.Value, TimestampMS: x.TimestampMs}
				for _, h := range x.Headers {
					m.Headers = append(m.Headers, kafka.Header{Key: h.Key, Value: h.Value})
				}
				o.Records = append(o.Records, m)
			}
		default:
			return nil, fmt.Errorf("returned the unknown action %v for record %d of the batch", r.GetAction(), i)
		}
	}
	return out, nil
}
