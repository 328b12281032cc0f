package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
)

const (
	// A link between two nodes ends after silentTicks pings without a message from the other side.
	// This stops the jobs of a frozen leader. A frozen worker loses its lease much earlier.
	pingEvery   = 2 * time.Second
	silentTicks = 15
	// cancelGrace is the time in which a cancelled call may end its work, and still respond.
	cancelGrace = 5 * time.Second
	// idleSlowdown stretches the timers of an idle job's link. A cluster has one for each target.
	idleSlowdown = 20
)

// ErrLost matches the errors of a link that has ended. The job can start again.
var ErrLost = errors.New("the connection between the leader and the worker has ended")

// message is a request if it has a Method, and a ping if it has no ID.
type message struct {
	ID     uint64          `json:",omitempty"`
	Method string          `json:",omitempty"`
	Cancel bool            `json:",omitempty"`
	Idle   bool            `json:",omitempty"`
	Body   json.RawMessage `json:",omitempty"`
	Error  *fault.Error    `json:",omitempty"`
}

type handler func(ctx context.Context, body []byte) (any, error)

// Link is one end of a job's connection. It is safe for concurrent use.
type Link struct {
	conn net.Conn
	log  *slog.Logger
	// cancel ends the context of the handlers. done is closed afterwards, and err is then set.
	cancel  context.CancelFunc
	done    chan struct{}
	err     error
	failing sync.Once
	running sync.WaitGroup
	sending sync.Mutex
	// slowTimers closes idle.
	idle       chan struct{}
	slowTimers func()

	mu       sync.Mutex // guards: all below
	handlers map[string]handler
	lastID   uint64
	// waiting has this side's open calls, and serving has the other side's.
	waiting  map[uint64]chan message
	serving  map[uint64]context.CancelFunc
	silence  int
	cleanups []func()
}

// Setup registers the handlers of a new link, and must not call the other side. Its context ends
// with the link.
type Setup func(context.Context, *Link)

// newLink starts a link, which the caller closes. The end of ctx cancels only the handlers.
func newLink(ctx context.Context, conn net.Conn, log *slog.Logger, setup Setup) *Link {
	ctx, cancel := context.WithCancel(ctx)
	l := &Link{
		conn: conn, log: log, cancel: cancel, done: make(chan struct{}), handlers: map[string]handler{},
		waiting: map[uint64]chan message{}, serving: map[uint64]context.CancelFunc{}, idle: make(chan struct{}),
	}
	l.slowTimers = sync.OnceFunc(func() { close(l.idle) })
	setup(ctx, l)
	l.running.Go(func() { l.fail(l.receive(ctx)) })
	l.Every(pingEvery, func() { l.send(message{}) })
	l.Every(pingEvery, l.countSilence) // a send can block
	return l
}

// Close ends the link, waits for its handlers, and runs the cleanups. A handler must not call it.
func (l *Link) Close() {
	l.fail(net.ErrClosed)
	l.running.Wait()
	l.mu.Lock()
	cleanups := l.cleanups
	l.cleanups = nil
	l.mu.Unlock()
	for _, cleanup := range slices.Backward(cleanups) {
		cleanup()
	}
}

// Cleanup adds a function that runs after the link's last handler.
func (l *Link) Cleanup(cleanup func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleanups = append(l.cleanups, cleanup)
}

// Every repeats a function in the background until the link ends. Idle jobs have longer pauses.
func (l *Link) Every(pause time.Duration, run func()) {
	l.running.Go(func() {
		for tick, idle := time.Tick(pause), l.idle; ; {
			select {
			case <-l.done:
				return
			case <-idle:
				tick, idle = time.Tick(idleSlowdown*pause), nil
			case <-tick:
				run()
			}
		}
	})
}

// fail closes the connection first, so that the result of interrupted work is never sent.
func (l *Link) fail(cause error) {
	l.failing.Do(func() {
		l.err = fmt.Errorf("%w: %w", ErrLost, cause)
		_ = l.conn.Close()
		l.cancel()
		close(l.done)
	})
}

// countSilence counts ticks, because a deadline would also pass while this process is frozen.
func (l *Link) countSilence() {
	l.mu.Lock()
	l.silence++
	isSilent := l.silence > silentTicks
	l.mu.Unlock()
	if isSilent {
		l.fail(errors.New("the other node does not answer"))
	}
}

func (l *Link) send(m message) {
	l.sending.Lock()
	defer l.sending.Unlock()
	if err := json.NewEncoder(l.conn).Encode(m); err != nil {
		l.fail(err)
	}
}

func (l *Link) receive(ctx context.Context) error {
	for in := json.NewDecoder(l.conn); ; {
		var m message
		if err := in.Decode(&m); err != nil {
			return err
		}
		l.route(ctx, m)
	}
}

