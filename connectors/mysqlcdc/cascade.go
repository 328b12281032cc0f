package mysqlcdc

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// The values of cascade.mode.
const (
	cascadeReport   = "report"
	cascadeDescribe = "describe"
	cascadeReload   = "reload"
)

var cascadeKey = configdef.Key{
	Name: "cascade.mode", Type: configdef.String, Default: cascadeReport, Group: cdc.GroupEvents,
	OneOf: []string{cascadeReport, cascadeDescribe, cascadeReload},
	Doc: "What to do about foreign key cascades, which MariaDB and MySQL before 9.6 do not log. report: the status " +
		"names the tables. reload: the connector reloads them after a cascade. describe: the sql sink repeats the " +
		"cascade, and the connector reloads only where that is not exact; this needs stream.topic. Both need " +
		"table.events.enabled.",
}

// noForeignKeyChecks is the flag of a row event from a session with foreign_key_checks=0.
const noForeignKeyChecks = 2

func (s *stream) followsCascades() bool {
	return s.set.cascades != cascadeReport && !s.server.logsCascades
}

func cascades(key *connectors.ForeignKey) bool {
	return snapshot.Cascades(key.OnDelete) || snapshot.Cascades(key.OnUpdate)
}

func parentOf(key *connectors.ForeignKey) tableID {
	db, name, _ := strings.Cut(key.Parent, ".")
	return tableID{db, name}
}

// markCascades returns the cascades among the foreign keys of a table, and marks those that the sinks run.
func (s *settings) markCascades(t *record.Table, d *connectors.TableDefinition) (out []snapshot.Cascade) {
	var generated strings.Builder // the sinks cannot compute these expressions after a cascade
	for _, c := range d.Columns {
		generated.WriteString(strings.ToLower(c.Generated))
	}
	for i := range d.ForeignKeys {
		key := &d.ForeignKeys[i]
		if !cascades(key) {
			continue
		}
		parent := parentOf(key)
		inexact := func(name string) bool { // a collation can match other rows than the target's
			at := cdc.ColumnIndex(t, name)
			return at < 0 || t.Columns[at].Charset != "" || len(t.Columns[at].Values) > 0 ||
				strings.Contains(generated.String(), quoteName(strings.ToLower(name)))
		}
		hidden := func(name string) bool { return !s.filter.Column(parent.db, parent.name, name) }
		key.Unlogged = s.cascades == cascadeDescribe && s.Shape.Stream && s.Extension == cdc.Extension{} &&
			s.filter.table(parent) && !slices.ContainsFunc(key.Columns, inexact) &&
			!slices.ContainsFunc(key.ParentColumns, hidden)
		out = append(out, snapshot.Cascade{Key: *key, Described: key.Unlogged})
	}
	return out
}

// noteCascade reloads the tables whose copies miss the cascades of a row change.
func (s *stream) noteCascade(sh *shape, body *rowsBody, before, after record.Row) {
	if body.op == record.OpCreate || !sh.captured || !s.followsCascades() {
		return
	}
	split := after != nil && !s.set.Shape.UpdateKeys && keyChanged(sh.table.RecordKey(), before, after)
	s.snap.ParentRowChanged(sh.id, sh.table, before, after, !body.unchecked && !split)
}

// doubtCascades reloads tables after a statement that may have changed their cascades. The sinks learn of foreign keys
// only from the catalog, so they can miss cascades, or run old ones, until the stream has caught up.
func (s *stream) doubtCascades(q *statement, c *tableChange) {
	if !s.followsCascades() {
		return
	}
	if len(c.renamed)+len(c.rewritten) > 0 || c.old != (tableID{}) {
		for _, child := range s.snap.Children(cmp.Or(c.old, c.id)) {
			s.snap.Altered(child)
			s.snap.DoubtCascades(child)
		}
	}
	if !s.listed[c.id] || !s.set.filter.table(c.id) || s.isToolTable(c.id) {
		return
	}
	for words := newCursor(q.sql, q.db, q.dialect); words.at.kind != tokenEnd; words.step() {
		if words.word("DELETE", "UPDATE") && words.at.is("CASCADE", "SET") ||
			words.word("DROP") && words.at.is("FOREIGN", "CONSTRAINT") && s.snap.HasCascades(c.id) {
			s.snap.DoubtCascades(c.id)
			return
		}
	}
}

// unfollowed returns the names of the cascades that the connector cannot follow. With a parent outside the filter, it
// does not know which further tables cascade to that parent.
func (s *settings) unfollowed(keys []connectors.ForeignKey) (names []string) {
	for i := range keys {
		if key := &keys[i]; cascades(key) && (s.cascades == cascadeReport || !s.filter.table(parentOf(key))) {
			names = append(names, key.Name)
		}
	}
	return names
}
