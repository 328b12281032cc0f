package sqlsink

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// keyer gives rows the key and the columns that pk.mode, pk.fields and fields.whitelist ask for, and those that only their records' keys have.
type keyer struct {
	mode         string
	fields, only []string
	// include and exclude choose columns by name, or by topic and name: shop:price.
	include, exclude []string
	deletes, inserts bool // delete.enabled, insert.mode=insert
	keys             tables.Keys
	made             map[shapes]*remade
	bare             *record.Table   // of the last tombstone whose key was a bare value
	events           map[string]bool // topics that have change events, not plain rows: their tombstones say nothing new
}

// shapes are a source's table and what only its records' keys have.
type shapes struct {
	row, key *record.Table
	bare     string // type of the column that a key without fields makes; empty: none, for the key is null, say
	topic    string // where it counts
}

// remade is a source's table as it is written.
type remade struct {
	table *record.Table
	// from is where each column's value is in the source's row, or, from len(row) on, in what the record adds; nil: the row stays as it is.
	from []int
}

func newKeyer(v configdef.Values) keyer {
	return keyer{
		mode: v.String(KeyMode), fields: v.List(KeyFields), only: v.List(Fields), deletes: v.Bool(DeleteEnabled), inserts: v.String(InsertMode) == "insert",
		include: v.List(includeFields), exclude: v.List(excludeFields), made: map[shapes]*remade{}, events: map[string]bool{},
	}
}

// chooses reports whether some columns may be left out.
func (k *keyer) chooses() bool { return len(k.only)+len(k.include)+len(k.exclude) > 0 }

// wants reports whether a column that is in no key is written.
func (k *keyer) wants(topic, column string) bool {
	named := func(list []string) bool { return lists(list, column) || lists(list, topic+":"+column) }
	switch {
	case len(k.only) > 0 && !lists(k.only, column):
		return false
	case len(k.exclude) > 0:
		return !named(k.exclude)
	}
	return len(k.include) == 0 || named(k.include)
}

// coordinates are the columns of pk.mode=kafka, as Confluent's sink calls them.
var coordinates = []string{"__connect_topic", "__connect_partition", "__connect_offset"}

// added are the columns that the record adds to its row, with their values.
func (k *keyer) added(r *record.Record, c *record.ChangeEvent) (columns []record.Column, row record.Row) {
	column := func(name, decl string) {
		c := record.ParseMySQLType(decl)
		c.Name = name
		columns = append(columns, c)
	}
	switch k.mode {
	case "kafka":
		names := coordinates
		if len(k.fields) == 3 {
			names = k.fields
		}
		column(names[0], "varchar(249)")
		column(names[1], "int")
		column(names[2], "bigint")
		return columns, record.Row{record.Text([]byte(r.From())), record.Int(int64(r.Partition)), record.Int(r.Offset)}
	case "":
		if k.inserts && !c.Table.HasKey() {
			return nil, nil // each record is a row, whatever its key is for
		}
	case "record_key":
	default:
		return nil, nil
	}
	if c.KeyOnly != nil {
		for i, only := range c.KeyOnly.Table.Columns {
			if len(k.fields) == 0 || lists(k.fields, only.Name) {
				columns, row = append(columns, only), append(row, c.KeyOnly.Row[i])
			}
		}
		return columns, row
	}
	if k.mode == "record_key" && len(k.fields) == 1 {
		if only, d, ok := tables.PlainKey(k.fields[0], r.Key); ok {
			return []record.Column{only}, record.Row{d}
		}
	}
	return nil, nil
}

// lists reports whether a column is among names.
func lists(names []string, column string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, column) })
}

// event returns the event as it is to be written; nil: there is nothing to write.
func (k *keyer) event(r *record.Record, c *record.ChangeEvent) (*record.ChangeEvent, error) {
	switch {
	case c == nil:
		return k.tombstone(r)
	case c.Op == record.OpTruncate:
		return c, nil
	case tables.IsTombstone(c):
		return k.picked(c), nil // a tombstone's key is the sink's to judge
	}
	if k.mode == "kafka" && !k.inserts && r.Nth > 0 {
		return nil, configdef.Errorf("the message has several rows, and with %s=kafka they would replace each other: "+
			"set %s=record_key", configdef.Ref("pk.mode"), configdef.Ref("pk.mode"))
	}
	if k.mode == "record_key" && c.Table.Database != "" {
		k.events[r.Topic] = true
	}
	// With pk.mode not set, inserted rows without a primary key stay without one, whatever their records' key is for.
	if len(k.fields) == 0 && (k.mode == "record_key" || k.mode == "" && (!k.inserts || c.Table.HasKey())) {
		c = k.keys.Event(r, c)
	}
	columns, more := k.added(r, c)
	if k.mode == "" && !k.chooses() && len(columns) == 0 {
		return c, nil
	}
	of := shapes{row: c.Table}
	if c.KeyOnly != nil {
		of.key = c.KeyOnly.Table
	} else if len(columns) > 0 {
		of.bare = columns[0].Type
	}
	if len(k.include)+len(k.exclude) > 0 {
		of.topic = r.Topic
	}
	m := k.made[of]
	if m == nil {
		var err error
		if m, err = k.remake(c.Table, columns, r.Topic); err != nil {
			return nil, err
		}
		k.keep(of, m)
	}
	out := *c
	out.Table, out.Before, out.After = m.table, m.row(c.Before, more), m.row(c.After, more)
	if !m.table.HasKey() && c.Op != record.OpDelete || k.mode == "kafka" {
		out.Before = nil // each record is a row of its own
	}
	return &out, nil
}

