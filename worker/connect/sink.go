package connect

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

const (
	// frameBytes is how much goes into one message.
	frameBytes = 256 << 10
	// askEvery is how often a task is asked whether what it holds back is durable by now, while nothing comes.
	askEvery = time.Second
)

// sink is a sink task that runs in a host.
type sink struct {
	hosts  *Hosts
	tc     connectors.TaskContext
	stream *stream[connectorv1.SinkRequest, connectorv1.SinkResponse]
	in     connectors.Input
	// next is the offset behind the last record that the task has taken, and durable the one up to which it has
	// made all durable.
	next, durable map[connectors.TopicPartition]int64
	asked         time.Time
	ended         bool
}

// Open starts the task.
func (s *sink) Open(ctx context.Context, tc connectors.TaskContext) error {
	s.tc, s.next, s.durable = tc, map[connectors.TopicPartition]int64{}, map[connectors.TopicPartition]int64{}
	x, release, err := s.hosts.acquire(ctx, s.hosts.needed(tc.Config))
	if err != nil {
		return err
	}
	x.attach(tc.Connector, tc.Logger)
	if s.stream, err = open(ctx, x, release, x.Sink); err != nil {
		return err
	}
	config := s.hosts.split(tc.Config).java
	if s.Joins(tc.Config) {
		config[memberClientKey] = icebergClient
	}
	s.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Open{Open: opening(tc, config)}})
	_, err = s.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetOpened() != nil })
	return err
}

// Begin tells the task its partitions, and waits until it has opened them.
func (s *sink) Begin(ctx context.Context, in connectors.Input) (map[connectors.TopicPartition]int64, error) {
	s.in = in
	s.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Assigned{Assigned: assigned(in.From)}})
	a, err := s.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetPositions() != nil })
	if err != nil {
		return nil, err
	}
	from := maps.Clone(in.From)
	maps.Copy(from, offsetsOf(a.GetPositions().GetOffsets()))
	s.next, s.durable = maps.Clone(from), maps.Clone(from)
	return from, nil
}

// Put returns when the task has taken the records.
func (s *sink) Put(ctx context.Context, records []record.Record) error {
	frame := &connectorv1.SinkRecords{}
	bytes := 0
	for i := range records {
		r := message(&records[i])
		frame.Records = append(frame.Records, r)
		bytes += len(r.Key) + len(r.Value)
		// The records of one message share a frame. Otherwise the task could commit its offset after the first.
		if bytes >= frameBytes && i < len(records)-1 && records[i+1].Nth == 0 {
			frame.More = true
			s.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Records{Records: frame}})
			frame, bytes = &connectorv1.SinkRecords{}, 0
		}
	}
	s.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Records{Records: frame}})
	if _, err := s.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetPut() != nil }); err != nil {
		return anew(err)
	}
	for i := range records {
		tp := connectors.TopicPartition{Topic: records[i].From(), Partition: records[i].Partition}
		s.next[tp] = max(s.next[tp], records[i].Offset+1)
	}
	s.asked = time.Time{}
	return nil
}

// Flush has the task make durable what it can.
func (s *sink) Flush(ctx context.Context) error {
	if len(s.Held()) == 0 || time.Since(s.asked) < askEvery {
		return anew(s.look(ctx)) // it may have failed, or refuse a record
	}
	s.asked = time.Now()
	s.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Flush{Flush: &connectorv1.Flush{}}})
	_, err := s.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetFlushed() != nil })
	return anew(err)
}

// Held returns what the task has taken and not made durable yet.
func (s *sink) Held() map[connectors.TopicPartition]int64 {
	held := map[connectors.TopicPartition]int64{}
	for tp, next := range s.next {
		if s.durable[tp] < next {
			held[tp] = s.durable[tp]
		}
	}
	return held
}

// Finish has the next Flush ask at once. What the task holds back even then is its own decision.
func (s *sink) Finish() { s.asked = time.Time{} }

// End lets the task finish its last put, and returns what is durable then.
func (s *sink) End(ctx context.Context) map[connectors.TopicPartition]int64 {
	s.ended = true
	s.stream.end(ctx, stopSink, func(a *connectorv1.SinkResponse) {
		if f := a.GetFlushed(); f != nil {
			maps.Copy(s.durable, offsetsOf(f.Offsets))
		}
	})
	return s.durable
}

