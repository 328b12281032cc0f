package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The sink follows a migration only as far as the rows need it. So the cut-over replaces each
// object whose definition has come to differ, together with all that depends on it. A table gets
// its rows back in the same transaction.

// replaceOutdated replaces the target's objects that differ from the source's. createMissing then
// restores the indexes and views that went with them.
func (s *restorer) replaceOutdated(ctx context.Context) error {
	replaced := entrySet{}
	for _, e := range s.outdated(ctx) {
		if replaced[e] || s.redefineView(ctx, e) {
			continue
		}
		affected := s.target.ordered(entrySet{}.reach(func(e *dumpEntry) []*dumpEntry { return e.users }, e))
		affected = slices.DeleteFunc(affected, func(e *dumpEntry) bool { return !s.has[e.entryKey] })
		if s.Live && slices.ContainsFunc(affected, s.needsStoppedSink) {
			continue
		}
		if s.causes[e.entryKey] = s.checkReplaceable(affected); s.causes[e.entryKey] != nil {
			continue
		}
		if err := s.replace(ctx, e, affected); err != nil {
			return err
		}
		for _, other := range affected {
			replaced[other] = replaced[other] || s.causes[e.entryKey] == nil
		}
	}
	return nil
}

// redefineView gives a view the source's query, and reports whether its columns allow that. The
// view keeps its grants and its dependents.
func (s *restorer) redefineView(ctx context.Context, e *dumpEntry) bool {
	wanted := s.source.byKey[e.entryKey]
	if e.kind != "VIEW" || !s.has[e.entryKey] || slices.ContainsFunc(wanted.users, (*dumpEntry).isViewQuery) {
		return false
	}
	if s.session.runScript(ctx, "CREATE OR REPLACE "+strings.TrimPrefix(wanted.create, "CREATE ")) != nil {
		return false
	}
	s.changed = true
	s.report.note(e.object(), nil)
	return true
}

// outdated returns the target's entries that must make way.
func (s *restorer) outdated(ctx context.Context) []*dumpEntry {
	found := entrySet{}
	for _, e := range s.wantedEntries() {
		present := s.target.byKey[e.entryKey]
		switch {
		case present == nil && e.parent != nil: // a default partition may have its rows
			found[s.target.byKey[e.root().entryKey]] = true
		case present == nil || e.isReplaceable() || e.kind == "EXTENSION", s.isSame(ctx, e, present):
		case e.kind == "TABLE ATTACH":
			found[s.target.table(e.schema, e.tag).root()] = true
		default:
			found[present.root()] = true
		}
	}
	for _, e := range s.target.entries {
		ownIndex := e.kind == "INDEX" && slices.ContainsFunc(e.users, (*dumpEntry).isOwnComment)
		followsSource := e.parent != nil || ownIndex || e.isPrimaryKey() || e.kind == "DEFAULT" && e.owner() != nil
		if s.source.byKey[e.entryKey] == nil && followsSource {
			found[e.root()] = true
		}
	}
	// In the source's order, a parent comes before the tables that inherit from it.
	var list []*dumpEntry
	for _, e := range s.source.entries {
		if present := s.target.byKey[e.entryKey]; found[present] && present != nil {
			list = append(list, present)
			delete(found, present)
		}
	}
	return append(list, s.target.ordered(found)...)
}

// needsStoppedSink reports whether the sink could not continue after the replacement of an entry.
func (s *restorer) needsStoppedSink(e *dumpEntry) bool {
	if e.isPrimaryKey() && e.owner() != nil {
		e = e.owner()
	}
	t, copied := s.tables[e.entryKey]
	wanted := s.source.byKey[e.entryKey]
	return copied && wanted != nil && (wanted.inherits() || len(t.Table.RecordKey()) > 0 && s.keyOf(wanted) == nil)
}

// tableParts are the kinds of entries that end with their table.
var tableParts = []string{
	"INDEX", "CONSTRAINT", "CHECK CONSTRAINT", "SEQUENCE", "SEQUENCE OWNED BY", "DEFAULT", "COMMENT", "TABLE ATTACH",
	"INDEX ATTACH",
}

// checkReplaceable returns an error if a replacement would remove an object or a column that only
// the target has.
func (s *restorer) checkReplaceable(affected []*dumpEntry) error {
	for _, e := range affected {
		o, t := e.object(), s.copies.find(e.schema+"."+e.tag)
		switch {
		case e.kind == "TABLE" && e.parent != nil && !slices.Contains(affected, e.root()):
			return fmt.Errorf("partition %s depends on it", o.Name)
		case e.parent != nil || slices.Contains(tableParts, e.kind):
		case s.source.byKey[e.entryKey] == nil || e.kind == "TABLE" && t == nil:
			return fmt.Errorf("only the target has %s %s, which depends on it; drop that", o.Kind, o.Name)
		case e.kind == "TABLE" && !t.hasSourceColumns(s.Live):
			return errors.New("the copy of " + o.Name + " has other columns than its source")
		}
	}
	return nil
}

