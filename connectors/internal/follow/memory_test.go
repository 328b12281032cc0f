package follow

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// memoryRow has the values that are not null, as text.
type memoryRow map[string]string

func (r memoryRow) number(column string) int64 {
	n, _ := strconv.ParseInt(r[column], 10, 64)
	return n
}

func (r memoryRow) values(columns []string) (values []string) {
	for _, name := range columns {
		values = append(values, r[name])
	}
	return values
}

func (r memoryRow) in(s Shard) bool { return r[s.Column] == s.Value }

type memoryTable struct {
	// Types has the columns.
	Types   map[string]string
	Key     []string
	Rows    []memoryRow
	Indexed bool
}

func (t *memoryTable) find(row memoryRow) int {
	return slices.IndexFunc(t.Rows, func(r memoryRow) bool {
		return slices.Equal(r.values(t.Key), row.values(t.Key)) && (len(t.Key) > 0 || maps.Equal(r, row))
	})
}

func (t *memoryTable) remove(row memoryRow) bool {
	at := t.find(row)
	if at >= 0 {
		t.Rows = slices.Delete(t.Rows, at, at+1)
	}
	return at >= 0
}

func (t *memoryTable) write(row memoryRow, deleted bool) {
	if len(t.Key) > 0 || deleted {
		t.remove(row)
	}
	if !deleted {
		t.Rows = append(t.Rows, maps.Clone(row))
	}
}

func (t *memoryTable) clone(shard Shard) *memoryTable {
	out := &memoryTable{Types: maps.Clone(t.Types), Key: slices.Clone(t.Key)}
	for _, r := range t.Rows {
		if r.in(shard) {
			out.Rows = append(out.Rows, maps.Clone(r))
		}
	}
	return out
}

// memoryTarget is a Target and a Mover.
type memoryTarget struct {
	Tables map[string]*memoryTable
	shape  tables.Shape
	// names has the routes of some source tables.
	names map[string]string
}

func (m *memoryTarget) nameOf(table string) string { return cmp.Or(m.names[table], table) }

func keyNames(t *record.Table) (names []string) {
	for _, at := range t.Key {
		names = append(names, t.Columns[at].Name)
	}
	return names
}

func (m *memoryTarget) Locate(_ context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	c, err := ReadSample(&tables.Reader{}, sample)
	if err != nil {
		return "", nil, err
	}
	return m.nameOf(c.Table.Name), c, nil
}

func (m *memoryTarget) Inspect(_ context.Context, table string) (Copy, error) {
	t := m.Tables[table]
	if t == nil {
		return Copy{}, nil
	}
	columns := slices.Sorted(maps.Keys(t.Types))
	return Copy{Exists: true, HasRows: len(t.Rows) > 0, Columns: columns, Keyless: len(t.Key) == 0}, nil
}

func (*memoryTarget) IsForeign(context.Context, string) (bool, error) { return false, nil }

func (m *memoryTarget) Ensure(_ context.Context, table string, c *record.ChangeEvent) error {
	t := cmp.Or(m.Tables[table], &memoryTable{Types: map[string]string{}, Key: keyNames(c.Table)})
	for _, column := range c.Table.Columns {
		t.Types[column.Name] = cmp.Or(t.Types[column.Name], column.Type)
	}
	m.Tables[table] = t
	return nil
}

func (m *memoryTarget) RenameTable(_ context.Context, from, to string) error {
	if m.Tables[to] != nil {
		return fmt.Errorf("table %s exists", to)
	}
	moveEntry(m.Tables, from, to)
	return nil
}

func moveEntry[V any](m map[string]V, from, to string) {
	if v, ok := m[from]; ok {
		m[to] = v
		delete(m, from)
	}
}

func (m *memoryTarget) DropTable(_ context.Context, table string) error {
	delete(m.Tables, table)
	return nil
}

func (m *memoryTarget) update(table string, shard Shard, change func(memoryRow)) {
	for _, r := range m.Tables[table].Rows {
		if r.in(shard) {
			change(r)
		}
	}
}

func (m *memoryTarget) RenameColumn(_ context.Context, table, from, to string) error {
	t := m.Tables[table]
	if at := slices.Index(t.Key, from); at >= 0 {
		t.Key[at] = to
	}
	moveEntry(t.Types, from, to)
	m.update(table, Shard{}, func(r memoryRow) { moveEntry(r, from, to) })
	return nil
}

func (m *memoryTarget) DropColumn(_ context.Context, table, column string) error {
	delete(m.Tables[table].Types, column)
	m.update(table, Shard{}, func(r memoryRow) { delete(r, column) })
	return nil
}

// Convert loses the texts in a column that becomes an int, and the rows with the same new key.
func (m *memoryTarget) Convert(_ context.Context, table string, c Conversion) (lost bool, err error) {
	old := m.Tables[table].clone(Shard{})
	next := &memoryTable{Types: old.Types, Key: old.Key, Indexed: m.Tables[table].Indexed}
	if c.Rekey {
		next.Key = keyNames(c.Table)
	}
	for _, at := range c.Columns {
		column := c.Table.Columns[at]
		next.Types[column.Name] = column.Type
		for _, r := range old.Rows {
			if _, err := strconv.Atoi(cmp.Or(r[column.Name], "0")); err != nil && column.Type == "int" {
				lost = true
				delete(r, column.Name)
			}
		}
	}
	for _, r := range old.Rows {
		next.write(r, false)
	}
	lost = lost || len(next.Rows) < len(old.Rows)
	if !lost || !c.Lossless {
		m.Tables[table] = next
	}
	return lost, nil
}

