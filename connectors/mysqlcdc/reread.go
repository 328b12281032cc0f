package mysqlcdc

import (
	"slices"
	"strings"
)

// noteStatement reacts to a statement that is no row change. Chunks of the changed tables are read again, and so are
// whole tables if the statement has changed rows without events. parsed is false if its effects are unknown.
func (s *stream) noteStatement(q *statement, changes []tableChange, parsed bool) {
	if q.verb == "GRANT" || q.verb == "REVOKE" || q.verb == "FLUSH" || !parsed && len(q.tables) == 0 {
		s.watch.touch(tableID{}, true)
	}
	s.emptied = nil
	s.noteTrigger(q)
	if !parsed {
		s.noteUnparsed(q)
		return
	}
	s.noteSwaps(changes)
	for _, c := range changes {
		s.epochs[c.id]++
		renamed := c.old != (tableID{}) && c.old != c.id
		if renamed {
			s.epochs[c.old]++
			s.noteGone(c.old)
		}
		switch {
		case !s.set.filter.table(c.id):
		case c.kind == "DROP" || c.kind == "DROP DATABASE":
			s.noteGone(c.id)
			s.snap.Truncated(c.id, false)
		default:
			s.watch.touch(c.id, true)
			if c.kind == "CREATE" {
				s.noteCreated(c.id, q.replaces)
			}
			if renamed {
				s.noteRenamed(&c)
			}
			s.noteRows(&c)
			s.noteColumns(&c)
		}
	}
	for _, c := range changes {
		if c.old != (tableID{}) && !s.listed[c.old] { // no signal could withdraw the finding of a missing table
			s.snap.Truncated(c.old, false)
		}
	}
}

// noteUnparsed assumes the worst of a statement that the parser cannot read.
func (s *stream) noteUnparsed(q *statement) {
	s.epoch++
	for _, id := range q.tables {
		switch id = id.stored(s.server.lowerNames); {
		case id.name == "" || !s.set.filter.table(id):
		case q.ddlType == "ERASE":
			s.noteGone(id)
			s.snap.Truncated(id, false)
		case q.verb == "ALTER" || q.verb == "RENAME":
			s.listed[id] = true
			s.watch.touch(id, true)
			s.reread(id, "was changed by a statement that the connector cannot parse")
		case q.ddlType == "CREATE" && id == q.tables[0].stored(s.server.lowerNames):
			s.noteCreated(id, q.replaces)
			s.watch.touch(id, true)
		default:
			s.watch.touch(id, true)
		}
	}
}

// noteCreated handles a new captured table. orReplace is set for MariaDB's CREATE OR REPLACE.
func (s *stream) noteCreated(id tableID, orReplace bool) {
	again := s.dropped.take(id) || orReplace && s.listed[id]
	s.listed[id] = true
	mayOmit := s.set.TableEvents || workingName.MatchString(id.name)
	if mayOmit && isNamedByTool(id, s.hasOriginal) || s.set.TableEvents && s.isSentry(id) {
		s.setWorkingCopy(id, true)
	} else if again {
		s.emptyCopies(id, "was dropped and created again")
	}
}

// noteGone handles a table that was dropped or renamed.
func (s *stream) noteGone(id tableID) {
	if !s.set.filter.table(id) {
		return
	}
	if s.listed[id] && !slices.Contains(s.schema.workingCopies, id) {
		s.dropped.add(id)
	}
	delete(s.listed, id)
	s.watch.touch(id, false)
	s.setWorkingCopy(id, false)
}

