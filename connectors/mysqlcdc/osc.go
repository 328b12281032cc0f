package mysqlcdc

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// An online schema change fills a working copy of a table, and then swaps the two. The rows of the copy repeat those
// of the table, so the connector leaves them out. Otherwise every sink would keep a table that the source has dropped.

var (
	// workingName matches the tables that a tool fills. pt-online-schema-change creates _t_new, and
	// gh-ost creates _t_gho, its changelog _t_ghc and its checkpoints _t_ghk.
	workingName = regexp.MustCompile(`(?s)^_(.*)_(?:new|gho|ghc|ghk)$`)
	// asideName matches the originals that they set aside. gh-ost can add the time to the name.
	asideName = regexp.MustCompile(`(?s)^_(.*?)_(?:old|del|\d{14}_del)$`)
)

// basesOf returns the tables to which a tool's table may belong by its name.
// pt-online-schema-change puts further underscores before a name that is taken.
func basesOf(id tableID, pattern *regexp.Regexp) (bases []tableID) {
	m := pattern.FindStringSubmatch(id.name)
	if m == nil {
		return nil
	}
	for name, hasMore := m[1], true; hasMore; name, hasMore = strings.CutPrefix(name, "_") {
		bases = append(bases, tableID{id.db, name})
	}
	return bases
}

// isNamedByTool reports whether a table has the name of a tool's table beside its original. exists
// may be asked about tables that are not captured, whose rows must not arrive under another name.
func isNamedByTool(id tableID, exists func(tableID) bool) bool {
	return slices.ContainsFunc(slices.Concat(basesOf(id, workingName), basesOf(id, asideName)), exists)
}

// toolTablesAmong returns the tables of online schema changes in a list of the captured tables.
func (s *settings) toolTablesAmong(ctx context.Context, c *conn, tables iter.Seq[tableID]) (out []tableID, err error) {
	sorted := slices.SortedFunc(tables, compareTables)
	exists := func(base tableID) bool {
		_, isListed := slices.BinarySearchFunc(sorted, base, compareTables)
		if isListed || s.filter.table(base) || err != nil {
			return isListed
		}
		var declared string
		declared, err = c.showCreate(ctx, base)
		return declared != ""
	}
	for _, id := range sorted {
		if isNamedByTool(id, exists) {
			out = append(out, id)
		}
	}
	return out, err
}

// omitToolTables begins to leave out the tools' tables in a list, unless they are in use. A task
// that starts can get requests for all tables before the binlog has shown their creation.
func (tr *tableTracker) omitToolTables(ctx context.Context, c *conn, tables iter.Seq[tableID]) error {
	if !tr.set.TableEvents {
		return nil
	}
	found, err := tr.set.toolTablesAmong(ctx, c, tables)
	for _, id := range found {
		if !tr.isInUse(id) {
			tr.setWorkingCopy(id, true)
		}
	}
	return err
}

// tablesToCopy lists the captured tables without those of the tools.
func (tr *tableTracker) tablesToCopy(ctx context.Context, c *conn) (map[tableID]snapshot.Listed, error) {
	tables, err := tr.set.tables(ctx, c)
	if err == nil {
		err = tr.omitToolTables(ctx, c, maps.Keys(tables))
	}
	maps.DeleteFunc(tables, func(id tableID, _ snapshot.Listed) bool { return tr.schema.isToolTable(id) })
	return tables, err
}

// isInUse reports whether the sinks have a table, or are about to get it.
func (tr *tableTracker) isInUse(id tableID) bool {
	return tr.snap.Knows(id, id.quoted()) || tr.snap.Reading(id)
}

// hasOriginal reports whether a table exists at the stream's position. The catalog answers for a
// table that is not captured; after an error, it counts as existing.
func (tr *tableTracker) hasOriginal(id tableID) bool {
	if tr.set.filter.table(id) || !tr.set.TableEvents {
		return tr.listed[id]
	}
	t, err := tr.schema.catalog(id)
	return t != nil || err != nil
}

// isSentry reports whether a table has the name under which a running online schema change sets its original aside.
// gh-ost creates an empty table with that name before the swap.
func (tr *tableTracker) isSentry(id tableID) bool {
	return slices.ContainsFunc(tr.schema.workingCopies, func(other tableID) bool {
		bases := basesOf(other, workingName)
		return len(bases) > 0 && other.db == id.db && setAside(bases[0].name, id.name)
	})
}

// toolTrigger matches the trigger with which pt-online-schema-change repeats inserts in its copy.
var toolTrigger = regexp.MustCompile(
	"(?s)\\bTRIGGER [^(]*?pt_osc_.* REPLACE INTO `((?:[^`]|``)+)`\\.`((?:[^`]|``)+)` \\(")

