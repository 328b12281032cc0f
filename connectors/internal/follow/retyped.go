package follow

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// TypeReader is a target in which a user can narrow a column without an error in the sink. The
// server converts both the stored values and the sink's later inserts to the new type.
type TypeReader interface {
	// ReadTypes returns the types of the tables' columns, by table and column.
	ReadTypes(ctx context.Context, tables []string) (map[string]map[string]string, error)
	// Holds reports whether a column keeps all values when its type changes from before to now.
	Holds(now, before string) bool
}

// typesPerRead bounds the tables of one ReadTypes.
const typesPerRead = 250

// CheckTypes compares the columns of tables with their states. A copy gets a flaw if a user has
// narrowed or dropped a column. The sink calls it before and after it widens a column for a row.
func (f *Follower) CheckTypes(ctx context.Context, tables ...string) error {
	reader, ok := f.target.(TypeReader)
	if !ok || f.inEvent || f.marks.noted == nil {
		return nil
	}
	return f.compareTypes(ctx, reader, tables)
}

func (f *Follower) compareTypes(ctx context.Context, reader TypeReader, tables []string) error {
	for some := range slices.Chunk(tables, typesPerRead) {
		present, err := reader.ReadTypes(ctx, some)
		if err != nil {
			return err
		}
		var changed []*State
		for table, types := range present {
			for _, s := range f.StatesOf(table) {
				now := s.ownTypes(types)
				if s.Dropped || s.Naming.Aside || maps.Equal(now, s.Types) {
					continue
				}
				if why := f.findLoss(reader, s.Types, now); why != "" {
					s.Differ(why)
					s.Lost = true
					f.showLosses() // first: a program sends its findings while it waits for the notes
				}
				s.Types, changed = now, append(changed, s)
			}
		}
		if len(changed) == 0 {
			continue
		}
		if err := f.save(ctx, changed...); err != nil {
			return err
		}
	}
	return nil
}

// ownTypes returns the types of those columns that get the source's values.
func (s *State) ownTypes(all map[string]string) map[string]string {
	names, own := map[string]bool{}, map[string]string{}
	for _, c := range s.Layout.Columns {
		names[strings.ToLower(c.Name)] = true
	}
	for name, typ := range all {
		if names[strings.ToLower(name)] {
			own[name] = typ
		}
	}
	return own
}

// findLoss returns the reason for State.Differ, or "" if the columns have kept their values.
func (f *Follower) findLoss(reader TypeReader, before, now map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(before)) {
		switch typ, exists := now[name]; {
		case !exists && f.Evolves && f.hasAllColumns():
			return "column " + name + " was dropped in the target"
		case exists && typ != before[name] && !reader.Holds(typ, before[name]):
			return "column " + name + " was changed from " + before[name] + " to " + typ + " in the target"
		}
	}
	return ""
}

// forgetTypes checks the types of the tables that the event may change, and then voids them.
func (e *event) forgetTypes(ctx context.Context) error {
	reader, ok := e.f.target.(TypeReader)
	if !ok {
		return nil
	}
	for _, table := range slices.Compact([]string{e.s.Target, e.table}) {
		states := e.f.StatesOf(table)
		if !slices.ContainsFunc(states, func(s *State) bool { return len(s.Types) > 0 }) {
			continue
		}
		if err := e.f.compareTypes(ctx, reader, []string{table}); err != nil {
			return err
		}
		for _, s := range states {
			s.Types = nil
		}
		// The event stores its own state before it narrows or drops a column.
		if err := e.f.save(ctx, e.f.holders(table, e.s)...); err != nil {
			return err
		}
	}
	return nil
}

// noteTypes gives the state the types after the event. The next check does so for its peers.
func (e *event) noteTypes(ctx context.Context) error {
	reader, ok := e.f.target.(TypeReader)
	if !ok || e.f.marks.noted == nil {
		return nil
	}
	present, err := reader.ReadTypes(ctx, []string{e.s.Target})
	e.s.Types = e.s.ownTypes(present[e.s.Target])
	return err
}
