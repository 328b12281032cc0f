package mysqlcdc

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// An online schema change fills a working copy of a table, and then swaps the two. The rows of the copy repeat those
// of the table, so the connector leaves them out. Otherwise every sink would keep a table that the source has dropped.

// workingCopyOf returns the table to which a tool's table belongs by its name. pt-online-schema-change creates _t_new,
// and gh-ost creates _t_gho and its changelog _t_ghc.
func workingCopyOf(id tableID) (tableID, bool) {
	name, made := strings.CutPrefix(id.name, "_")
	for _, suffix := range []string{"_new", "_gho", "_ghc"} {
		if base, ok := strings.CutSuffix(name, suffix); ok && made {
			return tableID{id.db, base}, true
		}
	}
	return tableID{}, false
}

// workingCopiesAmong returns the tables of online schema changes that are in progress.
func workingCopiesAmong[V any](tables map[tableID]V) (out []tableID) {
	for id := range tables {
		base, named := workingCopyOf(id)
		if _, exists := tables[base]; named && exists {
			out = append(out, id)
		}
	}
	return out
}

// isSentry reports whether a table has the name under which a running online schema change sets its original aside.
// gh-ost creates an empty table with that name before the swap.
func (s *stream) isSentry(id tableID) bool {
	return slices.ContainsFunc(s.schema.workingCopies, func(other tableID) bool {
		base, ok := workingCopyOf(other)
		return ok && base.db == id.db && setAside(base.name, id.name)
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
func (s *stream) noteTrigger(q *statement) {
	if q.verb != "CREATE" {
		return
	}
	if id, ok := triggerCopy(q.sql); ok && s.set.filter.Space(id.db) {
		s.toolCopies = append(slices.Clip(s.toolCopies), id.stored(s.server.lowerNames))
	}
}

// takeToolCopy reports whether pt-online-schema-change has filled a table, and forgets that.
func (s *stream) takeToolCopy(id tableID) bool {
	if !slices.Contains(s.toolCopies, id) {
		return false
	}
	s.toolCopies = slices.DeleteFunc(slices.Clone(s.toolCopies), func(other tableID) bool { return other == id })
	return true
}

// noteSwaps marks the renames with which an online schema change ends.
func (s *stream) noteSwaps(changes []tableChange) {
	for i := range changes {
		c := &changes[i]
		switch {
		case c.old != tableID{} && c.old != c.id:
			c.rebuilt = !s.takeToolCopy(c.old) && strings.HasSuffix(c.old.name, "_new")
		case c.kind != "ALTER" && c.kind != "TRUNCATE":
			s.takeToolCopy(c.id)
		}
		if !setAside(c.old.name, c.id.name) {
			c.swap = c.swap || copied(c.old.name, c.id.name) && s.isToolTable(c.old)
			continue
		}
		next := slices.IndexFunc(changes, func(n tableChange) bool { return n.id == c.old && copied(n.old.name, n.id.name) })
		if c.swap = next >= 0 || s.isSentry(c.id); next >= 0 {
			changes[next].swap = true
		}
	}
}

// setWorkingCopy begins or ends leaving out the rows of a table.
func (s *stream) setWorkingCopy(id tableID, is bool) {
	list := s.schema.workingCopies
	if is == slices.Contains(list, id) {
		return
	}
	if is {
		s.schema.workingCopies = append(slices.Clone(list), id)
	} else {
		s.schema.workingCopies = slices.DeleteFunc(slices.Clone(list), func(other tableID) bool { return other == id })
	}
	clear(s.schema.shapes)
	s.reportWorkingCopies()
}

// reportHelpers adds the omitted tables to the task's detail.
func (s *stream) reportHelpers(detail map[string]string) {
	var names []string
	for _, id := range s.schema.workingCopies {
		names = append(names, id.String())
	}
	s.snap.Mark.Report(detail, connectors.MarkHelper, names)
}

// reportWorkingCopies names the omitted tables, because an ordinary table can have such a name.
func (s *stream) reportWorkingCopies() {
	if s.set.Shape.Stream { // a finding would fail each wait for a pipeline, whose status shows the detail instead
		return
	}
	var found []connectors.Finding
	for _, id := range s.schema.workingCopies {
		if _, ok := workingCopyOf(id); !ok { // an original that was set aside
			continue
		}
		found = append(found, connectors.Finding{
			Code: connectors.CodeHelperTable, Action: connectors.ActionReload,
			Table:   id.String(),
			Message: fmt.Sprintf("The connector leaves out table %s as the working copy of an online schema change", id),
			Fix:     "to capture it from now on, check that it is an ordinary table",
		})
	}
	s.setFindings("working copies", found...)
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
