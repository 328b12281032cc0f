package tabular

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// columnsMax bounds a table whose records use their data as the names of fields.
const columnsMax = 1000

// The IDs of the added columns, as the sources of databases have them.
const (
	shardColumnID = 1<<20 + iota
	rowColumnID
)

// layout is a table's structure, inferred from its records. It is stored as a note.
type layout struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	// Columns are only appended, so a column's place is its ID.
	Columns []column `json:"columns"`
	// Key is empty if the rows get numbers.
	Key []string `json:"key,omitempty"`
	// Events is true if the table comes from change events, and OwnKey if these have named its key.
	Events bool `json:"events,omitempty"`
	OwnKey bool `json:"own_key,omitempty"`
	// OtherKeys is true if a message's key has differed from the key column, so a tombstone names no
	// row.
	OtherKeys bool             `json:"other_keys,omitempty"`
	Habits    map[string]habit `json:"habits,omitempty"`
}

type column struct {
	Name string `json:"name"`
	// Type is empty within the batch that adds the column, while all values are null.
	Type string `json:"type"`
}

func (l *layout) id() string { return l.Schema + "." + l.Name }

func (l *layout) indexOf(name string) int {
	return slices.IndexFunc(l.Columns, func(c column) bool { return c.Name == name })
}

// setType adds a column, or gives it another type. It leaves the memory of the old columns
// unchanged.
func (l *layout) setType(name, typ string) {
	if at := l.indexOf(name); at < 0 {
		l.Columns = append(slices.Clip(l.Columns), column{name, typ})
	} else if l.Columns[at].Type != typ {
		l.Columns = slices.Clone(l.Columns)
		l.Columns[at].Type = typ
	}
}

// declare applies the user's columns. Tables of change events get only those that they have, or
// that have a place.
func (l *layout) declare(o *options) {
	for _, d := range o.columns {
		if !l.Events || d.from != "" || l.indexOf(d.name) >= 0 {
			l.setType(d.name, d.typ)
		}
	}
	for _, name := range l.Key {
		if l.indexOf(name) < 0 {
			l.setType(name, cmp.Or(o.usesOf(l.id()).Compared[name], typeText))
		}
	}
}

// table is one version of a table. It never changes.
type table struct {
	layout
	topic string
	shape *record.Table
	// slots has an entry for each of layout.Columns.
	slots map[string]slot
	// held lists the columns that shape lacks, because nobody has approved them.
	held       []string
	definition *connectors.TableDefinition
	uses       Use
}

type slot struct {
	// at is the index in the shape, or -1.
	at       int
	typ      string
	declared *declaration
	masked   bool
}

func newTable(o *options, l layout) (*table, error) {
	if len(l.Columns) > columnsMax {
		return nil, configdef.Errorf("the table would have more than %d columns; to keep whole messages in one column, "+
			"set %s=string", columnsMax, configdef.Ref(connectors.RecordFormatKey))
	}
	t := &table{
		layout: l, topic: o.prefix + "." + l.id(), shape: &record.Table{Database: l.Schema, Name: l.Name},
		slots: map[string]slot{}, definition: &connectors.TableDefinition{ID: l.id(), Irreplaceable: true},
	}
	t.uses = o.usesOf(l.id())
	for i, c := range l.Columns {
		if err := checkName(c.Name); err != nil {
			return nil, err
		}
		s := slot{at: -1, typ: c.Type, declared: o.declared(c.Name), masked: t.uses.mayMask(c.Name)}
		if slices.Contains(l.Key, c.Name) || matches(o.approved, l.id()+"."+c.Name) {
			s.at = t.addColumn(i+1, c, s.declared != nil || l.Habits[c.Name].Firm)
		} else {
			t.held = append(t.held, c.Name)
		}
		t.slots[c.Name] = s
	}
	added := map[int]column{shardColumnID: {o.shard, "varchar(191)"}}
	if len(l.Key) == 0 {
		added[rowColumnID] = column{rowColumn, typeInteger}
	}
	for _, id := range []int{shardColumnID, rowColumnID} {
		if c := added[id]; l.indexOf(c.Name) >= 0 {
			return nil, fmt.Errorf("it has a field %s, but the pipeline adds a column with that name", c.Name)
		} else if c.Name != "" {
			t.shape.Key = append(t.shape.Key, t.addColumn(id, c, true))
		}
	}
	for _, name := range l.Key {
		t.shape.Key = append(t.shape.Key, t.slots[name].at)
	}
	for _, at := range t.shape.Key {
		t.shape.Columns[at].Nullable, t.definition.Columns[at].NotNull = false, true
	}
	return t, nil
}

// settled returns the table with text as the type of the columns that have had only nulls.
func (t *table) settled(o *options) *table {
	l := t.layout
	for _, c := range t.Columns {
		if c.Type == "" {
			l.setType(c.Name, typeText)
			l.editHabit(c.Name, func(h *habit) { h.Empty = !l.Events })
		}
	}
	settled, _ := newTable(o, l) // it has the same names
	return settled
}

// addColumn adds a column to the shape, and returns its index. The definition has only declared
// and firm types.
func (t *table) addColumn(id int, c column, declared bool) int {
	d := connectors.ColumnDefinition{ID: id, Name: c.Name}
	if declared {
		d.Type = c.Type
	}
	t.shape.Columns = append(t.shape.Columns, columnOf(c.Name, cmp.Or(c.Type, typeText)))
	t.definition.Columns = append(t.definition.Columns, d)
	return len(t.shape.Columns) - 1
}

