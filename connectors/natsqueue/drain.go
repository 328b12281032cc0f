package natsqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
)

// requestTime bounds a request during a poll, whose context can end at any moment.
const requestTime = 10 * time.Second

// Drain implements connectors.Drainer.
func (s *source) Drain() bool {
	s.draining, s.drainedAt = s.stream != nil, math.MaxUint64
	return s.draining
}

// drained reports whether the messages that the stream had at a Drain have been polled. It asks
// again after each fetch, because the stream may delete some of them.
func (s *source) drained(ctx context.Context) (bool, error) {
	if s.drainedAt == math.MaxUint64 || s.batch == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTime)
		defer cancel()
		last, err := s.lastSequence(ctx)
		if err != nil {
			return false, denied(s.conn, explain(err))
		}
		s.drainedAt = min(s.drainedAt, last)
	}
	s.draining = s.next <= s.drainedAt
	return !s.draining, nil
}

// lastSequence returns the sequence number of the last message that the source has to read, or 0.
// It asks the stream's leader. A consumer's pending count can lack the newest messages, and so can
// the direct get of package jetstream, which any replica may answer.
func (s *source) lastSequence(ctx context.Context) (uint64, error) {
	js, err := s.conn.JetStream()
	if err != nil {
		return 0, err
	}
	last, err := js.GetLastMsg(s.v.String(Stream), cmp.Or(s.v.String(Subject), ">"), nats.Context(ctx))
	if errors.Is(err, nats.ErrMsgNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return last.Sequence, nil
}

// checkRetention keeps a pipeline from reading a work queue twice, as its plan and its reloads
// would.
func checkRetention(v configdef.Values, info *jetstream.StreamInfo) error {
	if v.Given()[connectors.TableEventsKey] == "" || v.Bool(WorkQueue) ||
		info.Config.Retention != jetstream.WorkQueuePolicy {
		return nil
	}
	return &queue.KeyError{Key: WorkQueue, Err: fmt.Errorf(
		"stream %s is a work queue, which cannot be read again: add &%s=true to the URL", info.Config.Name, WorkQueue)}
}
