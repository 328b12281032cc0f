package supervisor

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	// The loop reads the facts every idlePause, and every busyPause during a recovery. In a large
	// pipeline, it waits at least pausePerCopy for each copy.
	idlePause, busyPause = time.Second, 100 * time.Millisecond
	pausePerCopy         = 200 * time.Microsecond
)

// Pipeline connects a supervisor with its pipeline.
type Pipeline interface {
	// Observe returns the present facts. revision changes with the definition, and with the target
	// states of the connectors. Observe and Record are never called at the same time. They must not
	// block, or call the supervisor.
	Observe() (view control.View, revision string, exists bool)
	// Record takes the transitions of the copies, before anyone else sees their new states.
	Record(changes []control.Transition)
	// Send delivers a message to a source.
	Send(ctx context.Context, m control.Message) error
	// Work carries out a batch, or a first part of it, and reports the outcomes to the job.
	Work(ctx context.Context, job *Job, batch control.Batch)
}

// Chore is periodic work for a pipeline that changes no rows.
type Chore struct {
	Run func(ctx context.Context, s *Supervisor)
	// Pause precedes each run; see Supervisor.Sleep.
	Pause time.Duration
	// EndsWithRevision means that a change of the pipeline cancels a run.
	EndsWithRevision bool
}

// Config has the parts of a supervisor.
type Config struct {
	Pipeline Pipeline
	Chores   []Chore
	States   States
	// Account is optional. Without one, the pipeline has its servers to itself.
	Account Account
	// Copies has the states that an earlier leader has left.
	Copies map[control.ID]control.Copy
	// NewToken is that of control.Outbox.
	NewToken func(passed int64) int64
	Log      *slog.Logger
	// fleetSize returns the number of pipelines. The Fleet sets it.
	fleetSize func() int64
}

// Supervisor looks after one pipeline. It is safe for concurrent use.
type Supervisor struct {
	pipeline Pipeline
	log      *slog.Logger
	wake     chan struct{}
	stop     context.CancelFunc
	// stopped is closed when the loop must end. running counts the loop and all that it has started.
	stopped <-chan struct{}
	running sync.WaitGroup
	// resting is the last result of mayRest.
	resting   atomic.Bool
	fleetSize func() int64

	mu       sync.Mutex // guards: all below
	copies   *control.Pipeline
	view     control.View
	revision string
	// revised is closed and replaced when the revision changes, and stepped after each read of the facts.
	revised, stepped chan struct{}
	journal          journal
	lanes            lanes
	account          Account
	outbox           control.Outbox
	// sending has the sources to which a message is on its way.
	sending map[string]bool
	// waiters counts the goroutines in awaitStep.
	waiters int
}

// Start starts a supervisor. It runs until ctx ends, or until Stop.
func Start(ctx context.Context, c Config) *Supervisor {
	ctx, stop := context.WithCancel(ctx)
	s := &Supervisor{
		pipeline: c.Pipeline, log: c.Log, wake: make(chan struct{}, 1), stop: stop, stopped: ctx.Done(),
		copies: control.NewPipeline(c.Copies), revised: make(chan struct{}), stepped: make(chan struct{}),
		journal: journal{states: c.States, changed: map[control.ID]time.Time{}}, lanes: newLanes(),
		sending: map[string]bool{}, fleetSize: c.fleetSize,
	}
	s.account = cmp.Or(c.Account, Account{Budget: NewBudget()})
	s.outbox = control.Outbox{IsStored: s.journal.isStored, NewToken: c.NewToken}
	s.guard(func() { s.resting.Store(s.advance() && s.mayRest()) })
	s.running.Go(func() { s.loop(ctx) })
	for _, chore := range c.Chores {
		s.running.Go(func() { s.repeat(ctx, chore) })
	}
	return s
}

// Stop cancels all work, and does not wait for it. The supervisor stores nothing afterwards.
func (s *Supervisor) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
}

// Wait returns when the goroutines of a stopped supervisor have ended.
func (s *Supervisor) Wait() { s.running.Wait() }