// grow widens the layout until it holds the fields. slots are those of its former version, or nil.
// It reports whether the layout has changed.
func (l *layout) grow(o *options, slots map[string]slot, fields []value) (changed bool) {
	for i := range fields {
		v := &fields[i]
		s, known := slots[v.name]
		switch {
		case known && (s.declared != nil || s.typ == typeText || s.typ == typeJSON && v.json != nil):
		case known && widen(s.typ, v.inferType()) == s.typ:
		case len(l.Columns) > columnsMax: // newTable refuses it
			return true
		case o.declared(v.name) != nil:
			l.setType(v.name, o.declared(v.name).typ)
			changed = true
		case l.indexOf(v.name) >= 0:
			l.setType(v.name, widen(l.Columns[l.indexOf(v.name)].Type, v.inferType()))
			changed = true
		default:
			l.setType(v.name, l.firstType(o, v))
			changed = true
		}
	}
	return changed
}

// firstType returns the type of a new column.
func (l *layout) firstType(o *options, v *value) string {
	if v.column != nil || l.Events {
		return v.inferType()
	}
	return widen(o.usesOf(l.id()).Compared[v.name], v.inferType())
}

// row returns the fields as a row, without its number. Other columns get the value missing.
func (t *table) row(fields []value, missing record.Datum) (record.Row, error) {
	row := slices.Repeat(record.Row{missing}, len(t.shape.Columns))
	for i := range fields {
		v := &fields[i]
		s, known := t.slots[v.name]
		if !known || s.at < 0 || s.declared != nil && s.declared.from != "" && find(fields, v.name) != v {
			continue
		}
		datum, err := s.datum(&t.shape.Columns[s.at], v)
		if err != nil {
			return nil, err
		}
		row[s.at] = datum
	}
	if t.definition.Columns[t.shape.Key[0]].ID == shardColumnID {
		row[t.shape.Key[0]] = record.Text([]byte(t.topic))
	}
	return row, nil
}

// datum returns a value in the type of the slot's column.
func (s slot) datum(c *record.Column, v *value) (record.Datum, error) {
	read, d := v, cmp.Or(s.declared, &undeclared)
	if v.meaning != nil && (v.meaning.damaged || !keepsText(c.Family)) {
		if v.meaning.err != nil {
			return record.Datum{}, v.meaning.err
		}
		read = new(v.plain())
	}
	datum, err := toDatum(c, d.unitUS, read)
	if err != nil {
		misfit := fmt.Errorf("%s of column %s does not fit the type %s",
			describeValue(v.text(), s.masked), v.name, cmp.Or(d.spelling, spell(s.typ)))
		if !s.masked { // parsers quote their input
			misfit = fmt.Errorf("%w: %w", misfit, err)
		}
		return datum, fmt.Errorf("%w; correct the value, or declare another type under columns", misfit)
	}
	return datum, nil
}

var undeclared declaration

// checkKey returns an error unless the fields have a value for each column of a key.
func checkKey(key []string, fields []value) error {
	for _, name := range key {
		if v := find(fields, name); v == nil || !v.isSet() {
			var names []string
			for _, f := range fields[:min(len(fields), 20)] {
				names = append(names, fmt.Sprintf("%.40s", f.name))
			}
			return fmt.Errorf("it has no value for the key column %s (its fields are: %s); declare another key, or "+
				"key: [%s] to add each record as a row", name, strings.Join(names, ", "), rowColumn)
		}
	}
	return nil
}

// events returns the row changes of a change. Each lacks its number and its source.
func (t *table) events(c *change) ([]record.ChangeEvent, error) {
	if err := checkKey(t.Key, c.fields); err != nil {
		return nil, err
	}
	missing := record.Null()
	if c.tombstone {
		missing = record.Datum{}
	}
	row, err := t.row(c.fields, missing)
	switch {
	case err != nil:
		return nil, err
	case c.tombstone || c.op == record.OpDelete:
		return []record.ChangeEvent{{Table: t.shape, Op: record.OpDelete, Before: row}}, nil
	case c.op == record.OpCreate || len(t.Key) == 0:
		return []record.ChangeEvent{{Table: t.shape, Op: record.OpCreate, After: row}}, nil
	}
	before, err := t.row(c.before, record.Datum{})
	if err != nil {
		return nil, err
	}
	moved := false
	for _, at := range t.shape.Key {
		if before[at].Kind == record.KindAbsent || before[at].IsNull() {
			before[at] = row[at]
		}
		moved = moved || !before[at].Equal(row[at])
	}
	if moved { // not every target can change a key in place
		return []record.ChangeEvent{
			{Table: t.shape, Op: record.OpDelete, Before: before}, {Table: t.shape, Op: record.OpCreate, After: row},
		}, nil
	}
	return []record.ChangeEvent{{Table: t.shape, Op: record.OpUpdate, Before: before, After: row}}, nil
}

func (t *table) event(e connectors.TableEvent) record.Record {
	e.Table, e.Definition = t.shape, t.definition
	return record.Record{Topic: t.topic, Partition: record.AnyPartition, Value: &e}
}
