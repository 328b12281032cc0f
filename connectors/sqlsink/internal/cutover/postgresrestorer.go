package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors"
)

// restorer runs the statements of the source's dump that the target's dump lacks.
type restorer struct {
	Cutover
	session        *ddlSession
	report         *report
	copies         copyList
	catalog        *sourceCatalog
	sequences      *sequenceMover
	largeObjects   largeObjectMover
	source, target *schemaDump
	// has lists the target's objects as of the last statement. changed is true if target is older.
	has     map[entryKey]bool
	changed bool
	// tables has the copied tables by their keys in a dump.
	tables map[entryKey]CopiedTable
	// causes has the last error of each object.
	causes map[entryKey]error
}

// readDumps dumps both schemas. All other methods need it first.
func (s *restorer) readDumps(ctx context.Context) (err error) {
	s.changed, s.tables, s.causes = true, map[entryKey]CopiedTable{}, map[entryKey]error{}
	for _, t := range s.Tables {
		s.tables[entryKey{kind: "TABLE", schema: t.Table.Database, tag: t.Table.Name}] = t
	}
	s.source, err = s.dump(ctx, s.Source)
	if err != nil {
		return err
	}
	if err := s.addRevocations(ctx, s.source); err != nil {
		return err
	}
	// A function may come before the tables that it reads.
	if err := s.session.exec(ctx, "SET check_function_bodies=off; SET xmloption=content"); err != nil {
		return err
	}
	return s.readTarget(ctx)
}

func (s *restorer) readTarget(ctx context.Context) (err error) {
	if !s.changed {
		return nil
	}
	if s.target, err = s.dump(ctx, s.Target); err != nil {
		return err
	}
	s.has, s.changed = map[entryKey]bool{}, false
	for key := range s.target.byKey {
		s.has[key] = true
	}
	return nil
}

// keyOf returns the index by which the sink finds the rows of a source's table or partition, or
// nil.
func (s *restorer) keyOf(table *dumpEntry) *dumpEntry {
	usable := func(e *dumpEntry) bool { return e != nil && !e.has(" DEFERRABLE") }
	t, copied := s.tables[table.entryKey]
	if !copied { // the key of the table at the top creates those of the levels between
		at := slices.IndexFunc(table.users, func(e *dumpEntry) bool { return e.isPrimaryKey() && e.owner() == table })
		if at < 0 || table.isPartitioned() || !usable(table.users[at]) {
			return nil
		}
		return table.users[at]
	}
	for _, primary := range []bool{true, false} {
		for _, x := range t.Definition.Indexes {
			e := cmp.Or(s.source.byKey[entryKey{kind: "CONSTRAINT", schema: table.schema, tag: table.tag + " " + x.Name}],
				s.source.byKey[entryKey{kind: "INDEX", schema: table.schema, tag: x.Name}])
			if x.Primary == primary && x.Unique && coversKey(t, x) && usable(e) && !e.has(" WHERE ") {
				return e
			}
		}
	}
	return nil
}

// coversKey reports whether an index has exactly the columns of a table's records' key.
func coversKey(t CopiedTable, x connectors.Index) bool {
	key := t.Table.RecordKey()
	return len(key) > 0 && len(key) == len(x.Columns) &&
		!slices.ContainsFunc(key, func(at int) bool { return !slices.Contains(x.Columns, t.Table.Columns[at].Name) })
}

// withParts returns the entries that must be restored for e. A table also needs its key and its
// partitions before it can take rows.
func (s *restorer) withParts(e *dumpEntry) []*dumpEntry {
	if e.kind != "TABLE" {
		return e.needs
	}
	list := append(slices.Clone(e.needs), s.keyOf(e))
	for _, user := range e.users {
		if user.parent == e || user.kind == "TABLE ATTACH" {
			list = append(list, user)
		}
	}
	return list
}

