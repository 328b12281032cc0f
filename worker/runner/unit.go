package runner

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// ErrAgain, returned by an attempt, means: nothing is wrong, begin anew at once (the input's partitions changed).
var ErrAgain = errors.New("start again")

// Attempt runs the unit once, until ctx ends or it fails. It calls live.Started when it is up. When ctx has ended it has no further
// effect, whenever the code that it called comes back.
type Attempt func(ctx context.Context, live *Live) error

// Policy says when a failed unit is tried again by itself.
type Policy struct {
	// Attempts in a row, for failures that may pass; 0: without limit. Crashes is the same for hangs and panics.
	Attempts, Crashes int
	// Move is how many failures in a row make the unit ask for another worker; 0: never.
	Move int
	// Backoff grows from Min to Max, with jitter.
	Min, Max time.Duration
	// Grace is how long an attempt may take to end once it is told to. Before that, its open
	// calls get the same time; see Deps.FinishCallsOnStop.
	Grace time.Duration
	// Stall is after how long without a move status says so; Hang after how long the connector is taken to hang; 0: never.
	Stall, Hang time.Duration
}

// Unit is one unit that this worker runs.
type Unit struct {
	Connector string
	Task      int32
	Epoch     uint64
	Gate      *Gate
	Progress  *Progress
	Policy    Policy
	Logger    *slog.Logger
	// Report is called with each new state; it must not block.
	Report func(*clusterv1.UnitStatus)
	// Eager units begin though they are paused.
	Eager bool
	// Renew, if set, keeps what the unit has stored of its progress from being forgotten. It is called now and then while the unit fails.
	Renew func(context.Context) error
	// Mended, if set, gets something when the unit has another config, or another target state. One that has failed is then tried at once, as if it had not.
	Mended <-chan struct{}

	mu sync.Mutex // guards: the rest
	// failures in a row; crashes are those of them that were hangs and panics.
	failures, crashes int
	last              *clusterv1.UnitStatus
	renewed           time.Time // or when it began to fail, or to be held
	held              bool      // paused, with no attempt
}

// Retriable reports whether a failure may pass by itself.
func Retriable(err error) bool {
	return connectors.IsRetriable(err) || connectors.WantsRestart(err) || kafka.Retriable(err) ||
		errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, kafka.ErrFenced) ||
		scarce(err)
}

// scarce reports whether the machine was short of something that others give back: file descriptors, processes or the
// kernel's memory. Some libraries keep only the text of such an error.
func scarce(err error) bool {
	text := err.Error()
	return slices.ContainsFunc(
		[]error{syscall.EMFILE, syscall.ENFILE, syscall.EAGAIN, syscall.ENOMEM, syscall.ENOBUFS},
		func(e error) bool {
			return errors.Is(err, e) || strings.Contains(text, e.Error())
		},
	)
}

