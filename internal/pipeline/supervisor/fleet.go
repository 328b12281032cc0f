package supervisor

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/network/backoff"
)

// Term connects a Fleet with the pipelines for one leadership. The functions must not call the fleet.
type Term struct {
	// Names lists the pipelines.
	Names func() []string
	// Configure returns the config of a pipeline's supervisor.
	Configure func(name string) Config
	// Forget deletes the stored states of a deleted pipeline.
	Forget func(name string)
}

// Fleet has a supervisor for each pipeline while the node leads. Its zero value is ready, and it is
// safe for concurrent use.
type Fleet struct {
	size atomic.Int64

	mu sync.Mutex // guards: all below
	// start is nil while the node does not lead.
	start  func(name string)
	term   Term
	byName map[string]*Supervisor
}

// Lead supervises all pipelines until ctx ends.
func (f *Fleet) Lead(ctx context.Context, term Term) {
	var running sync.WaitGroup
	defer running.Wait()
	f.begin(term, func(name string) {
		config := term.Configure(name)
		config.fleetSize = f.size.Load
		s := Start(ctx, config)
		f.byName[name] = s
		running.Go(s.Wait)
	})
	defer f.begin(Term{}, nil)
	for ; ctx.Err() == nil; _ = backoff.Sleep(ctx, backoff.Align(idlePause)) {
		f.mu.Lock()
		f.reconcile()
		f.mu.Unlock()
	}
}

func (f *Fleet) begin(term Term, start func(name string)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.term, f.start, f.byName = term, start, map[string]*Supervisor{}
}

func (f *Fleet) reconcile() {
	names := slices.Sorted(slices.Values(f.term.Names()))
	f.size.Store(int64(len(names)))
	for name := range f.byName {
		if _, exists := slices.BinarySearch(names, name); !exists {
			f.remove(name)
		}
	}
	for _, name := range names {
		if f.byName[name] == nil {
			f.start(name)
		}
	}
}

// Get returns a pipeline's supervisor. It is nil if there is no such pipeline, or if Lead does not run.
func (f *Fleet) Get(name string) *Supervisor {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.start != nil && f.byName[name] == nil {
		f.reconcile()
	}
	return f.byName[name]
}

// Remove forgets a deleted pipeline at once, so that a new one of its name inherits nothing.
func (f *Fleet) Remove(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.start != nil {
		f.remove(name)
	}
}

func (f *Fleet) remove(name string) {
	if s := f.byName[name]; s != nil {
		s.Stop()
	}
	delete(f.byName, name)
	f.term.Forget(name)
}
