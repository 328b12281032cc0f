package contracts

import (
	"slices"
)

// Contract is the knowledge of one step about one table. Later releases read its JSON: only add fields.
type Contract struct {
	Key
	Topic    string `json:"topic,omitempty"`
	Upstream string `json:"upstream,omitempty"`
	// Columns has all columns of the shapes that have passed. It is empty if the table bypasses the step.
	Columns map[string]Column `json:"columns,omitempty"`
	// IDs are those of the latest tables that the step has got under this name.
	IDs []string `json:"ids,omitempty"`
	// Latest has the sorted columns of the last shape, even if that has not passed.
	Latest []string `json:"latest,omitempty"`
	// Changes are the columns that a function has changed or removed. Opaque means that it may use
	// any column, because it drops rows or gets raw records.
	Changes []string `json:"changes,omitempty"`
	Opaque  bool     `json:"opaque,omitempty"`
	// Inherited are the Changes under the table's former names.
	Inherited []string `json:"inherited,omitempty"`
	// Renames are the column renames announced by the source.
	Renames []Rename `json:"renames,omitempty"`
	// Appeared is true if the table is newer than its source.
	Appeared bool `json:"appeared,omitempty"`
	// Unrelated is true if the table, with its latest columns, has been found to be no twin.
	Unrelated bool `json:"unrelated,omitempty"`
	// Former is the name under which the step has got the table, before a rename.
	Former Table `json:"former,omitzero"`
	// Pending has the issues for which the table waits. Retired means that an edit has removed the step.
	Pending []Issue `json:"pending,omitempty"`
	Retired bool    `json:"retired,omitempty"`
}

// Key identifies a contract.
type Key struct {
	// Host names the step's connector, without the part that changes at a reload.
	Host  string `json:"host"`
	Step  string `json:"step"`
	Table string `json:"table"`
}

// Column is a column as the step has first got it.
type Column struct {
	Kind Kind `json:"kind,omitempty"`
	// Since is the column's generation: 0 for the first shape, and one more for each shape that adds columns.
	Since int `json:"since,omitempty"`
}

func (c *Contract) table() Table { return Table{c.Table, c.Topic} }

// shape returns all columns that have passed.
func (c *Contract) shape() Shape {
	shape := Shape{}
	for name, column := range c.Columns {
		shape[name] = column.Kind
	}
	return shape
}

// reads reports whether the step's results depend on the type of a column.
func (c *Contract) reads(n *Needs, column string) bool {
	usesAll := n.ReadsAll || c.Opaque && !n.Declares
	return usesAll || slices.Contains(n.Reads, column) || c.hasChanged(column)
}

// uses reports whether a column is part of the contract.
func (c *Contract) uses(n *Needs, column string) bool {
	return c.reads(n, column) || slices.Contains(n.Masks, column)
}

// isKnownToUse is uses without the assumption that the step uses all columns.
func (c *Contract) isKnownToUse(n *Needs, column string) bool {
	return n.names(column) || c.hasChanged(column)
}

func (c *Contract) hasChanged(column string) bool {
	return slices.Contains(c.Changes, column) || slices.Contains(c.Inherited, column)
}

// mayHold reports whether a column is part of the contract, or may have the values of one that is.
func (c *Contract) mayHold(n *Needs, column string) bool {
	_, hasPassed := c.Columns[column]
	isSuspect := !hasPassed && slices.ContainsFunc(c.Pending, func(i Issue) bool { return i.Fault != Exposed })
	return n.Projects || c.uses(n, column) || isSuspect && len(c.Columns) > 0
}

// isHeldAsWhole reports whether the table waits because it bypasses the step.
func (c *Contract) isHeldAsWhole() bool {
	return !c.Retired && slices.ContainsFunc(c.Pending, Issue.isAboutBypass)
}

// predates reports whether a shape is from the time before a column was added.
func (c *Contract) predates(shape Shape, column string) bool {
	for name := range shape {
		if known, ok := c.Columns[name]; !ok || known.Since >= c.Columns[column].Since {
			return false
		}
	}
	isFormerName := func(r Rename) bool { return r.To == column && shape.has(r.From) }
	return !slices.ContainsFunc(c.Renames, isFormerName)
}

// admit adds the columns of a shape that has passed, and reports whether the contract has changed.
// isNews means that later checks depend on the change: it adds a column, or the first known type of
// a column that the step reads.
func (c *Contract) admit(n *Needs, shape Shape) (changed, isNews bool) {
	if c.Columns == nil {
		c.Columns = map[string]Column{}
	}
	next := 0
	for _, known := range c.Columns {
		next = max(next, known.Since+1)
	}
	for name, kind := range shape {
		known, ok := c.Columns[name]
		if !ok {
			known.Since = next
		}
		isFree := known.Kind == "" || !c.reads(n, name)
		if !ok || isFree && kind != "" && kind != known.Kind {
			known.Kind = kind
			c.Columns[name], changed = known, true
			isNews = isNews || !ok || c.reads(n, name)
		}
	}
	return changed, isNews
}

// addRenames keeps the renames that can matter, and reports whether any is new. Uncertain ones are
// frequent in files and documents, and matter only to a step that uses the former column.
func (c *Contract) addRenames(n *Needs, renames []Rename) (changed bool) {
	for _, r := range renames {
		matters := r.Certain || r.From == AnyColumn || c.uses(n, r.From)
		if r.Optional { // it says little, so it counts only for a mask
			matters = slices.Contains(n.Masks, r.From) || slices.Contains(c.Changes, r.From)
		}
		r.Optional = false
		isKnown := func(old Rename) bool { return old.From == r.From && old.To == r.To && old.Event == r.Event }
		if matters && !slices.ContainsFunc(c.Renames, isKnown) {
			c.Renames, changed = append(c.Renames, r), true
		}
	}
	return changed
}
