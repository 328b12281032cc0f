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
	if !e.copy.Exists {
		message := "The copy of table " + e.Name + " lacks its older rows, because it was dropped in the target"
		s.Flaw, s.Heals = &connectors.Finding{Table: e.Name, Message: message, Fix: fixByReload}, false
	} else if at := slices.IndexFunc(s.Layout.Columns, lost); at >= 0 && !e.f.Schemaless && len(e.peers()) == 0 {
		e.flaw(fixByReload, "lacks the older values of column %q, which was dropped in the target", s.Layout.Columns[at].Name)
	} else {
		return nil
	}
	return e.f.save(ctx, s)
}

// completes reports whether the target is known to have all typed columns of the layout after the event.
func (e *event) completes() bool {
	return e.Stream && !e.Approximate && strings.TrimSpace(e.f.tc.Config[tables.Evolution]) == "evolve"
}
