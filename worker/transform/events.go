package transform

import (
	"context"
	"encoding/json"
	"fmt"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// The limits of one event. 100 is also the default of Lambda's trigger.
const eventRecordsMax, eventBytesMax = 100, 1 << 20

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

// Profile names only the worker, because the handler's time is that of a whole event.
func (t *trigger) Profile() pipe.Profile { return pipe.Profile{Worker: t.function.Profile().Worker} }

// Close implements pipe.Function.
func (t *trigger) Close() error { return t.function.Close() }

// Apply implements pipe.Function.
func (t *trigger) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	return t.function.applyGroups(ctx, in, t.applyEvents)
}

// applyEvents passes or fails the records of an event together.
func (t *trigger) applyEvents(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	recordsMax := min(eventRecordsMax, t.function.sessions.latest().recordsMax)
	for from, to := 0, 0; from < len(in); from = to {
		for size := 0; to < len(in) && to-from < recordsMax && size < eventBytesMax; to++ {
			size += len(in[to].Key) + len(in[to].Value)
		}
		if err := t.invoke(ctx, in[from:to], out[from:to]); err != nil {
			return nil, err
		}
	}
	t.function.keys.nameFailures(in, out)
	return out, nil
}

func (t *trigger) invoke(ctx context.Context, in []kafka.Fetched, out []pipe.Outcome) error {
	o := &t.function.opts
	var event any
	if o.Event == spec.EventLambda {
		event = lambdaEvent(in)
	} else if list := t.dtsEvents(in, out); len(list) > 0 {
		event = list
	}
	got := []pipe.Outcome{{Action: pipe.Keep}}
	if event != nil {
		value, err := json.Marshal(event)
		if err != nil {
			return err
		}
		call, _ := json.Marshal(object{ // texts and numbers always encode
			"id": messageID(&in[0]), "name": o.Connector,
			"timeout_ms": o.BatchTimeout.Milliseconds(), "parse": o.Event == spec.EventLambda,
		})
		packed := kafka.Fetched{Value: value, Headers: []kafka.Header{{Key: "millrace.event", Value: call}}}
		if got, err = t.function.applyBatches(ctx, []kafka.Fetched{packed}); err != nil {
			return err
		}
	}
	if got[0].Action != pipe.Keep && got[0].Action != pipe.Fail && !o.Destination {
		return fmt.Errorf("function %s is not a handler(event, context): remove %s",
			t.function.sessions.latest().name, spec.Event)
	}
	for i := range out {
		if out[i].Action != pipe.Fail {
			out[i] = got[0]
		}
	}
	return nil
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
	return object{"eventSource": "SelfManagedKafka", "bootstrapServers": "", "records": records}
}

// javaBytes returns bytes as both platforms write them: as a list of signed numbers.
func javaBytes(b []byte) []int8 {
	out := make([]int8, len(b))
	for i, c := range b {
		out[i] = int8(c)
	}
	return out
}
