package change

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
)

// EffectNotePrefix begins the names of a connector's notes that hold an EffectNote.
const EffectNotePrefix = "effects/"

// Effect sums up what a function has done to the changes of one table. A comparison cannot run a
// function that is not deterministic, so it checks whatever the function has left alone. Later
// releases read its JSON: only add fields.
type Effect struct {
	// Columns are those that a result has changed, added or removed.
	Columns []string `json:"columns,omitempty"`
	// The Drops fields say which changes have had no result of their kind.
	DropsRows    bool `json:"drops_rows,omitempty"`
	DropsUpdates bool `json:"drops_updates,omitempty"`
	DropsDeletes bool `json:"drops_deletes,omitempty"`
	// Rekeys means that the table has got a result with another key than its change, or from another table.
	Rekeys bool `json:"rekeys,omitempty"`
	// SawLoad means that the function has got a loaded row. Whole means that a load has ended, so the
	// effect also covers the rows that have not changed since.
	SawLoad bool `json:"saw_load,omitempty"`
	Whole   bool `json:"whole,omitempty"`
}

// Drops reports whether the function has dropped any change.
func (e Effect) Drops() bool { return e.DropsRows || e.DropsUpdates || e.DropsDeletes }

// Union returns the effect of the calls of both.
func (e Effect) Union(o Effect) Effect {
	return Effect{
		Columns:   slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.Columns, o.Columns)))),
		DropsRows: e.DropsRows || o.DropsRows, DropsUpdates: e.DropsUpdates || o.DropsUpdates,
		DropsDeletes: e.DropsDeletes || o.DropsDeletes, Rekeys: e.Rekeys || o.Rekeys,
		SawLoad: e.SawLoad || o.SawLoad, Whole: e.Whole || o.Whole,
	}
}

// EffectID names a deployed function and one of its input tables.
type EffectID struct {
	Function string `json:"function"`
	Schema   string `json:"schema"`
	Table    string `json:"table"`
}

// EffectNote is the stored effect of one version of a function in one task.
type EffectNote struct {
	EffectID
	Effect
}

// AddEffects adds the effects in a connector's notes to a map.
func AddEffects(all map[EffectID]Effect, notes map[string]json.RawMessage) {
	for name, value := range notes {
		var note EffectNote
		if strings.HasPrefix(name, EffectNotePrefix) && json.Unmarshal(value, &note) == nil {
			all[note.EffectID] = all[note.EffectID].Union(note.Effect)
		}
	}
}

// EffectLog collects the effects of one function. All its instances share it.
type EffectLog struct {
	function string

	mu      sync.Mutex // guards: tables
	tables  map[EffectID]*loggedEffect
	unsaved bool
	// news has the effects that have changed since TakeNews.
	news []*loggedEffect
	// last is the latest result of a look-up. Consecutive rows mostly belong to one table.
	last *loggedEffect
}

type loggedEffect struct {
	EffectNote
	isSaved, isNews, isAnnounced bool
}

// NewEffectLog returns an empty log.
func NewEffectLog(function string) *EffectLog {
	return &EffectLog{function: function, tables: map[EffectID]*loggedEffect{}}
}

