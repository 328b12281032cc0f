package mysqlcdc

import (
	"cmp"
	"context"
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
	cascadeAuto     = "auto"
	cascadeStop     = "stop"
	cascadeReport   = "report"
	cascadeDescribe = "describe"
	cascadeReload   = "reload"
)

var cascadeKey = configdef.Key{
	Name: "cascade.mode", Type: configdef.String, Default: cascadeAuto, Group: cdc.GroupEvents,
	OneOf: []string{cascadeAuto, cascadeStop, cascadeReport, cascadeDescribe, cascadeReload},
	Doc: "What to do about foreign key cascades, which MariaDB and MySQL before 9.6 do not log. auto: reload with " +
		"table events, or else stop. stop: the task fails before a change that may cascade. report: the status " +
		"names the tables. reload: the connector reloads them after a cascade. describe: the sql sink repeats the " +
		"cascade, and the connector reloads only where that is not exact; this needs stream.topic. With " +
		"complete.changes.enabled, the connector writes the changed rows instead. reload and describe need " +
		"table.events.enabled.",
}

// cascadeModeOf returns the value of cascade.mode, with auto resolved.
func cascadeModeOf(v configdef.Values) string {
	switch mode := v.String(cascadeKey.Name); {
	case mode != cascadeAuto:
		return mode
	case v.Bool(connectors.TableEventsKey):
		return cascadeReload
	}
	return cascadeStop
}

// checkCascadeMode refuses the modes that need table events in a config without them.
func checkCascadeMode(v configdef.Values) []configdef.Problem {
	if mode := v.String(cascadeKey.Name); mode == cascadeReload || mode == cascadeDescribe {
		return cdc.NeedsEvents(v, cascadeKey)
	}
	return nil
}

// tellsCascades reports whether the sinks learn of cascades, by descriptions, rows or reloads.
func (s *settings) tellsCascades() bool {
	return s.cascades == cascadeDescribe || s.cascades == cascadeReload
}

// noForeignKeyChecks is the flag of a row event from a session with foreign_key_checks=0.
const noForeignKeyChecks = 2

func (s *stream) followsCascades() bool {
	return s.set.tellsCascades() && !s.server.logsCascades
}

func cascades(key *connectors.ForeignKey) bool {
	return snapshot.Cascades(key.OnDelete) || snapshot.Cascades(key.OnUpdate)
}

func parentOf(key *connectors.ForeignKey) tableID {
	db, name, _ := strings.Cut(key.Parent, ".")
	return tableID{db, name}
}

// markCascades returns the cascades among the foreign keys of a table, and marks each cascade that
// needs no reload.
func (s *stream) markCascades(t *record.Table, d *connectors.TableDefinition) (out []snapshot.Cascade) {
	set, name := s.set, t.Database+"."+t.Name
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
		unknown := func(column string) bool {
			at := cdc.ColumnIndex(t, column)
			return at < 0 || len(t.Columns[at].Values) > 0 || set.Shape.Changes(name, column) ||
				strings.Contains(generated.String(), quoteName(strings.ToLower(column)))
		}
		hidden := func(column string) bool {
			return !set.filter.Column(parent.db, parent.name, column) || set.Shape.Changes(key.Parent, column)
		}
		c := snapshot.Cascade{}
		switch {
		case set.cascades != cascadeDescribe || !set.filter.table(parent) ||
			slices.ContainsFunc(key.Columns, unknown) || slices.ContainsFunc(key.ParentColumns, hidden):
		case set.Complete: // the references need each change of the table, with its old values
			c.Written = t.HasKey() && len(t.MessageKey) == 0 && !set.ReadsPart(name) && set.ReadsNew() &&
				s.server.rowImage == ""
		default: // a collation can match other rows than the target's
			c.Described = set.Shape.Stream && set.Extension == cdc.Extension{} && !snapshot.Collates(t, key)
		}
		key.Unlogged = c.Described
		c.Key = *key
		out = append(out, c)
	}
	return out
}

