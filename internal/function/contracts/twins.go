package contracts

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/verify/contract"
)

// A twin is a new table with the columns of one that a step masks or filters, its original: a detached
// partition, a backup, or the next version of the table. No source says where a table's rows come from,
// so the columns must decide.

// checkNewTable adds the issues and watches of a table that has appeared or was renamed.
func (b *Book) checkNewTable(step *Step, c *Contract, s Sighting, v *Verdict) {
	if c.Former.Name != "" && isBypassed(step, c.Former, s.Table) {
		b.holdBypassing(step, s, Issue{Fault: Bypasses, Other: c.Former.Name}, v)
		return
	}
	if c.Former.Name != "" && step.Learns {
		b.doubtFunction(step, c, s, Issue{Fault: Bypasses, Other: c.Former.Name}, v)
		return
	}
	if s.Shape == nil || c.Unrelated && slices.Equal(c.Latest, s.Shape.names()) {
		return
	}
	original, isFound := b.findOriginal(step, s)
	if c.Unrelated == isFound {
		c.Unrelated = !isFound
		b.touch(c)
	}
	issue := Issue{Fault: Twin}
	switch {
	case !isFound:
	case original == nil:
		issue.Column = step.Masks[slices.IndexFunc(step.Masks, s.Shape.has)]
		b.holdBypassing(step, s, issue, v)
	case !step.Gets(s.Table) || isBypassed(step, original.table(), s.Table):
		issue.Other = original.Table
		b.holdBypassing(step, s, issue, v)
	case len(b.usedColumns(step, original.Table, s.Shape)) == 0: // the step gets it, and finds nothing to do
		for _, name := range b.usedColumns(step, original.Table, original.shape()) {
			if missing := (Issue{Fault: Missing, Column: name}); !slices.Contains(v.Issues, missing) {
				v.Issues = append(v.Issues, missing)
			}
		}
	case step.Learns:
		issue.Other = original.Table
		b.doubtFunction(step, c, s, issue, v)
	}
}

// holdBypassing holds a table that the step does not get, unless another step or its values show that
// this is safe.
func (b *Book) holdBypassing(step *Step, s Sighting, issue Issue, v *Verdict) {
	used := b.usedColumns(step, issue.Other, s.Shape)
	isDocument := issue.Fault == Twin && len(used) == 1 && s.Shape[used[0]] == JSON
	switch {
	case step.Protects && len(used) > 0 && issue.Fault == Bypasses: // it is the protected table itself
		v.Watches = append(v.Watches, Watch{Column: used[0]})
	case step.Protects && len(used) > 0:
		v.Watches = append(v.Watches, Watch{Column: used[0], Issue: issue})
	case !step.Protects && len(used) > 0 && step.isCovered(s.Name, used):
	case isDocument && len(step.Names) > 1: // all collections have the same columns
		members := slices.DeleteFunc(slices.Clone(step.Names), func(name string) bool { return name == used[0] })
		v.Watches = append(v.Watches, Watch{Column: used[0], Members: members, Issue: issue})
	default:
		v.Issues = append(v.Issues, issue)
	}
}

// doubtFunction checks a table that a function gets under a new name. The function may test that name, so
// it must show that it still changes the original's columns.
func (b *Book) doubtFunction(step *Step, c *Contract, s Sighting, issue Issue, v *Verdict) {
	original := b.contracts[Key{b.host, step.ID, issue.Other}]
	switch {
	case c.isWaived(&step.Needs, issue):
	case original == nil || len(original.Columns) == 0 || original.Opaque || step.OnlyRenames:
		if issue.Fault == Bypasses { // no value shows whether it still filters
			v.Issues = append(v.Issues, issue)
		}
	default:
		for _, name := range slices.Concat(original.Changes, original.Inherited) {
			if s.Shape.has(name) && !slices.Contains(c.Changes, name) {
				v.Watches = append(v.Watches, Watch{Column: name, Issue: issue, UntilChanged: true})
			}
		}
	}
}

// isBypassed reports whether a step applies to the original table, but not to the other one.
func isBypassed(step *Step, original, other Table) bool {
	isNamed := func(t Table) bool { return slices.Contains(step.Names, shortName(t.Name)) }
	if original.Name == other.Name || !step.Gets(original) {
		return false
	}
	return step.ByTable && isNamed(original) && !isNamed(other) || !step.Gets(other)
}

