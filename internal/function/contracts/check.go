package contracts

import (
	"maps"
	"slices"
	"strings"
)

// Verdict is the result of a check. It holds for all messages with the same shape, until the table's
// next event.
type Verdict struct {
	// Issues is empty if the table may pass.
	Issues []Issue
	// Watches are the columns whose values must not be in the results.
	Watches []Watch
}

// Check compares a table with a step's contract, and updates the contract.
func (b *Book) Check(step *Step, s Sighting) Verdict {
	c := b.contractFor(step, s)
	if c == nil {
		return Verdict{}
	}
	var v Verdict
	gets := step.Gets(s.Table)
	if gets && s.Shape != nil {
		v = Verdict{Issues: c.shapeIssues(&step.Needs, s.Shape), Watches: c.watches(&step.Needs, s.Shape)}
		v.Issues = slices.DeleteFunc(v.Issues, func(i Issue) bool {
			return i.Fault == Renamed && step.AlsoProtects != nil && step.AlsoProtects(s.Table, i.Other)
		})
	}
	if step.Hides && c.Appeared {
		b.checkNewTable(step, c, s, &v)
	}
	v.Issues = slices.DeleteFunc(v.Issues, func(i Issue) bool {
		return b.IsAccepted(c.Step, c.Table, i) || c.isWaived(&step.Needs, i)
	})
	if s.Shape == nil && len(v.Issues) == 0 {
		return v
	}
	if len(v.Issues) > 0 || slices.ContainsFunc(c.Pending, func(i Issue) bool { return i.Fault != Exposed }) {
		b.setPending(c, v.Issues)
	}
	if latest := s.Shape.names(); len(latest) > 0 && !slices.Equal(latest, c.Latest) {
		c.Latest = latest
		b.markUnsaved(c)
	}
	if !gets || len(v.Issues) > 0 {
		return v
	}
	if changed, isNews := c.admit(&step.Needs, s.Shape); changed {
		b.hasNews = b.hasNews || isNews
		b.markUnsaved(c)
		b.deleteReplaced(c)
	}
	return v
}

// Ignores reports whether no row of a table can break a step's contract, whatever its shape.
func (b *Book) Ignores(step *Step, t Table) bool {
	return !step.Gets(t) && !(step.Hides && b.hasAppeared(t.Name))
}

func (c *Contract) shapeIssues(n *Needs, shape Shape) (issues []Issue) {
	for _, r := range c.Renames {
		from := c.replacedColumn(n, r)
		if from != "" && !r.Settled && shape.has(r.To) && !c.treatsAlike(n, from, r) && !c.hasStandIn(n, r) {
			issues = append(issues, Issue{Fault: Renamed, Column: from, Other: r.To, Final: n.loses(shape, from)})
		}
	}
	needed := slices.AppendSeq(slices.Clone(n.Required), maps.Keys(c.Columns))
	for _, name := range slices.Compact(slices.Sorted(slices.Values(needed))) {
		if !shape.has(name) && c.misses(n, shape, name) {
			issues = append(issues, Issue{Fault: Missing, Column: name, Final: n.loses(shape, name)})
		}
	}
	for _, name := range shape.names() {
		was, now, constant := c.Columns[name].Kind, shape[name], n.Compared[name]
		isWider := was == Date && now == DateTime && constant == ""
		switch {
		case now == "":
		case was != "" && was != now && !isWider && c.reads(n, name):
			issues = append(issues, Issue{Fault: Retyped, Column: name, Was: was, Now: now})
		}
	}
	return issues
}

// replacedColumn returns the step's column whose values a rename may have moved, or "".
func (c *Contract) replacedColumn(n *Needs, r Rename) string {
	candidates := []string{r.From}
	if r.From == AnyColumn {
		candidates = slices.Concat(n.Masks, n.Reads, c.Changes, slices.Sorted(maps.Keys(c.Columns)))
	}
	for _, name := range candidates {
		if name != r.To && c.uses(n, name) {
			return name
		}
	}
	return ""
}

