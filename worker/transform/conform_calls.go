package transform

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// errNoConcurrency skips the rules that a function accepts by declaring a concurrency.
const errNoConcurrency = errSkip("the function declares no concurrency")

func (k *kit) bundles(ctx context.Context) error { return k.bundledFlight(ctx, 0) }

// deadlines gives the handler so little time that any wait makes it late.
func (k *kit) deadlines(ctx context.Context) error { return k.bundledFlight(ctx, time.Millisecond) }

func (k *kit) bundledFlight(ctx context.Context, changeTimeout time.Duration) error {
	if err := k.start(ctx); err != nil {
		return err
	}
	if k.is.Concurrency == 0 {
		return errNoConcurrency
	}
	k.bundled, k.ChangeTimeout = true, changeTimeout
	return k.flight(ctx)
}

// bundleStream sends all requests as one bundle when a response is awaited. It checks the fields of
// the responses that come with a declared concurrency.
type bundleStream struct {
	transformv1.Transform_ApplyClient
	hasDeadline bool
	unsent      [][]byte
	unread      []*transformv1.ApplyResponse
}

// Send adds a request to the next bundle.
func (s *bundleStream) Send(r *transformv1.ApplyRequest) error {
	encoded, err := proto.Marshal(r)
	s.unsent = append(s.unsent, encoded)
	return err
}

// Recv returns the response to one batch.
func (s *bundleStream) Recv() (*transformv1.ApplyResponse, error) {
	if len(s.unsent) > 0 {
		bundle := &transformv1.ApplyRequest_Bundle{Bundle: &transformv1.Bundle{Messages: s.unsent}}
		s.unsent = nil
		if err := s.Transform_ApplyClient.Send(&transformv1.ApplyRequest{Kind: bundle}); err != nil {
			return nil, err
		}
	}
	for len(s.unread) == 0 {
		message, err := s.Transform_ApplyClient.Recv()
		if err == nil {
			s.unread, err = unbundle(message)
		}
		if err != nil {
			return nil, err
		}
	}
	next := s.unread[0]
	s.unread = s.unread[1:]
	if r := next.GetChanges(); r != nil {
		return next, checkTiming(r.Results, r.HandlerTimeNs, r.Stuck, s.hasDeadline)
	}
	r := next.GetResult()
	return next, checkTiming(r.GetResults(), r.GetHandlerTimeNs(), r.GetStuck(), s.hasDeadline)
}

// timedResult is a Result or a ChangeResult.
type timedResult interface {
	GetAction() transformv1.Action
	GetRetriable() bool
	GetLate() bool
	GetRetryAfterMs() int64
}

func checkTiming[R timedResult](results []R, handlerTimeNS int64, stuck, hasDeadline bool) error {
	if stuck {
		return errors.New("it is marked as stuck, although Configure.restarts is not set")
	}
	if len(results) > 0 && handlerTimeNS <= 0 {
		return errors.New("it lacks handler_time_ns")
	}
	for i, r := range results {
		isRetry := r.GetAction() == transformv1.Action_ACTION_FAIL && r.GetRetriable()
		switch {
		case r.GetLate() && !hasDeadline:
			return fmt.Errorf("result %d is late, although it had no deadline", i)
		case !isRetry && (r.GetLate() || r.GetRetryAfterMs() != 0):
			return fmt.Errorf("result %d is late or names a wait, but is no retriable failure", i)
		}
	}
	return nil
}
