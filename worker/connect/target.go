package connect

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// target is a sink task of a program that leaves converters and transforms to Millrace.
type target struct {
	home   home
	tc     connectors.TaskContext
	in     connectors.Input
	stream *stream[connectorv1.SinkRequest, connectorv1.SinkResponse]
	writer codec.Writer
	class  *connectorv1.Class
	finish bool
	next   map[connectors.TopicPartition]int64 // behind the last record that the task has taken
	// durable are the offsets that the task has reported last.
	durable map[connectors.TopicPartition]int64
}

// newTarget makes a task with the optional abilities that its class has.
func newTarget(h home, c *connectorv1.Class) connectors.SinkTask {
	t := &target{home: h, class: c}
	switch {
	case c.FollowsTables:
		return newFollowing(t)
	case c.KeepsOffsets && c.Gathers:
		return &struct {
			*target
			keeping
			gathering
		}{t, keeping{t}, gathering{t}}
	case c.KeepsOffsets:
		return &struct {
			*target
			keeping
		}{t, keeping{t}}
	case c.Gathers:
		return &struct {
			*target
			gathering
		}{t, gathering{t}}
	}
	return t
}

// Open starts the task.
func (t *target) Open(ctx context.Context, tc connectors.TaskContext) error {
	t.tc, t.next, t.durable = tc, map[connectors.TopicPartition]int64{}, map[connectors.TopicPartition]int64{}
	encoder, err := convert.NewEncoder(convert.Config{
		Value: convert.JSON, ValueOptions: map[string]string{"schemas.enable": "false", "decimal.format": "NUMERIC"},
	})
	if err != nil {
		return err
	}
	t.writer = codec.Writer{Times: true, JSON: func(dst []byte, v any) ([]byte, error) {
		dst, _, err := encoder.Value(dst, "", v)
		return dst, err
	}}
	x, release, err := t.home.acquire(ctx, tc.Config)
	if err != nil {
		return err
	}
	x.attach(tc.Connector, tc.Logger)
	receive := withFindings(tc, grpc.BidiStreamingClient[connectorv1.SinkRequest, connectorv1.SinkResponse].Recv)
	if t.stream, err = openAs(ctx, x, release, x.Sink, receive); err != nil {
		return err
	}
	open := opening(tc, t.home.config(tc.Config))
	open.Notes = tc.Notes != nil
	t.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Open{Open: open}})
	_, err = t.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetOpened() != nil })
	return err
}

// Begin tells the task its partitions.
func (t *target) Begin(ctx context.Context, in connectors.Input) (map[connectors.TopicPartition]int64, error) {
	t.in = in
	return t.assign(ctx, assigned(in.From))
}

func (t *target) assign(ctx context.Context, a *connectorv1.Assigned) (map[connectors.TopicPartition]int64, error) {
	t.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Assigned{Assigned: a}})
	r, err := t.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetPositions() != nil })
	return offsetsOf(r.GetPositions().GetOffsets()), err
}

// End has nothing to finish: what is not flushed comes again.
func (t *target) End(context.Context) map[connectors.TopicPartition]int64 { return nil }

// Put returns when the task has taken the records.
func (t *target) Put(ctx context.Context, records []record.Record) error {
	var err error
	for i := 0; i < len(records) || i == 0; {
		dst, at := t.writer.Begin(make([]byte, 0, frameBytes+frameBytes/8), codec.SinkRecords)
		for ; i < len(records) && len(dst) < frameBytes; i++ {
			r := records[i]
			if t.class.Rows && hasOwnKey(r.Value) {
				r.Key = nil
			}
			if dst, err = t.writer.Append(dst, &r); err != nil {
				return &connectors.RecordError{Index: i, Err: err}
			}
		}
		if i < len(records) {
			dst = append(dst, 2<<3, 1) // more
		}
		t.stream.sendRaw(ctx, t.writer.End(dst, at))
		if len(records) == 0 {
			break
		}
	}
	a, err := t.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetPut() != nil })
	if err != nil {
		return anew(err)
	}
	if err := t.blame(a.GetPut().Bad, a.GetPut().Failure); err != nil {
		return err
	}
	for i := range records {
		tp := connectors.TopicPartition{Topic: records[i].From(), Partition: records[i].Partition}
		t.next[tp] = max(t.next[tp], records[i].Offset+1)
	}
	return nil
}

// hasOwnKey reports whether a value is a change that contains its row's key. The record's key is
// redundant then.
func hasOwnKey(value any) bool {
	c, ok := value.(*record.ChangeEvent)
	return ok && c.Table != nil && (len(c.Table.RecordKey()) > 0 || c.KeyOnly != nil)
}

