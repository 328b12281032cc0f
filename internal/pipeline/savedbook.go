package pipeline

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
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// defaultSavedRowsAge is the default of verify.saved_rows.
const defaultSavedRowsAge = 14 * 24 * time.Hour

func savesRows(spec api.PipelineSpec) bool {
	return spec.Verify == nil || spec.Verify.SavedRows != "off"
}

// savedRowsAge returns the time after which saved rows expire. Switching the saving off removes none.
func (p *Pipeline) savedRowsAge() time.Duration {
	if age, err := time.ParseDuration(p.Verify().SavedRows); err == nil {
		return age
	}
	return defaultSavedRowsAge
}

// savedEntry is the leader's record of a table with saved rows. It outlasts the sink that has
// reported the table. Later releases read its JSON: only add fields.
type savedEntry struct {
	guard.SavedTable
	Target string `json:"target"`
	Sink   string `json:"sink"`
	// Masked means that the table may have values which a later mask hides, and so must go.
	Masked       bool  `json:"masked,omitempty"`
	UndoneUnixMS int64 `json:"undone,omitempty"`
	// Announced means that the pipeline's incidents have the table.
	Announced bool `json:"announced,omitempty"`
}

func (e savedEntry) key() string { return e.Target + "/" + e.Name }

// expires returns the zero time for rows that stay.
func (e savedEntry) expires(p *Pipeline) time.Time {
	if e.Whole {
		return time.Time{}
	}
	return time.UnixMilli(e.BeganUnixMS).Add(p.savedRowsAge())
}

func (e savedEntry) describe(p *Pipeline) api.SavedRows {
	out := api.SavedRows{
		Incident: e.Incident, Target: e.Target, Table: e.Table, Copy: e.Copy, SavedIn: e.Name, Rows: e.Rows,
		Counting: e.Uncounted, BeganUnixMS: e.BeganUnixMS, UndoneUnixMS: e.UndoneUnixMS,
	}
	if at := e.expires(p); !at.IsZero() {
		out.ExpiresUnixMS = at.UnixMilli()
	}
	return out
}

// savedBook has the entries of a pipeline. It is safe for concurrent use.
type savedBook struct {
	prefix string

	mu sync.Mutex // guards: all below
	// memory is nil after the pipeline's deletion.
	memory  Memory
	entries map[string]savedEntry
	// released has the copies whose kept rows no longer differ, until their sinks know that.
	released map[control.ID]bool
}

func newSavedBook(pipeline string, memory Memory) *savedBook {
	b := &savedBook{
		prefix: savedPrefix + pipeline + "/", memory: memory, entries: map[string]savedEntry{},
		released: map[control.ID]bool{},
	}
	for _, value := range memory.Restored(b.prefix) {
		var e savedEntry
		if json.Unmarshal(value, &e) == nil {
			b.entries[e.key()] = e
		}
	}
	return b
}

// savedBookOf returns an empty book while the pipeline has no supervisor.
func (s *Service) savedBookOf(name string) *savedBook {
	if w, known := s.watchers.Load(name); known {
		return w.(*watcher).saved
	}
	return &savedBook{}
}

func (b *savedBook) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.memory = nil
}

// put needs the lock.
func (b *savedBook) put(e savedEntry) {
	if b.entries[e.key()] == e || b.memory == nil {
		return
	}
	b.entries[e.key()] = e
	value, _ := json.Marshal(e) // it has only text and numbers
	b.memory.Put(b.prefix+e.key(), value)
}

// change edits the entries that meet a condition, and returns them.
func (b *savedBook) change(selects func(savedEntry) bool, edit func(*savedEntry)) (changed []savedEntry) {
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

// remove deletes the entries that meet a condition.
func (b *savedBook) remove(selects func(savedEntry) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, e := range b.entries {
		if selects(e) && b.memory != nil {
			delete(b.entries, key)
			b.memory.Put(b.prefix+key, nil)
		}
	}
}

// list returns all entries, oldest first.
func (b *savedBook) list() []savedEntry {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Values(b.entries), func(x, y savedEntry) int {
		return cmp.Or(cmp.Compare(x.BeganUnixMS, y.BeganUnixMS), cmp.Compare(x.key(), y.key()))
	})
}

// show describes the tables that are known to have rows.
func (b *savedBook) show(p *Pipeline) (shown []api.SavedRows) {
	for _, e := range b.list() {
		if e.Rows > 0 {
			shown = append(shown, e.describe(p))
		}
	}
	return shown
}

// leftovers names the tables that no longer expire when the pipeline is deleted.
func (b *savedBook) leftovers() (left []api.Leftover) {
	for _, e := range b.list() {
		left = append(left, api.Leftover{
			Message: fmt.Sprintf("The target %q has saved rows of %s in table %s, which no longer expire.",
				e.Target, e.Table, e.Name),
			Fix: "Drop that table when you no longer need the rows.",
		})
	}
	return left
}

// follow takes the tables of a sink's report. With isComplete, the sink has no others.
func (b *savedBook) follow(sink Member, tables []guard.SavedTable, isComplete bool) {
	reported := map[string]bool{}
	b.mu.Lock()
	for _, table := range tables {
		e := b.entries[savedEntry{SavedTable: table, Target: sink.Part}.key()]
		if e.BeganUnixMS != table.BeganUnixMS { // the sink has dropped the table, and created it again
			e = savedEntry{}
		}
		e.SavedTable, e.Target, e.Sink, reported[table.Name] = table, sink.Part, sink.Name, true
		b.put(e)
	}
	b.mu.Unlock()
	b.remove(func(e savedEntry) bool { return isComplete && e.Sink == sink.Name && !reported[e.Name] })
}

func (b *savedBook) noteReleased(id control.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released[id] = true
}

// takeReleased returns the tables that noteReleased has got for a target.
func (b *savedBook) takeReleased(target string) (tables []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.released {
		if id.Target == target {
			tables = append(tables, id.Table)
			delete(b.released, id)
		}
	}
	return tables
}

// savedReport returns a sink's report. isComplete is false until a running task has read its notes.
func (o observation) savedReport(sink Member) (report guard.Report, isComplete bool) {
	tasks := o.reports[sink.Name].Tasks
	if len(tasks) == 0 {
		return report, false
	}
	first := tasks[0] // only a single task changes saved rows, so the others have no newer report
	isComplete = o.runs(sink) && len(o.reportedTables(sink)) > 0 && len(first.Markers) > 0
	if text := first.Detail[guard.ReportDetail]; text != "" && json.Unmarshal([]byte(text), &report) != nil {
		return guard.Report{}, false
	}
	return report, isComplete
}

// savedCounts sums up a sink's saved rows by their source tables. Uncounted marks those with a
// table that has no count at all.
func (o observation) savedCounts(sink Member) map[string]guard.SavedTable {
	report, _ := o.savedReport(sink)
	sums := map[string]guard.SavedTable{}
	for _, table := range report.Tables {
		sum := sums[table.Table]
		sum.Rows, sum.Uncounted = sum.Rows+table.Rows, sum.Uncounted || table.Uncounted && table.Rows == 0
		sums[table.Table] = sum
	}
	return sums
}
