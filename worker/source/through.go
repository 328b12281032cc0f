package source

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
)

// through runs a bundle's messages through the function, if there is one; what it makes of them takes their place.
func (l *loop) through(ctx context.Context, b *bundle) error {
	if l.function == nil || len(b.msgs) == 0 {
		return nil
	}
	msgs := b.msgs
	dead := func(m *kafka.Message) bool { return m.Topic == l.Settings.Dead.Topic } // it was refused already
	in := make([]kafka.Fetched, 0, len(msgs))
	for i := range msgs {
		if m := &msgs[i]; !dead(m) {
			in = append(in, kafka.Fetched{
				Topic: m.Topic, Partition: m.Partition, Offset: -1, Key: m.Key, Value: m.Value, Headers: m.Headers,
				TimestampMS: m.TimestampMS, LogPosition: b.positions[i],
			})
		}
	}
	l.calling.Store(true)
	out, err := l.function.Apply(ctx, in)
	if l.calling.Store(false); err != nil {
		return err
	}
	b.msgs, b.bytes, b.topics = make([]kafka.Message, 0, len(msgs)), 0, b.topics[:0]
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

// notePosition notes the log position of the bundle's next message. It tells equal changes of a transaction apart.
func (b *bundle) notePosition(s *record.Source) {
	if s.Snapshot { // the position differs when the row is read again
		return
	}
	if b.positions == nil {
		b.positions = map[int]uint64{}
	}
	hash := fnv.New64a()
	_, _ = fmt.Fprint(hash, s.File, " ", s.Pos, s.Row) // a hash never fails
	b.positions[len(b.msgs)] = hash.Sum64()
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
		x.Partition = from.Partition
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
