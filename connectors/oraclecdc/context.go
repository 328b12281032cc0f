package oraclecdc

import (
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// transaction returns the ID of a commit's transaction.
func (r *redo) transaction() string { return fmt.Sprintf("%s@%d", r.slot, r.scn) }

// reads reports whether the miner needs the changes of a table.
func (s *settings) reads(owner, name string) bool {
	return s.captures(owner, name) || s.context.Is(owner, name)
}

// isOnlyContext reports whether the miner needs a table's changes, but delivers none of its rows.
func (s *settings) isOnlyContext(t *table) bool {
	return s.context.Is(t.owner, t.name) && !s.captures(t.owner, t.name)
}

// addContext adds the row after an insert or update of the context table.
func (m *miner) addContext(t *table, where, set []assignment) error {
	b := m.into()
	row := record.Row(b.Datums.Take(len(t.Columns)))
	for _, values := range [][]assignment{where, set} {
		if err := t.fill(row, values, b); err != nil {
			return err
		}
	}
	b.AddContext(&connectors.ContextEvent{Transaction: m.transaction, Table: t.Table, Row: row})
	return nil
}