// cascade writes the cascades of a row change, and reloads the tables whose copies miss them. That
// can flush the batch, so it returns rows that are still valid.
func (s *stream) cascade(
	ctx context.Context, sh *shape, body *rowsBody, before, after record.Row, src *record.Source,
) (_, _ record.Row, err error) {
	if body.op == record.OpCreate || !sh.captured || !s.followsCascades() {
		return before, after, nil
	}
	if !body.unchecked {
		s.cascadeMarks.RowChanged(sh.id, sh.table, before, after)
		if err := s.doubtUnknownCascades(ctx, sh, before, after); err != nil {
			return nil, nil, err
		}
	}
	split := after != nil && !s.set.Shape.UpdateKeys && keyChanged(sh.table.RecordKey(), before, after)
	if s.snap.ParentRowChanged(sh.id, sh.table, before, after, !body.unchecked && !split) && !body.unchecked {
		before, after, s.children.source = cloneRow(before), cloneRow(after), *src
		err = s.snap.WriteCascades(ctx, &s.children, sh.id, sh.table, before, after)
	}
	return before, after, err
}

// doubtUnknownCascades notices the cascades of a row change through foreign keys that are so new
// that only the catalog has them.
func (s *stream) doubtUnknownCascades(ctx context.Context, sh *shape, before, after record.Row) error {
	for _, child := range s.snap.UnknownCascades() {
		keys, err := s.cascadeGuard.foreignKeys(ctx, s, child)
		if err != nil {
			return err
		}
		for _, key := range keys {
			c := snapshot.Cascade{Key: key}
			if parentOf(&key).stored(s.server.lowerNames) == sh.id && c.Fires(sh.table, before, after) {
				s.snap.DoubtCascades(child)
			}
		}
	}
	return nil
}

// refreshCascadeMarks prepares the marks for the rows of an event.
func (s *stream) refreshCascadeMarks(ctx context.Context, op record.Op) error {
	if s.cascadeMarks == nil || op == record.OpCreate || !s.followsCascades() {
		return nil
	}
	return s.cascadeMarks.Refresh(func(id tableID) ([]connectors.ForeignKey, error) {
		return s.children.readForeignKeys(ctx, id)
	})
}

// markOmitted marks the transaction of an event that the stream leaves out.
func (s *stream) markOmitted(sh *shape, body *rowsBody) {
	if sh.captured {
		s.snap.MarkOmission(sh.id, s.txnID())
	}
	// The updates of a parent outside the filter are never decoded, and few of them change a key. The
	// status names its cascades instead.
	if !body.unchecked && (sh.captured || body.op == record.OpDelete) {
		s.cascadeMarks.RowsOmitted(sh.id, body.op)
	}
}

// doubtCascades reloads tables after a statement that may have changed their cascades. The sinks learn of foreign keys
// only from the catalog, so they can miss cascades, or run old ones, until the stream has caught up.
func (s *stream) doubtCascades(q *statement, c *tableChange) {
	if !s.followsCascades() {
		return
	}
	if c.old != (tableID{}) || slices.ContainsFunc(s.snap.ReferredColumns(c.id), c.affects) {
		for _, child := range s.snap.Children(cmp.Or(c.old, c.id)) {
			s.snap.Altered(child)
			s.snap.CascadesChanged(child)
		}
	}
	if !s.tracker.listed[c.id] || !s.set.filter.table(c.id) || s.schema.isToolTable(c.id) {
		return
	}
	for words := newCursor(q.sql, q.db, q.dialect); words.at.kind != tokenEnd; words.step() {
		if words.word("DELETE", "UPDATE") && words.at.is("CASCADE", "SET") ||
			words.word("DROP") && words.at.is("FOREIGN", "CONSTRAINT") && s.snap.HasCascades(c.id) {
			s.snap.CascadesChanged(c.id)
			return
		}
	}
}

// unfollowed returns the names of the cascades that the connector cannot follow. With a parent outside the filter, it
// does not know which further tables cascade to that parent.
func (s *settings) unfollowed(keys []connectors.ForeignKey) (names []string) {
	for i := range keys {
		if key := &keys[i]; cascades(key) && (!s.tellsCascades() || !s.filter.table(parentOf(key))) {
			names = append(names, key.Name)
		}
	}
	return names
}

// affects reports whether a statement may have renamed or converted a column, given by its old or its
// new name.
func (c *tableChange) affects(column string) bool {
	changed := slices.Concat(c.renamed, c.rewritten)
	same := func(name string) bool { return strings.EqualFold(name, column) }
	stays := c.table != nil && slices.ContainsFunc(c.table.columns, func(x record.Column) bool { return same(x.Name) })
	return len(changed) > 0 && (!stays || slices.ContainsFunc(changed, same))
}
