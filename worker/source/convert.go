package source

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// convert makes a batch's messages. Their drafts share its memory.
func (l *loop) convert(ctx context.Context, batch *connectors.Batch) (*bundle, error) {
	defer l.Live.EnterAs(runner.WaitBroker, runner.WaitSource)() // topics are made on the way
	b := &bundle{}
	select {
	case b = <-l.bundles:
	default:
	}
	b.bytes, b.newest, b.offset, b.notes, b.within, b.topics = 0, 0, batch.Offset, batch.Notes, batch.Within, b.topics[:0]
	b.more, b.done, b.marks = batch.Offsets, batch.Durable, 0
	b.changes = changesOf(batch.Records)
	l.Progress.Delay.Observe(delay.Read, b.changes, time.Now())
	b.positions, b.sampled = b.positions[:0], 0
	l.lostLog.mark(b, l.Settings.Stream)
	l.keysChanges, l.keysLoads = l.function.NeedsKeys()
	var err error
	if batch.Written == nil {
		err = l.convertAll(ctx, b, batch.Records)
	} else {
		err = l.convertWatched(ctx, b, batch)
	}
	if err != nil {
		return nil, err
	}
	l.Progress.In(len(batch.Records))
	l.Progress.Read(b.newest)
	return b, nil
}

// changesOf returns the commit times of the records that come from a database's log.
func changesOf(records []record.Record) (changes delay.Changes) {
	for i := range records {
		if c, _ := records[i].Value.(*record.ChangeEvent); c != nil && !c.Source.Snapshot {
			changes.Add(c.Source.TimeMS)
		}
	}
	return changes
}

// convertAll adds records to a bundle, through the transforms if there are any.
func (l *loop) convertAll(ctx context.Context, b *bundle, records []record.Record) error {
	if l.stream != nil {
		return l.convertStream(ctx, b, records)
	}
	return l.convertRun(ctx, b, records)
}

func (l *loop) convertRun(ctx context.Context, b *bundle, records []record.Record) error {
	if l.Settings.Transform == nil {
		return l.addAll(ctx, b, records)
	}
	return l.transformAll(ctx, b, records)
}

// addAll converts records into a bundle's messages.
func (l *loop) addAll(ctx context.Context, b *bundle, records []record.Record) error {
	if l.group != nil {
		return l.addGroups(ctx, b, records)
	}
	for i := range records {
		if err := l.add(ctx, b, &records[i]); err != nil {
			return err
		}
	}
	return nil
}

// transformAll runs records through the transforms, and converts what is left of them one by one.
func (l *loop) transformAll(ctx context.Context, b *bundle, records []record.Record) error {
	for i := range records {
		keep, err := true, error(nil)
		switch records[i].Value.(type) {
		case *record.Unreadable, *connectors.TableEvent:
		default:
			keep, err = l.transform(ctx, b, &records[i])
		}
		if err == nil && keep {
			err = l.addAll(ctx, b, records[i:i+1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// transform runs a record through the transforms; they see all its headers.
func (l *loop) transform(ctx context.Context, b *bundle, r *record.Record) (bool, error) {
	change, _ := r.Value.(*record.ChangeEvent)
	if change != nil {
		b.newest = max(b.newest, change.Source.TimeMS)
	}
	r.Headers = append(r.Headers, commonOf(r)...)
	was := *r
	keep, err := l.Settings.Transform(r)
	if connectors.IsRetriable(err) {
		return false, err // not the record's fault
	}
	if err != nil {
		return false, l.refuse(ctx, b, &was, deadletter.StageTransform, err)
	}
	// The source knows only the partitions of the topic that it named.
	if keep && r.Topic != was.Topic && r.Partition >= 0 && !l.stream.takes() {
		if err := l.topics.Ensure(ctx, r.Topic); err != nil {
			return false, err
		}
		r.Partition, err = l.topics.Place(ctx, r.Topic, r.Partition)
	}
	return keep, err
}

// sample may start a trace with the message of a record.
func (l *loop) sample(b *bundle, m *kafka.Message, r *record.Record) {
	if l.traces == nil || r.Value == nil || l.stream != nil && !l.stream.takes() {
		return
	}
	var commitMS int64
	if change, _ := r.Value.(*record.ChangeEvent); change != nil {
		if change.Source.Snapshot {
			return
		}
		commitMS = change.Source.TimeMS
	}
	if l.traces.Sample(m, commitMS) {
		b.sampled++
	}
}

// add converts a record into a bundle's next message.
func (l *loop) add(ctx context.Context, b *bundle, r *record.Record) error {
	l.supersedeOversized(b, r)
	switch v := r.Value.(type) {
	case *record.Unreadable:
		return l.refuse(ctx, b, r, deadletter.StagePoll, v.Err)
	case *connectors.TableEvent:
		return l.addTableEvent(ctx, b, r, v)
	}
	m := kafka.Message{Topic: r.Topic, Partition: r.Partition, TimestampMS: r.TimestampMS}
	if !r.KeepTime {
		m.TimestampMS = kafka.Recent(r.TimestampMS)
	}
	encodeKey := l.enc.Key
	if e, ok := l.enc.(*convert.Encoder); ok && l.needsKey(r) {
		encodeKey = e.RowKey
	}
	key, ok, err := l.write(b, func(dst []byte) ([]byte, bool, error) { return encodeKey(dst, r.Topic, r.Key) })
	if ok {
		m.Key = key
	}
	if m.Draft = l.draft([]record.Record{{Value: r.Value}}); err == nil && m.Draft == nil {
		var value []byte
		value, ok, err = l.write(b, func(dst []byte) ([]byte, bool, error) { return l.enc.Value(dst, r.Topic, r.Value) })
		if ok {
			m.Value = value
		}
	}
	stage := deadletter.StageConverter
	if err == nil {
		stage = deadletter.StageHeader
		m.Headers, err = l.headersOf(r)
	}
	if err != nil {
		if connectors.IsRetriable(err) {
			return err // not the record's fault
		}
		return l.refuse(ctx, b, r, stage, err)
	}
	if err := l.route(ctx, &m); err != nil {
		return err
	}
	l.sample(b, &m, r)
	if err := l.topics.Fits(ctx, &m, l.Settings.Compression); err != nil {
		if change := l.oversizedChange(r); change != nil && errors.Is(err, kafka.ErrTooLarge) {
			return l.addOversized(ctx, b, r, change, err)
		}
		if errors.Is(err, kafka.ErrTooLarge) { // its dead letter could be too large, too: it has no value
			return l.bury(ctx, b, kafka.Fetched{
				Topic: m.Topic, Offset: -1, Key: m.Key, Headers: m.Headers,
				TimestampMS: r.TimestampMS,
			}, deadletter.StageProduce, err)
		}
		return err
	}
	if change, _ := r.Value.(*record.ChangeEvent); change != nil {
		b.newest = max(b.newest, change.Source.TimeMS)
		l.notePosition(b, change, 1)
	}
	if n := len(b.topics); n == 0 || b.topics[n-1] != m.Topic {
		b.topics = append(b.topics, m.Topic)
	}
	b.bytes += len(m.Key) + len(m.Value)
	b.msgs = append(b.msgs, m)
	return nil
}
