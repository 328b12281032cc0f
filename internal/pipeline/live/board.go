package live

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Board has the part of a pipeline's status that only the leader knows. Unlike the supervisor, it can
// be read while the facts are collected. It is safe for concurrent use.
type Board struct {
	name string

	mu sync.Mutex // guards: all below
	// memory is nil after the pipeline's deletion.
	memory Memory
	// copies has the states of the copies that are wrong, that keep rows, or that have missed
	// events.
	copies      map[control.ID]control.Copy
	differences differenceBook
	overdue     []control.Task
	history     incidents.History
	stored      []byte
	warnings    [choreCount][]api.PipelineProblem
	// replicaNotes name the topics with too few replicas.
	replicaNotes []string
	// keptNotes are those of the tasks that the leader has replaced.
	keptNotes []string
	// recent has the checks of changed keys of all copies.
	recent map[control.ID]control.Recent
	// retained has the bytes of log that servers keep for the sources that do not run.
	retained map[string]int64
}

func newBoard(name string, memory Memory, copies map[control.ID]control.Copy) *Board {
	b := &Board{name: name, memory: memory, copies: map[control.ID]control.Copy{}}
	b.recent, b.differences = map[control.ID]control.Recent{}, loadDifferences(memory, name)
	b.stored = memory.Restored(HistoryPrefix + name)[HistoryPrefix+name]
	if json.Unmarshal(b.stored, &b.history) != nil {
		b.history = incidents.History{}
	}
	for id, c := range copies {
		b.setCopy(id, c)
	}
	return b
}

func (b *Board) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *Board) close() { b.locked(func() { b.memory = nil }) }

func (b *Board) setCopy(id control.ID, c control.Copy) {
	delete(b.recent, id)
	if c.Recent.Counting && c.Phase != control.Gone {
		b.recent[id] = c.Recent
	}
	delete(b.copies, id)
	if c.IsWrong() || c.Kept != (control.Kept{}) || c.Missed.IsOpen() {
		b.copies[id] = c
	}
}

// Record publishes transitions, and adds their incidents.
func (b *Board) Record(p *stored.Pipeline, changes []control.Transition, now time.Time) {
	b.ChangeHistory(func(h *incidents.History) {
		for _, t := range changes {
			b.setCopy(t.ID, t.After)
			h.AddTransition(p, t, now)
		}
		b.differences.follow(p, changes, b.copies, b.memory)
	})
}

// ChangeHistory calls a function under the lock, and stores the history if that has changed it.
func (b *Board) ChangeHistory(change func(*incidents.History)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.history)
	value, _ := json.Marshal(b.history) // it has only text and numbers
	if b.memory != nil && !bytes.Equal(value, b.stored) {
		b.stored = value
		b.memory.Put(HistoryPrefix+b.name, value)
	}
}

// SetWarnings replaces the warnings of one chore.
func (b *Board) SetWarnings(of chore, list []api.PipelineProblem) {
	b.locked(func() { b.warnings[of] = list })
}

// SetOverdue replaces the list of late comparisons.
func (b *Board) SetOverdue(tasks []control.Task) { b.locked(func() { b.overdue = tasks }) }

// SetRetained replaces the result of Retained.
func (b *Board) SetRetained(bytes map[string]int64) { b.locked(func() { b.retained = bytes }) }

// SetReplicaNotes replaces the notes about topics with too few replicas.
func (b *Board) SetReplicaNotes(notes []string) { b.locked(func() { b.replicaNotes = notes }) }

// keptNotesMax bounds the notes of former tasks.
const keptNotesMax = 10

// KeepNotes keeps the notes of tasks in the status after their end.
func (b *Board) KeepNotes(notes []string, ended time.Time) {
	b.locked(func() {
		for _, note := range notes {
			b.keptNotes = append(b.keptNotes, note+" (that task ended at "+ended.UTC().Format(time.DateTime)+" UTC)")
		}
		b.keptNotes = b.keptNotes[max(0, len(b.keptNotes)-keptNotesMax):]
	})
}

// WarningsOf returns the warnings of one chore.
func (b *Board) WarningsOf(of chore) (list []api.PipelineProblem) {
	b.locked(func() { list = b.warnings[of] })
	return list
}

// AllWarnings returns the warnings of all chores.
func (b *Board) AllWarnings() (list []api.PipelineProblem) {
	b.locked(func() { list = slices.Concat(b.warnings[:]...) })
	return list
}

// Incidents returns a copy of the pipeline's incidents.
func (b *Board) Incidents() (list []api.Incident) {
	b.locked(func() { list = slices.Clone(b.history.Incidents) })
	return list
}

// States returns the states of the copies that are wrong, that keep rows, or that have missed
// events.
func (b *Board) States() (copies map[control.ID]control.Copy) {
	b.locked(func() { copies = maps.Clone(b.copies) })
	return copies
}

// chore identifies the origin of some warnings in a pipeline's status.
type chore int

const (
	ChangeChore chore = iota
	LogChore
	TrimChore
	ExpiryChore
	CorrectionChore
	SchemaChore
	SavedChore
	choreCount
)

// Notes returns the notes of former tasks, and those about replicas.
func (b *Board) Notes() (notes []string) {
	b.locked(func() { notes = slices.Concat(b.keptNotes, b.replicaNotes) })
	return notes
}

// ReadHistory calls a function under the lock. It must not change the history.
func (b *Board) ReadHistory(read func(*incidents.History)) { b.locked(func() { read(&b.history) }) }

// Overdue returns the comparisons that are late.
func (b *Board) Overdue() (tasks []control.Task) {
	b.locked(func() { tasks = b.overdue })
	return tasks
}

// Retained returns the bytes of log that servers keep for each source that does not run.
func (b *Board) Retained() (bytes map[string]int64) {
	b.locked(func() { bytes = b.retained })
	return bytes
}
