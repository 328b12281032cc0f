package postgrescdc

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// changeKind is the type of a change to the table with a given name.
type changeKind int

const (
	// tableCreated: the name is new. The table was created, published, renamed, or matches the filter now.
	tableCreated changeKind = iota
	// tableAltered: the name belongs to the same table, whose state differs.
	tableAltered
	// tableReplaced: the name belongs to another table, or belongs to a table again.
	tableReplaced
	// tableDropped: the table was dropped, renamed or unpublished, or no longer matches the filter.
	tableDropped
)

// tableChange is a difference between the known tables and a survey.
type tableChange struct {
	kind changeKind
	id   tableID
	// old is nil for a created table. now is nil for a dropped one.
	old *tableState
	now *surveyed
	// cause says why the log lacks changes of rows, and completes the sentence "table t …". Empty: it lacks none.
	cause string
	// leftovers means that the log may lack deletes, which a snapshot does not make up for.
	leftovers bool
	// hasOtherRows is leftovers for the causes other than changed columns.
	hasOtherRows bool
	// unlocked means that the change took no exclusive lock. Transactions from before it may still run.
	unlocked bool
	// delivered means that the log had changes under the name of a created table.
	delivered bool
	// lostPartition means that the rows of a partition may have vanished.
	lostPartition bool
	// renamed means that the table was captured under another name until now.
	renamed bool
	// truncated means that the targets of events get or have got a truncation of the earlier table.
	truncated bool
}

// lacks adds a cause. The first cause that leaves rows behind is reported, or else the first of all.
func (c *tableChange) lacks(leftovers bool, format string, args ...any) {
	if c.cause == "" || leftovers && !c.leftovers {
		c.cause, c.leftovers = fmt.Sprintf(format, args...), leftovers
	}
}

// compare decides which tables were created, altered, replaced and dropped. It changes nothing.
func (k *knownTables) compare(v *survey) []tableChange {
	var out []tableChange
	present := map[tableID]bool{}
	for _, now := range v.tables {
		if !now.published {
			continue
		}
		c := tableChange{id: now.id(), old: k.byName[now.id()], now: now}
		present[c.id] = true
		c.renamed = k.byOID[now.OID] != nil && k.byOID[now.OID] != c.old
		switch {
		case c.old == nil:
			c.kind, c.unlocked = tableCreated, true
			seen := k.Sightings[now.OID]
			c.delivered = seen != nil && (seen.Renamed || seen.Name == c.id.String())
			if !k.logged(now) {
				c.lacks(false, "had rows before Millrace captured it")
			}
		case c.old.OID != now.OID:
			c.kind, c.unlocked = tableReplaced, true
			c.lacks(true, "was replaced by another table")
		case c.old.Gone && c.renamed && v.followsRenames && k.wasCaptured(now.OID):
			c.kind, c.unlocked = tableReplaced, true
			c.lacks(false, "has got its earlier name again")
		case c.old.Gone:
			c.kind, c.unlocked = tableReplaced, true
			c.lacks(true, "was not captured for some time")
		default:
			c.kind = tableAltered
			k.compareRows(&c, v)
			c.compareColumns()
			if c.old.Owed != "" && now.readable {
				c.lacks(false, "%s", c.old.Owed)
			}
			if c.cause == "" && reflect.DeepEqual(c.old, c.next()) {
				continue
			}
		}
		out = append(out, c)
	}
	for id, old := range k.byName {
		if !old.Gone && !present[id] {
			out = append(out, tableChange{kind: tableDropped, id: id, old: old})
		}
	}
	slices.SortFunc(out, func(a, b tableChange) int { return cmp.Compare(a.id.String(), b.id.String()) })
	return out
}

// next returns the state to remember after the change.
func (c *tableChange) next() *tableState {
	if c.kind == tableDropped {
		return &tableState{
			Schema: c.old.Schema, Name: c.old.Name, OID: c.old.OID, Key: c.old.Key, Gone: true, Truncated: c.truncated,
		}
	}
	t := c.now.tableState
	if c.kind != tableAltered {
		return &t
	}
	t.Owed, t.Revision = c.old.Owed, c.old.Revision
	for _, name := range slices.Concat(c.old.Former, c.old.captured()) {
		if col := t.column(name); col == nil || col.Hidden {
			t.Former = append(t.Former, name)
		}
	}
	return &t
}

