package contracts

import (
	"maps"
	"slices"
	"strings"
)

// Book has the contracts of the steps in one connector. It belongs to one goroutine.
type Book struct {
	host      string
	contracts map[Key]*Contract
	// byTable includes the contracts of removed steps. described lists the candidates for a twin's original.
	byTable   map[string][]*Contract
	described map[Key]*Contract
	// accepted has the acceptances by table.
	accepted map[string][]*acceptance
	// unsaved has nil for a deleted contract.
	unsaved map[Key]*Contract
	// hasNews is the result of HasNews.
	hasNews bool
	// isPresent is nil before Retire.
	isPresent func(step string) bool
}

// NewBook returns an empty book.
func NewBook(host string) *Book {
	return &Book{
		host: host, contracts: map[Key]*Contract{}, byTable: map[string][]*Contract{}, described: map[Key]*Contract{},
		accepted: map[string][]*acceptance{}, unsaved: map[Key]*Contract{},
	}
}

func (b *Book) add(c *Contract) {
	b.contracts[c.Key], b.byTable[c.Table] = c, append(b.byTable[c.Table], c)
	if len(c.Columns) > 0 || c.isHeldAsWhole() {
		b.described[c.Key] = c
	}
}

func (b *Book) touch(c *Contract) {
	b.hasNews = true
	b.markUnsaved(c)
}

func (b *Book) markUnsaved(c *Contract) {
	b.unsaved[c.Key] = c
	if len(c.Columns) > 0 || c.isHeldAsWhole() {
		b.described[c.Key] = c
	}
}

func (b *Book) remove(c *Contract) {
	delete(b.contracts, c.Key)
	delete(b.described, c.Key)
	b.unsaved[c.Key], b.hasNews = nil, true
	isSame := func(other *Contract) bool { return other == c }
	b.byTable[c.Table] = slices.DeleteFunc(slices.Clone(b.byTable[c.Table]), isSame) // a caller ranges over the list
	if len(b.byTable[c.Table]) == 0 {
		delete(b.byTable, c.Table)
	}
}

// deleteReplaced deletes a table's contracts with former steps, once a present step has described it.
// Contracts that have held the table stay, because other new steps may need them.
func (b *Book) deleteReplaced(successor *Contract) {
	for _, c := range b.byTable[successor.Table] {
		if b.isPresent != nil && !b.isPresent(c.Step) && len(c.Pending) == 0 {
			b.remove(c)
		}
	}
}

// Drop forgets a dropped table, unless a step has used it. A restore may bring that one back.
func (b *Book) Drop(step *Step, table string) {
	c := b.contracts[Key{b.host, step.ID, table}]
	if c == nil || len(c.Pending) > 0 {
		return
	}
	for name := range c.Columns {
		if c.uses(&step.Needs, name) {
			return
		}
	}
	b.remove(c)
}

// Retire marks the waiting contracts of the steps that the connector no longer has. A user must not
// accept their issues, which the status does not show.
func (b *Book) Retire(isPresent func(step string) bool) {
	b.isPresent = isPresent
	for _, c := range b.contracts {
		if len(c.Pending) > 0 && c.Retired == isPresent(c.Step) {
			c.Retired = !c.Retired
			b.touch(c)
		}
	}
}

func (b *Book) setPending(c *Contract, issues []Issue) {
	if !slices.Equal(c.Pending, issues) {
		c.Pending, c.Retired = slices.Clone(issues), false
		b.touch(c)
	}
}

// IsAccepted reports whether a user has accepted an issue. One command must be enough for one change,
// although the first step that holds a table hides it from the later ones. So all steps of the connector
// follow the decision to copy a twin, and the decisions about a protected column.
func (b *Book) IsAccepted(step, table string, i Issue) bool {
	for _, a := range b.accepted[table] {
		isShared := a.Step == step || strings.HasPrefix(a.Step, protectPrefix) && i.Fault != Exposed
		if a.Host == b.host && (isShared && slices.Contains(a.Issues, i) ||
			i.isAboutBypass() && slices.ContainsFunc(a.Issues, Issue.isAboutBypass)) {
			return true
		}
	}
	return false
}

// NoteValues records the issue of a row that waits, or with none, that the table's rows pass.
func (b *Book) NoteValues(step, table string, issues ...Issue) {
	if c := b.contracts[Key{b.host, step, table}]; c != nil && (len(issues) > 0 || c.waitsForValues()) {
		b.setPending(c, issues)
	}
}

func (c *Contract) waitsForValues() bool { return len(c.Pending) == 1 && c.Pending[0].Fault == Exposed }

func (b *Book) hasAppeared(table string) bool {
	return slices.ContainsFunc(b.byTable[table], func(c *Contract) bool { return c.Appeared })
}

// Learn adds the effect of a function on a table. It reports whether the contract has changed.
func (b *Book) Learn(step, table string, columns []string, isOpaque bool) (changed bool) {
	c := b.contracts[Key{b.host, step, table}]
	if c == nil {
		return false
	}
	for _, name := range columns {
		if _, isInput := c.Columns[name]; isInput && !slices.Contains(c.Changes, name) {
			c.Changes, changed = append(c.Changes, name), true
		}
	}
	if isOpaque && !c.Opaque {
		c.Opaque, changed = true, true
	}
	if changed {
		b.touch(c)
	}
	return changed
}