func (m *memoryTarget) Fill(_ context.Context, table string, c *record.Column, shard Shard) error {
	m.update(table, shard, func(r memoryRow) {
		delete(r, c.Name)
		if d := Default(c); !d.IsNull() {
			r[c.Name] = string(d.B)
		}
	})
	return nil
}

func (m *memoryTarget) CopyColumn(_ context.Context, table, from, to string, shard Shard) error {
	m.update(table, shard, func(r memoryRow) {
		delete(r, to)
		if value, ok := r[from]; ok {
			r[to] = value
		}
	})
	return nil
}

func (m *memoryTarget) CopyRows(_ context.Context, from, to string, shard Shard) error {
	m.Tables[to] = m.Tables[from].clone(shard)
	return nil
}

func (m *memoryTarget) Clear(_ context.Context, table string) error {
	m.Tables[table].Rows = nil
	return nil
}

func (m *memoryTarget) stale(table string, rows Stale) []memoryRow {
	return slices.DeleteFunc(slices.Clone(m.Tables[table].Rows), func(r memoryRow) bool {
		past := r[tables.DeletedAt] != "" || m.shape == tables.History && r.number(tables.ValidTo) != tables.EndOfTime
		stamped := rows.Stamp > 0 && r.number(StampColumn) >= rows.Stamp
		isKept := rows.Except != "" && m.Tables[rows.Except].find(r) >= 0
		isUnlisted := rows.Only != "" && m.Tables[rows.Only].find(r) < 0
		return past || stamped || isKept || isUnlisted || !r.in(rows.Shard)
	})
}

func (m *memoryTarget) retire(table string, rows []memoryRow, us int64) {
	for _, r := range rows {
		switch m.shape {
		case tables.Mirror:
			m.Tables[table].remove(r)
		case tables.SoftDelete:
			r[tables.DeletedAt] = strconv.FormatInt(us, 10)
		case tables.History:
			r[tables.ValidTo] = strconv.FormatInt(us, 10)
		}
	}
}

func (m *memoryTarget) Sweep(_ context.Context, table string, rows Stale) error {
	m.retire(table, m.stale(table, rows), rows.TimeUS)
	return nil
}

func tallyOf(rows []memoryRow, key []string, examples int) Tally {
	found := Tally{Rows: int64(len(rows))}
	for _, r := range rows[:min(len(rows), examples)] {
		found.Keys = append(found.Keys, r.values(key))
	}
	return found
}

func (m *memoryTarget) Count(_ context.Context, table string, rows Stale, key []string) (Tally, error) {
	return tallyOf(m.stale(table, rows), key, rows.ExampleKeys()), nil
}

func (m *memoryTarget) HasDependents(_ context.Context, table string) (bool, error) {
	return m.Tables[table] != nil && m.Tables[table].Indexed, nil
}

func (m *memoryTarget) MoveRows(_ context.Context, from, to string) error {
	m.Tables[to].Rows = m.Tables[from].clone(Shard{}).Rows
	return nil
}

// sideTarget adds SideTables and SideComparer. A side table has the key of its state as its name.
type sideTarget struct{ *memoryTarget }

// Convert leaves a table without a key if its rows do not fit the new one.
func (m sideTarget) Convert(ctx context.Context, table string, c Conversion) (bool, error) {
	old := m.Tables[table]
	lost, err := m.memoryTarget.Convert(ctx, table, c)
	if next := m.Tables[table]; len(next.Rows) < len(old.Rows) {
		next.Rows, next.Key = old.Rows, nil
	}
	return lost, err
}

func (m sideTarget) HasRows(_ context.Context, table string, shard Shard) (bool, error) {
	return len(m.Tables[table].clone(shard).Rows) > 0, nil
}

func (m sideTarget) CreateSide(_ context.Context, s *State, src *record.Table, _ Reload) error {
	m.Tables[s.Key] = &memoryTable{Key: keyNames(src)}
	return nil
}

func (sideTarget) ConvertSide(context.Context, *State, Conversion) (bool, error) { return true, nil }

func (m sideTarget) DropSide(ctx context.Context, s *State) error { return m.DropTable(ctx, s.Key) }

// compare returns the rows that only the table has, and those that only the side table has.
func (m sideTarget) compare(s *State, rows Stale) (unseen, added []memoryRow) {
	side := m.Tables[s.Key].clone(Shard{})
	unseen = slices.DeleteFunc(m.stale(s.Target, Stale{Shard: rows.Shard, Except: rows.Except}), side.remove)
	return unseen, side.Rows
}

func (m sideTarget) ApplySide(ctx context.Context, s *State, src *record.Table, rows Stale) (bool, error) {
	if m.Tables[s.Key] == nil {
		return false, nil
	}
	if s.Side() == SideRows {
		m.retire(s.Target, m.stale(s.Target, rows), rows.TimeUS)
		return true, m.MergeSide(ctx, s, src, rows.Shard)
	}
	unseen, _ := m.compare(s, rows)
	m.retire(s.Target, unseen, rows.TimeUS)
	return true, nil
}

func (m sideTarget) CountUnseen(
	_ context.Context, s *State, _ *record.Table, rows Stale, key []string,
) (Tally, bool, error) {
	if m.Tables[s.Key] == nil {
		return Tally{}, false, nil
	}
	unseen, _ := m.compare(s, rows)
	return tallyOf(unseen, key, rows.ExampleKeys()), true, nil
}

func (m sideTarget) MergeSide(_ context.Context, s *State, _ *record.Table, shard Shard) error {
	_, added := m.compare(s, Stale{Shard: shard})
	m.Tables[s.Target].Rows = append(m.Tables[s.Target].Rows, added...)
	return nil
}