// Run runs the unit until ctx ends. When it returns, the unit has ended or was cut off.
func (u *Unit) Run(ctx context.Context, attempt Attempt) {
	for begun := false; ; {
		if !begun { // I5: one that has begun looks at once where new input begins
			u.hold(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		u.report(func(s *clusterv1.UnitStatus) {
			s.State, s.RetryAtUnixMs, s.Move = clusterv1.State_STATE_RESTARTING, 0, false
		})
		begun = u.round(ctx, attempt)
	}
}

// round runs an attempt and, if that fails, waits until the next one is due or ctx ends. It reports whether the attempt
// has asked for the next one itself.
func (u *Unit) round(ctx context.Context, attempt Attempt) (again bool) {
	round, end := context.WithCancel(ctx)
	defer end()
	unwatch := func() {} // owned by the attempt's goroutine
	live := newLive(u.Up)
	live.restartWhen = func(outdated func(context.Context) bool) {
		if unwatch(); outdated == nil {
			return
		}
		var watch context.Context
		watch, unwatch = context.WithCancel(round)
		go func() { // ends with the round
			if outdated(watch) {
				end()
			}
		}()
	}
	err := u.once(round, live, attempt)
	if round.Err() == nil {
		if errors.Is(err, ErrAgain) {
			return true
		}
		if err == nil {
			err = errors.New("the task ended unexpectedly")
		}
		if changed := live.retryIf.Load(); changed != nil {
			go awaitChange(round, *changed, end)
		}
		u.fail(round, err)
	}
	if round.Err() != nil {
		u.anew()
	}
	return false
}

// brokerWaitMax limits the wait before a restart while Kafka is down. Such an attempt fails before it
// connects to a database, and all pipelines should continue soon after the brokers' return.
const brokerWaitMax = 3 * time.Second

// changeInterval is how often a failed unit looks for the change that Live.RetryIf has named.
const changeInterval = 3 * time.Second

// awaitChange calls then when changed reports true, unless ctx ends first.
func awaitChange(ctx context.Context, changed func() bool, then func()) {
	for backoff.Sleep(ctx, changeInterval) == nil {
		if changed() {
			then()
			return
		}
	}
}

// hold returns when the task is to run, or ctx ends. One that is paused before it has begun takes nothing until then: no connection, no memory. Planning
// halves work while their connector is paused.
func (u *Unit) hold(ctx context.Context) {
	if u.Task < 0 || u.Eager || !u.Gate.Paused() {
		return
	}
	u.mu.Lock()
	u.held = true
	if u.renewed.IsZero() {
		u.renewed = time.Now()
	}
	u.mu.Unlock()
	u.Progress.follow(nil, 0, u.Gate) // what an attempt has left behind is not the task's state
	defer u.watchLag(ctx)()
	u.Gate.begin(nil)
	u.Up()
	for u.Gate.Paused() && ctx.Err() == nil {
		wait, cancel := context.WithTimeout(ctx, RenewFailed)
		u.Gate.Wait(wait.Done())
		if wait.Err() != nil {
			u.renew(ctx)
		}
		cancel()
	}
	u.mu.Lock()
	u.held = false
	u.mu.Unlock()
}

// fail is the ladder of repair as far as it goes here: another try after a while, word to the leader that another worker should
// try, and at the limit quarantine: the unit stays failed until somebody acts. It also returns when ctx ends.
func (u *Unit) fail(ctx context.Context, err error) {
	kind := crash(err)
	u.Progress.follow(nil, 0, u.Gate) // what has failed does not stall, though input waits
	defer u.watchLag(ctx)()
	u.mu.Lock()
	if u.failures++; u.failures == 1 {
		u.renewed = time.Now()
	}
	failures, n, limit, again := u.failures, u.failures, u.Policy.Attempts, Retriable(err)
	if kind != "" {
		u.crashes++
		n, limit, again = u.crashes, u.Policy.Crashes, true
	}
	u.mu.Unlock()
	code, action := connectors.CodeOf(err)
	text := trace(err) + u.Progress.wayOut(action)
	st := func(s *clusterv1.UnitStatus) {
		s.State, s.Trace, s.Code, s.Action = clusterv1.State_STATE_FAILED, text, string(code), string(action)
		s.FailedRecord, s.Mentions = failedRecordOf(err), health.MentionsMessage(configdef.MentionsOf(err).Within(text))
		s.Failure, s.Attempts, s.MaxAttempts = kind, int32(n), int32(limit)
	}
	if !again || limit > 0 && n >= limit {
		u.Logger.Error("task failed; it does not restart by itself", "err", err, "attempt", n, "limit", limit)
		u.report(st)
		for u.renew(ctx); ctx.Err() == nil; u.renew(ctx) {
			select {
			case <-ctx.Done():
			case <-u.Mended:
				u.anew()
				return
			case <-time.After(RenewFailed):
			}
		}
		return
	}
	longest := u.Policy.Max
	if limit == 0 && errors.Is(err, kafka.ErrUnavailable) { // limited attempts must last as long as the user has planned
		longest = min(longest, brokerWaitMax)
	}
	wait := backoff.Policy{Min: u.Policy.Min, Max: max(u.Policy.Min, longest)}.Jittered(failures - 1)
	u.Logger.Warn("task failed; it will restart", "err", err, "attempt", n, "limit", limit, "in",
		wait.Round(time.Millisecond))
	u.report(func(s *clusterv1.UnitStatus) {
		st(s)
		s.RetryAtUnixMs, s.Move = time.Now().Add(wait).UnixMilli(), u.Policy.Move > 0 && failures >= u.Policy.Move
	})
	select {
	case <-ctx.Done():
	case <-u.Mended:
		u.anew()
	case <-time.After(wait):
		u.renew(ctx)
	}
}

// anew forgets the failures: they were those of another config.
func (u *Unit) anew() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failures, u.crashes = 0, 0
}

// RenewFailed is how often a unit that fails has its offsets renewed: it may do so for longer than Kafka keeps them (see RenewOffsets). Tests set it.
var RenewFailed = time.Hour

func (u *Unit) renew(ctx context.Context) {
	u.mu.Lock()
	due := u.Renew != nil && time.Since(u.renewed) >= RenewFailed
	if due {
		u.renewed = time.Now()
	}
	u.mu.Unlock()
	if !due {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := Guard(u.Logger, func() error { return u.Renew(bounded) })(); err != nil && ctx.Err() == nil {
		u.Logger.Warn("cannot renew the offsets of a task that does not run; Kafka deletes them after offsets.retention.minutes", "err", err)
	}
}

// crash names the kind of failure that the task's code did not answer for itself; empty: it was an ordinary error.
func crash(err error) string {
	if _, ok := errors.AsType[*HangError](err); ok {
		return "hang"
	}
	if _, ok := errors.AsType[*PanicError](err); ok {
		return "panic"
	}
	return ""
}

// once runs one attempt on its own goroutine, catches its panic, and leaves it behind when it hangs or does not end (I9).
func (u *Unit) once(ctx context.Context, live *Live, attempt Attempt) error {
	run, cancel := context.WithCancel(context.WithoutCancel(ctx)) // open calls may outlast ctx
	defer cancel()
	defer u.Gate.setStopping(false)
	u.Progress.follow(live, u.Policy.Stall, u.Gate)
	u.Gate.begin(live.Started) // a paused task is up again when the last that it had begun is written, and says so
	done := make(chan error, 1)
	guarded := Guard(u.Logger, func() error { return attempt(run, live) })
	go func() { done <- guarded() }()
	began := time.Now()
	var why error
	for why == nil {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			why = ctx.Err()
			if ended := u.finishCalls(live, done); ended {
				return why
			}
		case <-backoff.Tick(u.Policy.tick()):
			live.look(u.Gate.Paused(), u.Progress.lag.Load())
			// One that does well for a while has a clean slate.
			if live.calmSince().Sub(began) > u.Policy.Max {
				u.forgive()
			}
			if h := live.hung(u.Policy.Hang); h != nil {
				why = h
			}
		}
	}
	cancel()
	select {
	case err := <-done:
		u.Logger.Debug("attempt stopped as requested", "err", err)
	case <-time.After(u.Policy.Grace):
		live.cut()
		u.Logger.Error("the task did not stop in time; the worker aborted it", "grace", u.Policy.Grace)
	}
	return why
}

// forgive forgets the failures of a unit that is up.
func (u *Unit) forgive() {
	u.mu.Lock()
	failed := u.failures > 0 && u.up()
	if failed {
		u.failures, u.crashes = 0, 0
	}
	u.mu.Unlock()
	if failed {
		u.Up()
	}
}

// tick is how often an attempt is looked at.
func (p Policy) tick() time.Duration {
	d := time.Second
	for _, limit := range []time.Duration{p.Stall, p.Hang} {
		if limit > 0 {
			d = min(d, max(limit/4, 10*time.Millisecond))
		}
	}
	return d
}

// trace is what status shows: the cause on the first line, which is all that many tools show.
func trace(err error) string {
	text := err.Error()
	if !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text + stackOf(err)
}

// Up reports that the unit works: running, or paused when its gate is shut and all that was on its way is written.
func (u *Unit) Up() {
	u.report(func(s *clusterv1.UnitStatus) {
		s.State = clusterv1.State_STATE_RUNNING
		// Asked here, so that the later of two reports has the newer state.
		if u.Gate.isPausedByUser() && u.Gate.Resting() {
			s.State = clusterv1.State_STATE_PAUSED
		}
		s.Trace, s.Code, s.Action, s.Failure, s.RetryAtUnixMs, s.Move = "", "", "", "", 0, false
		s.FailedRecord, s.Mentions = nil, nil
		if u.failures == 0 {
			s.Attempts, s.MaxAttempts = 0, 0
		}
	})
}

// Pause shuts or opens the gate and reports it, unless the unit is not up.
func (u *Unit) Pause(paused bool) {
	if u.Gate.isPausedByUser() == paused {
		return
	}
	u.Gate.Set(paused)
	u.mu.Lock()
	up := u.up() && !u.held
	u.mu.Unlock()
	if up {
		u.Up()
	}
}

// up reports whether the last status says that the unit works. With mu held.
func (u *Unit) up() bool {
	return u.last != nil && (u.last.State == clusterv1.State_STATE_RUNNING || u.last.State == clusterv1.State_STATE_PAUSED)
}

// report changes the status and hands a copy on.
func (u *Unit) report(change func(*clusterv1.UnitStatus)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	next := &clusterv1.UnitStatus{Unit: &clusterv1.Unit{Connector: u.Connector, Task: u.Task}, Epoch: u.Epoch}
	if u.last != nil {
		next = proto.CloneOf(u.last)
	}
	change(next)
	u.last = next
	u.Report(next)
}