// contractFor returns a step's contract with the news of a sighting. It returns nil if the step has
// no interest in the table.
func (b *Book) contractFor(step *Step, s Sighting) *Contract {
	isNew := s.Appeared || s.Former.Name != ""
	c := b.contracts[Key{b.host, step.ID, s.Name}]
	if c == nil && b.Ignores(step, s.Table) && !(step.Hides && isNew) {
		return nil
	}
	if c == nil {
		c = b.newContract(step, s)
		b.add(c)
	}
	if isNew && step.Hides && !c.Appeared {
		c.Appeared = true
		b.touch(c)
	}
	if s.Former.Name != "" && c.Former != s.Former && b.hasGotFormer(step, s) {
		b.followRename(c, s.Former)
	}
	if s.ID != "" && step.Gets(s.Table) && !slices.Contains(c.IDs, s.ID) {
		c.IDs = append(c.IDs[max(0, len(c.IDs)-tableIDsMax+1):], s.ID)
		b.touch(c)
	}
	if c.Upstream != step.Upstream && s.Shape != nil {
		c.Upstream = step.Upstream
		maps.DeleteFunc(c.Columns, func(name string, _ Column) bool { return slices.Contains(step.Rewritten, name) })
		b.touch(c)
	}
	for _, r := range s.Renames {
		// A function that has never got the table may use any of its former columns.
		if step.Learns && !step.Declares && len(c.Columns) == 0 && !slices.Contains(c.Changes, r.From) {
			c.Changes = append(c.Changes, r.From)
		}
	}
	if c.addRenames(&step.Needs, s.Renames) {
		b.touch(c)
	}
	return c
}

// tableIDsMax bounds Contract.IDs. A swap of two names needs two.
const tableIDsMax = 4

// hasGotFormer reports whether a renamed table has passed through the step before. After a swap of two
// names and an edit, the step's table can have the name that the other one has had.
func (b *Book) hasGotFormer(step *Step, s Sighting) bool {
	former := b.contracts[Key{b.host, step.ID, s.Former.Name}]
	isAnother := former != nil && len(former.IDs) > 0 && s.ID != "" && !slices.Contains(former.IDs, s.ID)
	return step.Gets(s.Former) && !isAnother
}

// newContract begins with the knowledge of the table's other contracts. So an edit of a step does not
// end a wait, unless it removes the cause.
func (b *Book) newContract(step *Step, s Sighting) *Contract {
	c := &Contract{
		Key: Key{b.host, step.ID, s.Name}, Topic: s.Topic, Upstream: step.Upstream, Appeared: b.hasAppeared(s.Name),
	}
	for _, other := range b.byTable[s.Name] {
		for _, r := range other.Renames {
			c.inherit(&step.Needs, r, other)
		}
		if other.Former.Name != "" {
			c.Former = other.Former
		}
		for _, i := range other.Pending {
			if i.Fault == Missing && other.Retired && step.names(i.Column) {
				c.expect(i.Column, "")
			}
			if i.Fault == Retyped && other.Retired && step.Compared[i.Column] == i.Was {
				c.expect(i.Column, i.Was)
			}
		}
	}
	if len(c.Renames) > 0 || c.Appeared {
		b.touch(c)
	}
	return c
}

// settledEvent is the Rename.Event of no announcement.
const settledEvent = "-"

// inherit copies a rename from another contract of the table. It is settled unless it holds the table there.
func (c *Contract) inherit(n *Needs, r Rename, other *Contract) {
	holdsFor := func(newName string) bool {
		return slices.ContainsFunc(other.Pending, func(i Issue) bool { return i.Fault == Renamed && i.Other == newName })
	}
	r.Settled = !holdsFor(r.To)
	// The held event comes again, and must count for the step. But if the user has just moved the step
	// to the name From, its former meaning does not matter.
	if isAdapted := other.Retired && holdsFor(r.From) && n.names(r.From); r.Settled && !isAdapted {
		r.Event = settledEvent
	}
	at := slices.IndexFunc(c.Renames, func(own Rename) bool { return own.From == r.From && own.To == r.To })
	if at < 0 {
		c.Renames = append(c.Renames, r)
	} else if !r.Settled || c.Renames[at].Settled && r.Event != settledEvent {
		c.Renames[at] = r
	}
}

func (c *Contract) expect(column string, kind Kind) {
	if c.Columns == nil {
		c.Columns = map[string]Column{}
	}
	c.Columns[column] = Column{Kind: kind}
}

// followRename moves the knowledge about a renamed table to its new name.
func (b *Book) followRename(c *Contract, former Table) {
	c.Former = former
	if old := b.contracts[Key{b.host, c.Step, former.Name}]; old != nil && len(c.Columns) == 0 {
		c.Columns, c.Opaque, c.Renames = maps.Clone(old.Columns), old.Opaque, slices.Clone(old.Renames)
		c.Inherited = slices.Concat(old.Inherited, old.Changes)
	}
	b.touch(c)
}