// triggerCopy returns the working copy that a statement's trigger fills.
func triggerCopy(sql string) (tableID, bool) {
	m := toolTrigger.FindStringSubmatch(sql)
	if m == nil {
		return tableID{}, false
	}
	return tableID{strings.ReplaceAll(m[1], "``", "`"), strings.ReplaceAll(m[2], "``", "`")}, true
}

// noteTrigger remembers the working copies of pt-online-schema-change. Users also call a table
// _t_new when they rebuild t, but only the tool's copy is known to repeat the values of t.
func (tr *tableTracker) noteTrigger(q *statement) {
	if q.verb != "CREATE" {
		return
	}
	if id, ok := triggerCopy(q.sql); ok && tr.set.filter.Space(id.db) {
		tr.toolCopies = append(slices.Clip(tr.toolCopies), id.stored(tr.server.lowerNames))
	}
}

// takeToolCopy reports whether pt-online-schema-change has filled a table, and forgets that.
func (tr *tableTracker) takeToolCopy(id tableID) bool {
	if !slices.Contains(tr.toolCopies, id) {
		return false
	}
	tr.toolCopies = slices.DeleteFunc(slices.Clone(tr.toolCopies), func(other tableID) bool { return other == id })
	return true
}

// noteSwaps marks the renames with which an online schema change ends.
func (tr *tableTracker) noteSwaps(changes []tableChange) {
	for i := range changes {
		c := &changes[i]
		switch {
		case c.old != tableID{} && c.old != c.id:
			c.rebuilt = !tr.takeToolCopy(c.old) && strings.HasSuffix(c.old.name, "_new")
		case c.kind != "ALTER" && c.kind != "TRUNCATE":
			tr.takeToolCopy(c.id)
		}
		if !setAside(c.old.name, c.id.name) {
			c.swap = c.swap || copied(c.old.name, c.id.name) && tr.schema.isToolTable(c.old)
			continue
		}
		next := slices.IndexFunc(changes, func(n tableChange) bool { return n.id == c.old && copied(n.old.name, n.id.name) })
		c.swap = next >= 0 || tr.isSentry(c.id)
		if next >= 0 {
			changes[next].swap = true
		}
	}
}

// setWorkingCopy begins or ends leaving out the rows of a table.
func (tr *tableTracker) setWorkingCopy(id tableID, is bool) {
	list := tr.schema.workingCopies
	if is == slices.Contains(list, id) {
		return
	}
	if is {
		tr.schema.workingCopies = append(slices.Clone(list), id)
	} else {
		tr.schema.workingCopies = slices.DeleteFunc(slices.Clone(list), func(other tableID) bool { return other == id })
	}
	clear(tr.schema.shapes)
	tr.reportWorkingCopies()
}

// reportHelpers adds the omitted tables to the task's detail.
func (tr *tableTracker) reportHelpers(detail map[string]string) {
	var names []string
	for _, id := range tr.schema.workingCopies {
		names = append(names, id.String())
	}
	tr.snap.Mark.Report(detail, connectors.MarkHelper, names)
}

// reportWorkingCopies names the omitted tables, because an ordinary table can have such a name.
func (tr *tableTracker) reportWorkingCopies() {
	if tr.set.Shape.Stream { // a finding would fail each wait for a pipeline, whose status shows the detail instead
		return
	}
	var found []connectors.Finding
	for _, id := range tr.schema.workingCopies {
		if !workingName.MatchString(id.name) { // an original that was set aside
			continue
		}
		found = append(found, connectors.Finding{
			Code: connectors.CodeHelperTable, Action: connectors.ActionReload,
			Table:   id.String(),
			Message: fmt.Sprintf("Millrace leaves out table %s as the working copy of an online schema change", id),
			Fix:     "to capture it from now on, check that it is an ordinary table",
		})
	}
	tr.setFindings("working copies", found...)
}

// setAside reports whether an online schema change has put a table out of its copy's way: gh-ost as _t_del,
// pt-online-schema-change as _t_old.
func setAside(from, to string) bool {
	to, made := strings.CutPrefix(to, "_")
	from, to = strings.TrimLeft(from, "_"), strings.TrimLeft(to, "_")
	return made && (to == from+"_del" || to == from+"_old" || strings.HasPrefix(to, from+"_") &&
		strings.HasSuffix(to, "_del"))
}

// copied reports whether a table that takes another's place is its working copy.
func copied(from, to string) bool {
	from, made := strings.CutPrefix(from, "_")
	from, to = strings.TrimLeft(from, "_"), strings.TrimLeft(to, "_")
	return made && (from == to+"_gho" || from == to+"_new")
}
