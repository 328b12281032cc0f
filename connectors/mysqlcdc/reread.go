package mysqlcdc

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// tableTracker follows the captured tables through DDL statements and online schema changes (osc.go).
// It decides which tables the snapshot reads again, and which copies are emptied.
type tableTracker struct {
	set    *settings
	server *serverInfo
	log    *slog.Logger
	schema *schema
	snap   *snapshot.Snapshot[tableID, logPos, *reader]
	watch  *watcher
	// setFindings is TaskContext.SetFindings.
	setFindings func(check string, findings ...connectors.Finding)

	// listed are the captured tables whose rows come from a snapshot, or from the binlog since their creation.
	listed map[tableID]bool
	// dropped are the names whose topics can have rows of an earlier table.
	dropped droppedTables
	// emptied are the tables for which the current statement delivers a truncation.
	emptied []tableID
	// recreated are the tables of a stream that the current statement creates under an earlier name.
	recreated []tableID
	// toolCopies are those of the position. Positions share the slice, so it is never modified.
	toolCopies []tableID
	// epoch grows with each DDL statement whose effects are unknown, and epochs with each one that
	// changes a table.
	epoch  uint64
	epochs map[tableID]uint64
}

// noteStatement reacts to a statement that is no row change. Chunks of the changed tables are read again, and so are
// whole tables if the statement has changed rows without events. parsed is false if its effects are unknown.
func (tr *tableTracker) noteStatement(q *statement, changes []tableChange, parsed bool) {
	if q.verb == "GRANT" || q.verb == "REVOKE" || q.verb == "FLUSH" || !parsed && len(q.tables) == 0 {
		tr.watch.touch(tableID{}, true)
	}
	tr.emptied, tr.recreated = nil, nil
	tr.noteTrigger(q)
	if !parsed {
		tr.noteUnparsed(q)
		return
	}
	tr.noteSwaps(changes)
	for _, c := range changes {
		tr.epochs[c.id]++
		renamed := c.old != (tableID{}) && c.old != c.id
		if renamed {
			tr.epochs[c.old]++
			tr.noteGone(c.old)
		}
		switch {
		case !tr.set.filter.table(c.id):
		case c.kind == "DROP" || c.kind == "DROP DATABASE":
			tr.noteGone(c.id)
			tr.snap.Truncated(c.id, false)
		default:
			tr.watch.touch(c.id, true)
			if c.kind == "CREATE" {
				tr.noteCreated(c.id, q.replaces)
			}
			if renamed {
				tr.noteRenamed(&c)
			}
			tr.noteRows(&c)
			tr.noteColumns(&c)
		}
	}
	for _, c := range changes {
		if c.old != (tableID{}) && !tr.listed[c.old] { // no signal could withdraw the finding of a missing table
			tr.snap.Truncated(c.old, false)
		}
	}
}

// noteUnparsed assumes the worst of a statement that the parser cannot read.
func (tr *tableTracker) noteUnparsed(q *statement) {
	tr.epoch++
	for _, id := range q.tables {
		switch id = id.stored(tr.server.lowerNames); {
		case id.name == "" || !tr.set.filter.table(id):
		case q.ddlType == "ERASE":
			tr.noteGone(id)
			tr.snap.Truncated(id, false)
		case q.verb == "ALTER" || q.verb == "RENAME":
			tr.listed[id] = true
			tr.watch.touch(id, true)
			tr.reread(id, "was changed by a statement that Millrace cannot parse")
		case q.ddlType == "CREATE" && id == q.tables[0].stored(tr.server.lowerNames):
			tr.noteCreated(id, q.replaces)
			tr.watch.touch(id, true)
		default:
			tr.watch.touch(id, true)
		}
	}
}

// noteCreated handles a new captured table. orReplace is set for MariaDB's CREATE OR REPLACE.
func (tr *tableTracker) noteCreated(id tableID, orReplace bool) {
	again := tr.dropped.take(id) || orReplace && tr.listed[id]
	tr.listed[id] = true
	mayOmit := tr.set.TableEvents || workingName.MatchString(id.name)
	if mayOmit && isNamedByTool(id, tr.hasOriginal) || tr.set.TableEvents && tr.isSentry(id) {
		tr.setWorkingCopy(id, true)
	} else if again && tr.set.Shape.Stream && tr.set.TableEvents && tr.set.SkipTruncate {
		tr.recreated = append(tr.recreated, id)
	} else if again {
		tr.emptyCopies(id, connectors.CauseCreatedAgain)
	}
}

// noteGone handles a table that was dropped or renamed.
func (tr *tableTracker) noteGone(id tableID) {
	if !tr.set.filter.table(id) {
		return
	}
	if tr.listed[id] && !slices.Contains(tr.schema.workingCopies, id) {
		tr.dropped.add(id)
	}
	delete(tr.listed, id)
	tr.watch.touch(id, false)
	tr.setWorkingCopy(id, false)
}

