package mysqlcdc

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/idle"
)

const (
	// checkEvery is the interval of the probes. SET GLOBAL, for example, leaves no event in the binlog.
	checkEvery = 15 * time.Second
	// checkAllEvery is the interval after which readable tables are checked again without a logged statement.
	checkAllEvery = 10 * time.Minute
	// checkPause is the shortest time between two runs, so that a migration does not start one for each statement.
	checkPause = time.Second
)

// watcher runs the checks beside the stream, and reports their findings. The stream tells it about statements.
type watcher struct {
	stream   *stream
	checker  *checker
	prober   *prober
	gate     idle.Gate
	loggedIn time.Time
	wake     chan struct{}
	// appeared has the end of the binlog when the checks first saw a table that the stream does not know.
	appeared map[tableID]logPos

	mu sync.Mutex
	// touched are the tables to check again. The value is false if a statement has removed the table.
	touched map[tableID]bool
	all     bool // a statement may have changed any table or privilege
}

func newWatcher(s *stream) *watcher {
	return &watcher{
		stream: s, checker: newChecker(s.set), wake: make(chan struct{}, 1), touched: map[tableID]bool{},
		appeared: map[tableID]logPos{}, prober: newProber(s.set),
	}
}

// touch requests a check of a table, or of all tables if id is empty. It never blocks.
func (w *watcher) touch(id tableID, exists bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if id == (tableID{}) {
		w.all = true
	} else {
		w.touched[id] = exists
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// run repeats the checks until ctx ends. A failed check never fails the task.
func (w *watcher) run(ctx context.Context) error {
	all := time.NewTicker(checkAllEvery)
	defer all.Stop()
	defer w.prober.conn.Close()
	for {
		began := time.Now()
		w.checkIfNeeded(ctx)
		// With very many tables, the checks use at most a fifth of the time.
		select {
		case <-time.After(min(max(checkPause, 4*time.Since(began)), checkEvery)):
		case <-ctx.Done():
			return ctx.Err()
		}
		next := checkEvery
		if len(w.appeared) > 0 {
			next = checkPause
		}
		select {
		case <-w.wake:
		case <-time.After(next):
		case <-all.C:
			w.touch(tableID{}, true)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkIfNeeded runs the checks if the binlog, a probe or a refused login gives a reason.
func (w *watcher) checkIfNeeded(ctx context.Context) {
	isPending := w.takeTouched() || len(w.appeared) > 0 || !w.checker.isCurrent()
	if time.Since(w.loggedIn) >= idle.LoginEvery {
		w.loggedIn = time.Now()
		isPending = w.prober.conn.Renew(ctx) != nil || isPending
	}
	probe, err := w.prober.probe(ctx)
	if err == nil && !isPending && !w.gate.Needs(time.Now(), probe) {
		return
	}
	w.gate = idle.Gate{}
	result := w.check(ctx)
	if result == nil {
		return
	}
	if err := w.readMissed(ctx, result); err != nil {
		w.stream.log.Debug("cannot look for tables that were not read", "err", err)
		return
	}
	// The checks see a later state than the probe. A setting may return before the next probe.
	if after, err := w.prober.probe(ctx); err == nil && after == probe {
		w.gate.Pass(time.Now(), probe)
	}
}

// check runs the checks once and reports the findings. It returns nil if they failed; earlier findings then stay.
func (w *watcher) check(ctx context.Context) *checkResult {
	w.takeTouched()
	var result *checkResult
	c, err := w.stream.set.dial(ctx) // a session keeps the global privileges of its login
	if err == nil {
		defer c.close()
		result, err = w.checker.run(ctx, c)
	}
	switch {
	case err == nil:
		w.stream.setFindings("capture", result.findings...)
		w.stream.setFindings("checks")
	case ctx.Err() == nil && !connectors.IsRetriable(err):
		w.stream.setFindings("checks", connectors.Finding{
			Code: connectors.CodeCheckFailed,
			Fix:  "remove the cause; Millrace keeps trying",
		}.WithMessage("Millrace cannot check whether it sees all changes: %v", err))
	}
	return result
}

// takeTouched passes the requests to the checker, and reports whether there were any.
func (w *watcher) takeTouched() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.wake:
	default:
	}
	if w.all {
		for id := range w.checker.tables {
			w.checker.forget(id)
		}
	}
	for id, exists := range w.touched {
		if exists {
			w.checker.forget(id)
		} else {
			delete(w.checker.tables, id)
		}
	}
	found := w.all || len(w.touched) > 0
	w.all = false
	clear(w.touched)
	return found
}

// readMissed reads the tables whose rows no snapshot and no event has delivered. These tables have become readable by
// a grant, or were created by a session with sql_log_bin=0.
func (w *watcher) readMissed(ctx context.Context, result *checkResult) error {
	s, unknown := w.stream, map[tableID]bool{}
	if err := s.snap.Do(ctx, func() {
		for _, id := range result.granted {
			s.tracker.readAppeared(id)
		}
		for _, id := range result.readable {
			at, seen := w.appeared[id]
			switch {
			case s.tracker.listed[id]:
			case s.snap.Reading(id):
				s.tracker.listed[id] = true
			case seen && s.reached.Compare(at) >= 0: // a CREATE or RENAME would have come by now
				s.tracker.readAppeared(id)
			default:
				unknown[id] = true
			}
		}
	}); err != nil {
		return err
	}
	maps.DeleteFunc(w.appeared, func(id tableID, _ logPos) bool { return !unknown[id] })
	if len(unknown) == len(w.appeared) {
		return nil
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	end, _, err := c.logEnd(ctx)
	if err != nil {
		return err
	}
	for id := range unknown {
		if _, seen := w.appeared[id]; !seen {
			w.appeared[id] = end
		}
	}
	return nil
}
