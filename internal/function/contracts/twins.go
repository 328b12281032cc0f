package contracts

import (
	"maps"
	"slices"
)

// checkBypass adds the issue of a new table whose rows the step should get, and does not.
func (b *Book) checkBypass(step *Step, c *Contract, s Sighting, v *Verdict) {
	if c.Former.Name != "" && isBypassed(step, c.Former, s.Table) {
		if step.Protects && s.Shape.has(step.Masks[0]) {
			v.Watches = append(v.Watches, Watch{Column: step.Masks[0], Issue: Issue{Fault: Bypasses, Other: c.Former.Name}})
		} else if !isCoveredElsewhere(step, s, b.usedColumns(step, c.Former.Name, s.Shape)) {
			v.Issues = append(v.Issues, Issue{Fault: Bypasses, Other: c.Former.Name})
		}
		return
	}
	if s.Shape == nil || step.Gets(s.Table) && !step.ByTable {
		return
	}
	original, isFound := b.findOriginal(step, s)
	used := b.usedColumns(step, original, s.Shape)
	issue := Issue{Fault: Twin, Other: original}
	if original == "" && len(used) > 0 {
		issue.Column = used[0]
	}
	isDocument := len(used) == 1 && s.Shape[used[0]] == JSON
	switch {
	case !isFound || isCoveredElsewhere(step, s, used):
	case step.Protects && len(used) > 0:
		v.Watches = append(v.Watches, Watch{Column: used[0], Issue: issue})
	case isDocument && len(step.Names) > 1: // all collections have the same columns
		members := slices.DeleteFunc(slices.Clone(step.Names), func(name string) bool { return name == used[0] })
		v.Watches = append(v.Watches, Watch{Column: used[0], Members: members, Issue: issue})
	default:
		v.Issues = append(v.Issues, issue)
	}
}

// isBypassed reports whether a step that does something to one table leaves another alone.
func isBypassed(step *Step, original, other Table) bool {
	isNamed := func(t Table) bool { return slices.Contains(step.Names, shortName(t.Name)) }
	if !step.Gets(original) || original.Name == other.Name {
		return false
	}
	return !step.Gets(other) || step.ByTable && isNamed(original) && !isNamed(other)
}

func isCoveredElsewhere(step *Step, s Sighting, columns []string) bool {
	return !step.Protects && step.IsCoveredElsewhere != nil && step.IsCoveredElsewhere(s.Name, columns)
}

// findOriginal returns the step's table of which a shape is a twin. The name is empty if the step has
// got no table yet, as after an upgrade. One of its masked columns is then enough.
func (b *Book) findOriginal(step *Step, s Sighting) (original string, isFound bool) {
	knowsTables := false
	for _, c := range b.described {
		isCopy := c.Step == step.ID && c.Table != s.Name && c.isHeldAsWhole() && !step.Gets(s.Table)
		if !isCopy && !isBypassed(step, Table{c.Table, c.Topic}, s.Table) {
			continue
		}
		knowsTables = knowsTables || !isCopy
		if own := b.contracts[Key{b.host, step.ID, c.Table}]; own != nil && len(own.Columns) > 0 && own != c {
			continue
		}
		isTwin := c.isTwin(&step.Needs, s.Shape, c.Latest) || c.isTwin(&step.Needs, s.Shape, slices.Collect(maps.Keys(c.Columns)))
		if isTwin && (original == "" || c.Table < original) {
			original = c.Table
		}
	}
	if original == "" && !knowsTables && !step.Gets(s.Table) {
		return "", slices.ContainsFunc(step.Masks, s.Shape.has)
	}
	return original, original != ""
}

// usedColumns returns the columns of a shape that the step is known to use in a table.
func (b *Book) usedColumns(step *Step, table string, shape Shape) []string {
	c := b.contracts[Key{b.host, step.ID, table}]
	if c == nil {
		c = &Contract{}
	}
	isUnused := func(name string) bool { return !c.isKnownToUse(&step.Needs, name) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(shape)), isUnused)
}

// otherColumnsMin is the number of further columns that make a twin of a table without the step's columns.
const otherColumnsMin = 3

// isTwin reports whether a shape could be a copy, a part or a later version of the contract's table,
// when that has had some columns.
func (c *Contract) isTwin(n *Needs, shape Shape, columns []string) bool {
	shared, sharedUsed, used := 0, 0, 0
	for _, name := range columns {
		isUsed := c.mayHold(n, name)
		if isUsed {
			used++
		}
		if shape.has(name) {
			shared++
		}
		if isUsed && shape.has(name) {
			sharedUsed++
		}
	}
	isMostOf := func(count int) bool { return 4*shared >= 3*count }
	switch others := len(columns) - used; {
	case c.isHeldAsWhole(): // the step does not know which of its columns matter
		return isMostOf(max(len(shape), len(columns)))
	case sharedUsed == 0: // the copy may have renamed them
		return used > 0 && shared == others && others >= otherColumnsMin && len(shape) > shared
	case others == 0 && shared == 1 && len(columns) > 1: // nearly all tables have an id
		return false
	}
	return isMostOf(min(len(shape), len(columns)))
}
