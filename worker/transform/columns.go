package transform

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// columnStore keeps the columns of a function's results in the connector's notes, so that they outlive the task. All
// instances of one version share it.
type columnStore struct {
	deps     runner.Deps
	returned *change.Returned
	places   change.Places
	// step names the step in all its versions. Several steps can share a connector's notes.
	step string
	// effects is nil except for a deployed function in a pipeline.
	effects *change.EffectLog
	// version is part of the names of the notes.
	version string

	mu     sync.Mutex
	loaded bool
}

const columnNotePrefix, placeNotePrefix = "columns/", "places/"

// placeNote is the stored form of one input table's places.
type placeNote struct {
	change.PlaceNote
	Step string `json:"step,omitempty"`
}

// columnNote is the stored form of one table.
type columnNote struct {
	Table   change.OutputTable      `json:"table"`
	Columns []change.ReturnedColumn `json:"columns"`
}

// newColumnStore returns nil outside a task. version identifies the function's code and settings.
func newColumnStore(d runner.Deps, version ...any) *columnStore {
	if d.OffsetsTopic == "" {
		return nil
	}
	return &columnStore{deps: d, returned: change.NewReturned(), version: shortHash(version...)}
}

func shortHash(values ...any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", values)))
}

// share makes a codec use the store, which may be nil.
func (s *columnStore) share(codec *change.Codec) {
	if s != nil {
		codec.Returned = s.returned
	}
}

// sharedPlaces returns the store's places, or new ones if it is nil.
func (s *columnStore) sharedPlaces() *change.Places {
	if s == nil {
		return &change.Places{}
	}
	return &s.places
}

// columnNotes is one instance's connection to a columnStore. Its methods do nothing without a store.
type columnNotes struct {
	store *columnStore
	notes *runner.Notes // nil until it is needed
	// release returns the admin client of notes.
	release func(error)
}

// around runs a call of the function, and returns when its new columns and effects are durable.
func (n *columnNotes) around(ctx context.Context, call func() ([]pipe.Outcome, error)) ([]pipe.Outcome, error) {
	if n.store == nil {
		return call()
	}
	if err := n.load(ctx); err != nil {
		return nil, err
	}
	out, err := call()
	if err != nil {
		return nil, err
	}
	err = n.store.returned.Save(func(tables map[change.OutputTable][]change.ReturnedColumn) error {
		return n.saveColumns(ctx, tables)
	})
	if err == nil {
		err = n.store.places.Save(func(tables []change.PlaceNote) error { return n.savePlaces(ctx, tables) })
	}
	if err == nil && n.store.effects != nil {
		err = n.store.effects.Save(func(effects []change.EffectNote) error { return n.saveEffects(ctx, effects) })
	}
	return out, err
}

func (n *columnNotes) connect(ctx context.Context) error {
	if n.notes != nil {
		return nil
	}
	d := n.store.deps
	admin, release, err := d.Admins.Get(ctx, d.Kafka)
	if err == nil {
		n.notes, n.release = runner.NewNotes(d, admin), release
	}
	return err
}

func (n *columnNotes) load(ctx context.Context) error {
	s := n.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loaded {
		return nil
	}
	if err := n.connect(ctx); err != nil {
		return err
	}
	stored, err := n.notes.Load(ctx)
	for name, value := range stored {
		var note columnNote
		if strings.HasPrefix(name, columnNotePrefix+s.version+"/") && json.Unmarshal(value, &note) == nil {
			s.returned.Restore(note.Table, note.Columns)
		}
		var places placeNote
		if strings.HasPrefix(name, placeNotePrefix) && json.Unmarshal(value, &places) == nil {
			isSameVersion := strings.HasPrefix(name, placeNotePrefix+s.version+"/")
			if isSameVersion || s.step != "" && places.Step == s.step {
				s.places.Restore(places.PlaceNote, isSameVersion)
			}
		}
	}
	if s.effects != nil {
		s.effects.Restore(stored)
	}
	s.loaded = err == nil
	return err
}

func (n *columnNotes) saveColumns(ctx context.Context, tables map[change.OutputTable][]change.ReturnedColumn) error {
	var list []connectors.Note
	for table, columns := range tables {
		list = append(list, n.store.note(columnNotePrefix, table, columnNote{table, columns}))
	}
	return n.save(ctx, list)
}

func (n *columnNotes) savePlaces(ctx context.Context, tables []change.PlaceNote) error {
	var list []connectors.Note
	for _, t := range tables {
		list = append(list, n.store.note(placeNotePrefix, [2]string{t.Schema, t.Table}, placeNote{t, n.store.step}))
	}
	return n.save(ctx, list)
}

func (n *columnNotes) saveEffects(ctx context.Context, effects []change.EffectNote) error {
	var list []connectors.Note
	for _, effect := range effects {
		list = append(list, n.store.note(change.EffectNotePrefix, effect.EffectID, effect))
	}
	return n.save(ctx, list)
}

// note returns a table's note. Each task has its own, or it would overwrite what only another has seen.
func (s *columnStore) note(prefix string, table, content any) connectors.Note {
	value, _ := json.Marshal(content) // it has only text and flags
	name := fmt.Sprintf("%s%s/%d/%s", prefix, s.version, s.deps.Task, shortHash(table))
	return connectors.Note{Name: name, Value: value}
}

func (n *columnNotes) save(ctx context.Context, list []connectors.Note) error {
	if err := n.connect(ctx); err != nil {
		return err
	}
	return n.notes.Save(ctx, list...)
}

func (n *columnNotes) close() {
	if n.notes != nil {
		n.notes.Close()
		n.release(nil)
		n.notes = nil
	}
}
