package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// installedSchema is a schema that the application has installed in the target. A cut-over advances
// its counters, and lists the data that it lacks. Its definitions are right by assumption.
type installedSchema struct {
	Cutover
	session *ddlSession
	report  *report
	copies  copyList
	catalog *sourceCatalog
}

func (c Cutover) completeInstalled(ctx context.Context) ([]SchemaObject, error) {
	r := newRun(c)
	defer r.session.close()
	if err := runSteps(ctx, r.open, r.readSource); err != nil {
		return r.report.objects, err
	}
	s, counters := r.newInstalledSchema(), r.newInstalledCounters()
	if err := runSteps(ctx, counters.move, s.listObjects, s.listOrphans, r.newCollationMover().compareCollations,
		r.compareEnvironment, r.newAccessAudit().listWiderAccess); err != nil {
		return r.report.objects, err
	}
	err := r.copies.each(ctx, s.listColumns, r.newLargeObjectMover().moveLargeObjects)
	r.newLargeObjectMover().compareLargeObjects(ctx)
	r.report.remark(SchemaObject{Kind: "schema", Name: "installed"},
		"it is the application's own, so only rows and counters move")
	return r.report.objects, cmp.Or(err, ctx.Err())
}

// leaveData lists a table or column that stays behind. It is only a note if the source has no rows
// for the clause from.
func (s installedSchema) leaveData(ctx context.Context, o SchemaObject, from string) {
	if rows, err := s.Source.texts(ctx, "SELECT 1 FROM "+from+" LIMIT 1"); err == nil && len(rows) == 0 {
		s.report.remark(o, "the pipeline does not copy it, and it is empty")
	} else {
		s.report.leave(o, "the pipeline does not copy it, so its data stays behind")
	}
}

// listObjects lists the tables that stay behind, and notes the programs without a namesake.
func (s installedSchema) listObjects(ctx context.Context) error {
	present, err := s.Target.objects(ctx, s.Tables.targetSchemas(s.session.home), nil)
	if err != nil {
		return err
	}
	names := map[string]bool{}
	for _, e := range present {
		names[strings.ToLower(e.name)] = true
	}
	programs := []string{"view", "materialized view", "trigger", "function", "procedure", "event"}
	for _, e := range s.catalog.wanted {
		switch o := e.object(); {
		case len(s.catalog.places[e.schema]) == 0 || isOwnName(e.name):
		case e.kind == "table" && s.copies.find(o.Name) == nil:
			s.leaveData(ctx, o, s.Source.identifier(e.schema, e.name))
		case slices.Contains(programs, e.kind) && !names[strings.ToLower(e.name)]:
			s.report.remark(o, "the installed schema has none of this name; create it if the application needs it")
		}
	}
	return nil
}

func (s installedSchema) listColumns(ctx context.Context, t *cutoverTable) error {
	for _, d := range t.Definition.Columns {
		switch o := t.object("column", d.Name); {
		case t.target.find(d.Name) != nil:
		case s.isRedundant(t.CopiedTable, d):
			s.report.remark(o, "the installed table does not need it")
		default:
			table := s.Source.identifier(t.Table.Database, t.Table.Name)
			s.leaveData(ctx, o, table+" WHERE "+s.Source.identifier(d.Name)+" IS NOT NULL")
		}
	}
	for _, to := range t.target.list {
		if t.source.find(to.name) == nil && !to.generated {
			s.report.remark(t.object("added column", to.name),
				"the source lacks it, so the moved rows have its default; fill it "+
					"if a trigger or the application derives its values")
		}
	}
	return nil
}

// schemaForeignKeys returns for each column of a schema's foreign keys the table, the key's name, the
// column, and the schema, table and column of the parent.
var schemaForeignKeys = tableQuery{
	mysql: `SELECT table_name, constraint_name, column_name, referenced_table_schema, referenced_table_name,
  referenced_column_name FROM information_schema.key_column_usage
WHERE table_schema=? AND referenced_table_name IS NOT NULL ORDER BY 1, 2, ordinal_position`,
	postgres: `SELECT c.relname, conname, a.attname, m.nspname, p.relname, b.attname
FROM pg_constraint JOIN pg_class c ON c.oid=conrelid JOIN pg_namespace n ON n.oid=c.relnamespace
  JOIN pg_class p ON p.oid=confrelid JOIN pg_namespace m ON m.oid=p.relnamespace
  CROSS JOIN unnest(conkey, confkey) WITH ORDINALITY k(own, other, place)
  JOIN pg_attribute a ON a.attrelid=c.oid AND a.attnum=own JOIN pg_attribute b ON b.attrelid=p.oid AND b.attnum=other
WHERE contype='f' AND convalidated AND conparentid=0 AND n.nspname=$1 ORDER BY 1, 2, place`,
}

