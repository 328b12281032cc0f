package transform

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

const (
	// bundleBytes is the size at which a bundle takes no more requests.
	bundleBytes = 1 << 20
	// With busyCalls open calls, bundles are bundleGap apart. A gRPC message costs more than a change.
	busyCalls, bundleGap = 32, time.Millisecond
	// configureID stands for the id of Configure. The ids of batches begin at 1.
	configureID = 0
)

var errClosed = errors.New("the worker has closed the connection to the function")

// sharedStream lets concurrent calls use one Apply stream. Its two goroutines end when it breaks.
type sharedStream struct {
	stream  transformv1.Transform_ApplyClient
	bundles bool
	// broken is closed by fail, and cause then returns the first error.
	broken <-chan struct{}
	fail   context.CancelCauseFunc
	cause  func() error

	wake    chan struct{}
	running sync.WaitGroup
	sending sync.Mutex // keeps CloseSend apart from Send

	mu sync.Mutex // guards: unsent, open
	// Both have at most one entry for each open call.
	unsent []*transformv1.ApplyRequest
	open   map[uint64]chan *transformv1.ApplyResponse
}

// openStream returns a stream that outlives ctx.
func openStream(ctx context.Context, client transformv1.TransformClient, bundles bool) (*sharedStream, error) {
	ctx, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	stream, err := client.Apply(ctx)
	if err != nil {
		fail(err)
		return nil, err
	}
	s := &sharedStream{
		stream: stream, bundles: bundles, broken: ctx.Done(), fail: fail, cause: func() error { return context.Cause(ctx) },
		wake: make(chan struct{}, 1), open: map[uint64]chan *transformv1.ApplyResponse{},
	}
	s.running.Go(func() { fail(s.sendAll()) })
	s.running.Go(func() { fail(s.receiveAll()) })
	return s, nil
}

// close fails all open calls, and returns when their requests are no longer read.
func (s *sharedStream) close() {
	s.fail(errClosed)
	s.running.Wait()
}

// finish tells an idle function that no requests follow. If calls are open, it fails them instead.
func (s *sharedStream) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) > 0 {
		s.fail(errClosed)
		return
	}
	s.sending.Lock()
	defer s.sending.Unlock()
	_ = s.stream.CloseSend()
}

// post queues a request, and returns the channel of its response. It does not block. The request
// must stay unchanged until the response has arrived, or close has returned.
func (s *sharedStream) post(id uint64, request *transformv1.ApplyRequest) <-chan *transformv1.ApplyResponse {
	response := make(chan *transformv1.ApplyResponse, 1)
	s.mu.Lock()
	s.open[id] = response
	s.unsent = append(s.unsent, request)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return response
}

func (s *sharedStream) sendAll() error {
	var sentAt time.Time
	for {
		select {
		case <-s.broken:
			return nil
		case <-s.wake:
		}
		if s.bundles {
			s.gather(sentAt)
			sentAt = time.Now()
		}
		s.mu.Lock()
		requests := s.unsent
		s.unsent = nil
		s.mu.Unlock()
		for len(requests) > 0 {
			n, err := s.send(requests)
			if errors.Is(err, io.EOF) {
				<-s.broken // Recv has the reason
			}
			if err != nil {
				return fmt.Errorf("cannot send the request: %w", err)
			}
			requests = requests[n:]
		}
	}
}

// gather lets the calls that are about to post join the next bundle.
func (s *sharedStream) gather(sentAt time.Time) {
	s.mu.Lock()
	isBusy := len(s.open) >= busyCalls
	s.mu.Unlock()
	if isBusy {
		time.Sleep(bundleGap - time.Since(sentAt))
	}
	runtime.Gosched()
}

// send writes one gRPC message, and returns the number of requests in it.
func (s *sharedStream) send(requests []*transformv1.ApplyRequest) (n int, err error) {
	s.sending.Lock()
	defer s.sending.Unlock()
	if len(requests) == 1 || !s.bundles {
		return 1, s.stream.Send(requests[0])
	}
	bundle := &transformv1.Bundle{}
	for size := 0; n < len(requests) && size < bundleBytes; n++ {
		encoded, err := proto.Marshal(requests[n])
		if err != nil {
			return 0, err
		}
		bundle.Messages = append(bundle.Messages, encoded)
		size += len(encoded)
	}
	return n, s.stream.Send(&transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Bundle{Bundle: bundle}})
}

func (s *sharedStream) receiveAll() error {
	for {
		message, err := s.stream.Recv()
		if err != nil {
			return err
		}
		responses, err := unbundle(message)
		if err != nil {
			return err
		}
		for _, response := range responses {
			if err := s.deliver(response); err != nil {
				return err
			}
		}
	}
}

// unbundle returns the responses in a gRPC message.
func unbundle(message *transformv1.ApplyResponse) ([]*transformv1.ApplyResponse, error) {
	bundle := message.GetBundle()
	if bundle == nil {
		return []*transformv1.ApplyResponse{message}, nil
	}
	responses := make([]*transformv1.ApplyResponse, len(bundle.Messages))
	for i, encoded := range bundle.Messages {
		responses[i] = &transformv1.ApplyResponse{}
		if err := proto.Unmarshal(encoded, responses[i]); err != nil {
			return nil, fmt.Errorf("its bundle is invalid: %w", err)
		}
	}
	return responses, nil
}

func (s *sharedStream) deliver(response *transformv1.ApplyResponse) error {
	id := max(response.GetResult().GetId(), response.GetChanges().GetId())
	s.mu.Lock()
	defer s.mu.Unlock()
	call, isOpen := s.open[id]
	switch {
	case isOpen:
		delete(s.open, id)
		call <- response
		return nil
	case response.GetResult() == nil && response.GetChanges() == nil:
		return errors.New("it answered a batch with a message of the wrong type")
	}
	return fmt.Errorf("it answered batch %d, which is not open", id)
}
