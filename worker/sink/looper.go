package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// finishWithin is how long a Looper may take to finish what it has begun. The attempt is cut off soon after that.
const finishWithin = 3 * time.Second

// begin tells a Looper where it begins, and takes over what its target knows better.
func (k *offsetKeeper) begin(
	ctx context.Context, refuse func(context.Context, record.Record, string, error) error,
) error {
	task, ok := k.task.(connectors.Looper)
	if !ok {
		return nil
	}
	from := map[connectors.TopicPartition]int64{}
	for tp, o := range k.done {
		from[connectors.TopicPartition(tp)] = o
	}
	leave := k.Live.Call(runner.WaitOpen)
	own, err := task.Begin(ctx, connectors.Input{From: from, Refuse: refuse})
	leave()
	if err != nil {
		return err
	}
	k.done = maps.Clone(k.done)
	for tp, o := range own {
		k.done[kafka.TopicPartition(tp)] = o
	}
	return nil
}

// finish lets a Looper end in good order, so that the next owner does not repeat what is durable.
func (k *offsetKeeper) finish(ctx context.Context) {
	task, ok := k.task.(connectors.Looper)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishWithin)
	defer cancel()
	defer k.Live.Call(runner.WaitClose)()
	for tp, o := range task.End(ctx) {
		k.done[kafka.TopicPartition(tp)] = max(k.done[kafka.TopicPartition(tp)], o)
		delete(k.held, tp)
	}
}

// restore replaces m by the message at its place in the topic. A task may reject a record long after its put, so
// restore may have to read the message again. If the topic no longer has it, m stays as it is.
func (j *rejecter) restore(ctx context.Context, m *kafka.Fetched) error {
	at := placeOf(*m)
	if i := slices.IndexFunc(j.batch.from, func(x kafka.Fetched) bool { return placeOf(x) == at }); i >= 0 {
		*m = j.batch.from[i]
		return nil
	}
	first, err := j.admin.ListOffsets(ctx, at.topic, kafka.Earliest)
	tp := kafka.TopicPartition{Topic: at.topic, Partition: at.partition}
	if err == nil && first[tp] <= at.offset {
		from, end := map[kafka.TopicPartition]int64{tp: at.offset}, map[kafka.TopicPartition]int64{tp: at.offset + 1}
		err = kafka.ReadRange(ctx, j.Kafka, kafka.ConsumerOptions{}, from, end, func(x kafka.Fetched) error {
			read := []kafka.Fetched{x}
			err := applyMasks(ctx, j.Deps, read)
			*m = read[0]
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("cannot read a rejected message again: %w", err)
	}
	return nil
}

// refuse hands a record that a Looper can't handle to errors.tolerance, and waits until its dead letter is durable.
func (j *rejecter) refuse(ctx context.Context, r record.Record, stage string, cause error) error {
	m := kafka.Fetched{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMS: r.TimestampMS}
	m.Key, _ = r.Key.([]byte)
	m.Value, _ = r.Value.([]byte)
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, kafka.Header{Key: h.Key, Value: h.Value})
	}
	if j.Settings.Recoded {
		if j.failed[placeOf(m)] {
			return nil // another row of the same message
		}
		j.failed[placeOf(m)] = true
		if err := j.restore(ctx, &m); err != nil {
			return err
		}
	}
	if err := j.fail(ctx, m, stage, cause); err != nil {
		j.refused = nil // the task has ended, so what is before the record can't be put again
		return err
	}
	return j.letters.buried(ctx)
}
