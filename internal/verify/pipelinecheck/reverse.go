package pipelinecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/cutover"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify"
)

const (
	// pgTables and mysqlTables return the default schema, and the schema and name of each table.
	pgTables = `SELECT coalesce(current_schema(), ''), nspname, relname FROM pg_class
JOIN pg_namespace n ON n.oid=relnamespace WHERE relkind IN ('r','p') AND NOT relispartition`
	mysqlTables = `SELECT DATABASE(), table_schema, table_name FROM information_schema.tables
WHERE table_schema=DATABASE() AND table_type NOT IN ('VIEW','SEQUENCE')`

	pgParents = `SELECT coalesce(string_agg(DISTINCT nspname||'.'||relname, chr(10)), '') FROM pg_inherits
JOIN pg_class c ON c.oid=inhparent AND relkind='r' JOIN pg_namespace n ON n.oid=relnamespace`

	// mysqlHidesTriggers returns the user if it cannot see the triggers of a database.
	mysqlHidesTriggers = `SELECT COALESCE(MAX(CONCAT(QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', 1)), '@',
  QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', -1)))), '') FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM (
  SELECT grantee, privilege_type FROM information_schema.user_privileges UNION ALL
  SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE ? LIKE table_schema) p
WHERE privilege_type='TRIGGER' AND CAST(REPLACE(grantee, '''', '') AS BINARY)=CAST(CURRENT_USER() AS BINARY))`
)

// planReverse checks the pipeline back to the source, and changes nothing. It returns nil unless
// the user has asked for one.
func (r *checkRun) planReverse(ctx context.Context, pairs []*pair) (back *cutover.Reversal, err error) {
	if !r.in.Reverse || len(pairs) == 0 {
		return nil, nil
	}
	r.announce("planning the pipeline back to the source")
	if slices.ContainsFunc(pairs, func(p *pair) bool { return p.sink != pairs[0].sink }) {
		return nil, errors.New("the pipeline cannot be reversed, because it has several mirrors in SQL databases")
	}
	copies, err := listCopies(ctx, pairs)
	if err != nil {
		return nil, fmt.Errorf("cannot list the target's tables: %w", err)
	}
	sameEngine, missing, err := checkMigrations(ctx, pairs)
	if err != nil {
		return nil, err
	}
	copies.SameEngine = sameEngine
	check := checkSeesTriggers
	if pairs[0].From.DB.Postgres {
		check = checkNoHeirs
	}
	back, err = r.cluster.PlanReverse(ctx, r.pipeline, copies)
	if err := errors.Join(err, check(ctx, pairs)); err != nil {
		return nil, err
	}
	for _, p := range slices.Concat(back.Problems, missing) {
		if p.Severity == api.SeverityWarning {
			r.out.Objects = append(r.out.Objects, api.SchemaObject{
				Sink: pairs[0].id.sink, Kind: "pipeline back", Name: cmp.Or(p.Table, p.Part), Outcome: "left",
				Reason: strings.TrimSuffix(strings.TrimSuffix(p.Message, ".")+". Fix: "+p.Fix, ". Fix: "),
				Waiver: api.WaiverHarmless,
			})
		}
	}
	return back, nil
}

// listCopies sorts the tables of the pairs' target into copies and others.
func listCopies(ctx context.Context, pairs []*pair) (planning.Copies, error) {
	copies := planning.Copies{Target: pairs[0].sink.Part, Originals: map[definition.TableName]definition.TableName{}}
	query, home := mysqlTables, ""
	if pairs[0].Copy.Postgres {
		query = pgTables
	}
	rows, err := pairs[0].To.DB.SQL.QueryContext(ctx, query)
	if err != nil {
		return copies, err
	}
	defer rows.Close()
	for rows.Next() {
		var t definition.TableName
		if err := rows.Scan(&home, &t.Schema, &t.Name); err != nil {
			return copies, err
		}
		copies.Existing = append(copies.Existing, t)
	}
	for _, p := range pairs {
		name := definition.TableName{Schema: cmp.Or(p.Copy.Schema, home), Name: p.Copy.Table}
		copies.Originals[name] = definition.TableName{Schema: p.Source.Schema, Name: p.Source.Table}
	}
	return copies, rows.Err()
}

// checkSeesTriggers returns an error if a plan would miss triggers. MySQL runs them for each write.
func checkSeesTriggers(ctx context.Context, pairs []*pair) error {
	db, schema := pairs[0].From.DB, pairs[0].Source.Schema
	var user string
	if err := db.SQL.QueryRowContext(ctx, mysqlHidesTriggers, schema).Scan(&user); err != nil || user == "" {
		return err
	}
	return fmt.Errorf("the source's user cannot see whether triggers would change the rows that come back; run "+
		"GRANT TRIGGER ON %s.* TO %s", verify.Place{Table: schema}.Quoted(), user)
}

// checkNoHeirs returns an error if a sink's update of a source table would also reach other tables.
func checkNoHeirs(ctx context.Context, pairs []*pair) error {
	var lines string
	if err := pairs[0].From.DB.SQL.QueryRowContext(ctx, pgParents).Scan(&lines); err != nil {
		return err
	}
	parents := strings.Split(lines, "\n")
	if at := slices.IndexFunc(pairs, func(p *pair) bool { return slices.Contains(parents, p.id.table) }); at >= 0 {
		return fmt.Errorf("the pipeline cannot be reversed, because other tables inherit from %s", pairs[at].id.table)
	}
	return nil
}

// startReverse returns when the pipeline back to the source has its position in the target's log,
// and so will get all writes of the application.
func (r *checkRun) startReverse(ctx context.Context, back *cutover.Reversal) error {
	r.announce("starting the pipeline back to the source")
	p, err := back.Start(ctx)
	if err != nil {
		return fmt.Errorf("cannot start the pipeline back to the source; run the command again: %w", err)
	}
	r.out.Reverse = p.Spec.Name
	if err = r.cluster.awaitStream(ctx, p); err == nil {
		err = r.cluster.recordBaseline(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("pipeline %s does not copy back to the source yet, so do not start the application: %w. "+
			"Fix the cause, and run the command again", p.Spec.Name, err)
	}
	return nil
}

// awaitStream waits until a new pipeline with one source and one target streams all its tables.
func (c *Cluster) awaitStream(ctx context.Context, p *stored.Pipeline) error {
	source, sink := p.With(api.RoleSource)[0], p.With(api.RoleTarget)[0]
	s := &session{cluster: c, pipeline: p, ends: map[string]*end{source.Name: {Member: source}, sink.Name: {Member: sink}}}
	began := time.Now()
	// A task that is still starting would lose the signal, which is repeated only after seconds.
	if err := poll(ctx, func(context.Context) (bool, error) {
		final, err := c.trouble(source)
		return err == nil || final || time.Since(began) > troubleMax, nil
	}); err != nil {
		return err
	}
	if err := poll(ctx, s.mark(tableID{source: source.Name, sink: sink.Name})); err != nil {
		return err
	}
	for id, t := range c.tables(p) {
		if err := held(t); err != nil {
			return fmt.Errorf("%s: %w", id.table, err)
		}
	}
	return nil
}
