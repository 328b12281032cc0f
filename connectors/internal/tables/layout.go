package tables

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Layout is the last description of a table that a sink has applied. Sinks store it as JSON.
type Layout struct {
	Columns []KnownColumn `json:"columns,omitempty"`
	Key     []string      `json:"key,omitempty"`
	// Kept are the columns that the source has dropped, and that the target still has under their names.
	Kept []string `json:"kept,omitempty"`
}

// KnownColumn is a column with its type at the source. Without an ID, its name identifies it.
type KnownColumn struct {
	ID   int    `json:"id,omitempty"`
	Name string `json:"name"`
	Type string `json:"type,omitempty"`
}

// UnboundedText is PostgreSQL's text in decoded records. It is the source's declaration, although it is marked as
// guessed so that sinks without table events keep their existing columns.
const UnboundedText = "pg_catalog.text"

// LayoutOf returns the layout of an event's sample. def may be nil. Columns that a transform has made get no ID.
func LayoutOf(src *record.Table, def *connectors.TableDefinition) Layout {
	declared := map[string]connectors.ColumnDefinition{}
	if def != nil {
		for _, c := range def.Columns {
			declared[c.Name] = c
		}
	}
	var l Layout
	for i := range src.Columns {
		c := &src.Columns[i]
		known := KnownColumn{ID: declared[c.Name].ID, Name: c.Name}
		if !c.Guessed && !c.Untyped || c.Type == UnboundedText {
			known.Type = c.Type
		} else if known.ID != 0 && !c.Untyped { // formats without the source's types also change with them
			known.Type = declared[c.Name].Type
		}
		l.Columns = append(l.Columns, known)
	}
	for _, at := range src.Key {
		l.Key = append(l.Key, src.Columns[at].Name)
	}
	return l
}

// Has reports whether the source has a column of this name.
func (l Layout) Has(name string) bool {
	return slices.ContainsFunc(l.Columns, func(c KnownColumn) bool { return c.Name == name })
}

// Successor returns the column of l that continues a column of an earlier layout.
func (l Layout) Successor(earlier Layout, c KnownColumn) (KnownColumn, bool) {
	withID := func(in Layout, id int) int {
		return slices.IndexFunc(in.Columns, func(o KnownColumn) bool { return id != 0 && o.ID == id })
	}
	if at := withID(l, c.ID); at >= 0 {
		return l.Columns[at], true
	}
	for _, o := range l.Columns {
		if o.Name == c.Name && (o.ID == 0 || c.ID == 0) && withID(earlier, o.ID) < 0 {
			return o, true
		}
	}
	return KnownColumn{}, false
}

// Move is a rename of a table or a column.
type Move struct{ From, To string }

// ColumnChanges lead from one layout to the next. A sink applies them in the order of the fields, and calls Plan for
// the new columns before it changes the key. Drop and Rename must not be repeated after a crash.
type ColumnChanges struct {
	// Keep are dropped columns that stay. They must accept rows without a value.
	Keep []string
	Drop []string
	// Rename are simultaneous renames; see InOrder. They also set aside the columns whose names are needed.
	Rename []Move
	// Retype are the new names of the columns whose type has changed.
	Retype []string
	// Rekey is set if the key consists of other columns now. It does not depend on Following.Retype.
	Rekey bool
	// Unfilled are the new names of the columns that the sink may not rename. They lack values until a reload.
	Unfilled []string
	// Layout is the layout to store afterwards.
	Layout Layout
}

