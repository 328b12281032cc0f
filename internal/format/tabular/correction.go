package tabular

import (
	"slices"

	"github.com/millrace/millrace/internal/format/notation"
)

// This file corrects the types and readings of existing columns. A user starts that by a
// declaration or by a reload.

// adoptSettings applies the present config to the habits of a stored layout. It reports whether
// earlier rows were read in another way.
func (l *layout) adoptSettings(o *options) (outdated bool) {
	if l.Events {
		return false
	}
	for _, c := range l.Columns {
		d, given := o.declared(c.Name), o.givenFor(c.Name)&kindOf(familyOf(c.Type))
		l.editHabit(c.Name, func(h *habit) {
			switch {
			case d != nil && c.Type == typeText:
				outdated = outdated || !keepsText(familyOf(d.typ))
				*h = habit{}
			case d != nil && keepsText(familyOf(d.typ)):
				*h = habit{}
			case given != 0:
				if contradicts(given, h.Assumed) {
					outdated, h.Assumed = true, given
				}
				h.Remark, h.Place = "", ""
			}
		})
	}
	return outdated
}

// trial has the types that a reload has found so far for a table's columns of text.
type trial map[string]string

func (types trial) observe(c *columnValues) {
	switch {
	case types == nil || !c.reviewed:
	case c.undecided:
		types[c.name] = typeText
	default:
		types[c.name] = widen(types[c.name], c.possibleType())
	}
}

// beginTrials prepares the tables of a reload that a user has asked for.
func (c *catalog) beginTrials(reload *load) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trials = map[string]trial{}
	for id, t := range c.tables {
		if !reload.covers(t) || t.Events {
			continue
		}
		l := t.layout
		for _, column := range l.Columns {
			l.editHabit(column.Name, func(h *habit) {
				if h.Remark == remarkMisread && !slices.Contains(l.Key, column.Name) {
					*h = habit{Firm: h.Firm}
				}
				h.Firm = h.Firm || column.Type == typeNumber && c.csvDecimal == notation.Comma
			})
		}
		c.trials[id] = trial{}
		c.tables[id], _ = newTable(c.options, l) // it has the same names
	}
}

// endTrials gives columns of text the types that hold all their reloaded values. It returns the
// changed tables. They need a second reload, because a target may not convert its texts.
func (c *catalog) endTrials() (changed []*table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, types := range c.trials {
		t := c.tables[id]
		l := t.layout
		for name, typ := range types {
			if typ != "" && typ != typeText && t.mayCorrect(name) {
				l.setType(name, typ)
				l.editHabit(name, func(h *habit) { *h = habit{Firm: true} })
			}
		}
		if !slices.Equal(l.Columns, t.Columns) {
			c.tables[id], _ = newTable(c.options, l) // it has the same names
			changed = append(changed, c.tables[id])
		}
	}
	c.trials = nil
	return changed
}

// mayCorrect reports whether a reload may change the type of a column of text.
func (t *table) mayCorrect(name string) bool {
	return t.dependent(name) == "" || t.uses.Compared[name] == typeInteger && !slices.Contains(t.Key, name)
}
