package cutover

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ownPrefix begins the names of the tables and indexes that sinks create for themselves.
const ownPrefix = "millrace_"

// isOwnName reports whether a sink has created an object for itself, or for saved or kept rows.
func isOwnName(name string) bool { return strings.HasPrefix(name, ownPrefix) || guard.IsSideName(name) }

var (
	// dialectKinds are compared only within a dialect. Between dialects, the steps that translate
	// tables report them.
	dialectKinds = []string{
		"index", "unique index", "constraint", "type", "operator", "collation", "text search configuration", "cast",
	}
	// bindingKinds change the results of an application's statements on a table.
	bindingKinds = []string{
		"unique index", "constraint", "trigger", "rule", "policy", "row security", "inheritance",
	}
)

// catalogComparer compares the source's objects with the target's.
type catalogComparer struct {
	Databases
	session   *ddlSession
	report    *report
	tables    tableList
	copies    copyList
	catalog   *sourceCatalog
	live      bool
	ownSchema bool
	// returns is true if the target is the application's former database.
	returns bool
}

// identity returns the fields by which an entry of the source finds one of the target.
func (c catalogComparer) identity(e catalogEntry) catalogEntry {
	if e.kind == "function" || e.kind == "procedure" {
		e.kind = "routine"
	}
	if e.kind == "primary key" {
		e.name = ""
	}
	if !c.sameDialect() {
		e.signature = ""
	}
	e.definition = ""
	return e
}

func (c catalogComparer) compares(e catalogEntry) bool {
	return e.kind != "sequence" && (c.sameDialect() || !slices.Contains(dialectKinds, e.kind))
}

// compareObjects lists the objects that only one side has, and those whose definitions differ.
func (c catalogComparer) compareObjects(ctx context.Context) error {
	places := slices.Concat(slices.Collect(maps.Values(c.catalog.places))...)
	schemas := slices.Compact(slices.Sorted(slices.Values(places)))
	present, err := c.Target.objects(ctx, schemas, c.catalog.targetPath)
	if err != nil {
		return err
	}
	unmatched := map[catalogEntry]catalogEntry{}
	for _, e := range present {
		unmatched[c.identity(e)] = e
	}
	c.listMissing(ctx, unmatched)
	dropped, mirrors := c.droppedCopies(ctx, present), map[[2]string]bool{}
	for _, t := range c.copies {
		mirrors[[2]string{t.Schema, t.Name}] = true
	}
	for _, e := range present {
		_, extra := unmatched[c.identity(e)]
		inScope := e.table == "" && slices.Contains(schemas, e.schema) || mirrors[[2]string{e.schema, e.table}]
		if extra && inScope && c.compares(e) {
			c.listExtra(e, dropped)
		}
	}
	for _, schema := range c.tables.schemas() {
		if !c.Source.Postgres && !c.Source.seesPrograms(ctx, schema) {
			c.report.remark(SchemaObject{Kind: contract.HiddenObjects, Name: schema},
				"this list has triggers, routines and events only if the source's user has TRIGGER, EXECUTE and EVENT")
		}
	}
	return nil
}

// listMissing lists the source's objects that the target lacks, and removes the others from
// unmatched.
func (c catalogComparer) listMissing(ctx context.Context, unmatched map[catalogEntry]catalogEntry) {
	present, listed := maps.Clone(unmatched), map[string]bool{}
	for _, o := range c.report.objects {
		listed[o.Name] = listed[o.Name] || o.Reason != "" && !o.Note
	}
	copied, mirrors, views := map[string]bool{}, map[string]*cutoverTable{}, map[string]bool{}
	for _, t := range c.tables {
		copied[t.Table.Database+"."+t.Table.Name] = true
		delete(unmatched, catalogEntry{kind: "table", schema: cmp.Or(t.Schema, c.session.home), name: t.Name})
	}
	for _, t := range c.copies {
		mirrors[t.sourceName()] = t
	}
	for _, e := range c.catalog.wanted {
		views[e.schema+"."+e.name] = views[e.schema+"."+e.name] || strings.HasSuffix(e.kind, "view")
	}
	for _, e := range c.catalog.wanted {
		o, id, places := e.object(), c.identity(e), c.catalog.places[e.schema]
		if t := mirrors[e.schema+"."+e.table]; t != nil {
			id.table, places = t.Name, []string{t.Schema}
		} else if len(places) == 0 || e.table != "" && !views[e.schema+"."+e.table] {
			continue
		}
		var other catalogEntry
		for _, id.schema = range places {
			other = cmp.Or(other, present[id])
			delete(unmatched, id)
		}
		switch {
		case e.kind == "table":
			if !copied[o.Name] && !isOwnName(e.name) {
				c.report.leave(o, "the pipeline does not copy it")
			}
		case !c.compares(e) || listed[o.Name] && e.table != "" && e.name != "":
		case other.kind == "":
			c.report.leave(o, "create it in the target if the application needs it")
		case c.sameDialect() && c.returns && (e.isHidden() || other.isHidden()): // a privilege must not bar the way back
			c.report.remark(SchemaObject{Kind: contract.HiddenObjects, Name: o.Name}, hiddenDefinition)
		case c.sameDialect():
			if reason := c.whyDifferent(ctx, e, other); reason != "" {
				c.report.leave(o, reason)
			}
		}
	}
}

const hiddenDefinition = "the cut-over cannot read both definitions; grant both users SHOW VIEW for a view, and " +
	"SELECT ON *.* for a routine"

