package watch

import (
	"context"
	"log/slog"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// Checks carries out the work for which the leader connects to sources and targets.
type Checks interface {
	// Work runs comparisons and repairs.
	Work(ctx context.Context, p *stored.Pipeline, job *supervisor.Job, batch control.Batch)
	Chores(pipeline string) []supervisor.Chore
	// Forget deletes the results of a deleted pipeline.
	Forget(pipeline string)
}

// Lead supervises all pipelines until ctx ends.
func (s *Leader) Lead(ctx context.Context, memory live.Memory, checks Checks, log *slog.Logger) {
	defer s.live.ForgetRecords()
	budget := supervisor.NewBudget()
	forget := func(name string) {
		budget.Forget(name)
		s.live.CloseRecords(name)
		checks.Forget(name)
		memory.Put(live.HistoryPrefix+name, nil)
		for _, prefix := range []string{live.CopyPrefix, live.SavedPrefix, live.DifferencesPrefix} {
			for key := range memory.Restored(prefix + name + "/") {
				memory.Put(key, nil)
			}
		}
	}
	for key := range memory.Restored(live.HistoryPrefix) {
		if name := strings.TrimPrefix(key, live.HistoryPrefix); len(s.cluster.Load(name)) == 0 {
			forget(name)
		}
	}
	s.live.Fleet.Lead(ctx, supervisor.Term{
		Names: s.live.Names, Forget: forget,
		Configure: func(name string) supervisor.Config {
			states := live.CopyStatesOf(memory, name)
			copies := states.Load()
			w := &watcher{service: s, name: name, checks: checks, log: log.With("pipeline", name)}
			w.board, w.saved = s.live.OpenRecords(name, memory, copies)
			return supervisor.Config{
				Pipeline: w, Chores: append(w.chores(), checks.Chores(name)...), States: states, Copies: copies,
				NewToken: s.live.NewToken, Log: w.log, Account: supervisor.Account{Budget: budget, Pipeline: name},
			}
		},
	})
}
