package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

const checkBacklog = "backlog"

// brake has the leader's order to take no further changes. It is safe for concurrent use.
type brake struct {
	deps runner.Deps
	// next gets the other signals. It is set before the first one, and may be nil.
	next connectors.Signaler

	mu   sync.Mutex // guards the rest
	wait backlog.Wait
	// signalledAt is the time of wait, and loadedAt that of the last sign of a load.
	signalledAt, loadedAt time.Time
	isShown               bool
}

// newBrake counts the start as a sign of a load, because the config may ask for one.
func newBrake(d runner.Deps) *brake {
	d.SetFindings(checkBacklog) // an earlier attempt may have left one
	return &brake{deps: d, loadedAt: time.Now()}
}

// before returns a receiver of signals that passes the others on to a task.
func (b *brake) before(task any) any {
	if b.deps.Pipeline == "" {
		return task
	}
	b.next, _ = task.(connectors.Signaler)
	return b
}

// Signal implements connectors.Signaler.
func (b *brake) Signal(ctx context.Context, kind, data string) error {
	if kind == contract.OrdersSignal {
		b.noteLoad()
	}
	if kind != backlog.WaitSignal {
		if b.next == nil {
			return errors.New("the task does not support this signal")
		}
		return b.next.Signal(ctx, kind, data)
	}
	var wait backlog.Wait
	if err := json.Unmarshal([]byte(data), &wait); err != nil {
		return fmt.Errorf("the signal's data must be a JSON object: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wait, b.signalledAt = wait, time.Now()
	b.show()
	return nil
}

func (b *brake) noteLoad() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.loadedAt = time.Now()
}

// applies reports whether the source must wait now.
func (b *brake) applies() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.wait.Message != "" && b.show()
}

// show keeps the finding up to date, and reports whether the source must wait. The caller holds mu.
func (b *brake) show() bool {
	applies := b.wait.Applies(time.Since(b.signalledAt), time.Since(b.loadedAt))
	if applies {
		b.deps.SetFindings(checkBacklog,
			connectors.Finding{Code: connectors.Code(b.wait.Code), Message: b.wait.Message, Fix: b.wait.Fix})
	} else if b.isShown {
		b.deps.SetFindings(checkBacklog)
	}
	b.isShown = applies
	return applies
}

// awaitTargets waits while the brake applies. The changes that wait for a step go on, because they
// may be the backlog. It is called between two transactions of the source, so that the sinks can
// commit all.
func (l *loop) awaitTargets(ctx context.Context, out chan<- *bundle) error {
	if !l.brake.applies() {
		return nil
	}
	defer l.Live.EnterAs(runner.WaitLimit, runner.WaitSource)()
	for l.brake.applies() {
		if err := cmp.Or(l.awaitResume(ctx, out), l.retryParked(ctx, out)); err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, pipe.AdvanceEvery); err != nil {
			return err
		}
	}
	return nil
}