// treatsAlike reports whether a step is known to do to a renamed column what it did to the former one.
// Two masked columns that swap their names stay masked, but a condition would read the wrong one.
func (c *Contract) treatsAlike(n *Needs, from string, r Rename) bool {
	if slices.Contains(n.Masks, from) {
		return slices.Contains(n.Masks, r.To)
	}
	_, hasHadName := c.Columns[r.To]
	isSwap := hasHadName && r.Certain
	return n.names(r.To) && !isSwap || slices.Contains(c.Changes, from) && slices.Contains(c.Changes, r.To)
}

// hasStandIn reports whether a new field has come with a record that lacks a column only because it
// has that column's other name.
func (c *Contract) hasStandIn(n *Needs, r Rename) bool {
	return !r.Certain && slices.ContainsFunc(c.Renames, func(earlier Rename) bool {
		other := earlier.To
		if other == r.From {
			other = earlier.From
		}
		isPair := earlier.From == r.From || earlier.To == r.From
		isLackingToo := slices.ContainsFunc(c.Renames, func(x Rename) bool { return x.From == other && x.To == r.To })
		return isPair && other != r.To && c.isKnownToUse(n, other) && !isLackingToo
	})
}

// misses reports whether the step needs a column that a shape lacks.
func (c *Contract) misses(n *Needs, shape Shape, column string) bool {
	isReplaced := func(r Rename) bool { return r.From == column && shape.has(r.To) && !r.Settled }
	isFormerName := func(r Rename) bool { return r.To == column && shape.has(r.From) && n.names(r.From) }
	switch {
	case slices.ContainsFunc(c.Renames, isReplaced): // the rename has its own issue
		return false
	case slices.ContainsFunc(c.Renames, isFormerName):
		return false
	case slices.Contains(n.Required, column):
		return true
	}
	return c.uses(n, column) && !c.predates(shape, column)
}

// isWaived reports whether function.renames.accepted covers an issue.
func (c *Contract) isWaived(n *Needs, i Issue) bool {
	if n.OnlyRenames && i.Fault != Renamed && i.Fault != Bypasses {
		return true
	}
	switch i.Fault {
	case Renamed:
		return n.acceptsName(shortName(c.Table) + "." + i.Other)
	case Bypasses, Twin:
		return n.Learns && n.acceptsName(shortName(c.Table))
	case Missing:
		return n.Learns && n.acceptsName("*") && !c.isKnownToUse(n, i.Column)
	case Retyped, Exposed:
	}
	return false
}

// shortName returns a table's name without its schema.
func shortName(table string) string { return table[strings.IndexByte(table, '.')+1:] }

// watches returns the columns whose masks only their values can prove.
func (c *Contract) watches(n *Needs, shape Shape) (watches []Watch) {
	add := func(column string) {
		isListed := slices.ContainsFunc(watches, func(w Watch) bool { return w.Column == column })
		if shape.has(column) && !isListed {
			watches = append(watches, Watch{Column: column})
		}
	}
	if n.Protects {
		add(n.Masks[0])
		names := slices.Clone(n.Masks)
		for _, r := range c.Renames { // an accepted rename must not end the protection
			if r.Certain && !r.Settled && slices.Contains(names, r.From) {
				names = append(names, r.To)
				add(r.To)
			}
		}
		return watches
	}
	for _, r := range c.Renames {
		// The step masks the new name, and the table still has the former one: a file can use either.
		masksNew := slices.Contains(n.Masks, r.To) || slices.Contains(c.Changes, r.To)
		if masksNew && !r.Certain && !slices.Contains(n.Masks, r.From) {
			add(r.From)
		}
		// A config accepts a name in advance, perhaps before the function masks it.
		if r.Certain && slices.Contains(c.Changes, r.From) && n.acceptsName(shortName(c.Table)+"."+r.To) {
			add(r.To)
		}
	}
	return watches
}
