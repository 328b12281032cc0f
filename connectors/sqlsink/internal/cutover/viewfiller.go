package cutover

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// pgMaterializedViews returns the filled materialized views, each after its input views. The
// third column says whether it reads one of the tables $1.
const pgMaterializedViews = `WITH RECURSIVE reads(view, relation) AS (
    SELECT oid, oid FROM pg_class WHERE relkind='m' AND relispopulated
    UNION SELECT view, refobjid FROM reads JOIN pg_rewrite w ON ev_class=relation
      JOIN pg_depend ON classid='pg_rewrite'::regclass AND objid=w.oid AND refclassid='pg_class'::regclass)
SELECT nspname, relname, bool_or(relation=ANY($1::text[]::regclass[]::oid[]))::int
FROM reads JOIN pg_class c ON c.oid=view JOIN pg_namespace n ON n.oid=relnamespace
  LEFT JOIN (SELECT oid FROM pg_class WHERE relkind='m') m ON m.oid=relation
GROUP BY 1, 2, view ORDER BY count(m.oid), view`

// pgRowsDigest is independent of the order of the rows. A relation with the alias millrace_row follows.
const pgRowsDigest = `SELECT concat(count(*), ' ',
  sum(('x'||encode(substr(sha256(convert_to(millrace_row::text, 'UTF8')), 1, 8), 'hex'))::bit(64)::bigint)) FROM `

// viewFiller gives the materialized views of a PostgreSQL target the rows that the source's have.
type viewFiller struct {
	Databases
	session  *ddlSession
	report   *report
	copies   copyList
	catalog  *sourceCatalog
	live     bool
	hasSteps bool
}

// fill waits for the switch, because earlier rows would be stale.
func (f viewFiller) fill(ctx context.Context, settings *pgSettings) error {
	if f.live {
		return nil
	}
	wanted, errSource := f.Source.texts(ctx, pgMaterializedViews, "{}")
	present, err := f.Target.texts(ctx, "SELECT schemaname, matviewname FROM pg_matviews")
	for _, v := range wanted {
		for _, p := range present {
			if p[1] == v[1] && slices.Contains(f.catalog.places[v[0]], p[0]) {
				o := SchemaObject{Kind: "materialized view", Name: v[0] + "." + v[1]}
				f.fillView(ctx, settings, o, f.Source.identifier(v[0], v[1]), f.Target.identifier(p...))
			}
		}
	}
	return cmp.Or(errSource, err, ctx.Err())
}

func (d *Pool) digestRows(ctx context.Context, quoted string) (digest string, err error) {
	err = d.QueryRowContext(ctx, pgRowsDigest+quoted+" millrace_row").Scan(&digest)
	return digest, err
}

func (f viewFiller) fillView(ctx context.Context, settings *pgSettings, o SchemaObject, from, to string) {
	want, unread := f.Source.digestRows(ctx, from)
	isEqual := func() bool {
		have, err := f.Target.digestRows(ctx, to) // an unfilled view gives an error
		return err == nil && have == want
	}
	if isEqual() {
		return
	}
	switch err := f.refresh(ctx, settings, to); {
	case err != nil:
		f.report.leave(o, "cannot refresh it: "+err.Error())
	case unread != nil:
		f.report.leave(o, "cannot compare its rows; the source's user needs SELECT on it: "+unread.Error())
	case isEqual():
	case f.hasSteps:
		f.report.leave(o, "its rows differ after a refresh; accept it if the pipeline's steps change its tables, or else "+
			"refresh it at the source")
	default:
		f.report.leave(o, "its rows differ after a refresh; run REFRESH MATERIALIZED VIEW "+from+" at the source, or accept "+
			"the target's newer rows")
	}
}

// refresh uses the application's settings. In Millrace's own time zone, a view would group its rows
// by other days.
func (f viewFiller) refresh(ctx context.Context, settings *pgSettings, quoted string) error {
	names := slices.Clone(answerSettings)
	for k := range settings.own {
		if k.role == "" && k.isCustom() {
			names = append(names, k.name)
		}
	}
	var script strings.Builder
	for _, name := range names {
		value := settings.value(settingKey{name: name})
		if value != "" && (name != "search_path" || len(f.catalog.targetPath) == 0) {
			name = f.Target.literal(name)
			script.WriteString("SELECT set_config(" + name + ", " + f.Target.literal(value) + ", true) " +
				"WHERE " + name + " NOT IN (SELECT name FROM pg_settings WHERE context<>'user'); ")
		}
	}
	return f.session.runScript(ctx, script.String()+"REFRESH MATERIALIZED VIEW "+quoted)
}

// refreshOwnViews refreshes the materialized views that read the copies of another engine's tables.
func (f viewFiller) refreshOwnViews(ctx context.Context) error {
	if f.live || !f.Target.Postgres {
		return nil
	}
	var copies []string
	for _, t := range f.copies {
		copies = append(copies, t.quoted)
	}
	views, err := f.Target.texts(ctx, pgMaterializedViews, copies)
	if views = slices.DeleteFunc(views, func(v []string) bool { return v[2] != "1" }); len(views) == 0 {
		return err
	}
	settings, err := f.Target.readSettings(ctx)
	if err != nil {
		return err
	}
	for _, v := range views {
		if err := f.refresh(ctx, settings, f.Target.identifier(v[0], v[1])); err != nil {
			f.report.leave(SchemaObject{Kind: "materialized view", Name: v[0] + "." + v[1]},
				"have its owner refresh it, and accept it: "+err.Error())
		}
	}
	return ctx.Err()
}
