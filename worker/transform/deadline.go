package transform

import (
	"cmp"
	"context"
	"fmt"
	"time"

	spec "github.com/millrace/millrace/connectors/transform"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

const (
	// lateMargin is a function's time to cancel a late handler, and to report it.
	lateMargin = 3 * time.Second
	// retryAfterMax bounds the wait that a function can ask for.
	retryAfterMax = 24 * time.Hour
)

// changeTimeout returns the deadline for a function that can keep one, or 0. An event has many
// changes, and a trial must break as a whole, so both have only the limit of a batch.
func (o *Options) changeTimeout() time.Duration {
	if o.Once || o.hasEvents() {
		return 0
	}
	return cmp.Or(o.ChangeTimeout, o.BatchTimeout)
}

// awaitBatch waits for the response to a batch of n changes or records. A change that starts within
// the batch's limit gets its whole time, so that the function can name the late one.
func (s *session) awaitBatch(ctx context.Context, response <-chan *transformv1.ApplyResponse, n int,
) (*transformv1.ApplyResponse, error) {
	limit := s.opts.BatchTimeout
	switch {
	case s.changeTimeout == 0:
		limit = max(limit, s.opts.ChangeTimeout)
	case n > 1:
		limit += s.changeTimeout + lateMargin
	case s.spareCalls() > 0: // it may first wait for a late handler
		limit = max(limit, 2*s.changeTimeout+lateMargin)
	default:
		limit = max(limit, s.changeTimeout+lateMargin)
	}
	return s.await(ctx, response, limit, spec.BatchTimeout)
}

func (s *session) lateReason() string {
	reason := fmt.Sprintf("function %s did not finish this change within %v: raise %s (--change-timeout of "+
		"function deploy)", s.name, s.changeTimeout, spec.ChangeTimeout)
	if s.opts.ChangeTimeout == 0 {
		reason += ", whose default is " + spec.BatchTimeout
	}
	return reason
}

func retryAfter(ms int64) time.Duration {
	return time.Duration(min(max(ms, 0), retryAfterMax.Milliseconds())) * time.Millisecond
}