// replace drops the affected entries of the target, and creates the source's tables and keys in
// their place. No DROP cascades, so an unknown dependent object undoes all of it.
func (s *restorer) replace(ctx context.Context, root *dumpEntry, affected []*dumpEntry) error {
	var save, drop, fill strings.Builder
	gone, wanted := map[entryKey]bool{}, []*dumpEntry{s.source.byKey[root.entryKey]}
	for _, e := range affected {
		gone[e.entryKey] = true
	}
	for i, e := range slices.Backward(affected) {
		table := e.owner()
		withTable := table != nil && gone[table.entryKey] && e.kind != "DEFAULT" && slices.Contains(tableParts, e.kind)
		if !withTable {
			drop.WriteString(e.drop)
		}
		if table != nil && (e.kind == "CONSTRAINT" || e.kind == "INDEX") && s.source.byKey[table.entryKey] != nil {
			wanted = append(wanted, s.keyOf(s.source.byKey[table.entryKey]))
		}
		if e.kind == "TABLE" && e.parent == nil {
			wanted = append(wanted, s.source.byKey[e.entryKey])
			before, after, err := s.carryRows(ctx, e, fmt.Sprint(ownPrefix, "rows_", i))
			if err != nil {
				return err
			}
			save.WriteString(before)
			fill.WriteString(after)
		}
	}
	created := s.lacking(gone, wanted...)
	err := s.apply(ctx, root.entryKey, save.String()+drop.String()+scriptOf(created)+fill.String(), nil)
	if err != nil || s.causes[root.entryKey] != nil {
		return err
	}
	for key := range gone {
		delete(s.has, key)
	}
	for _, e := range created {
		s.has[e.entryKey] = true
		s.report.note(e.object(), nil)
	}
	return nil
}

// pgAccess returns the statements that give a new table the owner and the grants of a present one.
const pgAccess = `SELECT concat((SELECT string_agg(format('GRANT %s ON %s TO %s %s;', privilege_type, oid::regclass,
    CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
    CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), '') FROM aclexplode(relacl) WHERE grantee<>relowner),
  format('ALTER TABLE %s OWNER TO %s;', oid::regclass, relowner::regrole))
FROM pg_class WHERE oid=to_regclass($1)`

// carryRows returns the statements to save a table's rows in a temporary table, and to restore
// them in the new table. Values travel as text if their type changes, or may be dropped.
func (s *restorer) carryRows(ctx context.Context, table *dumpEntry, stage string) (before, after string, err error) {
	t := s.copies.find(table.schema + "." + table.tag)
	present, errColumns := s.catalogColumns(ctx, s.Target, t.Schema, t.Name) // it may have been replaced before
	access, err := s.Target.texts(ctx, pgAccess, t.quoted)
	if err = cmp.Or(errColumns, err); err != nil || len(access) == 0 {
		return "", "", cmp.Or(err, fmt.Errorf("table %s no longer exists", t.quoted))
	}
	var names, saved, values []string
	for _, from := range t.source.list {
		name, to := s.Target.identifier(from.name), present.find(from.name)
		if from.generated || to == nil {
			continue
		}
		keep, value := name, name
		if from.special || to.special || from.declared != to.declared {
			keep, value = name+`::text COLLATE "C" AS `+name, name+"::"+from.declared
		}
		if strings.HasSuffix(from.declared, "hstore") && to.declared == "text" { // the sink has written JSON
			value = fmt.Sprintf(`CASE WHEN %[1]s IS NOT NULL THEN (SELECT coalesce(string_agg(%[2]s(key, value)::text, ','), '')
  FROM json_each_text(%[1]s::json))::%[2]s END`, name, from.declared)
		}
		names, saved, values = append(names, name), append(saved, keep), append(values, value)
	}
	only := "ONLY "
	if table.isPartitioned() {
		only = ""
	}
	before = fmt.Sprintf("LOCK TABLE %s; CREATE TEMPORARY TABLE %s ON COMMIT DROP AS SELECT %s FROM %s%[1]s;\n",
		t.quoted, stage, strings.Join(saved, ", "), only)
	after = fmt.Sprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s; ANALYZE %[1]s; %[5]s\n",
		t.quoted, strings.Join(names, ", "), strings.Join(values, ", "), stage, access[0][0])
	// A policy that binds the owner would hide rows from the SELECT.
	return "SET LOCAL row_security=off; " + before, after, nil
}