func (s *Supervisor) isStopped() bool {
	select {
	case <-s.stopped:
		return true
	default:
		return false
	}
}

func (s *Supervisor) loop(ctx context.Context) {
	for ctx.Err() == nil {
		pause, least := idlePause, time.Duration(0)
		s.guard(func() { pause, least = s.round(ctx) })
		earliest := time.Now().Add(least)
		select {
		case <-s.wake:
		case <-backoff.Tick(s.stretch(pause)):
		case <-ctx.Done():
		}
		_ = backoff.Sleep(ctx, time.Until(earliest)) // the loop checks ctx
	}
}

// round returns the longest and the shortest pause before the next one.
func (s *Supervisor) round(ctx context.Context) (pause, least time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.advance() {
		return idlePause, 0
	}
	s.startJobs(ctx)
	s.sendMessages(ctx)
	s.resting.Store(s.mayRest())
	least = time.Duration(s.copies.Len()) * pausePerCopy
	isWriting := func(id control.ID, c control.Copy) bool { return c.Order.Writes() && !s.copies.IsHalted(id) }
	if len(s.copies.Select(isWriting)) > 0 {
		return max(busyPause, min(idlePause, 10*least)), least
	}
	return idlePause, least
}

// advance steps all copies with the present facts. It needs the lock, and reports whether the
// supervisor still has a pipeline.
func (s *Supervisor) advance() bool {
	view, revision, exists := s.pipeline.Observe()
	if !exists || s.isStopped() {
		return false
	}
	if revision != s.revision {
		close(s.revised)
		s.revision, s.revised = revision, make(chan struct{})
	}
	s.view = view
	s.commit(s.copies.Advance(view, time.Now()))
	close(s.stepped)
	s.stepped = make(chan struct{})
	return true
}

// commit stores and publishes transitions. It needs the lock.
func (s *Supervisor) commit(changes []control.Transition) {
	if len(changes) == 0 || s.isStopped() {
		return
	}
	for _, t := range changes {
		s.journal.write(t)
		if t.Before.Cause != "" || t.After.Cause != "" {
			s.wakeLoop()
		} else if hasOrder(t.After) {
			s.endRest()
		}
	}
	s.pipeline.Record(changes)
}

func (s *Supervisor) wakeLoop() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Supervisor) sendMessages(ctx context.Context) {
	for _, stream := range s.view.Streams {
		if s.sending[stream.Source] {
			continue
		}
		m, isDue := s.outbox.Due(s.copies, stream.Source, time.Now())
		if !isDue {
			continue
		}
		s.sending[m.Source] = true
		s.running.Go(func() {
			s.guard(func() {
				if err := s.pipeline.Send(ctx, m); err != nil {
					s.log.Debug("cannot send orders to a source; trying again", "connector", m.Connector, "err", err)
				}
			})
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.sending, m.Source)
		})
	}
}

func (s *Supervisor) repeat(ctx context.Context, chore Chore) {
	for pause := firstPause(chore.Pause); s.Sleep(ctx, pause) == nil; pause = chore.Pause {
		if !chore.EndsWithRevision {
			s.guard(func() { chore.Run(ctx, s) })
			continue
		}
		s.mu.Lock()
		revised := s.revised
		s.mu.Unlock()
		run, cancel := s.until(ctx, revised)
		s.guard(func() { chore.Run(run, s) })
		cancel()
	}
}

// firstPause shortens a long pause at random. A new leader starts all supervisors together, whose
// chores would otherwise log in to their databases in the same second.
func firstPause(pause time.Duration) time.Duration {
	if pause < 10*idlePause {
		return pause
	}
	return pause - rand.N(pause*3/4)
}

// until returns a context that also ends when a channel is closed. The channel may be nil.
func (s *Supervisor) until(ctx context.Context, closed <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.running.Go(func() {
		select {
		case <-closed:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// guard logs a panic, so that it does not end the node (I9).
func (s *Supervisor) guard(run func()) {
	defer func() {
		if cause := recover(); cause != nil {
			s.log.Error("work for a pipeline panicked", "err", cause, "stack", string(debug.Stack()))
		}
	}()
	run()
}