func (e catalogEntry) isHidden() bool {
	return e.definition == "" && slices.Contains(programKinds, e.kind)
}

// whyDifferent compares an object of the source with the target's. It returns "" if they mean the same.
func (c catalogComparer) whyDifferent(ctx context.Context, want, have catalogEntry) string {
	same, advice := want.definition == have.definition, ""
	switch {
	case c.Target.Postgres:
		same = pgPrinter{c.Target, c.catalog.targetPath}.same(ctx, c.scopeOf(have), c.withCopiedParent(want), have.definition)
	case !slices.Contains(programKinds, want.kind):
	case slices.Contains(c.report.objects, want.object()): // this run has created it from the source's statement
		return ""
	case want.isHidden() || have.isHidden():
		return hiddenDefinition
	case want.kind == "view":
		v := c.compareMySQLViews(ctx, want, have)
		if same = v == equivalent; v == unreadable {
			advice = "; if only its spelling differs, grant the target's user CREATE VIEW, which the comparison needs"
		}
	case slices.ContainsFunc(c.copies, func(t *cutoverTable) bool { return t.restored }):
		advice = "; drop it in the target, and run the command again"
	}
	if same {
		return ""
	}
	return "its definition differs" + briefly("; the source has ", want.definition) +
		briefly("; the target has ", have.definition) + advice
}

// scopeOf returns the scope of the expressions in an object of a PostgreSQL target.
func (c catalogComparer) scopeOf(e catalogEntry) string {
	switch {
	case e.kind == "type":
		return valueScope(c.Target.identifier(e.schema, e.name))
	case e.kind == "trigger":
		return triggerScope(c.Target.identifier(e.schema, e.table))
	case e.table != "":
		return c.Target.identifier(e.schema, e.table)
	}
	return ""
}

// withCopiedParent returns a definition. In a foreign key, it has the name of the parent's copy.
func (c catalogComparer) withCopiedParent(e catalogEntry) string {
	head, rest, _ := strings.Cut(e.definition, " REFERENCES ")
	if parent, tail, ok := strings.Cut(rest, " ("); ok && strings.HasPrefix(head, "FOREIGN KEY ") {
		if t := c.copies.find(parent); t != nil {
			return head + " REFERENCES " + t.Schema + "." + t.Name + " (" + tail
		}
	}
	return e.definition
}

func (c catalogComparer) compareMySQLViews(ctx context.Context, want, have catalogEntry) verdict {
	wantOptions, query, _ := strings.Cut(want.definition, "\n")
	haveOptions, present, _ := strings.Cut(have.definition, "\n")
	for _, schema := range c.tables.schemas() {
		query = renameDatabase(query, c.Source.identifier(schema), c.Target.identifier(have.schema))
	}
	switch {
	case wantOptions != haveOptions:
		return different
	case query == present:
		return equivalent
	}
	return mysqlPrinter{c.session.conn}.compareQueries(ctx, query, present)
}

// briefly returns a definition after a prefix, or nothing if it does not fit into a line.
func briefly(prefix, definition string) string {
	const bytesMax = 100
	if definition == "" || len(definition) > bytesMax || strings.Contains(definition, "\n") {
		return ""
	}
	return prefix + definition
}

// listExtra lists an object that only the target has. It is a difference if it acts on a copy, or
// if the pipeline has left it behind.
func (c catalogComparer) listExtra(e catalogEntry, dropped map[string]bool) {
	o := e.object()
	o.Kind = "added " + o.Kind
	isOverload := func(w catalogEntry) bool {
		return w.kind == e.kind && w.name == e.name && slices.Contains(c.catalog.places[w.schema], e.schema)
	}
	switch {
	case e.kind == "table" && (dropped[e.name] || dropped[o.Name] || strings.Contains(e.name, "__old_")):
		c.report.leave(o, "it is the copy of a table that the source no longer has; drop it")
	case e.kind == "row security" && c.live && c.ownSchema: // see guardRows; the switch compares it
	case isOwnName(e.name):
		c.report.remark(o, "Millrace has created it for itself; drop it when no pipeline writes to the target")
	case e.kind == "routine" && slices.ContainsFunc(c.catalog.wanted, isOverload):
		c.report.leave(o, "the source has no such routine for ("+e.signature+"), so calls may reach the wrong one; drop it")
	case slices.Contains(bindingKinds, e.kind):
		advice := "drop it unless the application expects it"
		if isSpareName(e.table, e.name) {
			advice = "keep it if the cut-over has created it in place of another listed object"
		}
		c.report.leave(o, "the source's table does not have it; "+advice)
	default:
		c.report.remark(o, "the source does not have it")
	}
}

// droppedCopies returns the tables that sinks have kept after their source's DROP TABLE, with or
// without their schema. It skips the states of other users' sinks, which it may not read.
func (c catalogComparer) droppedCopies(ctx context.Context, present []catalogEntry) map[string]bool {
	dropped := map[string]bool{}
	for _, e := range present {
		if e.kind != "table" || e.name != ownPrefix+"tables" {
			continue
		}
		rows, _ := c.Target.texts(ctx, "SELECT state FROM "+c.Target.identifier(e.schema, e.name))
		for _, v := range rows {
			var state struct {
				Target  string `json:"target"`
				Dropped bool   `json:"dropped"`
			}
			if json.Unmarshal([]byte(v[0]), &state) == nil && state.Dropped { // other rows hold positions
				dropped[strings.ReplaceAll(state.Target, `"`, "")] = true
			}
		}
	}
	return dropped
}
