package sink

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// Some sources do not log what a foreign key's cascade changes. The sink then runs the cascade itself, at the parent's
// record. That is right only if parent and child are at the same offset, so such tables are held together.

// link notes the parents of a table's unlogged foreign keys.
func (c *catalog) link(t *table, d *connectors.TableDefinition) {
	var parents []string
	if t.openHold() != nil { // its held records still need the earlier keys
		parents = slices.Clone(t.Parents)
	}
	for _, key := range d.ForeignKeys {
		if key.Unlogged && !slices.Contains(parents, key.Parent) {
			parents = append(parents, key.Parent)
		}
	}
	t.Parents, c.families = parents, nil
}

// relink gives the children of a renamed table its new name, too.
func (c *catalog) relink(former, t *table) {
	for _, child := range c.byName {
		if child.tp == t.tp && slices.Contains(child.Parents, former.Name) && !slices.Contains(child.Parents, t.Name) {
			child.Parents = append(child.Parents, t.Name)
			c.touch(child)
		}
	}
}

// family returns a table and all tables that unlogged foreign keys connect with it.
func (c *catalog) family(t *table) []*table {
	if c.families == nil && !c.Settings.Events { // a target of events runs no cascade
		c.families = map[*table][]*table{}
		for _, child := range c.byName {
			for _, name := range child.Parents {
				if parent := c.byName[tableKey{child.tp, name}]; parent != nil && !slices.Contains(c.family(child), parent) {
					joined := slices.Concat(c.family(child), c.family(parent))
					for _, member := range joined {
						c.families[member] = joined
					}
				}
			}
		}
	}
	if members := c.families[t]; members != nil {
		return members
	}
	return []*table{t}
}

// holdFamily holds the family of a held table from message m on. In a catch-up, it stops them there.
func (c *catalog) holdFamily(t *table, m *kafka.Fetched, catching bool) {
	for _, member := range c.family(t) {
		h := member.openHold()
		switch {
		case member == t:
			continue
		case catching && h != nil:
			h.stop = min(h.stop, m.Offset)
		case !catching && !member.withholds(m.Offset):
			h = c.hold(member, m)
			c.interrupt(t)
		default:
			continue
		}
		if h.Cause == "" || h.Failed < m.Offset {
			h.clearCause()
			h.Cause, h.Failed = fmt.Sprintf("it waits for table %s, because a foreign key cascades", t.Name), m.Offset
		}
	}
}

// interrupt takes a family out of the current catch-up.
func (c *catalog) interrupt(t *table) {
	for _, member := range c.family(t) {
		if h := member.openHold(); h != nil {
			h.stop = 0
		}
	}
}

// joinHeldFamily holds a table that has just become part of a held family.
func (c *catalog) joinHeldFamily(t *table, m *kafka.Fetched) {
	if len(c.holding) == 0 {
		return
	}
	for _, member := range c.family(t) {
		if member.openHold() != nil && member.withholds(m.Offset) {
			c.holdFamily(member, m, false)
			return
		}
	}
}

// mustWait reports whether a catch-up cannot help a table, because a member of its family is paused or lacks records.
func (c *catalog) mustWait(t *table) bool {
	return slices.ContainsFunc(c.family(t), func(member *table) bool {
		h := member.openHold()
		return h != nil && (h.lost || c.isPaused(member))
	})
}
