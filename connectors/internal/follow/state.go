package follow

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

const notePrefix = "followed/"

// state is the progress of one source table in one topic partition. It is stored as a note.
type state struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// ID identifies the source's table. Origin and Name are those of its last event.
	ID     string `json:"id"`
	Origin string `json:"origin"`
	Name   string `json:"name"`
	// Routed is the topic of the last sample, if a transform has changed it.
	Routed string `json:"routed,omitempty"`
	// Target is the table with the rows. It is empty after that table was dropped or taken over.
	Target  string `json:"target,omitempty"`
	Dropped bool   `json:"dropped,omitempty"`
	// Routes identify the table's records, also under its former names.
	Routes []route `json:"routes,omitempty"`

	// Next is the first offset that may be unapplied, and Epoch that of the task. TimeMS is the latest event's time.
	Next   int64  `json:"next"`
	Epoch  uint64 `json:"epoch"`
	TimeMS int64  `json:"time_ms"`
	// AppliedMS is when Next was set.
	AppliedMS int64 `json:"applied_ms"`
	// Mixed is true if another table's records may have the same route. No record is skipped then.
	Mixed bool `json:"mixed,omitempty"`

	// Layout has the target's names. Aliases has them by the source's names, where a peer has renamed a column.
	Layout  tables.Layout     `json:"layout"`
	Aliases map[string]string `json:"aliases,omitempty"`
	Todo    todo              `json:"todo,omitzero"`
	// Complete means that the sink has created the table with all typed columns of Layout.
	Complete bool `json:"complete,omitempty"`
	// Own is Copy.Own after the last event.
	Own bool `json:"own,omitempty"`

	// Begun is the running reload, and Ended the last finished one.
	Begun reload `json:"begun,omitzero"`
	Ended reload `json:"ended,omitzero"`
	// Stamp is the latest stamp. Rows get it while Stamping is true.
	Stamp    int64 `json:"stamp,omitempty"`
	Stamping bool  `json:"stamping,omitempty"`
	// SweptUS is the time of the last sweep.
	SweptUS int64 `json:"swept_us,omitempty"`
	// Flaw says why the copy is wrong until its next reload. Heals is true if the running reload began after the cause.
	Flaw  *connectors.Finding `json:"flaw,omitempty"`
	Heals bool                `json:"heals,omitempty"`

	shapes map[*record.Table]*record.Table // results of shape
	shaped map[*record.Table]*record.Table // tables of withShape
}

// route identifies the records of a source table within a partition.
type route struct {
	Target   string `json:"target"`
	Database string `json:"database,omitempty"`
	Table    string `json:"table"`
	Shard    string `json:"shard,omitempty"`
}

// todo has the steps that the target needs to reach the state's layout.
type todo struct {
	Rename []tables.Move `json:"rename,omitempty"`
	Retype []string      `json:"retype,omitempty"`
	Rekey  bool          `json:"rekey,omitempty"`
	Copy   []tables.Move `json:"copy,omitempty"`
	Fill   []string      `json:"fill,omitempty"`
}

type reload struct {
	ID string `json:"id"`
	// Stamp is 0 if the reload removes nothing. Keeps then says why, unless the table was empty.
	Stamp int64  `json:"stamp,omitempty"`
	Keeps string `json:"keeps,omitempty"`
}

func (s *state) partition() connectors.TopicPartition {
	return connectors.TopicPartition{Topic: s.Topic, Partition: s.Partition}
}

func (s *state) note() string {
	return fmt.Sprintf("%s%s/%d/%s", notePrefix, s.Topic, s.Partition, s.ID)
}

// alias follows a peer's rename of a column in the target.
func (s *state) alias(m tables.Move) {
	if s.Layout.Has(m.From) {
		name := m.From
		for source, stored := range s.Aliases {
			if stored == m.From {
				name = source
			}
		}
		if s.Aliases == nil {
			s.Aliases = map[string]string{}
		}
		s.Aliases[name] = m.To
	}
	renameIn(&s.Layout, map[string]string{m.From: m.To})
}

func renameIn(l *tables.Layout, to map[string]string) {
	for i, c := range l.Columns {
		l.Columns[i].Name = cmp.Or(to[c.Name], c.Name)
	}
	for _, names := range [][]string{l.Key, l.Kept} {
		for i, name := range names {
			names[i] = cmp.Or(to[name], name)
		}
	}
}

// columnOf returns a column by its name, or the zero value.
func columnOf(l tables.Layout, name string) tables.KnownColumn {
	if i := slices.IndexFunc(l.Columns, func(c tables.KnownColumn) bool { return c.Name == name }); i >= 0 {
		return l.Columns[i]
	}
	return tables.KnownColumn{}
}

// load reads the states, unless they are in memory.
func (f *Follower) load(ctx context.Context) error {
	if f.states != nil {
		return nil
	}
	notes := f.saved
	if f.tc.Notes != nil {
		var err error
		if notes, err = f.tc.Notes.Load(ctx); f.needsNotes(ctx, err) {
			return err
		}
	}
	states, saved := map[string]*state{}, map[string]json.RawMessage{}
	for name, value := range notes {
		if !strings.HasPrefix(name, notePrefix) {
			continue
		}
		states[name], saved[name] = &state{}, value
		if err := json.Unmarshal(value, states[name]); err != nil {
			return connectors.Restart(fmt.Errorf("cannot read the connector's note %s: %w", name, err))
		}
	}
	f.states, f.saved, f.routes = states, saved, nil
	for _, s := range states {
		if f.tc.Tasks <= 1 { // another task could drop its table without this one's knowledge
			f.noteOwn(s)
		}
	}
	return nil
}

// needsNotes reports whether an error of the notes must end the call. A sink that only adds tables and columns
// continues without notes, because its Kafka user may have no access to them.
func (f *Follower) needsNotes(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || f.Truncate || f.Drop || f.Rename || f.Retype {
		return err != nil
	}
	f.tc.Logger.Warn("the sink will not notice tables and columns that are renamed during a restart", "err", err)
	f.tc.Notes = nil
	return false
}

// save stores the states that have changed, in this order.
func (f *Follower) save(ctx context.Context, states ...*state) error {
	var notes []connectors.Note
	for _, s := range states {
		s.shapes = nil
		f.noteOwn(s)
		value, err := json.Marshal(s)
		if err != nil {
			return err
		}
		if !slices.Equal(value, f.saved[s.note()]) {
			notes = append(notes, connectors.Note{Name: s.note(), Value: value})
		}
	}
	if f.routes = nil; f.tc.Notes != nil && len(notes) > 0 {
		if err := f.tc.Notes.Save(ctx, notes...); f.needsNotes(ctx, err) {
			return err
		}
	}
	for _, n := range notes {
		f.saved[n.Name] = n.Value
	}
	return nil
}

// others returns the states that match, except s.
func (f *Follower) others(s *state, match func(*state) bool) []*state {
	return slices.DeleteFunc(slices.Collect(maps.Values(f.states)), func(o *state) bool { return o == s || !match(o) })
}

// rewound reports whether a user has changed the partition's offset since the state was stored.
func (f *Follower) rewound(s *state) bool {
	return f.tc.VoidBelow != nil && s.Epoch < f.tc.VoidBelow(s.partition())
}
