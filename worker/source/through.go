package source

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// draft returns the value of a message that goes to the steps without encoding, or nil. Transforms may
// reuse the memory of their results.
func (l *loop) draft(records []record.Record) kafka.Draft {
	if l.function == nil || !l.stream.takes() || l.Settings.Transform != nil {
		return nil
	}
	if e, ok := l.enc.(*convert.Encoder); ok {
		return e.Draft(records)
	}
	return nil
}

// through runs a bundle's messages through the function, if there is one; what it makes of them takes their place.
func (l *loop) through(ctx context.Context, b *bundle) error {
	if l.function == nil && !l.parking.Busy() || len(b.msgs) == 0 {
		return nil
	}
	msgs := b.msgs
	dead := func(m *kafka.Message) bool { return m.Topic == l.Settings.Dead.Topic } // it was refused already
	in := l.stepInput[:0]
	for i := range msgs {
		if m := &msgs[i]; !dead(m) {
			in = append(in, kafka.Fetched{
				Topic: m.Topic, Partition: m.Partition, Offset: -1, Key: m.Key, Value: m.Value, Headers: m.Headers,
				Draft: m.Draft, TimestampMS: m.TimestampMS, LogPosition: b.positionOf(i),
			})
		}
	}
	out, err := l.applySteps(ctx, in, b.newest)
	if err != nil {
		return err
	}
	defer clear(msgs)
	b.msgs, b.bytes, b.topics = l.spareMessages[:0], 0, b.topics[:0]
	l.stepInput, l.spareMessages = in, msgs
	if l.parking.KeepsInput() {
		l.stepInput, b.blocks = nil, nil
	} else {
		defer clear(in)
	}
	n := 0
	for _, m := range msgs {
		if dead(&m) {
			b.add(m)
			continue
		}
		from, o := &in[n], &out[n]
		n++
		switch o.Action {
		case pipe.Fail:
			if err := l.bury(ctx, b, *from, deadletter.StageTransform, o.Err()); err != nil {
				return err
			}
		case pipe.Drop:
			l.Progress.Dropped(1)
		case pipe.Keep, pipe.Replace:
			list := pipe.Made(from, o)
			if len(list) > 0 {
				list[0].Written = m.Written
			}
			if err := l.made(ctx, b, from, list); err != nil {
				return err
			}
		}
	}
	return nil
}

// applySteps returns the outcomes of messages. sourceMS is the source's time of the newest one, or 0.
func (l *loop) applySteps(ctx context.Context, in []kafka.Fetched, sourceMS int64) ([]pipe.Outcome, error) {
	l.calling.Store(true)
	defer l.calling.Store(false)
	if len(in) > 0 {
		oldest := pipe.TimeOf(&in[0])
		defer pipe.ReportHeld(l.Progress, len(in), min(oldest, cmp.Or(sourceMS, oldest)))()
	}
	if l.parking != nil {
		l.parking.SourceMS = sourceMS
		return l.parking.Run(ctx, in, nil)
	}
	return l.function.Apply(ctx, in)
}

// pollSlice returns how long the next poll may block.
func (l *loop) pollSlice() time.Duration {
	if l.parking.Busy() {
		return pipe.AdvanceEvery
	}
	return runner.PollSlice
}

// retryParked writes the waiting changes that pass the steps now. It leaves the source's offset as it is.
func (l *loop) retryParked(ctx context.Context, out chan<- *bundle) error {
	msgs, committed, err := l.parking.Advance(ctx)
	if len(msgs) == 0 {
		return err
	}
	b := &bundle{done: committed}
	for _, m := range msgs {
		b.add(m)
	}
	return l.enqueue(ctx, b, out)
}

// awaitResume returns when the task is not paused. During a pause, it first writes the results of the
// queued changes that are in the steps.
func (l *loop) awaitResume(ctx context.Context, out chan<- *bundle) error {
	for l.Gate.Paused() && ctx.Err() == nil {
		if !l.parking.IsCalling() {
			l.Gate.Wait(ctx.Done())
		} else if err := cmp.Or(l.retryParked(ctx, out), backoff.Sleep(ctx, pipe.AdvanceEvery/2)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// made adds what the function made of a message. errors.tolerance decides where that is larger than its topic takes.
func (l *loop) made(ctx context.Context, b *bundle, from *kafka.Fetched, list []kafka.Message) error {
	if l.stream == nil && tableevent.Is(from) {
		return l.broadcastMade(ctx, b, from.Topic, &list[0])
	}
	for i := range list {
		x := &list[i]
		if x.Topic == "" {
			x.Topic = from.Topic
		}
		if x.Partition = from.Partition; x.Draft != nil {
			x.Value, _, _ = l.write(b, func(dst []byte) ([]byte, bool, error) { return x.Draft.Append(dst), true, nil })
			x.Draft = nil
		}
		err := l.topics.Ensure(ctx, x.Topic)
		if err == nil && x.Topic != from.Topic && x.Partition >= 0 {
			x.Partition, err = l.topics.Place(ctx, x.Topic, x.Partition)
		}
		if err == nil {
			err = l.topics.Fits(ctx, x, l.Settings.Compression)
		}
		if errors.Is(err, kafka.ErrTooLarge) {
			return l.bury(ctx, b, *from, deadletter.StageProduce, err)
		}
		if err != nil {
			return err
		}
	}
	for _, x := range list {
		if k := len(b.topics); k == 0 || b.topics[k-1] != x.Topic {
			b.topics = append(b.topics, x.Topic)
		}
		b.add(x)
	}
	return nil
}

// add adds a message that is ready.
func (b *bundle) add(m kafka.Message) {
	b.bytes += len(m.Key) + len(m.Value)
	b.msgs = append(b.msgs, m)
}
