package transform

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// The limits of one event. 100 is also the default of Lambda's trigger.
const eventRecordsMax, eventBytesMax = 100, 1 << 20

const lambdaSource = "SelfManagedKafka"

// object is a JSON object of an event.
type object = map[string]any

// trigger calls a handler(event, context). It sends the event of several records as one record, which the SDKs' module
// handler unpacks.
type trigger struct {
	function *Function
	codec    *change.Codec
}

func (o *Options) hasEvents() bool { return o.Event != "" && o.Event != spec.EventNone }

// withEvents returns the function, behind the trigger that its options name.
func withEvents(f *Function) (pipe.Function, error) {
	if !f.opts.hasEvents() {
		return f, nil
	}
	codec, err := change.NewCodec(f.opts.Converters)
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return &trigger{f, codec}, nil
}

// WithTrigger returns the function behind the trigger that Options.Event names, if any. Closing the result
// closes the function.
func (f *Function) WithTrigger() (pipe.Function, error) { return withEvents(f) }

// Profile names only the worker, because the handler's time is that of a whole event.
func (t *trigger) Profile() pipe.Profile { return pipe.Profile{Worker: t.function.Profile().Worker} }

// Close implements pipe.Function.
func (t *trigger) Close() error { return t.function.Close() }

// Apply implements pipe.Function.
func (t *trigger) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	return t.function.applyGroups(ctx, in, t.applyEvents)
}

// applyEvents divides records into events.
func (t *trigger) applyEvents(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	recordsMax := min(eventRecordsMax, t.function.sessions.latest().recordsMax)
	for from, to := 0, 0; from < len(in); from = to {
		for size := 0; to < len(in) && to-from < recordsMax && size < eventBytesMax; to++ {
			size += len(in[to].Key) + len(in[to].Value)
		}
		if _, err := t.invokeAndBlame(ctx, in[from:to], out[from:to]); err != nil {
			return nil, err
		}
	}
	t.function.keys.nameFailures(in, out)
	return out, nil
}

// invokeAndBlame finds the record at which an event fails by halving it, as Lambda's BisectBatchOnFunctionError
// does. The records behind it are skipped, so they keep their order, and an outage costs only a few calls.
func (t *trigger) invokeAndBlame(ctx context.Context, in []kafka.Fetched, out []pipe.Outcome) (failed bool, err error) {
	got := make([]pipe.Outcome, len(in))
	failed, err = t.invoke(ctx, in, got)
	if err != nil {
		return false, err
	}
	if failed && len(in) == 1 {
		t.function.keepRecord(&in[0], &got[0], func(m kafka.Fetched) (kafka.Fetched, bool) {
			event, exists, err := t.pack([]kafka.Fetched{m}, make([]pipe.Outcome, 1))
			return event, exists && err == nil
		})
	}
	if !failed || len(in) == 1 {
		copy(out, got)
		return failed, nil
	}
	half := len(in) / 2
	failed, err = t.invokeAndBlame(ctx, in[:half], out[:half])
	if err != nil {
		return false, err
	}
	if !failed {
		return t.invokeAndBlame(ctx, in[half:], out[half:])
	}
	for i := half; i < len(out); i++ {
		fail(&out[i], nil, connectors.Retriable(pipe.ErrSkipped))
	}
	return true, nil
}

// pack returns the record that carries the event of some records, or false if none of them belongs in one.
func (t *trigger) pack(in []kafka.Fetched, out []pipe.Outcome) (packed kafka.Fetched, exists bool, err error) {
	o := &t.function.opts
	var event any
	if o.Event == spec.EventLambda {
		event = lambdaEvent(in)
	} else if list := t.dtsEvents(in, out); len(list) > 0 {
		event = list
	} else {
		return packed, false, nil
	}
	value, err := json.Marshal(event)
	call, _ := json.Marshal(object{ // texts and numbers always encode
		"id": messageID(&in[0]), "name": o.Connector,
		"timeout_ms": o.BatchTimeout.Milliseconds(), "parse": o.Event == spec.EventLambda,
	})
	return kafka.Fetched{Value: value, Headers: []kafka.Header{{Key: "millrace.event", Value: call}}}, true, err
}

// invoke passes or fails the records of one event together. failed is true if the handler has failed.
func (t *trigger) invoke(ctx context.Context, in []kafka.Fetched, out []pipe.Outcome) (failed bool, err error) {
	o := &t.function.opts
	packed, exists, err := t.pack(in, out)
	got := []pipe.Outcome{{Action: pipe.Keep}}
	if err == nil && exists {
		got, err = t.function.applyBatches(ctx, []kafka.Fetched{packed})
	}
	if err != nil {
		return false, err
	}
	if got[0].Action != pipe.Keep && got[0].Action != pipe.Fail && !o.Destination {
		return false, fmt.Errorf("function %s is not a handler(event, context): remove %s",
			t.function.sessions.latest().name, spec.Event)
	}
	for i := range out {
		if out[i].Action != pipe.Fail {
			out[i] = got[0]
		}
	}
	return got[0].Action == pipe.Fail, nil
}

// lambdaEvent returns the event of AWS Lambda's trigger for self-managed Kafka.
func lambdaEvent(in []kafka.Fetched) object {
	records := map[string][]object{}
	for _, m := range in {
		headers := []object{}
		for _, h := range m.Headers {
			headers = append(headers, object{h.Key: javaBytes(h.Value)})
		}
		r := object{
			"topic": m.Topic, "partition": m.Partition, "offset": m.Offset, "timestamp": m.TimestampMS,
			"timestampType": "CREATE_TIME", "headers": headers,
		}
		if m.Key != nil {
			r["key"] = m.Key
		}
		if m.Value != nil {
			r["value"] = m.Value
		}
		partition := fmt.Sprintf("%s-%d", m.Topic, m.Partition)
		records[partition] = append(records[partition], r)
	}
	return object{"eventSource": lambdaSource, "bootstrapServers": "", "records": records}
}

// javaBytes returns bytes as both platforms write them: as a list of signed numbers.
func javaBytes(b []byte) []int8 {
	out := make([]int8, len(b))
	for i, c := range b {
		out[i] = int8(c)
	}
	return out
}

// ValueOfEvent returns a record's value for people. For a Lambda's event with one record, that is the
// inner value, which the event has in Base64.
func ValueOfEvent(r *transformv1.Record) []byte {
	var event struct {
		EventSource string
		Records     map[string][]struct{ Value []byte }
	}
	if json.Unmarshal(r.Value, &event) == nil && event.EventSource == lambdaSource {
		for _, records := range event.Records {
			if len(records) == 1 {
				return records[0].Value
			}
		}
	}
	return r.Value
}
