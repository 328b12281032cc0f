package watch

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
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
		for _, prefix := range []string{live.CopyPrefix, live.SavedPrefix} {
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
			states := copyStates{memory: memory, prefix: live.CopyPrefix + name + "/"}
			copies := states.load()
			s.addComparedCopies(name, copies)
			w := &watcher{service: s, name: name, checks: checks, log: log.With("pipeline", name)}
			w.board, w.saved = s.live.OpenRecords(name, memory, copies)
			return supervisor.Config{
				Pipeline: w, Chores: append(w.chores(), checks.Chores(name)...), States: states, Copies: copies,
				NewToken: s.live.NewToken, Log: w.log, Account: supervisor.Account{Budget: budget, Pipeline: name},
			}
		},
	})
}

// addComparedCopies derives the states that earlier releases have not stored from their comparisons.
func (s *Leader) addComparedCopies(name string, copies map[control.ID]control.Copy) {
	p, err := s.live.Get(name)
	if err != nil || s.live.Proofs == nil {
		return
	}
	for _, proof := range s.live.Proofs(name) {
		id := control.ID{Source: p.Member(proof.Source).Part, Target: p.Member(proof.Sink).Part, Table: proof.Table}
		if _, stored := copies[id]; stored {
			continue
		}
		copies[id] = control.Copy{Phase: control.Streaming, Compared: time.UnixMilli(proof.AsOfUnixMS)}
		if proof.Result == api.ProofDifferent {
			found := control.Difference{Summary: proof.Reason}
			copies[id] = control.Copy{Phase: control.Differing, Cause: control.Differs, Found: found}
		}
	}
}

// copyStates implements supervisor.States for one pipeline.
type copyStates struct {
	memory live.Memory
	prefix string
}

// storedCopy is a value in the Memory.
type storedCopy struct {
	ID    control.ID   `json:"id"`
	State control.Copy `json:"state"`
}

func (c copyStates) key(id control.ID) string {
	return c.prefix + id.Source + "/" + id.Target + "/" + id.Table
}

func (c copyStates) load() map[control.ID]control.Copy {
	copies := map[control.ID]control.Copy{}
	for _, value := range c.memory.Restored(c.prefix) {
		var stored storedCopy
		if json.Unmarshal(value, &stored) == nil {
			copies[stored.ID] = stored.State
		}
	}
	return copies
}

func (c copyStates) Put(id control.ID, state control.Copy) {
	var value []byte
	if state.Phase != control.Gone {
		value, _ = json.Marshal(storedCopy{id, state}) // it has only text, numbers and times
	}
	c.memory.Put(c.key(id), value)
}

func (c copyStates) IsStored(id control.ID) bool { return c.memory.IsStored(c.key(id)) }
