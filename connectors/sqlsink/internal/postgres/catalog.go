package postgres

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// columnsQuery reads the columns of the relations that a query for (at, oid) lists. These base types
// of a domain need their own form of values.
const columnsQuery = `SELECT wanted.at, a.attname,
	coalesce((SELECT format_type(typbasetype, typtypmod) FROM pg_type WHERE oid = a.atttypid
		AND typtype = 'd' AND format_type(typbasetype, NULL) ~ '^(bytea|bit|bit varying|.*hstore|.*\[\])$'),
		format_type(a.atttypid, a.atttypmod)), coalesce(a.attnum = ANY (i.indkey), false),
	NOT coalesce(i.indisvalid AND i.indimmediate, true), a.attgenerated <> '', a.attidentity = 'a',
	c.relkind = 'v' AND NOT c.relhastriggers OR row_security_active(c.oid),
	CASE WHEN a.attnotnull THEN ' NOT NULL' ELSE '' END,
	(SELECT CASE WHEN y.typtype = 'd' OR (SELECT typtype FROM pg_type WHERE oid = y.typelem) = 'd' THEN ''
		ELSE format_type(y.oid, -1) END FROM pg_type y WHERE y.oid = a.atttypid),
	(SELECT count(*) > 1 FROM pg_index WHERE indrelid = c.oid AND (indisunique OR indisexclusion)),
	a.attnotnull AND NOT a.atthasdef AND a.attidentity = '',
	EXISTS (SELECT FROM pg_type y JOIN pg_type u ON u.oid IN (y.oid, y.typelem)
		WHERE y.oid = a.atttypid AND u.typtype <> 'b' AND u.typnamespace <> 'pg_catalog'::regnamespace),
	coalesce((SELECT CASE WHEN o.collisdeterministic THEN 'locale:' ELSE 'nondeterministic:' END ||
		coalesce(j->>'colllocale', j->>'colliculocale', j->>'collcollate')
		FROM pg_collation o, to_jsonb(o) j WHERE o.oid = a.attcollation AND o.collprovider <> 'd'), '')
	FROM wanted JOIN pg_class c ON c.oid = wanted.oid JOIN pg_attribute a ON a.attrelid = c.oid
	LEFT JOIN pg_index i ON i.indrelid = a.attrelid AND i.indisprimary
	WHERE a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`

func (p *pgDatabase) Columns(ctx context.Context, table string) ([]sqldb.Column, error) {
	found, err := p.readColumns(ctx, []string{table}, "SELECT 1, to_regclass($1)::oid", dialect{}.Quote(table))
	return found[table], err
}

// ColumnsOfAll implements sqldb.Catalog. to_regclass would fail for a schema that the user may not
// use. The subqueries hide the arrays' length from the planner, which would compile a large query.
func (p *pgDatabase) ColumnsOfAll(ctx context.Context, tables []string) (map[string][]sqldb.Column, error) {
	if p.readsColumnsSingly {
		return nil, nil
	}
	schemas, quoted := make([]string, len(tables)), make([]string, len(tables))
	for i, table := range tables {
		schemas[i], _ = splitName(table)
		quoted[i] = dialect{}.Quote(table)
	}
	found, err := p.readColumns(ctx, tables, `SELECT at, to_regclass(CASE WHEN home = '' OR
		(SELECT has_schema_privilege(oid, 'USAGE') FROM pg_namespace WHERE nspname = home::name) THEN name END)::oid
		FROM unnest((SELECT $1::text[]), (SELECT $2::text[])) WITH ORDINALITY n (home, name, at) OFFSET 0`,
		schemas, quoted)
	if err != nil && p.Judge(err) != sqldb.Passing { // it would come again, as for a name outside the encoding
		p.readsColumnsSingly = true
	}
	return found, err
}

