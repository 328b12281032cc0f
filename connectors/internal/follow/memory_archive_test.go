package follow

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

var _ Archive = (*memoryTarget)(nil)

func (m *memoryTarget) HasTable(_ context.Context, table string) (bool, error) {
	return m.Tables[table] != nil, nil
}

func (k Keys) rowAt(i int) memoryRow {
	return rowOf(&record.ChangeEvent{Table: k.Table, After: k.Rows[i]})
}

func (m *memoryTarget) HasKeys(_ context.Context, _ string, keys Keys, table string) ([]bool, error) {
	found := make([]bool, len(keys.Rows))
	for i := range found {
		found[i] = m.Tables[table] != nil && m.Tables[table].find(keys.rowAt(i)) >= 0
	}
	return found, nil
}

func (m *memoryTarget) save(from string, rows []memoryRow, to Destination) {
	src := m.Tables[from]
	saved := cmp.Or(m.Tables[to.Table], &memoryTable{Types: maps.Clone(src.Types), Key: slices.Clone(src.Key)})
	earlier := saved.clone(Shard{})
	for _, r := range rows {
		if earlier.find(r) < 0 {
			saved.write(r, false)
		}
	}
	m.Tables[to.Table] = saved
}

func (m *memoryTarget) SaveKeys(_ context.Context, from string, keys Keys, to Destination) error {
	for i := range keys.Rows {
		if at := m.Tables[from].find(keys.rowAt(i)); at >= 0 {
			m.save(from, m.Tables[from].Rows[at:at+1], to)
		}
	}
	return nil
}

func (m *memoryTarget) SaveAll(_ context.Context, from string, rows Stale, to Destination) error {
	isUnlisted := func(r memoryRow) bool { return rows.Only != "" && m.Tables[rows.Only].find(r) < 0 }
	m.save(from, slices.DeleteFunc(m.Tables[from].clone(rows.Shard).Rows, isUnlisted), to)
	return nil
}

// instancesOf counts the rows that equal a row, apart from the stamp.
func (t *memoryTable) instancesOf(row memoryRow) (n int) {
	columns := slices.DeleteFunc(slices.Collect(maps.Keys(t.Types)), func(c string) bool { return c == StampColumn })
	for _, r := range t.Rows {
		if slices.Equal(r.values(columns), row.values(columns)) {
			n++
		}
	}
	return n
}

func (m *memoryTarget) DropEqual(_ context.Context, from Destination, copyName string) error {
	saved := from.Table
	before := m.Tables[saved].clone(Shard{})
	m.Tables[saved].Rows = slices.DeleteFunc(m.Tables[saved].Rows, func(r memoryRow) bool {
		if from.KeysOnly {
			return m.Tables[copyName].find(r) >= 0
		}
		return before.instancesOf(r) <= m.Tables[copyName].instancesOf(r)
	})
	return nil
}

func (m *memoryTarget) Restore(_ context.Context, saved, copyName string) (refused int64, _ error) {
	for _, r := range m.Tables[saved].Rows {
		for m.Tables[copyName].remove(r) {
			continue
		}
	}
	m.Tables[copyName].Rows = append(m.Tables[copyName].Rows, m.Tables[saved].clone(Shard{}).Rows...)
	return 0, nil
}