// Restore adds the effects that earlier tasks have saved.
func (l *EffectLog) Restore(notes map[string]json.RawMessage) {
	stored := map[EffectID]Effect{}
	AddEffects(stored, notes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = nil
	for id, effect := range stored {
		if id.Function == l.function {
			l.tables[id] = &loggedEffect{EffectNote: EffectNote{id, effect}, isSaved: true}
		}
	}
}

// Save passes the changed effects to store, if there are any. Results must not be written before it has succeeded.
func (l *EffectLog) Save(store func([]EffectNote) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unsaved {
		return nil
	}
	var notes []EffectNote
	for _, e := range l.tables {
		if !e.isSaved {
			notes = append(notes, e.EffectNote)
		}
	}
	if err := store(notes); err != nil {
		return err
	}
	for _, note := range notes {
		l.tables[note.EffectID].isSaved = true
	}
	l.unsaved = false
	return nil
}

// of returns a table's effect, under the lock. Beyond the limit, nobody stores it, so it is never Whole.
func (l *EffectLog) of(schema, table string) *loggedEffect {
	if l.last != nil && l.last.Table == table && l.last.Schema == schema {
		return l.last
	}
	id := EffectID{l.function, schema, table}
	e := l.tables[id]
	if e == nil {
		e = &loggedEffect{EffectID: id, isSaved: true}
		if len(l.tables) < returnedTablesMax {
			l.tables[id] = e
		}
	}
	l.last = e
	return e
}

// set raises a flag of an effect, under the lock.
func (l *EffectLog) set(e *loggedEffect, flag *bool) {
	if !*flag {
		*flag = true
		l.noteChange(e)
	}
}

// noteChange needs the lock.
func (l *EffectLog) noteChange(e *loggedEffect) {
	e.isSaved, l.unsaved = false, true
	l.addNews(e)
}

func (l *EffectLog) addNews(e *loggedEffect) {
	if !e.isNews && len(l.news) < returnedTablesMax {
		e.isNews, l.news = true, append(l.news, e)
	}
}

// TakeNews returns the effects that calls have changed since its last call.
func (l *EffectLog) TakeNews() (news []EffectNote) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.news {
		e.isNews, news = false, append(news, e.EffectNote)
	}
	l.news = nil
	return news
}

// NoteLoad notes the end of a table's load. The function may not have got the rows of a load for other sinks.
func (l *EffectLog) NoteLoad(sample *Change, forAll bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.of(sample.Table.Database, sample.Table.Name); forAll || e.SawLoad {
		l.set(e, &e.Whole)
	}
}

// Call is a change with the function's results.
type Call struct {
	Change  *Change
	Results []Result
	// Rerouted means that a result has named a topic.
	Rerouted bool
	// IsSample marks an invented row, of which only the columns count.
	IsSample bool
	// IsLoaded marks a row that is not from the log. IsRepeated means that a function with state may
	// have seen it before. If it drops such a row, the copy lacks it wrongly.
	IsLoaded, IsRepeated bool
}

// Note adds the effect of a call.
func (l *EffectLog) Note(call Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	in := call.Change
	e := l.of(in.Table.Database, in.Table.Name)
	var own *Result
	rekeys := call.Rerouted
	for i := range call.Results {
		r := &call.Results[i]
		if r.Table == in.Table.Name {
			rekeys, own = rekeys || own != nil || in.ChangedKey(r) != "", r
		} else if other := l.of(in.Table.Database, r.Table); !call.IsSample {
			l.set(other, &other.Rekeys)
		}
	}
	if own != nil && own.Op != Delete && in.Op != Delete {
		l.noteColumns(e, in.Row, own.Row)
	}
	if !e.isAnnounced { // a restored effect is news to a reader that has not seen the table yet
		e.isAnnounced = true
		l.addNews(e)
	}
	if call.IsSample {
		return
	}
	if call.IsLoaded {
		l.set(e, &e.SawLoad)
	}
	switch {
	case rekeys:
		l.set(e, &e.Rekeys)
	case own != nil && (own.Op == Delete) == (in.Op == Delete), call.IsRepeated && e.Whole:
	case in.Op == Delete:
		l.set(e, &e.DropsDeletes)
	case in.Op == Update && own == nil:
		l.set(e, &e.DropsUpdates)
	default:
		l.set(e, &e.DropsRows)
	}
}

// noteColumns adds the columns in which a result differs from its row, under the lock.
func (l *EffectLog) noteColumns(e *loggedEffect, in, out Row) {
	add := func(name string) {
		if slices.Contains(e.Columns, name) {
			return
		}
		if len(e.Columns) >= columnsMax {
			l.set(e, &e.Rekeys)
			return
		}
		e.Columns = append(e.Columns, strings.Clone(name))
		l.noteChange(e)
	}
	matched := 0
	for i, f := range out {
		given := in.near(i, f.Name)
		if given != nil {
			matched++
		}
		if given == nil || !sameValue(given, f) {
			add(f.Name)
		}
	}
	for i := 0; matched < len(in) && i < len(in); i++ {
		if out.near(i, in[i].Name) == nil {
			add(in[i].Name)
		}
	}
}