// listOrphans lists the foreign keys that the rows violate, because the sink writes without their
// checks.
func (s installedSchema) listOrphans(ctx context.Context) error {
	for _, schema := range s.Tables.targetSchemas(s.session.home) {
		rows, err := s.Target.askSchema(ctx, schemaForeignKeys, schema)
		if err != nil {
			return err
		}
		for len(rows) > 0 {
			n := 1
			for n < len(rows) && slices.Equal(rows[n][:2], rows[0][:2]) {
				n++
			}
			s.checkForeignKey(ctx, schema, rows[:n])
			rows = rows[n:]
		}
	}
	return nil
}

func (s installedSchema) copyNamed(schema, name string) *cutoverTable {
	named := func(t *cutoverTable) bool { return t.Schema == schema && t.Name == name }
	if at := slices.IndexFunc(s.copies, named); at >= 0 {
		return s.copies[at]
	}
	return nil
}

// checkForeignKey takes one key's rows of schemaForeignKeys.
func (s installedSchema) checkForeignKey(ctx context.Context, schema string, key [][]string) {
	first, quote := key[0], s.Target.identifier
	child, parent := s.copyNamed(schema, first[0]), s.copyNamed(first[3], first[4])
	if child == nil && parent == nil || !s.Live && !s.HasSteps && sourceEnforces(child, parent, key) {
		return // the query would lengthen the application's pause
	}
	var filled, equal []string
	for _, v := range key {
		filled, equal = append(filled, quote("c", v[2])+" IS NOT NULL"), append(equal, quote("p", v[5])+"="+quote("c", v[2]))
	}
	rows, err := s.Target.texts(ctx, fmt.Sprintf(
		"SELECT count(*) FROM %s c WHERE %s AND NOT EXISTS (SELECT 1 FROM %s p WHERE %s)", quote(schema, first[0]),
		strings.Join(filled, " AND "), quote(first[3], first[4]), strings.Join(equal, " AND ")))
	switch o := (SchemaObject{Kind: "orphans", Name: schema + "." + first[0] + "." + first[1]}); {
	case err != nil:
		s.report.leave(o, "cannot check the foreign key: "+err.Error())
	case rows[0][0] != "0":
		s.report.leave(o, rows[0][0]+" rows refer to no row of "+first[4]+", although the installed foreign key demands one")
	}
}

// sourceEnforces reports whether the source has the same foreign key. One on texts does not count,
// because the source's collation may accept another case.
func sourceEnforces(child, parent *cutoverTable, key [][]string) bool {
	if child == nil || parent == nil {
		return false
	}
	same := func(name string, v []string) bool {
		from := child.source.find(name)
		return strings.EqualFold(name, v[2]) && from != nil && from.collation == ""
	}
	return slices.ContainsFunc(child.Definition.ForeignKeys, func(k connectors.ForeignKey) bool {
		return k.Parent == parent.sourceName() && slices.EqualFunc(k.Columns, key, same)
	})
}

// noteGenerated says that a schema which Millrace has translated is not the application's own.
func (r *cutoverRun) noteGenerated(ctx context.Context) error {
	if other, err := r.ChangesEngine(ctx); !other || err != nil || r.ChosenType == nil {
		return err
	}
	r.report.remark(SchemaObject{Kind: "schema", Name: "generated"},
		"the application's migrations may expect other types, "+
			"defaults and names. If it supports this engine, install its own schema in an empty database, and move there "+
			"with --for application. If it had installed this one, install it again, and set schema.installed: true in "+
			"the target's config")
	for _, t := range r.copies {
		for _, from := range t.source.list {
			if to := t.target.find(from.name); to != nil && !r.losesType(&from, to) && isDashedUUID(&from, to) {
				r.report.remark(t.object("uuid", to.name), r.typeDifference(t, &from, to))
			}
		}
	}
	return nil
}

func isDashedUUID(from, to *catalogColumn) bool {
	return from.declared == "uuid" && strings.HasSuffix(to.declared, "char(36)")
}
