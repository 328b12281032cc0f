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

// literal quotes a text for a ddlSession.
func (d *Pool) literal(text string) string {
	quoted := "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text) + "'"
	if d.Postgres {
		return "E" + quoted
	}
	return quoted
}

// texts returns the rows of a query. NULL is an empty text.
func (d *Pool) texts(ctx context.Context, query string, args ...any) (out [][]string, err error) {
	if out, err = scanTexts(d.QueryContext(ctx, query, args...)); err != nil {
		return nil, fmt.Errorf("%s: %w", d.Server, err)
	}
	return out, nil
}

func scanTexts(rows *sql.Rows, err error) (out [][]string, _ error) {
	if err != nil {
		return nil, err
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
	// unconverted says why restoreTypes has not changed a copy's column.
	unconverted error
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

// showCreate returns MySQL's declaration of a source table. information_schema hides parts of it from a user who may
// only read, and has outdated counters.
func (c Databases) showCreate(ctx context.Context, t *cutoverTable) (declaration string, err error) {
	query := "SHOW CREATE TABLE " + c.Source.identifier(t.Table.Database, t.Table.Name)
	err = c.Source.QueryRowContext(ctx, query).Scan(new(string), &declaration)
	return declaration, err
}
