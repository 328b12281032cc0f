package pipeline

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// board has the part of a pipeline's status that only the leader knows. Unlike the supervisor, it can
// be read while the facts are collected. It is safe for concurrent use.
type board struct {
	name string

	mu sync.Mutex // guards: all below
	// memory is nil after the pipeline's deletion.
	memory Memory
	// copies has the states of the copies that are wrong, or that keep rows.
	copies   map[control.ID]control.Copy
	overdue  []control.Task
	history  history
	stored   []byte
	warnings [choreCount][]api.PipelineProblem
	// replicaNotes name the topics with too few replicas.
	replicaNotes []string
	// keptNotes are those of the tasks that the leader has replaced.
	keptNotes []string
	// recent has the checks of changed keys of all copies.
	recent map[control.ID]control.Recent
	// retained has the bytes of log that servers keep for the sources that do not run.
	retained map[string]int64
}

func newBoard(name string, memory Memory, copies map[control.ID]control.Copy) *board {
	b := &board{name: name, memory: memory, copies: map[control.ID]control.Copy{}}
	b.recent = map[control.ID]control.Recent{}
	b.stored = memory.Restored(historyPrefix + name)[historyPrefix+name]
	if json.Unmarshal(b.stored, &b.history) != nil {
		b.history = history{}
	}
	for id, c := range copies {
		b.setCopy(id, c)
	}
	return b
}

// boardOf returns a pipeline's board. It is empty while the pipeline has no supervisor.
func (s *Service) boardOf(name string) *board {
	if w, known := s.watchers.Load(name); known {
		return w.(*watcher).board
	}
	return &board{name: name}
}

func (b *board) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *board) close() { b.locked(func() { b.memory = nil }) }

func (b *board) setCopy(id control.ID, c control.Copy) {
	delete(b.recent, id)
	if c.Recent.Counting && c.Phase != control.Gone {
		b.recent[id] = c.Recent
	}
	delete(b.copies, id)
	if c.IsWrong() || c.Kept != (control.Kept{}) {
		b.copies[id] = c
	}
}

// record publishes transitions, and adds their incidents.
func (b *board) record(p *Pipeline, changes []control.Transition, now time.Time) {
	b.changeHistory(func(h *history) {
		for _, t := range changes {
			b.setCopy(t.ID, t.After)
			h.addTransition(p, t, now)
		}
	})
}

// changeHistory calls a function under the lock, and stores the history if that has changed it.
func (b *board) changeHistory(change func(*history)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.history)
	value, _ := json.Marshal(b.history) // it has only text and numbers
	if b.memory != nil && !bytes.Equal(value, b.stored) {
		b.stored = value
		b.memory.Put(historyPrefix+b.name, value)
	}
}

func (b *board) setWarnings(of chore, list []api.PipelineProblem) {
	b.locked(func() { b.warnings[of] = list })
}
func (b *board) setOverdue(tasks []control.Task)    { b.locked(func() { b.overdue = tasks }) }
func (b *board) setRetained(bytes map[string]int64) { b.locked(func() { b.retained = bytes }) }

func (b *board) setReplicaNotes(notes []string) { b.locked(func() { b.replicaNotes = notes }) }

// keptNotesMax bounds the notes of former tasks.
const keptNotesMax = 10

// keepNotes keeps the notes of tasks in the status after their end.
func (b *board) keepNotes(notes []string, ended time.Time) {
	b.locked(func() {
		for _, note := range notes {
			b.keptNotes = append(b.keptNotes, note+" (that task ended at "+ended.UTC().Format(time.DateTime)+" UTC)")
		}
		b.keptNotes = b.keptNotes[max(0, len(b.keptNotes)-keptNotesMax):]
	})
}

func (b *board) warningsOf(of chore) (list []api.PipelineProblem) {
	b.locked(func() { list = b.warnings[of] })
	return list
}

func (b *board) allWarnings() (list []api.PipelineProblem) {
	b.locked(func() { list = slices.Concat(b.warnings[:]...) })
	return list
}

func (b *board) incidents() (list []api.Incident) {
	b.locked(func() { list = slices.Clone(b.history.Incidents) })
	return list
}

func (b *board) states() (copies map[control.ID]control.Copy) {
	b.locked(func() { copies = maps.Clone(b.copies) })
	return copies
}