// PlanColumns compares two layouts of a table by column IDs. existing are the target's columns, and foldsCase is as in
// Target. It does no I/O, and never drops a column that the source has not had.
func PlanColumns(old, now Layout, existing []string, foldsCase bool, f Following) ColumnChanges {
	p := columnPlanner{
		old: old, existing: existing, foldsCase: foldsCase,
		Layout: Layout{Columns: now.Columns, Key: now.Key},
	}
	var key []string
	for _, c := range old.Columns {
		next, lives := now.Successor(old, c)
		follows := lives && (next.Name == c.Name || f.Rename)
		if follows && slices.Contains(old.Key, c.Name) {
			key = append(key, next.Name)
		}
		switch name := p.find(c.Name); {
		case name == "":
		case follows:
			if next.Name != c.Name && next.Name != name {
				p.Rename = append(p.Rename, Move{name, next.Name})
			}
			if f.Retype && !record.SameType(c.Type, next.Type) && c.Type != "" && next.Type != "" {
				p.Retype = append(p.Retype, next.Name)
			}
		case f.Drop && !lives:
			p.Drop = append(p.Drop, name)
		default:
			if lives {
				p.Unfilled = append(p.Unfilled, next.Name)
			}
			p.Keep = append(p.Keep, name)
			p.keep(name)
		}
	}
	for _, name := range old.Kept {
		if slices.Contains(existing, name) {
			p.keep(name)
		}
	}
	p.freeNames()
	slices.Sort(key)
	sameKey := len(key) == len(old.Key) && slices.Equal(key, slices.Sorted(slices.Values(now.Key)))
	p.Rekey = len(old.Columns) > 0 && !sameKey
	return p.ColumnChanges
}

type columnPlanner struct {
	ColumnChanges
	old       Layout
	existing  []string
	foldsCase bool
}

// find returns the target's spelling of a column of the old layout, or "".
func (p *columnPlanner) find(name string) string {
	if slices.Contains(p.existing, name) {
		return name
	}
	for _, other := range p.existing {
		if strings.EqualFold(other, name) && !p.old.Has(other) && !slices.Contains(p.old.Kept, other) {
			return other
		}
	}
	return ""
}

// keep sets a dropped column aside if Match could take it for a column of the source.
func (p *columnPlanner) keep(name string) {
	if slices.ContainsFunc(p.Layout.Columns, func(c KnownColumn) bool { return strings.EqualFold(c.Name, name) }) {
		p.setAside(name)
	} else {
		p.Layout.Kept = append(p.Layout.Kept, name)
	}
}

// freeNames sets aside the target's own columns that are in the way of a rename.
func (p *columnPlanner) freeNames() {
	for _, name := range p.existing {
		needs := func(m Move) bool { return m.To == name || p.foldsCase && strings.EqualFold(m.To, name) }
		leaves := func(m Move) bool { return m.From == name }
		if slices.ContainsFunc(p.Rename, needs) && !slices.ContainsFunc(p.Rename, leaves) &&
			!slices.Contains(p.Drop, name) && !p.old.Has(name) {
			p.setAside(name)
		}
	}
}

func (p *columnPlanner) setAside(name string) {
	p.Rename = append(p.Rename, Move{name, FreeAsideName(name, p.existing)})
}

// FreeAsideName returns an AsideName that is not among the existing names.
func FreeAsideName(name string, existing []string) string {
	for n := 0; ; n++ {
		if aside := AsideName(name, strconv.Itoa(n)); !slices.Contains(existing, aside) {
			return aside
		}
	}
}

// InOrder turns simultaneous renames into consecutive ones. It breaks each cycle with a temporary name.
func InOrder(moves []Move) (ordered []Move) {
	for todo := slices.Clone(moves); len(todo) > 0; {
		free := slices.IndexFunc(todo, func(m Move) bool {
			return !slices.ContainsFunc(todo, func(o Move) bool { return o != m && strings.EqualFold(o.From, m.To) })
		})
		if free >= 0 {
			ordered = append(ordered, todo[free])
			todo = slices.Delete(todo, free, free+1)
			continue
		}
		first, temporary := todo[0], AsideName(todo[0].From, "swap")
		ordered = append(ordered, Move{first.From, temporary})
		todo = append(todo[1:], Move{temporary, first.To})
	}
	return ordered
}