func (l *Link) route(ctx context.Context, m message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silence = 0
	switch {
	case m.Method != "":
		ctx, cancel := context.WithCancel(ctx)
		l.serving[m.ID] = cancel
		handle := l.handlers[m.Method]
		l.running.Go(func() {
			defer cancel()
			l.respond(ctx, m, handle)
		})
	case m.Idle:
		l.slowTimers()
	case m.Cancel:
		if cancel := l.serving[m.ID]; cancel != nil {
			cancel()
		}
	case l.waiting[m.ID] != nil:
		l.waiting[m.ID] <- m
		delete(l.waiting, m.ID)
	}
}

func (l *Link) respond(ctx context.Context, request message, handle handler) {
	body, err := l.invoke(ctx, request, handle)
	response := message{ID: request.ID, Body: body}
	if err != nil {
		response.Error = &fault.Error{Kind: fault.KindOf(err), Text: err.Error()}
	}
	l.send(response)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.serving, request.ID)
}

// invoke returns a panic as an error, so that it does not end the node (I9).
func (l *Link) invoke(ctx context.Context, request message, handle handler) (body []byte, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the job panicked: %v", cause)
			l.log.Error("a job panicked", "err", cause, "stack", string(debug.Stack()))
		}
	}()
	if handle == nil {
		return nil, fmt.Errorf("the job has no method %s", request.Method)
	}
	out, err := handle(ctx, request.Body)
	body, errEncode := json.Marshal(out)
	return body, errors.Join(err, errEncode)
}

// exchange sends a request, and waits for its response. cancelled may be nil.
func (l *Link) exchange(cancelled <-chan struct{}, request message) (message, error) {
	response := make(chan message, 1)
	l.mu.Lock()
	l.lastID++
	request.ID = l.lastID
	l.waiting[request.ID] = response
	l.mu.Unlock()
	l.send(request)
	var overdue <-chan time.Time
	for {
		select {
		case m := <-response:
			return m, nil
		case <-l.done:
			return message{}, l.err
		case <-cancelled:
			l.send(message{ID: request.ID, Cancel: true})
			cancelled, overdue = nil, time.After(cancelGrace)
		case <-overdue:
			l.fail(fmt.Errorf("the call %s has ignored its cancellation", request.Method))
		}
	}
}

// Method names a call. Its types must survive JSON. An error keeps only its text and fault.Kind.
type Method[In, Out any] string

// None is the argument or the result of a Method without one.
type None struct{}

// Handle sets the method's handler. Each call runs in a goroutine of its own.
func (m Method[In, Out]) Handle(l *Link, handle func(context.Context, In) (Out, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handlers[string(m)] = func(ctx context.Context, body []byte) (any, error) {
		var in In
		if err := decode(body, &in); err != nil {
			return nil, err
		}
		return handle(ctx, in)
	}
}

// Answer is Handle for a function that does not block.
func (m Method[In, Out]) Answer(l *Link, answer func(In) (Out, error)) {
	m.Handle(l, func(_ context.Context, in In) (Out, error) { return answer(in) })
}

// Call returns both results of the other side's handler. The end of ctx cancels the handler.
func (m Method[In, Out]) Call(ctx context.Context, l *Link, in In) (out Out, err error) {
	if ctx.Err() != nil {
		return out, ctx.Err()
	}
	out, err = m.call(ctx.Done(), l, in)
	if err != nil && ctx.Err() != nil {
		return out, ctx.Err()
	}
	return out, err
}

// Ask is Call for a handler that does not block.
func (m Method[In, Out]) Ask(l *Link, in In) (Out, error) { return m.call(nil, l, in) }

// AskOrClose is Ask for a handler that cannot fail. An error ends the link and cancels the job
// before AskOrClose returns the zero value, so that value has no effect.
func (m Method[In, Out]) AskOrClose(l *Link, in In) Out {
	out, err := m.Ask(l, in)
	if err != nil && !errors.Is(err, ErrLost) {
		l.log.Error("a call of a job has failed", "method", string(m), "err", err)
		l.fail(err)
	}
	return out
}

func (m Method[In, Out]) call(cancelled <-chan struct{}, l *Link, in In) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	response, err := l.exchange(cancelled, message{Method: string(m), Body: body})
	if len(response.Body) > 0 {
		err = decode(response.Body, &out)
	}
	if response.Error != nil {
		return out, response.Error
	}
	return out, err
}

// decode keeps all digits of the numbers in untyped values, such as offsets.
func decode(body []byte, into any) error {
	in := json.NewDecoder(bytes.NewReader(body))
	in.UseNumber()
	return in.Decode(into)
}
