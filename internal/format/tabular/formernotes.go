package tabular

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/internal/format/notation"
)

// This file reads the notes of release 0.4, and converts them when a task starts. Each flag that marks
// a later note is still written, because a task can move to a worker of release 0.6.

// storedState is the JSON of the note with a task's state.
type storedState struct {
	state
	// Versions is false if release 0.4 has begun to read the source. It polled only an API's last page.
	Versions bool `json:"versions,omitempty"`
}

func (t *task) storedState() storedState { return storedState{t.state, !t.byPosition} }

// adoptState continues from a stored state. A source with a key now reads all pages, which corrects the
// rows that it has missed. Without a key, that would add each row to the copies a second time.
func (t *task) adoptState(s storedState) {
	t.state, t.byPosition = s.state, !s.Versions && len(t.declaredKey()) == 0
	t.unsaved = t.unsaved || !s.Versions && !t.byPosition
}

// storedLayout is the JSON of a table's note.
type storedLayout struct {
	layout
	// Detects is false in a note of release 0.4, which knew only plain numbers and dates.
	Detects bool `json:"detects"`
	// former has the columns that release 0.4 has typed.
	former []string
}

// UnmarshalJSON gives each column of release 0.4 the habit that describes how its values were read.
func (s *storedLayout) UnmarshalJSON(text []byte) error {
	// Releases 0.5 and 0.6 marked such columns, and kept their reading.
	var marks struct {
		Detects bool `json:"detects"`
		Habits  map[string]struct {
			Older bool `json:"older"`
		} `json:"habits"`
	}
	if err := json.Unmarshal(text, &marks); err != nil {
		return err
	}
	if err := json.Unmarshal(text, &s.layout); err != nil {
		return err
	}
	for _, c := range s.Columns {
		if s.Events || marks.Detects && !marks.Habits[c.Name].Older {
			continue
		}
		s.former = append(s.former, c.Name)
		s.editHabit(c.Name, func(h *habit) {
			if h.Remark == "unproven" {
				h.Remark, h.Place = "", ""
			}
			switch c.Type {
			case typeNumber: // 1.200 was read as 1.2 without a proof
				h.Assumed |= notation.Point
			case typeText: // its values may be local numbers or dates
				h.Empty = true
			}
		})
	}
	return nil
}

// correctFormerColumns examines the first records for the tables of release 0.4, and reloads a table
// whose numbers were misread. If the records cannot be read now, later ones give the status its remark.
func (t *task) correctFormerColumns(ctx context.Context, stored []storedLayout) {
	if !t.rereads || !slices.ContainsFunc(stored, func(s storedLayout) bool { return len(s.former) > 0 }) {
		return
	}
	records, _ := t.firstRecords(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	first := deliveries{catalog: t.catalog}
	first.addRecords(records)
	if first.interpret(nil) == nil {
		first.store(map[string]*table{})
	}
	for _, s := range stored {
		table := t.tables[s.id()]
		if table == nil || len(table.Key) == 0 && t.complete == "" { // a reload would not replace its rows
			continue
		}
		l := table.layout
		for _, name := range s.former {
			if l.Habits[name].Remark == remarkMisread && !slices.Contains(l.Key, name) {
				l.editHabit(name, func(h *habit) { h.Assumed, h.Remark, h.Place = 0, "", "" })
				t.askReloadOf(l.id())
			}
		}
		t.tables[l.id()], _ = newTable(t.options, l) // it has the same names
	}
}
