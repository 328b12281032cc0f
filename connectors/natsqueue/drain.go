package natsqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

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
		// The consumer's count of pending messages can lack those that were just published.
		last, err := s.stream.GetLastMsgForSubject(ctx, cmp.Or(s.v.String(Subject), ">"))
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound):
			s.drainedAt = 0
		case err != nil:
			return false, explain(err)
		default:
			s.drainedAt = min(s.drainedAt, last.Sequence)
		}
	}
	s.draining = s.next <= s.drainedAt
	return !s.draining, nil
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