// findOriginal returns the contract of a shape's original. If the step has got no table yet, as after an
// upgrade, one of its masked columns is enough, and the contract is nil.
func (b *Book) findOriginal(step *Step, s Sighting) (original *Contract, isFound bool) {
	knowsTables, gets := false, step.Gets(s.Table)
	for _, c := range b.described {
		own := b.contracts[Key{b.host, step.ID, c.Table}]
		if c.Table == s.Name || own != nil && own != c && len(own.Columns) > 0 {
			continue
		}
		isHeldCopy := c == own && !gets && c.isHeldAsWhole()
		isBetter := original == nil || c.precedes(original)
		if isBetter && c.isOriginalOf(&step.Needs, s) && (isHeldCopy || step.Gets(c.table())) {
			original = c
		}
		knowsTables = knowsTables || !isHeldCopy && step.Gets(c.table())
	}
	if original == nil && !knowsTables && !gets {
		return nil, slices.ContainsFunc(step.Masks, s.Shape.has)
	}
	return original, original != nil
}

// precedes orders the originals of one twin, so that its message stays the same.
func (c *Contract) precedes(other *Contract) bool {
	if c.isHeldAsWhole() != other.isHeldAsWhole() {
		return other.isHeldAsWhole()
	}
	return c.Table < other.Table
}

// usedColumns returns the columns of a shape that the step is known to use in a table.
func (b *Book) usedColumns(step *Step, table string, shape Shape) []string {
	c := b.contracts[Key{b.host, step.ID, table}]
	if c == nil {
		c = &Contract{}
	}
	return slices.DeleteFunc(shape.names(), func(name string) bool { return !c.isKnownToUse(&step.Needs, name) })
}

// likeness counts the columns of a table that a shape also has. Nearly all tables have an id and some
// times, so only the other columns are telling.
type likeness struct {
	used, sharedUsed, others, sharedOthers int
	telling, sharedTelling                 int
}

func isTellingColumn(name string, kind Kind) bool {
	return !strings.EqualFold(name, "id") && name != contract.RowColumn && kind != Instant && kind != DateTime
}

func (c *Contract) likenessOf(n *Needs, shape Shape, columns []string) (l likeness) {
	count := func(all, shared *int, name string) {
		*all++
		if shape.has(name) {
			*shared++
		}
	}
	for _, name := range columns {
		if c.mayHold(n, name) {
			count(&l.used, &l.sharedUsed, name)
		} else {
			count(&l.others, &l.sharedOthers, name)
		}
		if isTellingColumn(name, cmp.Or(shape[name], c.Columns[name].Kind)) {
			count(&l.telling, &l.sharedTelling, name)
		}
	}
	return l
}

// isOriginalOf reports whether a table could be a copy, a part or a later version of the contract's.
func (c *Contract) isOriginalOf(n *Needs, s Sighting) bool {
	if c.resembles(n, s, c.Latest) {
		return true
	}
	return len(c.Pending)+len(c.Renames) > 0 && c.resembles(n, s, slices.Collect(maps.Keys(c.Columns)))
}

// resembles is isOriginalOf for some of the columns that the table has had.
func (c *Contract) resembles(n *Needs, s Sighting, columns []string) bool {
	l := c.likenessOf(n, s.Shape, columns)
	shared, ownTelling := l.sharedUsed+l.sharedOthers, 0
	for name, kind := range s.Shape {
		if isTellingColumn(name, kind) {
			ownTelling++
		}
	}
	isMostOf := func(count int) bool { return l.sharedTelling > 0 && 4*l.sharedTelling >= 3*count }
	switch {
	case shared == 0:
		return false
	case c.isHeldAsWhole(): // the step does not know which of its columns matter
		return isMostOf(max(ownTelling, l.telling))
	case l.sharedUsed > 1 && l.sharedUsed == l.used && len(n.Masks) > 1: // an extract of the masked columns
		return true
	case l.sharedUsed > 0:
		isMostOfAll := 4*shared >= 3*min(len(columns), len(s.Shape)) && l.sharedTelling > 1
		return isMostOfAll || isMostOf(min(ownTelling, l.telling)) || shared == len(columns) && shared == len(s.Shape)
	case l.used == 0 || l.sharedOthers < l.others || len(s.Shape) == shared:
		return false
	}
	// It has all other columns, and further ones, which may be the step's under new names.
	isNamesake := strings.Contains(shortName(s.Name), shortName(c.Table))
	return l.sharedTelling > 1 || len(s.Shape) == len(columns) && isNamesake
}
