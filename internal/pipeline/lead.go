package pipeline

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// The keys in the Memory begin with one of these prefixes, and the pipeline's name.
const (
	historyPrefix = "incidents/"
	copyPrefix    = "copy/"
	savedPrefix   = "saved/"
)

// Memory passes values from one leader to the next. No method blocks.
type Memory interface {
	// Restored returns the values under a prefix.
	Restored(prefix string) map[string][]byte
	// Put stores a value soon. nil deletes the key.
	Put(key string, value []byte)
	// IsStored reports whether the last Put of a key is durable.
	IsStored(key string) bool
}

// Checks carries out the work for which the leader connects to sources and targets.
type Checks interface {
	// Work runs comparisons and repairs.
	Work(ctx context.Context, p *Pipeline, job *supervisor.Job, batch control.Batch)
	Chores(pipeline string) []supervisor.Chore
	// Forget deletes the results of a deleted pipeline.
	Forget(pipeline string)
}

// Lead supervises all pipelines until ctx ends.
func (s *Service) Lead(ctx context.Context, memory Memory, checks Checks, log *slog.Logger) {
	defer s.watchers.Clear()
	budget := supervisor.NewBudget()
	forget := func(name string) {
		budget.Forget(name)
		if w, known := s.watchers.LoadAndDelete(name); known {
			w.(*watcher).board.close()
			w.(*watcher).saved.close()
		}
		checks.Forget(name)
		memory.Put(historyPrefix+name, nil)
		for _, prefix := range []string{copyPrefix, savedPrefix} {
			for key := range memory.Restored(prefix + name + "/") {
				memory.Put(key, nil)
			}
		}
	}
	for key := range memory.Restored(historyPrefix) {
		if name := strings.TrimPrefix(key, historyPrefix); len(s.cluster.Load(name)) == 0 {
			forget(name)
		}
	}
	s.fleet.Lead(ctx, supervisor.Term{Names: s.names, Forget: forget, Configure: func(name string) supervisor.Config {
		states := copyStates{memory: memory, prefix: copyPrefix + name + "/"}
		copies := states.load()
		s.addComparedCopies(name, copies)
		w := &watcher{
			service: s, name: name, checks: checks, log: log.With("pipeline", name), board: newBoard(name, memory, copies),
			saved: newSavedBook(name, memory),
		}
		s.watchers.Store(name, w)
		return supervisor.Config{
			Pipeline: w, Chores: append(w.chores(), checks.Chores(name)...), States: states, Copies: copies,
			NewToken: s.NewToken, Log: w.log, Account: supervisor.Account{Budget: budget, Pipeline: name},
		}
	}})
}

func (s *Service) names() (names []string) {
	if cluster, ok := s.cluster.(indexedCluster); ok {
		return cluster.Names()
	}
	for _, p := range s.All() {
		names = append(names, p.Spec.Name)
	}
	return names
}

// Supervisor returns a pipeline's supervisor. It waits a while for a new leader to read the states of
// the copies.
func (s *Service) Supervisor(ctx context.Context, name string) (*supervisor.Supervisor, error) {
	ctx, cancel := context.WithTimeout(ctx, restartTime)
	defer cancel()
	for {
		if sup := s.fleet.Get(name); sup != nil {
			return sup, nil
		}
		if _, err := s.Get(name); err != nil {
			return nil, err
		}
		if backoff.Sleep(ctx, syncPoll) != nil {
			return nil, fault.New(fault.Unavailable, "The leader has not read the state of pipeline %s from Kafka yet: "+
				"repeat the request", name)
		}
	}
}

// addComparedCopies derives the states that earlier releases have not stored from their comparisons.
func (s *Service) addComparedCopies(name string, copies map[control.ID]control.Copy) {
	p, err := s.Get(name)
	if err != nil || s.Proofs == nil {
		return
	}
	for _, proof := range s.Proofs(name) {
		id := control.ID{Source: p.member(proof.Source).Part, Target: p.member(proof.Sink).Part, Table: proof.Table}
		if _, stored := copies[id]; stored {
			continue
		}
		copies[id] = control.Copy{Phase: control.Streaming, Compared: time.UnixMilli(proof.AsOfUnixMS)}
		if proof.Result == api.ProofDifferent {
			found := control.Difference{Summary: proof.Reason}
			copies[id] = control.Copy{Phase: control.Differing, Recovery: control.Recovery{Cause: control.Differs, Found: found}}
		}
	}
}

// copyStates implements supervisor.States for one pipeline.
type copyStates struct {
	memory Memory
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
