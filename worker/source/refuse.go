package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

// refuse applies errors.tolerance to a record that cannot be transformed or converted. Another converter, which accepts
// any value, writes its dead letter. That is part of the transaction, so it exists exactly once.
func (l *loop) refuse(ctx context.Context, b *bundle, r *record.Record, stage string, cause error) error {
	at := kafka.Fetched{Topic: r.Topic, Offset: -1, TimestampMS: r.TimestampMS}
	key, okKey, keyErr := l.dead.Key(nil, r.Topic, r.Key)
	var value []byte
	var okValue bool
	var valueErr error
	if bad, ok := r.Value.(*record.Unreadable); ok {
		value, okValue = bad.Text, true
	} else {
		value, okValue, valueErr = l.dead.Value(nil, r.Topic, r.Value)
	}
	if okKey {
		at.Key = key
	}
	if okValue {
		at.Value = value
	}
	if err := l.bury(ctx, b, at, stage, errors.Join(cause, keyErr, valueErr)); err != nil {
		return err
	}
	if s := l.stream; s.takes() && s.origin.reload { // bury cannot tell, because the message has no label yet
		b.add(tableevent.Omission{Table: s.table, Cause: contract.ToleratedInReload}.Message(s.topic))
	}
	return nil
}

// bury applies errors.tolerance to a message, and adds its dead letter if there is a queue.
func (l *loop) bury(ctx context.Context, b *bundle, at kafka.Fetched, stage string, cause error) error {
	at.Encode()
	// I5: records are only skipped if the config allows it, and skipped ones are counted.
	m, err := l.Settings.Dead.Handle(tableevent.Unwrap(at), stage, cause)
	if err != nil {
		return err
	}
	l.Progress.Dropped(1)
	for _, mark := range tableevent.ReloadOmissions(&at, l.Settings.Stream, contract.ToleratedInReload) {
		b.add(mark)
	}
	if m == nil {
		return nil
	}
	if !l.buried {
		if err := l.admin.EnsureTopic(ctx, m.Topic, l.Settings.DeadTopic); err != nil {
			return fmt.Errorf("cannot use the dead letter queue: %w", err)
		}
		l.buried = true
	}
	if err := l.topics.FitLetter(ctx, m, l.Settings.Compression); err != nil {
		return err
	}
	b.add(*m)
	return nil
}