// noteRenamed handles a captured table that had another name.
func (tr *tableTracker) noteRenamed(c *tableChange) {
	replaces := tr.dropped.take(c.id)
	tr.listed[c.id] = true
	isUnseen := c.rebuilt || !c.swap && !tr.set.filter.table(c.old)
	if tr.set.TableEvents && isUnseen && !setAside(c.old.name, c.id.name) { // targets of events must learn of its rows
		tr.snap.Leftovers(c.id, "has got the rows of table "+c.old.String())
	}
	switch {
	case tr.set.TableEvents && !c.swap:
		tr.reread(c.id, "was renamed from "+c.old.String())
	case tr.set.TableEvents && setAside(c.old.name, c.id.name):
		tr.setWorkingCopy(c.id, true)
	case replaces && copied(c.old.name, c.id.name) && !c.rebuilt:
		tr.noteCopy(c)
	case tr.set.TableEvents && c.rebuilt:
		tr.reread(c.id, "was replaced by table "+c.old.String())
	case tr.set.filter.table(c.old) && setAside(c.old.name, c.id.name):
	case replaces:
		cause := "was replaced by table " + c.old.String()
		// The copies are emptied only if a read fills them again.
		if t, err := tr.schema.lookup(c.id); err == nil && t != nil && tr.set.ReadsNew() && tr.identifies(c.id, t) {
			tr.emptyCopies(c.id, cause)
		} else {
			tr.snap.Leftovers(c.id, cause)
		}
		tr.reread(c.id, cause)
	case tr.set.ReadsNew() && !tr.set.TableEvents: // the table has a new topic, so even a table without a key can be read
		tr.log.Info("the connector reads all rows of a renamed table", "table", c.id, "was", c.old)
		tr.restartRead(c.id)
	default:
		if tr.set.filter.table(c.old) {
			tr.snap.Moved(c.old, c.id)
		}
		tr.reread(c.id, "was renamed from "+c.old.String())
	}
}

// identifies reports whether the records of a table have a key.
func (tr *tableTracker) identifies(id tableID, t *catalogTable) bool {
	described, err := t.table(id, &tr.set.Shape)
	return err == nil && len(described.RecordKey()) > 0
}

// noteRows handles statements that add or remove rows without events.
func (tr *tableTracker) noteRows(c *tableChange) {
	if c.unlogged == "" || slices.Contains(tr.schema.workingCopies, c.id) {
		return
	}
	cause := "was changed by " + c.unlogged + ", which logs no rows"
	if c.losesPartition {
		cause = connectors.CauseLostPartition
	}
	tr.snap.Replace(c.id, cause)
	if c.gains {
		tr.snap.Reread(c.id, cause)
	}
}

// noteColumns reads a table again if columns have got other names or values. The binlog has no events for its rows.
func (tr *tableTracker) noteColumns(c *tableChange) {
	values := slices.DeleteFunc(slices.Concat(c.unfilled, c.rewritten), func(name string) bool {
		return name != allColumns && !tr.set.filter.Column(c.id.db, c.id.name, name)
	})
	columns := slices.Concat(c.renamed, c.reused, values)
	slices.Sort(columns)
	switch {
	case slices.Contains(tr.schema.workingCopies, c.id): // noteCopy compares it with its table
	case len(columns) > 0:
		tr.reread(c.id, "has renamed, computed or converted columns ("+strings.Join(slices.Compact(columns), ", ")+")")
	case c.reordered && tr.snap.Reading(c.id):
		tr.restartRead(c.id)
	}
}

// noteCopy compares a table with the working copy that replaces it. The binlog does not say how the tool has filled
// the copy. New columns have their defaults, or the values of columns that are gone.
func (tr *tableTracker) noteCopy(c *tableChange) {
	now, err := tr.schema.lookup(c.id)
	if err != nil || now == nil || c.before == nil {
		tr.reread(c.id, "was replaced by an online schema change")
		return
	}
	if tr.set.TableEvents && now.hasNewUniqueKey(c.before) { // the tools silently leave out duplicates
		tr.reread(c.id, "got a unique key in an online schema change")
	}
	now.keepAdded(c.before)
	c.rewritten, c.reordered = rewritten(c.before, now), now.hasTextKey()
	var added []string
	for i := range now.columns {
		if col := &now.columns[i]; c.before.index(col.Name) < 0 {
			added, col.Added = append(added, col.Name), true
			if computed(*col) {
				c.unfilled, col.Added = append(c.unfilled, col.Name), false
			}
		}
	}
	for i := range c.before.columns {
		if now.index(c.before.columns[i].Name) < 0 {
			c.renamed = added
		}
	}
}

func (c *catalogTable) hasNewUniqueKey(before *catalogTable) bool {
	return slices.ContainsFunc(c.uniques, func(u uniqueKey) bool {
		return !slices.ContainsFunc(before.uniques, func(old uniqueKey) bool {
			return slices.Equal(old.columns, u.columns) && old.prefix == u.prefix
		})
	})
}

// hasTextKey reports whether a collation decides the order of the primary key.
func (c *catalogTable) hasTextKey() bool {
	return slices.ContainsFunc(c.key, func(k int) bool { return c.columns[k].Charset != "" })
}

// readAppeared reads a table that the catalog has hidden so far, completely or in part.
func (tr *tableTracker) readAppeared(id tableID) {
	tr.listed[id] = true
	tr.schema.set(id, nil)
	clear(tr.schema.shapes)
	if tr.set.TableEvents && (tr.schema.isToolTable(id) || !tr.isInUse(id) && isNamedByTool(id, tr.hasOriginal)) {
		tr.setWorkingCopy(id, true)
	} else if tr.set.SnapshotMode != "no_data" {
		tr.reread(id, "was hidden from Millrace")
	}
}

// reread reads all rows of a table again. If the config forbids that, or the table has no key, it reports a finding.
// cause completes the sentence "table t …".
func (tr *tableTracker) reread(id tableID, cause string) {
	if !tr.set.ReadsNew() && !tr.snap.Reading(id) {
		tr.snap.Unread(id, cause+", and "+keyNewTables+" or "+keySnapshotMode+" forbids a new snapshot")
		return
	}
	tr.log.Info("the connector reads all rows of a table", "table", id, "cause", cause)
	tr.epochs[id]++ // discards the chunks in progress
	tr.snap.Reread(id, cause)
}

// restartRead reads a table from its first row, even if a snapshot is in the middle of it.
func (tr *tableTracker) restartRead(id tableID) {
	tr.epochs[id]++ // discards the chunks in progress
	tr.snap.Anew(id)
}