// captured returns the names of the columns that events have.
func (t *tableState) captured() []string {
	var names []string
	for _, c := range t.Columns {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
}

// logged reports whether the log has all rows of a new table, under its present name and with its present columns.
func (k *knownTables) logged(t *surveyed) bool {
	_, truncated := k.Truncated[t.OID]
	if !t.native || t.polled || t.OID <= k.Newest || t.holes || t.File != 0 && t.File != t.OID && !truncated {
		return false
	}
	for _, loaded := range t.loaded {
		if loaded {
			return false
		}
	}
	seen := k.Sightings[t.OID]
	if seen == nil {
		return true
	}
	// The log lacks generated columns, so only the order of the others counts.
	rest := t.Columns
	for _, name := range seen.Columns {
		at := slices.IndexFunc(rest, func(c columnState) bool { return c.Name == name })
		if at < 0 {
			return false
		}
		rest = rest[at+1:]
	}
	return !seen.Renamed && !seen.Reshaped && seen.Name == t.id().String()
}

// wasCaptured reports whether all changes of a table since the last survey had captured names.
func (k *knownTables) wasCaptured(oid uint32) bool {
	return k.Sightings[oid] == nil || k.Sightings[oid].Captured
}

// causeRepublished is stored in offsets.
const causeRepublished = "left the publication and joined it again, or got another row filter or column list"

// compareRows finds changes that add or remove rows without events.
func (k *knownTables) compareRows(c *tableChange, v *survey) {
	old, now := c.old, c.now
	stays := func(via string) bool { return slices.Contains(now.Via, via) }
	if len(old.Via) > 0 && !slices.ContainsFunc(old.Via, stays) {
		c.lacks(true, "%s", causeRepublished)
		c.unlocked = true
	}
	if old.Publication != now.Publication && old.Options == now.Options {
		c.lacks(true, "is in a publication whose option publish was changed")
		c.unlocked = true
	}
	if seen := k.Sightings[now.OID]; seen != nil {
		if same := seen.Name == c.id.String(); same && seen.Renamed || !same && v.saw(seen) {
			c.lacks(!v.followsRenames || !k.wasCaptured(now.OID), "had changes under another name")
		}
	}
	k.comparePartitions(c, v)
	if _, truncated := k.Truncated[now.OID]; truncated || !c.rewritten() || c.redefined() {
		return
	}
	switch {
	case len(now.Parts) > 0:
	case !v.info.pub.truncs || v.info.version < 110000:
		c.lacks(true, "was truncated or rewritten, and the publication sends no truncations")
	case old.Toast != now.Toast && !slices.ContainsFunc(now.Via, listsTable):
		// PostgreSQL refuses SET UNLOGGED only for tables that a publication lists.
		c.lacks(true, "was rewritten, and may have been unlogged")
	}
}

func listsTable(via string) bool {
	return strings.HasPrefix(via, viaTable) && !strings.Contains(via, "/")
}

// rewritten reports whether the table's rows are in new files. VACUUM FULL, CLUSTER and TRUNCATE also cause that.
func (c *tableChange) rewritten() bool {
	for oid, part := range c.old.Parts {
		if now, ok := c.now.Parts[oid]; ok && now.File != part.File {
			return true
		}
	}
	return c.old.File != c.now.File
}

// redefined reports whether a column was added or altered, which explains a rewrite.
func (c *tableChange) redefined() bool {
	return slices.ContainsFunc(c.now.Columns, func(col columnState) bool {
		old := c.old.column(col.Name)
		return old == nil || old.Version != col.Version
	})
}

// compareColumns finds columns whose existing values differ from the same-named columns of copies.
func (c *tableChange) compareColumns() {
	c.hasOtherRows = c.leftovers
	rewritten := c.rewritten()
	for _, col := range c.now.Columns {
		if col.Hidden {
			continue
		}
		key := slices.Contains(c.now.Key, col.Number) || !slices.Equal(c.old.Key, c.now.Key)
		at := slices.IndexFunc(c.old.Columns, func(old columnState) bool { return old.Number == col.Number })
		named := c.old.column(col.Name)
		if named != nil && named.Number != col.Number || slices.Contains(c.old.Former, col.Name) {
			c.lacks(key, "has another column under the name %s", col.Name)
		}
		if at < 0 {
			if rewritten { // otherwise the column has one value for all rows, which events name
				c.lacks(key, "has the new column %s with computed values", col.Name)
			}
			continue
		}
		switch old := &c.old.Columns[at]; {
		case rewritten && old.Version != col.Version, old.Type != col.Type && (!isText(old.Type) || !isText(col.Type)):
			c.lacks(key, "has converted values in column %s", col.Name)
		case relabeled(old.Labels, col.Labels):
			c.lacks(key, "has column %s, whose type has a renamed enum value or other attributes", col.Name)
			c.unlocked = true
		case old.Hidden:
			c.lacks(false, "has the newly captured column %s", col.Name)
		case old.Name != col.Name:
			c.lacks(false, "has column %s, which was renamed from %s", col.Name, old.Name)
		}
	}
}

func isText(typ uint32) bool {
	const text, varchar = 25, 1043
	return typ == text || typ == varchar
}

func relabeled(old, now map[uint32]string) bool {
	for oid, label := range old {
		if other, ok := now[oid]; ok && other != label {
			return true
		}
	}
	return false
}