func (k *keyer) keep(of shapes, m *remade) {
	if len(k.made) >= sqldb.MaxShapes {
		clear(k.made)
	}
	k.made[of] = m
}

// tombstone is the delete that one with a bare key stands for, behind plain rows.
func (k *keyer) tombstone(r *record.Record) (*record.ChangeEvent, error) {
	if k.mode != "record_key" || !k.deletes || r.Key == nil || r.Value != nil || k.events[r.Topic] {
		return nil, nil
	}
	if len(k.fields) != 1 {
		return nil, configdef.Errorf("the tombstone's key is a plain value: set %s to the name of its column, or set "+
			"%s=false", configdef.Ref("pk.fields"), configdef.Ref("delete.enabled"))
	}
	c, d, ok := tables.PlainKey(k.fields[0], r.Key)
	if !ok {
		return nil, configdef.Errorf("the tombstone's key is neither text nor an integer, so it cannot be the value of "+
			"column %s: convert it in a transform, or set %s=false", k.fields[0], configdef.Ref("delete.enabled"))
	}
	name := r.Topic[strings.LastIndexByte(r.Topic, '.')+1:]
	if k.bare == nil || k.bare.Name != name || k.bare.Columns[0].Type != c.Type {
		k.bare = &record.Table{Name: name, Columns: []record.Column{c}, MessageKey: []int{0}}
	}
	return &record.ChangeEvent{Table: k.bare, Op: record.OpDelete, Before: record.Row{d}}, nil
}

// picked leaves a tombstone those fields of its key that pk.fields names. Where it lacks one it stays as it is.
func (k *keyer) picked(c *record.ChangeEvent) *record.ChangeEvent {
	if k.mode != "record_key" || len(k.fields) == 0 {
		return c
	}
	of := shapes{row: c.Table}
	m := k.made[of]
	if m == nil {
		t := *c.Table
		t.Columns, t.MessageKey = nil, nil
		m = &remade{table: &t}
		for i, name := range k.fields {
			at := slices.IndexFunc(c.Table.Columns, func(o record.Column) bool { return strings.EqualFold(o.Name, name) })
			if at < 0 {
				return c
			}
			t.Columns, t.MessageKey, m.from = append(t.Columns, c.Table.Columns[at]), append(t.MessageKey, i), append(m.from, at)
		}
		k.keep(of, m)
	}
	out := *c
	out.Table, out.Before = m.table, m.row(c.Before, nil)
	return &out
}

func (m *remade) row(row, more record.Row) record.Row {
	if row == nil || m.from == nil {
		return row
	}
	out := make(record.Row, len(m.from))
	for i, at := range m.from {
		if at < len(row) {
			out[i] = row[at]
		} else {
			out[i] = more[at-len(row)]
		}
	}
	return out
}

// remake makes the table with the key and the columns that are asked for.
func (k *keyer) remake(t *record.Table, more []record.Column, topic string) (*remade, error) {
	all, from := slices.Clone(t.Columns), make([]int, len(t.Columns))
	for i := range from {
		from[i] = i
	}
	find := func(name string) int {
		return slices.IndexFunc(all, func(c record.Column) bool { return strings.EqualFold(c.Name, name) })
	}
	for i, c := range more {
		if find(c.Name) < 0 {
			all, from = append(all, c), append(from, len(t.Columns)+i)
		}
	}
	var key []int
	named := k.fields
	switch k.mode {
	case "":
		key = slices.Clone(t.Key)
		for _, c := range more {
			key = append(key, find(c.Name))
		}
	case "none":
		named = nil
	case "kafka":
		named = nil
		for _, c := range more {
			key = append(key, find(c.Name))
		}
	case "record_key":
		if len(named) > 0 {
			break
		}
		key = slices.Clone(t.RecordKey())
		for _, c := range more {
			key = append(key, find(c.Name))
		}
		if len(key) == 0 {
			return nil, configdef.Errorf("%s=record_key: the record's key has no fields; for a key that is a plain value, "+
				"set %s to its column name", configdef.Ref("pk.mode"), configdef.Ref("pk.fields"))
		}
	case "record_value":
		if len(named) == 0 {
			for i := range all {
				key = append(key, i)
			}
		}
	}
	if k.mode == "record_key" || k.mode == "record_value" {
		for _, name := range named {
			at := find(name)
			if at < 0 {
				return nil, configdef.Errorf("%s: the record has no field %q", configdef.Ref("pk.fields"), name)
			}
			key = append(key, at)
		}
	}
	out := *t
	out.Columns, out.Key, out.MessageKey = nil, nil, nil
	m := &remade{table: &out}
	place := map[int]int{}
	for i, c := range all {
		if !slices.Contains(key, i) && !k.wants(topic, c.Name) {
			continue
		}
		place[i] = len(out.Columns)
		out.Columns, m.from = append(out.Columns, c), append(m.from, from[i])
	}
	for _, at := range key {
		out.Key = append(out.Key, place[at])
	}
	if len(m.from) == len(t.Columns) && len(all) == len(t.Columns) {
		m.from = nil
	}
	return m, nil
}