// noteRenamed handles a captured table that had another name.
func (s *stream) noteRenamed(c *tableChange) {
	replaces := s.dropped.take(c.id)
	s.listed[c.id] = true
	switch {
	case s.set.TableEvents && !c.swap:
		s.reread(c.id, "was renamed from "+c.old.String())
	case s.set.TableEvents && setAside(c.old.name, c.id.name):
		s.setWorkingCopy(c.id, true)
	case replaces && copied(c.old.name, c.id.name) && !c.rebuilt:
		s.noteCopy(c)
	case s.set.TableEvents && c.rebuilt:
		s.reread(c.id, "was replaced by table "+c.old.String())
	case s.set.filter.table(c.old) && setAside(c.old.name, c.id.name):
	case replaces:
		cause := "was replaced by table " + c.old.String()
		// The copies are emptied only if a read fills them again.
		if t, err := s.schema.lookup(c.id); err == nil && t != nil && s.set.ReadsNew() && s.identifies(c.id, t) {
			s.emptyCopies(c.id, cause)
		} else {
			s.snap.Leftovers(c.id, cause)
		}
		s.reread(c.id, cause)
	case s.set.ReadsNew() && !s.set.TableEvents: // the table has a new topic, so even a table without a key can be read
		s.log.Info("the connector reads all rows of a renamed table", "table", c.id, "was", c.old)
		s.restartRead(c.id)
	default:
		if s.set.filter.table(c.old) {
			s.snap.Moved(c.old, c.id)
		}
		s.reread(c.id, "was renamed from "+c.old.String())
	}
}

// identifies reports whether the records of a table have a key.
func (s *stream) identifies(id tableID, t *catalogTable) bool {
	described, err := t.table(id, &s.set.Shape)
	return err == nil && len(described.RecordKey()) > 0
}

// noteRows handles statements that add or remove rows without events.
func (s *stream) noteRows(c *tableChange) {
	if c.unlogged == "" || slices.Contains(s.schema.workingCopies, c.id) {
		return
	}
	cause := "was changed by " + c.unlogged + ", which logs no rows"
	s.snap.Replace(c.id, cause)
	if c.gains {
		s.snap.Reread(c.id, cause)
	}
}

// noteColumns reads a table again if columns have got other names or values. The binlog has no events for its rows.
func (s *stream) noteColumns(c *tableChange) {
	values := slices.DeleteFunc(slices.Concat(c.unfilled, c.rewritten), func(name string) bool {
		return name != allColumns && !s.set.filter.Column(c.id.db, c.id.name, name)
	})
	columns := slices.Concat(c.renamed, c.reused, values)
	slices.Sort(columns)
	switch {
	case slices.Contains(s.schema.workingCopies, c.id): // noteCopy compares it with its table
	case len(columns) > 0:
		s.reread(c.id, "has renamed, computed or converted columns ("+strings.Join(slices.Compact(columns), ", ")+")")
	case c.reordered && s.snap.Reading(c.id):
		s.restartRead(c.id)
	}
}

// noteCopy compares a table with the working copy that replaces it. The binlog does not say how the tool has filled
// the copy. New columns have their defaults, or the values of columns that are gone.
func (s *stream) noteCopy(c *tableChange) {
	now, err := s.schema.lookup(c.id)
	if err != nil || now == nil || c.before == nil {
		s.reread(c.id, "was replaced by an online schema change")
		return
	}
	if s.set.TableEvents && now.hasNewUniqueKey(c.before) { // the tools silently leave out duplicates
		s.reread(c.id, "got a unique key in an online schema change")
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
func (s *stream) readAppeared(id tableID) {
	s.listed[id] = true
	s.schema.set(id, nil)
	clear(s.schema.shapes)
	if s.set.TableEvents && (s.isToolTable(id) || !s.isInUse(id) && isNamedByTool(id, s.hasOriginal)) {
		s.setWorkingCopy(id, true)
	} else if s.set.SnapshotMode != "no_data" {
		s.reread(id, "was hidden from the connector")
	}
}

// reread reads all rows of a table again. If the config forbids that, or the table has no key, it reports a finding.
// cause completes the sentence "table t …".
func (s *stream) reread(id tableID, cause string) {
	if !s.set.ReadsNew() && !s.snap.Reading(id) {
		s.snap.Unread(id, cause+", and "+keyNewTables+" or "+keySnapshotMode+" forbids a new snapshot")
		return
	}
	s.log.Info("the connector reads all rows of a table", "table", id, "cause", cause)
	s.epochs[id]++ // discards the chunks in progress
	s.snap.Reread(id, cause)
}

// restartRead reads a table from its first row, even if a snapshot is in the middle of it.
func (s *stream) restartRead(id tableID) {
	s.epochs[id]++ // discards the chunks in progress
	s.snap.Anew(id)
}
