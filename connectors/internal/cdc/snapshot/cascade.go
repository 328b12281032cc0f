package snapshot

import (
	"log/slog"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// Cascade is a foreign key that changes the rows of its table without events in the log.
type Cascade struct {
	Key connectors.ForeignKey `json:"key"`
	// Described means that the sinks run the cascade. Otherwise the source reloads the table.
	Described bool `json:"described,omitempty"`
	// Written means that the source writes the changed rows instead; see WriteCascades.
	Written bool `json:"written,omitempty"`
}

// reloads reports whether each run of the cascade reloads its table.
func (c Cascade) reloads() bool { return !c.Described && !c.Written }

// follows reports whether an operation on the parent can run the cascade.
func (c Cascade) follows(op record.Op) bool {
	if op == record.OpDelete {
		return Cascades(c.Key.OnDelete)
	}
	return op == record.OpUpdate && Cascades(c.Key.OnUpdate)
}

// continues reports whether copies miss no cascade when one form of it follows another.
func (c Cascade) continues(other Cascade) bool {
	if c.Written || other.Written { // the description switches the source and the sinks at the same position
		c.Described, c.Written, c.Key.Unlogged = other.Described, other.Written, other.Key.Unlogged
	}
	return reflect.DeepEqual(c, other)
}

// Collates reports whether the server compares a column of a table's foreign key by a collation.
func Collates(t *record.Table, key *connectors.ForeignKey) bool {
	return slices.ContainsFunc(t.Columns, func(c record.Column) bool {
		return c.Charset != "" && slices.Contains(key.Columns, c.Name)
	})
}

// Cascades reports whether the action of a foreign key changes rows.
func Cascades(action string) bool { return action == "CASCADE" || strings.HasPrefix(action, "SET") }

// edge leads from a parent table to a child.
type edge struct {
	*Cascade
	child *entry
}

const causeCascade = "may have changes of a foreign key cascade, which the log lacks"

// The methods in this file are called on the stream's goroutine, and only with table events.

func (d *directory) childrenOf(parent string) []edge {
	if d.children == nil {
		d.children = map[string][]edge{}
		for _, e := range d.byName {
			for i := range e.Cascades {
				c := &e.Cascades[i]
				d.children[c.Key.Parent] = append(d.children[c.Key.Parent], edge{c, e})
			}
		}
	}
	return d.children[parent]
}

// cascadeFollower handles the cascades that the log lacks. It leaves each to the sinks, writes its
// rows, or reloads the child table.
type cascadeFollower[K Name, P Place[P]] struct {
	log        tableNames[K]
	logger     *slog.Logger
	at         *Stored
	announcer  *announcer[K]
	loads      *loadProgress[K]
	inFlight   *openChunks[K, P]
	requests   *readRequests[K, P]
	references *referenceKeeper[K, P]
	omissions  *omissionMarks[K]

	// cascadeMarks may be nil.
	cascadeMarks *CascadeMarks[K]
}

// Children implements Snapshot.Children.
func (n *cascadeFollower[K, P]) Children(id K) (out []K) {
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		out = append(out, n.announcer.ID(e.child.Schema, e.child.Name))
	}
	return out
}

// ReferredColumns implements Snapshot.ReferredColumns.
func (n *cascadeFollower[K, P]) ReferredColumns(id K) (names []string) {
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		names = append(names, e.Key.ParentColumns...)
	}
	return names
}

// HasCascades implements Snapshot.HasCascades.
func (n *cascadeFollower[K, P]) HasCascades(id K) bool {
	e := n.announcer.told.byName[id.String()]
	return e != nil && len(e.Cascades) > 0
}

// DoubtCascades implements Snapshot.DoubtCascades.
func (n *cascadeFollower[K, P]) DoubtCascades(id K) { n.reloadTree(id, causeCascade) }

// CascadesChanged implements Snapshot.CascadesChanged.
func (n *cascadeFollower[K, P]) CascadesChanged(id K) { n.reloadTree(id, connectors.CauseNewCascades) }

// UnknownCascades implements Snapshot.UnknownCascades.
func (n *cascadeFollower[K, P]) UnknownCascades() (out []K) {
	for name, r := range n.at.Events.repeats {
		if r.cause == connectors.CauseNewCascades {
			out = append(out, n.log.Named(name))
		}
	}
	for name, s := range n.at.Stale {
		if s.Cause == connectors.CauseNewCascades {
			out = append(out, n.log.Named(name))
		}
	}
	return out
}