var stopSink = &connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Stop{Stop: &connectorv1.Stop{}}}

// Close frees the task.
func (s *sink) Close() error {
	switch {
	case s.stream == nil:
	case s.ended:
		s.stream.close(nil)
	default:
		s.stream.close(stopSink)
	}
	return nil
}

// await handles what the program says until it is the answer.
func (s *sink) await(
	ctx context.Context, answer func(*connectorv1.SinkResponse) bool,
) (*connectorv1.SinkResponse, error) {
	for {
		a, err := s.stream.receive(ctx)
		if err == nil {
			err = s.take(ctx, a)
		}
		if err != nil || answer(a) {
			return a, err
		}
	}
}

// look handles what the program has said meanwhile.
func (s *sink) look(ctx context.Context) error {
	for {
		select {
		case a, ok := <-s.stream.in:
			if !ok {
				return s.stream.over()
			}
			if err := s.take(ctx, a); err != nil {
				return err
			}
		default:
			return nil
		}
	}
}

func (s *sink) take(ctx context.Context, a *connectorv1.SinkResponse) error {
	switch k := a.Kind.(type) {
	case *connectorv1.SinkResponse_Failure:
		return failure(k.Failure, s.tc.Logger)
	case *connectorv1.SinkResponse_Rewind:
		return connectors.Restart(errors.New("the plugin asked to read earlier records again (it set an offset), so its task restarts"))
	case *connectorv1.SinkResponse_Flushed:
		maps.Copy(s.durable, offsetsOf(k.Flushed.Offsets))
	case *connectorv1.SinkResponse_Rejected:
		r := k.Rejected
		cause := &refusal{Reason: r.Reason, Type: r.Type}
		if err := s.in.Refuse(ctx, recordOf(r.Record), r.Stage, cause); err != nil {
			return err
		}
		skipped := &connectorv1.SinkRequest_Skipped{Skipped: &connectorv1.Skipped{Id: r.Id}}
		s.stream.send(&connectorv1.SinkRequest{Kind: skipped})
	}
	return nil
}

// refusal is why a record can't be handled, with the type of the error in the program.
type refusal struct{ Reason, Type string }

func (r *refusal) Error() string { return r.Reason }

// TypeName is the type for the dead letter's header.
func (r *refusal) TypeName() string { return r.Type }

// anew has a failure that may pass begin the task anew: what has failed in another program can't be put again.
func anew(err error) error {
	if connectors.IsRetriable(err) {
		return connectors.Restart(errors.New(err.Error()))
	}
	return err
}

func message(r *record.Record) *connectorv1.Record {
	m := &connectorv1.Record{Topic: r.Topic, Partition: &r.Partition, Offset: r.Offset, TimestampMs: &r.TimestampMS}
	m.ReadFrom = r.Origin
	m.Key, _ = r.Key.([]byte)
	m.Value, _ = r.Value.([]byte)
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, &connectorv1.Header{Key: h.Key, Value: h.Value})
	}
	return m
}

func recordOf(m *connectorv1.Record) record.Record {
	r := record.Record{Topic: m.Topic, Partition: m.GetPartition(), Offset: m.Offset, TimestampMS: m.GetTimestampMs()}
	if m.Key != nil {
		r.Key = m.Key
	}
	if m.Value != nil {
		r.Value = m.Value
	}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	return r
}

func assigned(from map[connectors.TopicPartition]int64) *connectorv1.Assigned {
	out := &connectorv1.Assigned{}
	for tp, o := range from {
		out.Partitions = append(out.Partitions, &connectorv1.AssignedPartition{
			Topic: tp.Topic, Partition: tp.Partition,
			Offset: &o,
		})
	}
	return out
}

func offsetsOf(list []*connectorv1.TopicOffset) map[connectors.TopicPartition]int64 {
	out := map[connectors.TopicPartition]int64{}
	for _, o := range list {
		out[connectors.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o.Offset
	}
	return out
}
