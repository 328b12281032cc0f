package transform

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// session is one process of a function, or one connection to its address. After a broken call it
// takes no new ones, lets the open ones finish, and stops. A new session then replaces it.
type session struct {
	opts   *Options
	proc   Process // nil for an address
	conn   *grpc.ClientConn
	stream *sharedStream
	lastID atomic.Uint64

	name       string
	recordsMax int
	// secretKeys names the settings that the function declares as secret.
	secretKeys []string
	// takesLists is true if the function has named the size of its batches.
	takesLists bool
	// concurrency is 0 if the function declares none.
	concurrency int
	// changeTimeout is 0 if the function keeps no deadlines.
	changeTimeout time.Duration
	// changes is nil for a function of raw records.
	changes *changeCaller
	// stripper prepares the input of a function of raw records.
	stripper oldStripper
	// stale completes the results of such a function. It is nil for a destination.
	stale *staleRecords

	mu      sync.Mutex // guards: retired, and the start of a call
	retired bool
	calls   sync.WaitGroup
	// brokenCalls counts the calls without a valid response.
	brokenCalls atomic.Int64

	ended sync.Once
	// crash is set by end, if the process has ended by itself or was lost.
	crash error
}

// enter begins a call, unless the session is over. leave must follow.
func (s *session) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.stream.broken:
		s.retired = true
	case <-s.exited():
		s.retired = true
	default:
	}
	if !s.retired {
		s.calls.Add(1)
	}
	return !s.retired
}

// leave ends a call. It reports whether this is the session's first broken one.
func (s *session) leave(broken bool) (first bool) {
	defer s.calls.Done()
	if !broken {
		return false
	}
	s.retire()
	return s.brokenCalls.Add(1) == 1
}

func (s *session) retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = true
}

// end waits for the open calls, and returns when the process has stopped. If ctx ends, they break.
func (s *session) end(ctx context.Context) {
	s.retire()
	defer context.AfterFunc(ctx, s.stream.close)()
	s.ended.Do(func() {
		s.calls.Wait()
		s.crash = s.findCrash()
		if lost := s.stop(); lost != nil {
			s.crash = lost
		}
	})
}

// exited returns nil for an address.
func (s *session) exited() <-chan struct{} {
	if s.proc == nil {
		return nil
	}
	return s.proc.Done()
}

// exitDelay is how long the news of a process's end may take after its connection has broken.
const exitDelay = 2 * time.Second

// findCrash returns how the process has ended, or nil if it runs.
func (s *session) findCrash() error {
	if s.proc != nil && status.Code(s.stream.cause()) == codes.Unavailable {
		select {
		case <-s.exited():
		case <-time.After(exitDelay):
		}
	}
	select {
	case <-s.exited():
		return fmt.Errorf("the function crashed: %w", s.proc.Failure())
	default:
		return nil
	}
}

// stop kills the process, and ends the connection. It fails only if the process's worker is lost.
func (s *session) stop() error {
	if s.stream != nil {
		s.stream.close()
	}
	if s.conn != nil {
		_ = s.conn.Close()
	}
	if s.proc == nil {
		return nil
	}
	s.proc.Stop(0)
	if err := s.proc.Failure(); errors.Is(err, pipe.ErrInstanceLost) {
		return err
	}
	return nil
}

var errHung = errors.New("the function hangs")

// await waits for a response. setting tells the user where the limit comes from.
func (s *session) await(ctx context.Context, response <-chan *transformv1.ApplyResponse, limit time.Duration,
	setting string,
) (_ *transformv1.ApplyResponse, err error) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case r := <-response:
		return r, nil
	case <-s.stream.broken:
		err = s.stream.cause()
	case <-s.exited():
		err = s.proc.Failure()
	case <-timer.C:
		err = fmt.Errorf("%w: no response after %v (%s)", errHung, limit, setting)
	case <-ctx.Done():
		err = ctx.Err()
	}
	if len(response) > 0 {
		return <-response, nil
	}
	return nil, err
}
