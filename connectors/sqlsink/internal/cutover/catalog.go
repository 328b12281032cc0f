package cutover

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// identifier quotes the parts of a name.
func (d *Pool) identifier(parts ...string) string {
	quote := "`"
	if d.Postgres {
		quote = `"`
	}
	quoted := make([]string, len(parts))
	for i, part := range parts {
		quoted[i] = quote + strings.ReplaceAll(part, quote, quote+quote) + quote
	}
	return strings.Join(quoted, ".")
}

func (d *Pool) identifiers(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = d.identifier(name)
	}
	return strings.Join(quoted, ", ")
}

// literal quotes a text for the session of a cutoverRun.
func (d *Pool) literal(text string) string {
	quoted := "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text) + "'"
	if d.Postgres {
		return "E" + quoted
	}
	return quoted
}

// texts returns the rows of a query. NULL is an empty text.
func (d *Pool) texts(ctx context.Context, query string, args ...any) (out [][]string, err error) {
	rows, err := d.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.Server, err)
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	values, into := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range values {
		into[i] = &values[i]
	}
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return nil, err
		}
		row := make([]string, len(values))
		for i, v := range values {
			row[i] = v.String
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

// tableQuery asks the catalog about one table. MySQL's form gets schema and name, and PostgreSQL's the quoted name.
type tableQuery struct{ mysql, postgres string }

func (d *Pool) askCatalog(ctx context.Context, q tableQuery, schema, table string) ([][]string, error) {
	if d.Postgres {
		return d.texts(ctx, q.postgres, d.identifier(schema, table))
	}
	return d.texts(ctx, q.mysql, schema, table)
}

// catalogColumn has the attributes of a column that a cut-over must keep or compare.
type catalogColumn struct {
	name, declared, collation, comment string
	// extra is MySQL's column of that name. On PostgreSQL it is attidentity: a, d or empty.
	extra string
	// sequence is the quoted name of the sequence that the column owns.
	sequence                       string
	notNull, hasDefault, generated bool
	// special is set for PostgreSQL's arrays, and for types that are not built in.
	special bool
}

// catalogColumns are the columns of a table.
type catalogColumns struct {
	list       []catalogColumn
	columnName func(postgres bool, name string) string
}

// find returns the column with a name, else one that differs only in case, else nil.
func (t catalogColumns) find(name string) *catalogColumn {
	list := t.list
	at := slices.IndexFunc(list, func(c catalogColumn) bool {
		return c.name == name || c.name == t.columnName(true, name)
	})
	if at < 0 {
		at = slices.IndexFunc(list, func(c catalogColumn) bool { return strings.EqualFold(c.name, name) })
	}
	if at < 0 {
		return nil
	}
	return &list[at]
}

// spell returns the table's own spelling of columns, or nil if it lacks one.
func (t catalogColumns) spell(names []string) (own []string) {
	for _, name := range names {
		c := t.find(name)
		if c == nil {
			return nil
		}
		own = append(own, c.name)
	}
	return own
}

var catalogColumnsQuery = tableQuery{
	mysql: `SELECT column_name, column_type, collation_name, column_comment, LOWER(extra), '', is_nullable='NO',
  column_default IS NOT NULL, generation_expression<>'', 0
FROM information_schema.columns WHERE table_schema=? AND table_name=? ORDER BY ordinal_position`,
	postgres: `SELECT attname, format_type(atttypid, atttypmod),
  (SELECT nullif(collname, 'default') FROM pg_collation WHERE oid=attcollation), '', attidentity::text,
  pg_get_serial_sequence(attrelid::regclass::text, attname), attnotnull::int, atthasdef::int,
  (to_json(a)->>'attgenerated'<>'')::int, (atttypid>=16384 OR format_type(atttypid, NULL) LIKE '%[]')::int
FROM pg_attribute a WHERE attrelid=to_regclass($1) AND attnum>0 AND NOT attisdropped ORDER BY attnum`,
}

func (c Cutover) catalogColumns(ctx context.Context, d *Pool, schema, table string) (catalogColumns, error) {
	var list []catalogColumn
	rows, err := d.askCatalog(ctx, catalogColumnsQuery, schema, table)
	for _, v := range rows {
		list = append(list, catalogColumn{
			name: v[0], declared: v[1], collation: v[2], comment: v[3], extra: v[4], sequence: v[5],
			notNull: v[6] == "1", hasDefault: v[7] == "1", generated: v[8] == "1", special: v[9] == "1",
		})
	}
	return catalogColumns{list, c.ColumnName}, err
}

// The queries for a schema's unmoved objects return kind, name, and the table that the object belongs to.
const (
	mysqlUnmoved = `SELECT 'view', table_name, '' FROM information_schema.tables WHERE table_schema=? AND table_type='VIEW'
;SELECT 'trigger', trigger_name, event_object_table FROM information_schema.triggers WHERE trigger_schema=?
;SELECT LOWER(routine_type), routine_name, '' FROM information_schema.routines WHERE routine_schema=?
;SELECT 'event', event_name, '' FROM information_schema.events WHERE event_schema=?
;SELECT 'partitioning', '', table_name FROM information_schema.tables
  WHERE table_schema=? AND create_options LIKE '%partitioned%'`

	pgUnmoved = `WITH n AS (SELECT oid FROM pg_namespace WHERE nspname=$1),
  c AS (SELECT oid, relname, relkind FROM pg_class WHERE relnamespace IN (TABLE n))
SELECT kind, name, parent FROM (
  SELECT oid, CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' ELSE 'foreign table' END,
    relname::text, ''::text FROM c WHERE relkind IN ('v','m','f')
  UNION ALL SELECT oid, 'partitioning', '', relname FROM c WHERE relkind='p'
  UNION ALL SELECT c.oid, 'inheritance', '', relname FROM pg_inherits JOIN c ON c.oid=inhrelid
  UNION ALL SELECT t.oid, 'trigger', tgname, relname FROM pg_trigger t JOIN c ON c.oid=tgrelid WHERE NOT tgisinternal
  UNION ALL SELECT p.oid, 'policy', polname, relname FROM pg_policy p JOIN c ON c.oid=polrelid
  UNION ALL SELECT r.oid, 'rule', rulename, relname FROM pg_rewrite r JOIN c ON c.oid=ev_class
  UNION ALL SELECT oid, 'routine', proname, '' FROM pg_proc WHERE pronamespace IN (TABLE n)
  UNION ALL SELECT oid, 'extension', extname, '' FROM pg_extension WHERE extnamespace IN (TABLE n)
) o(id, kind, name, parent) WHERE NOT EXISTS (SELECT FROM pg_depend WHERE objid=id AND deptype='e') ORDER BY 1, 2, 3`
)

// schemas returns the source's schemas that have a copied table.
func (r *cutoverRun) schemas() (list []string) {
	for _, t := range r.Tables {
		list = append(list, t.Table.Database)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// copyOf finds a mirrored table by its name at the source. It returns nil if there is none.
func (r *cutoverRun) copyOf(name string) *cutoverTable {
	if at := slices.IndexFunc(r.copies, func(t *cutoverTable) bool { return t.sourceName() == name }); at >= 0 {
		return r.copies[at]
	}
	return nil
}

// listUnmoved lists the kinds of objects that a cut-over never creates.
func (r *cutoverRun) listUnmoved(ctx context.Context) error {
	for _, schema := range r.schemas() {
		queries := pgUnmoved
		if !r.Source.Postgres {
			queries = mysqlUnmoved
			r.leave(SchemaObject{Kind: "hidden objects", Name: schema},
				"this list has triggers, routines and events only if the source's user has TRIGGER, EXECUTE and EVENT")
		}
		for query := range strings.SplitSeq(queries, ";") {
			rows, err := r.Source.texts(ctx, query, schema)
			if err != nil {
				return err
			}
			for _, v := range rows {
				if kind, name, table := v[0], v[1], v[2]; table == "" || r.copyOf(schema+"."+table) != nil {
					name = schema + "." + strings.Trim(table+"."+name, ".")
					r.leave(SchemaObject{Kind: kind, Name: name}, "create it in the target if the application needs it")
				}
			}
		}
	}
	return nil
}

// showCreate returns MySQL's declaration of a source table. information_schema hides parts of it from a user who may
// only read, and has outdated counters.
func (r *cutoverRun) showCreate(ctx context.Context, t *cutoverTable) (declaration string, err error) {
	query := "SHOW CREATE TABLE " + r.Source.identifier(t.Table.Database, t.Table.Name)
	err = r.Source.QueryRowContext(ctx, query).Scan(new(string), &declaration)
	return declaration, err
}