// lacking returns the entries that the target needs for some entries of the source, in their order.
// It counts those in gone as missing.
func (s *restorer) lacking(gone map[entryKey]bool, wanted ...*dumpEntry) []*dumpEntry {
	lacks := func(e *dumpEntry) bool { return !s.has[e.entryKey] || gone[e.entryKey] }
	next := func(e *dumpEntry) []*dumpEntry {
		if !lacks(e) {
			return nil
		}
		return s.withParts(e)
	}
	list := slices.DeleteFunc(s.source.ordered(entrySet{}.reach(next, wanted...)), func(e *dumpEntry) bool {
		return !lacks(e)
	})
	slices.SortStableFunc(list, func(a, b *dumpEntry) int { return count(a.isTopKey()) - count(b.isTopKey()) })
	return list
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// isTopKey reports whether an entry is an index of a partitioned table.
func (e *dumpEntry) isTopKey() bool {
	table := e.owner()
	return (e.kind == "CONSTRAINT" || e.kind == "INDEX") && table != nil && table.isPartitioned()
}

// scriptOf returns the statements for a result of lacking. Without ONLY, the key of a partitioned
// table takes those of its partitions, and is valid at once.
func scriptOf(list []*dumpEntry) string {
	var script strings.Builder
	for _, e := range list {
		if e.isTopKey() {
			script.WriteString(strings.Replace(e.create, " ONLY ", " ", 1))
		} else {
			script.WriteString(e.create + e.revoke)
		}
	}
	return script.String()
}

// apply runs a script that creates entries. It keeps the server's refusal as the cause of an
// object, and returns only other errors.
func (s *restorer) apply(ctx context.Context, of entryKey, script string, created []*dumpEntry) error {
	err := s.session.runScript(ctx, script)
	if _, refused := errors.AsType[*pgconn.PgError](err); refused {
		s.causes[of] = err
		return ctx.Err()
	}
	delete(s.causes, of)
	for _, e := range created {
		s.has[e.entryKey] = true
	}
	s.changed = true
	return err
}

// firstTables returns the source's tables that the target lacks, and that the sink can fill as the
// source declares them.
func (s *restorer) firstTables(ctx context.Context) (list []*dumpEntry, err error) {
	for _, e := range s.source.entries {
		t, copied := s.tables[e.entryKey]
		if !copied || s.has[e.entryKey] {
			continue
		}
		columns, err := s.catalogColumns(ctx, s.Source, e.schema, e.tag)
		if err != nil {
			return nil, err
		}
		whole := len(columns.list) <= len(t.Table.Columns) // the source's config may leave columns out
		if whole && !slices.ContainsFunc(s.lacking(nil, e), (*dumpEntry).disturbsSink) {
			list = append(list, e)
		}
	}
	return list, nil
}

// CreateTables creates the missing copies of a PostgreSQL source with their keys, partitions and
// types. It leaves a table to the sink if the target refuses it; Check names the cause. All other
// objects wait for the cut-over, because they would slow the load, or block the sink's DDL.
func (c Cutover) CreateTables(ctx context.Context) error {
	if !c.wantsOwnSchema() || !c.Target.Postgres {
		return nil
	}
	r := newRun(c)
	defer r.session.close()
	if err := r.session.open(ctx); err != nil {
		return err
	}
	if why, err := r.whyTranslated(ctx, r.session.home); why != "" || err != nil {
		return err
	}
	s := r.newRestorer()
	if err := s.readDumps(ctx); err != nil {
		return err
	}
	tables, err := s.firstTables(ctx)
	for i := 0; err == nil && i < len(tables); i++ {
		list := s.lacking(nil, tables[i])
		err = s.apply(ctx, tables[i].entryKey, scriptOf(list), list)
	}
	return err
}

// restorePostgres makes the target's dump equal to the source's.
func (s *restorer) restorePostgres(ctx context.Context) error {
	if err := s.readDumps(ctx); err != nil {
		return err
	}
	for _, t := range s.copies {
		t.restored = true
	}
	for _, step := range []func(context.Context) error{
		s.replaceOutdated, s.readTarget, s.createMissing, s.readTarget, s.listDifferences, s.copyPositions,
		s.largeObjects.moveAllLargeObjects,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// wantedEntries returns the source's entries. It omits the schemas whose tables the pipeline leaves
// out, and the entries that must wait until the sink has ended.
func (s *restorer) wantedEntries() []*dumpEntry {
	wanted := entrySet{}
	for _, e := range s.source.entries {
		schema := e.schema
		if e.kind == "SCHEMA" {
			schema = e.tag
		} else if e.kind == "COMMENT" && schema == "" && len(e.needs) > 0 && e.needs[0].kind == "SCHEMA" {
			schema = e.needs[0].tag
		}
		if places, known := s.catalog.places[schema]; !known || len(places) > 0 {
			wanted.reach(func(e *dumpEntry) []*dumpEntry { return e.needs }, e)
		}
	}
	return slices.DeleteFunc(s.source.ordered(wanted), func(e *dumpEntry) bool { return s.Live && e.disturbsSink() })
}

// isSame reports whether an entry of the source means the same as one of the target, which may be nil.
func (s *restorer) isSame(ctx context.Context, e, present *dumpEntry) bool {
	if present == nil {
		return false
	}
	a, b := e.create, present.create
	if a != b && s.source.namesNotNull != s.target.namesNotNull && !e.isReplaceable() {
		a, b = withoutNotNullNames(a), withoutNotNullNames(b)
	}
	return a == b || pgPrinter{server: s.Target}.same(ctx, s.scopeOfEntry(present), a, b)
}

// scopeOfEntry returns the scope of the expressions in an entry of the target.
func (s *restorer) scopeOfEntry(e *dumpEntry) string {
	for _, holder := range slices.Concat([]*dumpEntry{e, cmp.Or(e.owner(), e)}, e.needs) {
		switch name := s.Target.identifier(holder.schema, holder.tag); {
		case holder.kind == "DOMAIN":
			return valueScope(name)
		case !strings.HasSuffix(holder.kind, "TABLE") && !strings.HasSuffix(holder.kind, "VIEW"):
		case e.kind == "TRIGGER":
			return triggerScope(name)
		default:
			return name
		}
	}
	return ""
}

func (e *dumpEntry) isReplaceable() bool {
	return e.kind == "FUNCTION" || e.kind == "PROCEDURE" || e.kind == "COMMENT"
}

var ownCommentSQL = regexp.MustCompile(` IS 'millrace [0-9a-f]{8}';\s*$`)

// isOwnComment reports whether an entry is the mark of an index that CreateIndexes has created.
func (e *dumpEntry) isOwnComment() bool {
	return e.kind == "COMMENT" && ownCommentSQL.MatchString(e.create)
}

// createMissing creates the objects that the target lacks, and replaces routines and comments.
func (s *restorer) createMissing(ctx context.Context) error {
	for _, e := range s.target.entries {
		if e.isOwnComment() && s.source.byKey[e.entryKey] == nil {
			if err := s.apply(ctx, e.entryKey, ownCommentSQL.ReplaceAllString(e.create, " IS NULL"), nil); err != nil {
				return err
			}
		}
	}
	for _, e := range s.wantedEntries() {
		script, present := e.create, s.target.byKey[e.entryKey]
		switch {
		case present == nil:
			script += e.revoke
		case !e.isReplaceable() || present.create == e.create:
			continue
		case e.kind != "COMMENT":
			script = "CREATE OR REPLACE " + strings.TrimPrefix(script, "CREATE ")
		}
		if err := s.apply(ctx, e.entryKey, script, nil); err != nil {
			return err
		}
		if s.causes[e.entryKey] == nil {
			s.report.note(e.object(), nil)
		}
	}
	return nil
}

func (s *restorer) listDifferences(ctx context.Context) error {
	for _, e := range s.wantedEntries() {
		switch present, cause := s.target.byKey[e.entryKey], s.causes[e.root().entryKey]; {
		case s.isSame(ctx, e, present) && (!e.isReplaceable() || cause == nil):
		case cause != nil && present == nil:
			s.report.reject(e.object(), "the target has refused it: "+cause.Error())
		case cause != nil:
			s.report.reject(e.object(), "its definition differs, and cannot be replaced: "+cause.Error())
		default:
			s.report.reject(e.object(), "its definition differs; compare the outputs of pg_dump --schema-only")
		}
	}
	return nil
}

// copyPositions lets the target's sequences continue after the source's.
func (s *restorer) copyPositions(ctx context.Context) error {
	if err := s.sequences.readSequences(ctx); err != nil {
		return fmt.Errorf("cannot read the source's sequences: %w", err)
	}
	for _, q := range s.sequences.list {
		if key := (entryKey{kind: "SEQUENCE", schema: q.schema, tag: q.name}); s.has[key] && s.source.byKey[key] != nil {
			s.report.note(SchemaObject{Kind: "counter", Name: q.schema + "." + q.name},
				s.sequences.copyPosition(ctx, q, s.Target.identifier(q.schema, q.name)))
		}
	}
	return nil
}
