package pipe

import (
	"context"
	"maps"

	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
)

// Operator is a built-in step with state, such as a join. Unlike a function, it runs on the writer's goroutine and can
// commit by itself, so one record may cause any amount of output.
type Operator interface {
	// Process handles a message. rejected is the message's own fault, to which errors.tolerance applies.
	Process(ctx context.Context, m *kafka.Fetched) (rejected, err error)
	// Flush emits the output that Process has held back.
	Flush(ctx context.Context) error
}

// Transaction is an operator's access to its state and output.
type Transaction struct {
	loop     *loop
	operator Operator
	open     result
	bytes    int // of open.msgs
}

func newTransaction(l *loop) (t *Transaction, err error) {
	t = &Transaction{loop: l, open: newResult(nil)}
	t.operator, err = l.opts.State.Operator(t)
	return t, err
}

// Get returns a key's value, or nil.
func (t *Transaction) Get(key string) []byte { return t.loop.state.Get(key) }

// StartedLate reports whether the connector has missed the first records of a topic.
func (t *Transaction) StartedLate(topic string) bool { return t.Get(latePrefix+topic) != nil }

// Scan returns up to limit entries with a prefix that follow a key. An empty result means that there are no more.
func (t *Transaction) Scan(prefix, after string, limit int) []keyed.Entry {
	return t.loop.state.Scan(prefix, after, limit)
}

// Put sets a key; a nil value deletes it.
func (t *Transaction) Put(key string, value []byte) {
	e := keyed.Entry{Key: key, Value: value}
	t.loop.state.Put(e)
	t.open.state = append(t.open.state, e)
}

// Emit writes a message to the output topic.
func (t *Transaction) Emit(ctx context.Context, m kafka.Message) error {
	l := t.loop
	m.Topic = l.opts.Output
	if err := l.topics.Fits(ctx, &m, l.Settings.Compression); err != nil {
		return err
	}
	if t.bytes > l.Settings.MaxBytes { // I8
		if err := l.producer.Send(ctx, t.open.msgs); err != nil {
			return err
		}
		t.open.sent, t.open.sentBytes = t.open.sent+len(t.open.msgs), t.open.sentBytes+t.bytes
		t.open.msgs, t.bytes = nil, 0
	}
	t.open.msgs, t.bytes = append(t.open.msgs, m), t.bytes+len(m.Key)+len(m.Value)
	return nil
}

// Checkpoint flushes the operator, and commits output and state. After a crash, the operator gets the current message
// again, with this state.
func (t *Transaction) Checkpoint(ctx context.Context) error {
	if err := t.operator.Flush(ctx); err != nil {
		return err
	}
	t.loop.Live.Moved()
	r := t.open
	t.open, t.bytes = newResult(make([]kafka.Message, 0, len(r.msgs))), 0
	t.open.state = make([]keyed.Entry, 0, len(r.state))
	if r.in+len(r.msgs)+len(r.state) == 0 {
		return nil
	}
	maps.Copy(t.loop.at, r.next)
	return t.loop.publish(ctx, &r)
}

// Spill is Checkpoint without the state. It must follow a Checkpoint for the same message. After a crash, the operator
// repeats this output.
func (t *Transaction) Spill(ctx context.Context) error {
	state := t.open.state
	t.open.state = nil
	err := t.Checkpoint(ctx)
	t.open.state = state
	return err
}

// run processes batches and commits them.
func (t *Transaction) run(ctx context.Context, batches []*batch) error {
	for _, b := range batches {
		for i := range b.in {
			if err := t.process(ctx, &b.in[i]); err != nil {
				return err
			}
		}
		maps.Copy(t.open.next, b.next)
	}
	return t.Checkpoint(ctx)
}

func (t *Transaction) process(ctx context.Context, m *kafka.Fetched) error {
	if err := t.loop.checkStream(ctx, m); err != nil {
		return err
	}
	rejected, err := t.operator.Process(ctx, m)
	if err == nil && rejected != nil {
		err = t.reject(ctx, m, rejected)
	}
	if err != nil {
		return err
	}
	r := &t.open
	r.in, r.bytesIn, r.newest = r.in+1, r.bytesIn+len(m.Key)+len(m.Value), max(r.newest, m.TimestampMS)
	r.used[m.Topic] = struct{}{}
	r.next[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.Offset + 1
	if r.sent+len(r.msgs) > 2*t.loop.Settings.MaxRecords { // a long transaction would time out
		return t.Checkpoint(ctx)
	}
	return nil
}

func (t *Transaction) reject(ctx context.Context, m *kafka.Fetched, reason error) error {
	dead, fatal := t.loop.Settings.Dead.Handle(*m, deadletter.StageTransform, reason)
	if fatal != nil {
		if err := t.Checkpoint(ctx); err != nil { // a user who skips the record continues behind it
			return err
		}
		return fatal
	}
	if t.open.dropped++; dead == nil {
		return nil
	}
	err := t.loop.topics.FitLetter(ctx, dead, t.loop.Settings.Compression)
	t.open.msgs = append(t.open.msgs, *dead)
	return err
}
