package value

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// Table has the types of a table's columns. It never changes, so callers can cache by its address.
type Table struct {
	Source
	Name string
	// Names and Types have an entry for each column. A type is nil if it is unknown.
	Names []string
	Types []*Type
}

// TableOf returns the types of a table.
func TableOf(t *record.Table) *Table {
	out := &Table{Source: SourceOf(t), Name: t.Name, Types: make([]*Type, len(t.Columns))}
	for i := range t.Columns {
		c := &t.Columns[i]
		out.Names = append(out.Names, c.Name)
		if !c.Untyped {
			out.Types[i] = TypeOf(out.Source, c)
		}
	}
	return out
}

// TypeOf returns the type of a column, or nil. The column is probably at the index near. The table
// may be nil.
func (t *Table) TypeOf(name string, near int) *Type {
	if t == nil {
		return nil
	}
	if near >= len(t.Names) || t.Names[near] != name {
		near = slices.Index(t.Names, name)
	}
	if near < 0 {
		return nil
	}
	return t.Types[near]
}

// WithoutRules returns the table as a reader sees it that gets no collations and no time zone.
func (t *Table) WithoutRules() *Table {
	return t.withRules("", func(*Collation) *Collation { return nil })
}

// WithUnknownRules returns a table on which each operation fails whose result WithoutRules would
// change. Trailing blanks alone do not count.
func (t *Table) WithUnknownRules() *Table {
	zone := t.Zone
	if zone != "" {
		zone = "(" + zone + ")" // no zone has such a name
	}
	return t.withRules(zone, func(c *Collation) *Collation {
		if c == nil || len(c.levels) == 0 && !c.lowersCase {
			return c
		}
		name := cmp.Or(c.name, "citext")
		return cachedCollation("unknown "+name, func() *Collation { return &Collation{name: name, isUnknown: true} })
	})
}

func (t *Table) withRules(zone string, replace func(*Collation) *Collation) *Table {
	out := *t
	out.Zone, out.Types = zone, slices.Clone(t.Types)
	for i, own := range t.Types {
		if own != nil {
			other := *own
			other.Zone, other.Collation, other.computed = zone, replace(own.Collation), nil
			out.Types[i] = &other
		}
	}
	return &out
}
