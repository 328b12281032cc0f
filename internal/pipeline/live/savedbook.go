package live

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// defaultSavedRowsAge is the default of verify.saved_rows.
const defaultSavedRowsAge = 14 * 24 * time.Hour

// savedRowsAge returns the time after which saved rows expire. Switching the saving off removes none.
func savedRowsAge(p *stored.Pipeline) time.Duration {
	if age, err := time.ParseDuration(p.Verify().SavedRows); err == nil {
		return age
	}
	return defaultSavedRowsAge
}

// SavedEntry is the leader's record of a table with saved rows. It outlasts the sink that has
// reported the table. Later releases read its JSON: only add fields.
type SavedEntry struct {
	guard.SavedTable
	Target string `json:"target"`
	Sink   string `json:"sink"`
	// Masked means that the table may have values which a later mask hides, and so must go.
	Masked       bool  `json:"masked,omitempty"`
	UndoneUnixMS int64 `json:"undone,omitempty"`
	// Announced means that the pipeline's incidents have the table.
	Announced bool `json:"announced,omitempty"`
}

// Key identifies the entry in its SavedBook.
func (e SavedEntry) Key() string { return e.Target + "/" + e.Name }

// Expires returns the zero time for rows that stay.
func (e SavedEntry) Expires(p *stored.Pipeline) time.Time {
	if e.Whole {
		return time.Time{}
	}
	return time.UnixMilli(e.BeganUnixMS).Add(savedRowsAge(p))
}

// IsInUse reports whether a running reload of a sink may rely on the table, so that it must stay.
func (e SavedEntry) IsInUse(o status.Observation, sink stored.Member) bool {
	return e.Uncounted && e.Sink == sink.Name && !o.StreamsAll(sink, []string{definition.Literal(e.Table)})
}

// Describe returns the entry as the status shows it.
func (e SavedEntry) Describe(p *stored.Pipeline) api.SavedRows {
	out := api.SavedRows{
		Incident: e.Incident, Target: e.Target, Table: e.Table, Copy: e.Copy, SavedIn: e.Name, Rows: e.Rows,
		Counting: e.Uncounted, BeganUnixMS: e.BeganUnixMS,
		NewerRows: e.Undo.Newer, RefusedRows: e.Undo.Refused, LeftOutKeys: e.Undo.Keys,
		NoUndo: status.NoUndo(p, e.Target, e.Table),
	}
	if !e.Unkept {
		out.UndoneUnixMS = e.UndoneUnixMS
	}
	if at := e.Expires(p); !at.IsZero() {
		out.ExpiresUnixMS = at.UnixMilli()
	}
	return out
}

// SavedBook has the entries of a pipeline. It is safe for concurrent use.
type SavedBook struct {
	prefix string

	mu sync.Mutex // guards: all below
	// memory is nil after the pipeline's deletion.
	memory  Memory
	entries map[string]SavedEntry
	// released has the copies whose kept rows no longer differ, until their sinks know that. The
	// values are those of guard.Request.ReleaseAsOf.
	released map[control.ID]int64
}

func newSavedBook(pipeline string, memory Memory) *SavedBook {
	b := &SavedBook{
		prefix: SavedPrefix + pipeline + "/", memory: memory, entries: map[string]SavedEntry{},
		released: map[control.ID]int64{},
	}
	for _, value := range memory.Restored(b.prefix) {
		var e SavedEntry
		if json.Unmarshal(value, &e) == nil {
			b.entries[e.Key()] = e
		}
	}
	return b
}

func (b *SavedBook) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.memory = nil
}

// put needs the lock.
func (b *SavedBook) put(e SavedEntry) {
	if b.entries[e.Key()] == e || b.memory == nil {
		return
	}
	b.entries[e.Key()] = e
	value, _ := json.Marshal(e) // it has only text and numbers
	b.memory.Put(b.prefix+e.Key(), value)
}

// Change edits the entries that meet a condition, and returns them.
func (b *SavedBook) Change(selects func(SavedEntry) bool, edit func(*SavedEntry)) (changed []SavedEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		if selects(e) {
			edit(&e)
			b.put(e)
			changed = append(changed, e)
		}
	}
	return changed
}

// Remove deletes the entries that meet a condition.
func (b *SavedBook) Remove(selects func(SavedEntry) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, e := range b.entries {
		if selects(e) && b.memory != nil {
			delete(b.entries, key)
			b.memory.Put(b.prefix+key, nil)
		}
	}
}

// List returns all entries, oldest first.
func (b *SavedBook) List() []SavedEntry {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Values(b.entries), func(x, y SavedEntry) int {
		return cmp.Or(cmp.Compare(x.BeganUnixMS, y.BeganUnixMS), cmp.Compare(x.Key(), y.Key()))
	})
}

// Show describes the tables that are known to have rows.
func (b *SavedBook) Show(p *stored.Pipeline) (shown []api.SavedRows) {
	for _, e := range b.List() {
		if e.Rows > 0 {
			shown = append(shown, e.Describe(p))
		}
	}
	return shown
}

// Leftovers names the tables that no longer expire when the pipeline is deleted.
func (b *SavedBook) Leftovers() (left []api.Leftover) {
	for _, e := range b.List() {
		if e.Kind == guard.KeptPointer {
			continue
		}
		left = append(left, api.Leftover{
			Message: fmt.Sprintf("The target %q has saved rows of %s in table %s, which no longer expire.",
				e.Target, e.Table, e.Name),
			Fix: "Drop that table when you no longer need the rows.",
		})
	}
	return left
}

// Follow takes the tables of a sink's report. With isComplete, the sink has no others.
func (b *SavedBook) Follow(sink stored.Member, tables []guard.SavedTable, isComplete bool) {
	reported := map[string]bool{}
	b.mu.Lock()
	for _, table := range tables {
		e := b.entries[SavedEntry{SavedTable: table, Target: sink.Part}.Key()]
		if e.BeganUnixMS != table.BeganUnixMS { // the sink has dropped the table, and created it again
			e = SavedEntry{}
		}
		e.SavedTable, e.Target, e.Sink, reported[table.Name] = table, sink.Part, sink.Name, true
		b.put(e)
	}
	b.mu.Unlock()
	b.Remove(func(e SavedEntry) bool { return isComplete && e.Sink == sink.Name && !reported[e.Name] })
}

// NoteReleased records that the kept rows of a copy no longer differed at a time.
func (b *SavedBook) NoteReleased(id control.ID, asOf time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released[id] = asOf.UnixMilli()
}

// TakeReleased returns the request for the tables that NoteReleased has got for a target.
func (b *SavedBook) TakeReleased(target string) guard.Request {
	b.mu.Lock()
	defer b.mu.Unlock()
	request := guard.Request{ReleaseAsOf: map[string]int64{}}
	for id, asOf := range b.released {
		if id.Target == target {
			request.Release, request.ReleaseAsOf[id.Table] = append(request.Release, id.Table), asOf
			delete(b.released, id)
		}
	}
	return request
}