// readColumns runs columnsQuery. wanted returns the place of each table, from 1, and its oid.
func (p *pgDatabase) readColumns(
	ctx context.Context, tables []string, wanted string, args ...any,
) (map[string][]sqldb.Column, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	defer p.rest()
	rows, err := p.conn.Query(ctx, "WITH wanted (at, oid) AS ("+wanted+") "+columnsQuery, args...)
	if err != nil {
		return nil, err
	}
	var at int
	var c sqldb.Column
	found := map[string][]sqldb.Column{}
	_, err = pgx.ForEachRow(rows, []any{
		&at, &c.Name, &c.Text, &c.Key, &c.Loose, &c.Generated, &c.Always, &c.Staged, &c.Attributes, &c.Cast, &c.Astray,
		&c.Required, &c.UserType, &c.Collation,
	}, func() error {
		found[tables[at-1]] = append(found[tables[at-1]], c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// Unique implements sqldb.Database. ON CONFLICT would miss the index, but rows that are copied
// straight into the table never get there. It takes none of several indexes when one is deferrable.
// A view has those of the table behind it.
func (p *pgDatabase) Unique(ctx context.Context, table string, columns []string) (there bool, err error) {
	if err := p.ensure(ctx); err != nil {
		return false, err
	}
	defer p.rest()
	err = p.conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_class WHERE oid = to_regclass($1) AND relkind = 'v') OR coalesce((SELECT bool_and(i.indimmediate) FROM pg_index i
		WHERE i.indrelid = to_regclass($1) AND i.indisunique AND i.indisvalid AND i.indpred IS NULL
		AND i.indnkeyatts = cardinality($2::text[]) AND i.indnkeyatts =
		(SELECT count(*) FROM pg_attribute a WHERE a.attrelid = i.indrelid
		AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts-1]) AND a.attname = ANY ($2::text[]))), false)`,
		dialect{}.Quote(table), columns).Scan(&there)
	return there, err
}

func (p *pgDatabase) Parents(ctx context.Context) ([]string, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	defer p.rest()
	rows, err := p.conn.Query(ctx, `WITH p AS (SELECT c.oid, c.relname, n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid IN (SELECT confrelid FROM pg_constraint WHERE contype = 'f' AND confdeltype IN ('c', 'n', 'd')))
		SELECT nspname, relname FROM p UNION ALL SELECT '', relname FROM p WHERE pg_table_is_visible(oid)`)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		var schema, table string
		err := row.Scan(&schema, &table)
		if table = namePart(table); schema != "" {
			table = namePart(schema) + "." + table
		}
		return table, err
	})
}

// Ties implements sqldb.Database. A partitioned table has those of its partitions too.
func (p *pgDatabase) Ties(ctx context.Context, table string) (why string, err error) {
	if err := p.ensure(ctx); err != nil {
		return "", err
	}
	defer p.rest()
	err = p.conn.QueryRow(ctx, `SELECT coalesce(max(CASE
		WHEN relkind NOT IN ('r', 'p') OR relkind = 'r' AND relhassubclass OR relhasrules OR row_security_active(c.oid)
			THEN 'the table is not a plain table'
		WHEN EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal) THEN 'the table has triggers'
		WHEN EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'f') THEN 'the table has a foreign key'
		WHEN (SELECT count(*) > 1 FROM pg_index WHERE indrelid = c.oid AND (indisunique OR indisexclusion))
			THEN 'the table has a second unique index'
		END), '') FROM pg_class c
		WHERE c.oid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_tree(to_regclass($1))) || to_regclass($1)::oid)`,
		dialect{}.Quote(table)).Scan(&why)
	return why, err
}

func (p *pgDatabase) Indexed(ctx context.Context, table, column string) (bool, error) {
	rows, err := p.Texts(ctx, "SELECT '' FROM pg_index JOIN pg_attribute ON attrelid=indrelid AND attnum=indkey[0] "+
		"WHERE indrelid=to_regclass(?) AND attname=?", dialect{}.Quote(table), column)
	return len(rows) > 0, err
}

func (p *pgDatabase) Triggers(ctx context.Context, table string) ([][]string, error) {
	if !p.ChecksForeignKeys() {
		return nil, nil
	}
	rows, err := p.Texts(ctx, "SELECT tgname::text, ?::text FROM pg_trigger WHERE NOT tgisinternal AND tgenabled='O' AND "+
		"tgrelid=to_regclass(?) ORDER BY 1", p.ForeignKeyFix(), dialect{}.Quote(table))
	if len(rows) > 0 && p.role == roleDenied {
		p.role = roleWanted // the user may have followed the fix, and this event may begin the reload
	}
	return rows, err
}

// dependentsQuery finds grants, and all objects that depend on a table, except its primary key, its
// defaults and the indexes that Millrace has created.
const dependentsQuery = `SELECT '' FROM pg_class c WHERE oid = to_regclass(?) AND (relacl IS NOT NULL OR relrowsecurity
	OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attacl IS NOT NULL)
	OR EXISTS (SELECT FROM pg_depend d WHERE refclassid = 'pg_class'::regclass AND refobjid = c.oid AND deptype <> 'i'
		AND classid <> 'pg_attrdef'::regclass
		AND NOT EXISTS (SELECT FROM pg_constraint WHERE classid = tableoid AND oid = objid AND contype IN ('p', 'n'))
		AND NOT EXISTS (SELECT FROM pg_class i WHERE classid = tableoid AND i.oid = objid
			AND (i.relname LIKE 'millrace\_%' OR obj_description(i.oid, 'pg_class') LIKE 'millrace %'))))`

func (p *pgDatabase) HasDependents(ctx context.Context, table string) (bool, error) {
	rows, err := p.Texts(ctx, dependentsQuery, dialect{}.Quote(table))
	return len(rows) > 0, err
}

func (p *pgDatabase) TableNames(ctx context.Context) ([][]string, error) {
	return p.Texts(ctx, "SELECT relname::text FROM pg_class")
}

func (*pgDatabase) FoldsNames(context.Context) bool { return false }

// pgPrivileges returns for each missing privilege on a schema and a table its scope, its effect and its fix.
const pgPrivileges = `SELECT scope, what, fix FROM
	(SELECT coalesce(nullif(?, ''), current_schema(), 'public') s, ?::text t, current_database() d, current_user u) a
	LEFT JOIN pg_namespace n ON nspname = s LEFT JOIN pg_class c ON relnamespace = n.oid AND relname = t::name,
	LATERAL (VALUES
	(NOT has_database_privilege(d, 'TEMPORARY'), '', 'create temporary tables',
		format('GRANT TEMPORARY ON DATABASE %I TO %I;', d, u)),
	(n.oid IS NULL AND NOT has_database_privilege(d, 'CREATE'), 'create', format('create tables in a new schema %s', s),
		format('CREATE SCHEMA %I AUTHORIZATION %I;', s, u)),
	(NOT has_schema_privilege(n.oid, 'USAGE') OR c.oid IS NULL AND NOT has_schema_privilege(n.oid, 'CREATE'), 'create',
		format('create tables in schema %s', s), format('GRANT USAGE, CREATE ON SCHEMA %I TO %I;', s, u)),
	(NOT pg_has_role(relowner, 'USAGE'), 'table', format('alter table %s.%s', s, t),
		format('ALTER TABLE %I.%I OWNER TO %I;', s, t, u)),
	(current_setting('session_replication_role') <> 'replica' AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid
		AND tgconstrrelid <> 0), '', 'switch off the foreign keys during the copy', '')
	) checks (missing, scope, what, fix) WHERE missing`

func (p *pgDatabase) Privileges(ctx context.Context, name string, _ bool) (missing []sqldb.Privilege, err error) {
	schema, table := splitName(name)
	rows, err := p.Texts(ctx, pgPrivileges, schema, table)
	for _, row := range rows {
		missing = append(missing, sqldb.Privilege{
			Message: "The target's user may not " + row[1], Fix: cmp.Or(row[2], p.ForeignKeyFix()),
			OfTable: row[0] == "table", Creates: row[0] == "create",
		})
	}
	return missing, err
}
