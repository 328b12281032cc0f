package change

import (
	"slices"
	"sync"
)

// placesMax bounds the places of one table, for each of which an update can cost a delete.
const placesMax = 256

// Place is a table to which a step has written the rows of an input table. Its JSON is stored.
type Place struct {
	Topic string `json:"topic,omitempty"`
	Table string `json:"table"`
	// Rekeyed means that some row has had another key there than in the input.
	Rekeyed bool `json:"rekeyed,omitempty"`
}

// PlaceNote is the stored form of one input table's places.
type PlaceNote struct {
	Schema string  `json:"schema"`
	Table  string  `json:"table"`
	Places []Place `json:"places"`
}

// Places remembers where a step that may change keys and tables has put its rows. All instances of
// the step share it. The zero value has no places.
type Places struct {
	mu sync.Mutex
	// tables has lists that never change, so readers need no lock.
	tables map[[2]string][]Place
	// inherited has each table's own place under an earlier version, until this one passes a row.
	inherited map[[2]string]Place
	unsaved   map[[2]string]bool
}

// Of returns the places of a change's table. The caller must not change the list.
func (p *Places) Of(c *Change) []Place {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := [2]string{c.Table.Database, c.Table.Name}
	list := p.tables[id]
	if own, ok := p.inherited[id]; ok && indexOfPlace(list, own) < 0 {
		return append(slices.Clip(list), own)
	}
	return list
}

func indexOfPlace(list []Place, place Place) int {
	return slices.IndexFunc(list, func(x Place) bool { return x.Topic == place.Topic && x.Table == place.Table })
}

// Learn adds the places of a real change's outputs.
func (p *Places) Learn(c *Change, outputs []Output) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := [2]string{c.Table.Database, c.Table.Name}
	for i := range outputs {
		o := &outputs[i]
		isAppended := o.Op != c.Op && len(outputs) > 1 // as an entry of an audit table, which stays
		if o.Op == Delete || isAppended {
			continue
		}
		if p.add(id, Place{Topic: o.Topic, Table: o.Table, Rekeyed: c.ChangedKey(&o.Result) != ""}) {
			p.unsaved[id] = true
		}
	}
}

// add reports whether the place is news. It needs the lock.
func (p *Places) add(id [2]string, place Place) bool {
	if p.tables == nil {
		p.tables, p.unsaved = map[[2]string][]Place{}, map[[2]string]bool{}
	}
	list := p.tables[id]
	at := indexOfPlace(list, place)
	isFull := len(list) >= placesMax || list == nil && len(p.tables) >= returnedTablesMax
	switch {
	case at < 0 && !isFull:
		list = append(slices.Clip(list), place)
	case at >= 0 && place.Rekeyed && !list[at].Rekeyed:
		list = slices.Clone(list)
		list[at] = place
	default:
		return false
	}
	p.tables[id] = list
	return true
}

// Restore adds the places that an earlier task has saved. Of another version of the step, it takes
// only the table's own place: the user may have dropped the other tables since.
func (p *Places) Restore(note PlaceNote, isSameVersion bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := [2]string{note.Schema, note.Table}
	for _, place := range note.Places {
		switch {
		case isSameVersion:
			p.add(id, place)
		case place.Topic == "" && place.Table == note.Table && !p.inherited[id].Rekeyed:
			if p.inherited == nil {
				p.inherited = map[[2]string]Place{}
			}
			p.inherited[id] = place
		}
	}
}

// Save passes the tables with new places to store, unless there are none. Results must not be
// written before it has succeeded.
func (p *Places) Save(store func([]PlaceNote) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.unsaved) == 0 {
		return nil
	}
	var notes []PlaceNote
	for id := range p.unsaved {
		notes = append(notes, PlaceNote{Schema: id[0], Table: id[1], Places: p.tables[id]})
	}
	if err := store(notes); err != nil {
		return err
	}
	clear(p.unsaved)
	return nil
}