// reloadTree reloads a table, and the tables that it cascades to.
func (n *cascadeFollower[K, P]) reloadTree(id K, cause string) {
	tables := []K{id}
	for i := 0; i < len(tables); i++ {
		n.requests.Repeat(tables[i], cause)
		for _, child := range n.Children(tables[i]) {
			if !slices.Contains(tables, child) {
				tables = append(tables, child)
			}
		}
	}
}

// ParentChanged implements Snapshot.ParentChanged.
func (n *cascadeFollower[K, P]) ParentChanged(id K, op record.Op) {
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		if e.follows(op) {
			n.DoubtCascades(n.announcer.ID(e.child.Schema, e.child.Name))
		}
	}
}

// ParentRowChanged implements Snapshot.ParentRowChanged.
func (n *cascadeFollower[K, P]) ParentRowChanged(
	id K, t *record.Table, before, after record.Row, literal bool,
) (written bool) {
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		if e.Written {
			written = written || e.Fires(t, before, after)
			continue
		}
		old, known := reference(t, before, e.Key.ParentColumns)
		fires := Cascades(e.Key.OnDelete)
		if after != nil {
			now, _ := reference(t, after, e.Key.ParentColumns)
			fires = (!known || now != old) && Cascades(e.Key.OnUpdate) || !literal && e.Described
		}
		child := n.announcer.ID(e.child.Schema, e.child.Name)
		switch {
		case !fires:
		case !literal || !known || !e.Described || !n.isIndexed(id, t, e.Key.ParentColumns):
			n.DoubtCascades(child)
		default:
			for _, w := range n.inFlight.windowsOf(child) {
				w.orphan(e.Cascade, old)
			}
			n.checkDescendants(child, map[K]bool{})
		}
	}
	return written
}

// isIndexed reports whether an index of a table begins with the columns. MariaDB can replace a primary key that a
// foreign key refers to. It then keeps the foreign key, but may not run its cascades.
func (n *cascadeFollower[K, P]) isIndexed(id K, t *record.Table, columns []string) bool {
	count := len(columns)
	isColumn := func(at int, name string) bool { return strings.EqualFold(t.Columns[at].Name, name) }
	if len(t.Key) >= count && slices.EqualFunc(t.Key[:count], columns, isColumn) {
		return true
	}
	e := n.announcer.told.byName[id.String()]
	return e != nil && slices.ContainsFunc(e.Definition.Indexes, func(x connectors.Index) bool {
		return !x.Primary && len(x.Columns) >= count && slices.EqualFunc(x.Columns[:count], columns, strings.EqualFold)
	})
}

// checkDescendants follows a cascade that the sinks run on a table. They can take it further only through complete
// copies, and it misses the rows that are on their way in a chunk.
func (n *cascadeFollower[K, P]) checkDescendants(id K, seen map[K]bool) {
	seen[id] = true
	_, outdated := n.at.Events.repeats[id.String()]
	for _, e := range n.announcer.told.childrenOf(id.String()) {
		switch child := n.announcer.ID(e.child.Schema, e.child.Name); {
		case !e.Described || outdated || n.loads.Reading(id) || len(n.inFlight.windowsOf(child)) > 0:
			n.DoubtCascades(child)
		case !seen[child]:
			n.checkDescendants(child, seen)
		}
	}
}

// reference encodes the values of some columns. known is false if the row lacks one.
func reference(t *record.Table, row record.Row, columns []string) (key string, known bool) {
	var part record.Table
	for _, name := range columns {
		at := cdc.ColumnIndex(t, name)
		if at < 0 || row[at].Kind == record.KindAbsent {
			return "", false
		}
		part.Key = append(part.Key, at)
	}
	return string(window.AppendKey(nil, &part, row)), true
}

// orphan notes that a cascade has changed the rows with a reference, which the chunk may have read before.
func (c *chunk[K, P]) orphan(by *Cascade, key string) {
	if c.orphans == nil {
		c.orphans = map[*Cascade]map[string]bool{}
	}
	if c.orphans[by] == nil {
		c.orphans[by] = map[string]bool{}
	}
	if c.spoiled = c.spoiled || len(c.orphans[by]) >= touchedMost; !c.spoiled {
		c.orphans[by][key] = true
	}
}

// hasOrphans reports whether a cascade may have changed a row of the chunk since it was read.
func (c *chunk[K, P]) hasOrphans() bool {
	for by, keys := range c.orphans {
		for _, r := range c.batch.Records {
			if e := r.Value.(*record.ChangeEvent); e.Op == record.OpRead {
				if key, known := reference(e.Table, e.After, by.Key.Columns); !known || keys[key] {
					return true
				}
			}
		}
	}
	return false
}
