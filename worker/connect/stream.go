package connect

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

const (
	// stopLimit is how long the worker waits for a task to stop. It cuts the attempt off soon after that.
	stopLimit = 3 * time.Second
	// leftLimit is how long a task that does not stop may go on, without effect on Kafka, before its host is killed.
	leftLimit = 30 * time.Second
)

// stream is a call that lives as long as a task: Q goes to the host, A comes from it.
type stream[Q, A any] struct {
	host    *host
	release func()
	call    interface {
		Send(q *Q) error
		SendMsg(m any) error
	}
	cancel  context.CancelFunc
	sending sync.Mutex

	// in has what came. It is closed at the end of the stream, and err says why that was; nil: the host ended it.
	in  chan *A
	err error
	// heard is when the last message came.
	heard atomic.Pointer[time.Time]
	// whileStopping, if set, gets each message that comes after close was called. Its context ends after stopLimit; from
	// then on, it must not use the task's clients.
	whileStopping func(context.Context, *A)
}

// open takes over the host's use. Q's first message is the caller's.
func open[Q, A any](
	ctx context.Context, x *host, release func(),
	call func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[Q, A], error),
) (*stream[Q, A], error) {
	return openAs(ctx, x, release, call, grpc.BidiStreamingClient[Q, A].Recv)
}

// openAs is open with another way to receive a message.
func openAs[Q, M, A any](
	ctx context.Context, x *host, release func(),
	call func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[Q, M], error),
	receive func(grpc.BidiStreamingClient[Q, M]) (*A, error),
) (*stream[Q, A], error) {
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c, err := call(run)
	if err != nil {
		cancel()
		release()
		return nil, connectors.Retriable(x.gone(err))
	}
	s := &stream[Q, A]{host: x, release: release, call: c, cancel: cancel, in: make(chan *A, 8)}
	go func() {
		defer close(s.in)
		for {
			a, err := receive(c)
			now := time.Now()
			s.heard.Store(&now)
			if err != nil {
				if !errors.Is(err, io.EOF) {
					s.err = err
				}
				return
			}
			select {
			case s.in <- a:
			case <-run.Done():
				s.err = run.Err()
				return
			}
		}
	}()
	return s, nil
}

// send sends a message. An error of it shows at the stream's end, too.
func (s *stream[Q, A]) send(q *Q) {
	s.sending.Lock()
	defer s.sending.Unlock()
	_ = s.call.Send(q)
}

// sendRaw sends a message that is written already. A receiver that takes nothing does not hold it up beyond ctx: the
// stream ends then, too.
func (s *stream[Q, A]) sendRaw(ctx context.Context, message []byte) {
	if ctx.Err() != nil {
		return
	}
	defer context.AfterFunc(ctx, s.cancel)()
	s.sending.Lock()
	defer s.sending.Unlock()
	_ = s.call.SendMsg(&codec.Raw{Bytes: message})
}

// receive returns the next message.
func (s *stream[Q, A]) receive(ctx context.Context) (*A, error) {
	select {
	case a, ok := <-s.in:
		if !ok {
			return nil, s.over()
		}
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// over is why a stream has ended that should not have.
func (s *stream[Q, A]) over() error {
	if s.err == nil {
		return connectors.Retriable(errors.New("the plugin's task ended by itself"))
	}
	return connectors.Retriable(s.host.gone(s.err))
}

// end asks the task to stop and hands on what still comes until it has, or ctx ends.
func (s *stream[Q, A]) end(ctx context.Context, stop *Q, each func(*A)) (ended bool) {
	if stop != nil {
		s.send(stop)
	}
	for {
		select {
		case a, ok := <-s.in:
			if !ok {
				return true
			}
			each(a)
		case <-ctx.Done():
			return false
		}
	}
}

// close stops the task if need be, and frees the stream. A task that does not stop is left behind for a while.
// After that it costs its host.
func (s *stream[Q, A]) close(stop *Q) {
	ctx, cancel := context.WithTimeout(context.Background(), stopLimit)
	defer cancel()
	free := func() {
		s.cancel()
		s.release()
	}
	each := func(a *A) {
		if s.whileStopping != nil {
			s.whileStopping(ctx, a)
		}
	}
	if s.end(ctx, stop, each) {
		free()
		return
	}
	go func() { // ends after leftLimit
		defer free()
		left, cancel := context.WithTimeout(context.Background(), leftLimit)
		defer cancel()
		if !s.end(left, nil, each) {
			s.host.hosts.log.Warn("a plugin's task does not stop; the worker kills the plugin's program and restarts its other tasks", "pid", s.host.proc.PID())
			s.host.proc.Stop(0)
		}
	}()
}

// failure is the error of a task that has failed.
func failure(f *connectorv1.Failure, log *slog.Logger) error {
	if f.Trace != "" {
		log.Debug("the plugin has failed", "trace", f.Trace)
	}
	err := remoteError(f.Message, f.Mentions)
	if f.Code != "" || f.Action != "" {
		err = connectors.WithCode(err, connectors.Code(f.Code), connectors.Action(f.Action))
	}
	if f.Restart {
		return connectors.Restart(err)
	}
	if f.Retriable {
		return connectors.Retriable(err)
	}
	return err
}

// plain is the message of a program's answer without gRPC's words around it.
func plain(err error) error {
	s := status.Convert(err)
	for _, detail := range s.Details() {
		if mentions, ok := detail.(*connectorv1.Mentions); ok {
			return remoteError(s.Message(), mentions)
		}
	}
	return errors.New(s.Message())
}

// remoteError returns an error of a program. mentions may be nil.
func remoteError(text string, mentions *connectorv1.Mentions) error {
	return configdef.WithMentions(errors.New(text), codec.MentionsOf(mentions))
}
