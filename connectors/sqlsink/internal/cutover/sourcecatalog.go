package cutover

import (
	"cmp"
	"context"
	"slices"
)

// sourceCatalog has the source's objects, and their places in the target.
type sourceCatalog struct {
	// wanted is the source's catalog. places has the target's schemas for each of the source's, and
	// nil for a schema whose tables the pipeline leaves out.
	wanted []catalogEntry
	places map[string][]string
	// sourcePath and targetPath are the search paths under which PostgreSQL prints definitions.
	sourcePath, targetPath []string
}

// read reads the source's catalog, and decides where the target must have its objects.
func (c *sourceCatalog) read(ctx context.Context, dbs Databases, tables tableList, home string, report *report,
) (err error) {
	if err := c.chooseSearchPaths(ctx, dbs, tables, home); err != nil {
		return err
	}
	c.wanted, err = dbs.Source.objects(ctx, tables.schemas(), c.sourcePath)
	if err != nil {
		return err
	}
	c.wanted = slices.DeleteFunc(c.wanted, catalogEntry.isOwn)
	c.places = map[string][]string{"": {""}}
	for _, t := range tables {
		if from, to := t.Table.Database, cmp.Or(t.Schema, home); !slices.Contains(c.places[from], to) {
			c.places[from] = append(c.places[from], to)
		}
	}
	for _, e := range c.wanted {
		if _, known := c.places[e.schema]; !known && e.kind == "table" && !isOwnName(e.name) {
			c.places[e.schema] = nil
			report.remark(SchemaObject{Kind: "schema", Name: e.schema},
				"the pipeline copies none of its tables, so the cut-over has not compared it")
		}
	}
	for _, e := range c.wanted {
		if _, known := c.places[e.schema]; !known && dbs.Target.Postgres {
			c.places[e.schema] = []string{e.schema}
		} else if !known {
			c.places[e.schema] = []string{home}
		}
	}
	return nil
}

// chooseSearchPaths lets PostgreSQL omit the schemas of the tables and extensions that are in
// another schema in the target. The definitions of both sides then have the same names.
func (c *sourceCatalog) chooseSearchPaths(ctx context.Context, dbs Databases, tables tableList, home string) error {
	if !dbs.Source.Postgres || !dbs.Target.Postgres {
		return nil
	}
	var from, to []string
	add := func(source, target string) {
		if source != target && (!slices.Contains(from, source) || !slices.Contains(to, target)) {
			from, to = append(from, source), append(to, target)
		}
	}
	for _, t := range tables {
		add(t.Table.Database, cmp.Or(t.Schema, home))
	}
	const query = "SELECT extname, nspname FROM pg_extension JOIN pg_namespace n ON n.oid=extnamespace ORDER BY 1"
	wanted, errSource := dbs.Source.texts(ctx, query)
	present, err := dbs.Target.texts(ctx, query)
	for _, v := range wanted {
		if at := slices.IndexFunc(present, func(p []string) bool { return p[0] == v[0] }); at >= 0 {
			add(v[1], present[at][1])
		}
	}
	c.sourcePath, c.targetPath = slices.Concat(from, to), slices.Concat(to, from)
	return cmp.Or(errSource, err)
}