// Flush has the task make durable what it can.
func (t *target) Flush(ctx context.Context) error {
	f := &connectorv1.Flush{Finish: t.finish}
	t.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Flush{Flush: f}})
	a, err := t.await(ctx, func(a *connectorv1.SinkResponse) bool {
		return a.GetFlushed() != nil && !a.GetFlushed().Unasked
	})
	if err != nil {
		return anew(err)
	}
	if err = t.blame(a.GetFlushed().Bad, a.GetFlushed().Failure); err != nil {
		return err
	}
	t.finish = false
	if t.class.Gathers {
		return nil
	}
	// The worker takes all that was put for durable now, so a program that disagrees would lose records.
	for tp, held := range (gathering{t}).Held() {
		return fmt.Errorf("the plugin has flushed %s-%d only up to offset %d, but it took records up to %d; "+
			"a sink that gathers records for longer must say so (Class.gathers)", tp.Topic, tp.Partition, held, t.next[tp])
	}
	return nil
}

// blame is the error of a call.
func (t *target) blame(bad []*connectorv1.BadRecord, f *connectorv1.Failure) error {
	if b := f.GetBlocked(); b != nil && !f.Retriable && !f.Restart {
		return &connectors.BlockedError{
			Topic: b.Topic, Partition: b.Partition,
			Offset: b.Offset, Table: b.Table, Err: failure(f, t.tc.Logger),
		}
	}
	if f != nil {
		return failure(f, t.tc.Logger)
	}
	var all []error
	for _, b := range bad {
		all = append(all, &connectors.RecordError{Index: int(b.Index), Err: remoteError(b.Reason, b.Mentions)})
	}
	return errors.Join(all...)
}

// Close stops the task.
func (t *target) Close() error {
	if t.stream != nil {
		t.stream.close(stopSink)
	}
	return nil
}

// await handles what the program says until it is the answer.
func (t *target) await(
	ctx context.Context, answer func(*connectorv1.SinkResponse) bool,
) (*connectorv1.SinkResponse, error) {
	for {
		a, err := t.stream.receive(ctx)
		if err != nil {
			return nil, err
		}
		switch k := a.Kind.(type) {
		case *connectorv1.SinkResponse_Failure:
			return nil, failure(k.Failure, t.tc.Logger)
		case *connectorv1.SinkResponse_Rewind:
			return nil, connectors.Restart(errors.New("the plugin asked to read earlier records again (it set an offset), so its task restarts"))
		case *connectorv1.SinkResponse_Progress:
			progress(t.tc, k.Progress)
		case *connectorv1.SinkResponse_Flushed:
			maps.Copy(t.durable, offsetsOf(k.Flushed.Offsets))
		case *connectorv1.SinkResponse_UseNotes:
			notes := &connectorv1.Notes{}
			if notes.Notes, err = t.useNotes(ctx, k.UseNotes); err != nil {
				notes.Error = err.Error()
			}
			t.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Notes{Notes: notes}})
		case *connectorv1.SinkResponse_Rejected:
			r := k.Rejected
			cause := &refusal{Reason: r.Reason, Type: r.Type}
			if err := t.in.Refuse(ctx, recordOf(r.Record), r.Stage, cause); err != nil {
				return nil, err
			}
			skipped := &connectorv1.SinkRequest_Skipped{Skipped: &connectorv1.Skipped{Id: r.Id}}
			t.stream.send(&connectorv1.SinkRequest{Kind: skipped})
		}
		if answer(a) {
			return a, nil
		}
	}
}

// keeping is a target that keeps consumer offsets itself.
type keeping struct{ t *target }

// Offsets asks the program for the target's offsets.
func (k keeping) Offsets(
	ctx context.Context, partitions []connectors.TopicPartition,
) (map[connectors.TopicPartition]int64, error) {
	a := &connectorv1.Assigned{}
	for _, tp := range partitions {
		p := &connectorv1.AssignedPartition{Topic: tp.Topic, Partition: tp.Partition}
		if k.t.tc.VoidBelow != nil {
			p.LeastEpoch = k.t.tc.VoidBelow(tp)
		}
		a.Partitions = append(a.Partitions, p)
	}
	return k.t.assign(ctx, a)
}

// gathering is a target that makes data durable later than Flush.
type gathering struct{ t *target }

// Held returns what the task has taken and not made durable yet.
func (g gathering) Held() map[connectors.TopicPartition]int64 {
	held := map[connectors.TopicPartition]int64{}
	for tp, next := range g.t.next {
		if o, known := g.t.durable[tp]; !known || o < next {
			held[tp] = o
		}
	}
	return held
}

// Finish has the next Flush make all durable.
func (g gathering) Finish() { g.t.finish = true }
