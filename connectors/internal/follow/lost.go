package follow

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// CheckAddition returns an error if a user has dropped the table or column that the sink is about to create for a row.
// Older rows would silently lack their values. column is empty for a new table.
func (f *Follower) CheckAddition(table, column string) error {
	if f.inEvent {
		return nil
	}
	for _, s := range f.states {
		switch {
		case s.Target != table || !s.Complete || s.Dropped:
		case column == "":
			return tables.Errorf(table, "table %s no longer exists: reload its source table", table)
		case columnOf(s.Layout, column).Type != "":
			return tables.Errorf(table, "table %s no longer has column %s: reload its source table", table, column)
		}
	}
	return nil
}

// noteLosses stores a flaw for a table or column that a user has dropped, before the event creates it again.
func (e *event) noteLosses(ctx context.Context) error {
	s := e.s
	complete := s.Complete && s.Target != "" && !s.Dropped
	if s.Complete = false; !complete {
		return nil
	}
	lost := func(c tables.KnownColumn) bool {
		same := func(name string) bool { return strings.EqualFold(name, c.Name) }
		return c.Type != "" && !slices.ContainsFunc(e.copy.Columns, same)
	}
	replaced := s.Own && !e.copy.Own
	if s.Own = e.copy.Own; !e.copy.Exists || replaced {
		message := "The copy of table " + e.Name + " lacks its older rows, because it was dropped in the target"
		s.Flaw, s.Heals = &connectors.Finding{Table: e.Name, Message: message, Fix: fixByReload}, false
	} else if at := slices.IndexFunc(s.Layout.Columns, lost); at >= 0 && !e.f.Schemaless && len(e.peers()) == 0 {
		e.flaw(fixByReload, "lacks the older values of column %q, which was dropped in the target", s.Layout.Columns[at].Name)
	} else {
		return nil
	}
	return e.f.save(ctx, s)
}

// findOwner notes whether the sink has created the table. Otherwise it could not tell a table that a user has dropped,
// and that the server has created again for the next row.
func (e *event) findOwner(ctx context.Context) error {
	if !e.f.Schemaless || e.s.Own && e.copy.Own {
		return nil
	}
	err := e.inspect(ctx)
	e.s.Own = e.copy.Own
	return err
}

// OwnTable is a table that the sink has created for a source table.
type OwnTable struct{ Target, Source string }

func (f *Follower) noteOwn(s *state) {
	if s.Own && s.Complete && !s.Dropped && s.Target != "" {
		f.own.Store(s.note(), OwnTable{s.Target, s.Name})
	} else {
		f.own.Delete(s.note())
	}
}

// Load reads the stored states before the first record, so that OwnTables knows them.
func (f *Follower) Load(ctx context.Context) error { return f.load(ctx) }

// OwnTables returns the tables that must exist with Copy.Own. Any goroutine may call it.
func (f *Follower) OwnTables() map[OwnTable]bool {
	tables := map[OwnTable]bool{}
	for _, value := range f.own.Range {
		t, _ := value.(OwnTable)
		tables[t] = true
	}
	return tables
}

// completes reports whether the target is known to have all typed columns of the layout after the event.
func (e *event) completes() bool {
	return e.Stream && !e.Approximate && strings.TrimSpace(e.f.tc.Config[tables.Evolution]) == "evolve"
}
