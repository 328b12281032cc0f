package cutover

import (
	"context"
	"database/sql/driver"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// catalogEntry is an object in the catalog of a source or a target.
type catalogEntry struct {
	// schema is empty for an object of the whole database. table is set for a part of a table or view.
	kind, schema, table, name string
	// signature tells overloaded names apart. definition is empty if the user may not see it.
	signature, definition string
}

func (e catalogEntry) object() SchemaObject {
	var parts []string
	for _, part := range []string{e.schema, e.table, e.name} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return SchemaObject{Kind: e.kind, Name: strings.Join(parts, ".")}
}

// pgObjects returns the fields of catalogEntry for a whole database, without the members of
// extensions.
const pgObjects = `WITH n AS (SELECT oid, nspname::text s FROM pg_namespace
    WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'millrace_guard')),
  c AS (SELECT c.tableoid class, c.oid, s, relname::text t, relkind, relrowsecurity, relforcerowsecurity, reloptions
    FROM pg_class c JOIN n ON n.oid=relnamespace WHERE NOT relispartition)
SELECT kind, s, t, name, signature, definition FROM (
  SELECT class, oid, CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'f' THEN 'foreign table'
      WHEN 'S' THEN 'sequence' ELSE 'table' END, s, '', t, '',
    CASE WHEN relkind IN ('v','m')
      THEN concat('CREATE VIEW ', (SELECT string_agg(regexp_replace(o, '=(on|yes|1)$', '=true'), ' ' ORDER BY o)
        FROM unnest(reloptions) o WHERE relkind='v' AND o !~ '=(false|off|no|0)$'), E' AS\n', pg_get_viewdef(oid)) END
    FROM c WHERE relkind IN ('r','p','v','m','f','S')
  UNION ALL SELECT class, oid, 'partitioning', s, t, '', '', concat_ws(' ', pg_get_partkeydef(oid),
    (SELECT string_agg(pg_get_expr(relpartbound, p.oid), ', ' ORDER BY pg_get_expr(relpartbound, p.oid) COLLATE "C")
      FROM pg_inherits JOIN pg_class p ON p.oid=inhrelid WHERE inhparent=c.oid)) FROM c WHERE relkind='p'
  UNION ALL SELECT class, oid, 'inheritance', s, t, '', '',
    'INHERITS '||string_agg(inhparent::regclass::text, ', ' ORDER BY inhseqno)
    FROM c JOIN pg_inherits ON inhrelid=oid GROUP BY class, oid, s, t
  UNION ALL SELECT class, oid, 'row security', s, t, '', '',
    CASE WHEN relforcerowsecurity THEN 'FORCE' ELSE 'NO FORCE' END FROM c WHERE relrowsecurity
  UNION ALL SELECT x.tableoid, x.oid, 'trigger', s, t, tgname::text, '',
    replace(pg_get_triggerdef(x.oid), format(' ON %I.%I ', s, t), ' ')
      ||CASE tgenabled WHEN 'D' THEN ' DISABLED' WHEN 'R' THEN ' REPLICA' ELSE '' END
    FROM pg_trigger x JOIN c ON c.oid=tgrelid WHERE NOT tgisinternal
  UNION ALL SELECT x.tableoid, x.oid, 'policy', s, t, polname::text, '',
    concat_ws(' ', polcmd, polpermissive, (SELECT 'TO '||string_agg(r, ', ' ORDER BY r COLLATE "C")
        FROM unnest(polroles::regrole[]::text[]) r WHERE r<>'-'),
      'USING ('||pg_get_expr(polqual, c.oid)||')', 'WITH CHECK ('||pg_get_expr(polwithcheck, c.oid)||')')
    FROM pg_policy x JOIN c ON c.oid=polrelid
  UNION ALL SELECT x.tableoid, x.oid, 'rule', s, t, rulename::text, '',
    replace(pg_get_ruledef(x.oid), format(' TO %I.%I', s, t), ' TO '||c.oid::regclass)
      ||CASE WHEN ev_enabled IN ('D','R') THEN ' DISABLED' ELSE '' END
    FROM pg_rewrite x JOIN c ON c.oid=ev_class WHERE rulename<>'_RETURN'
  UNION ALL SELECT x.tableoid, x.oid, CASE contype WHEN 'p' THEN 'primary key' ELSE 'constraint' END, s, t,
    conname::text, '', CASE contype WHEN 'p' THEN quote_literal(conname)
      WHEN 'f' THEN replace(pg_get_constraintdef(x.oid), 'REFERENCES '||confrelid::regclass,
        (SELECT format('REFERENCES %s.%s ', s, relname) FROM pg_class p JOIN n ON n.oid=relnamespace
          WHERE p.oid=confrelid))
      ELSE pg_get_constraintdef(x.oid) END
    FROM pg_constraint x JOIN c ON c.oid=conrelid WHERE contype IN ('p','u','f','c','x')
      AND NOT EXISTS (SELECT FROM pg_class WHERE oid=confrelid AND relispartition AND NOT conislocal)
  UNION ALL SELECT x.tableoid, x.oid, CASE WHEN indisunique THEN 'unique index' ELSE 'index' END, s, t,
    relname::text, '', substring(pg_get_indexdef(x.oid) FROM ' USING (.*)')
    FROM pg_index JOIN pg_class x ON x.oid=indexrelid JOIN c ON c.oid=indrelid WHERE indisvalid
      AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid=x.oid AND contype IN ('p','u','x'))
  UNION ALL SELECT x.tableoid, x.oid, 'routine', s, '', proname::text, oidvectortypes(proargtypes),
    coalesce((SELECT concat_ws(' ', aggtransfn, aggfinalfn, aggtranstype::regtype, quote_literal(agginitval))
        FROM pg_aggregate WHERE aggfnoid=x.oid),
      regexp_replace(pg_get_functiondef(x.oid), '(("[^"]*")+|[^ ."]+)\.', 'pg_temp.'))
    FROM pg_proc x JOIN n ON n.oid=pronamespace
  UNION ALL SELECT x.tableoid, x.oid, 'type', s, '', typname::text, '', concat_ws(' ',
      (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid=x.oid),
      (SELECT string_agg(attname||' '||format_type(atttypid, atttypmod), ', ' ORDER BY attnum) FROM pg_attribute
        WHERE attrelid=typrelid AND attnum>0 AND NOT attisdropped),
      format_type(nullif(typbasetype, 0), typtypmod), CASE WHEN typnotnull THEN 'NOT NULL' END,
      (SELECT string_agg(pg_get_constraintdef(oid), ' ' ORDER BY conname) FROM pg_constraint
        WHERE contypid=x.oid AND contype='c'),
      (SELECT rngsubtype::regtype FROM pg_range WHERE rngtypid=x.oid), 'DEFAULT '||pg_get_expr(typdefaultbin, 0))
    FROM pg_type x JOIN n ON n.oid=typnamespace
  UNION ALL SELECT x.tableoid, x.oid, 'operator', s, '', oprname::text,
    concat(oprleft::regtype, ' ', oprright::regtype), oprcode::text FROM pg_operator x JOIN n ON n.oid=oprnamespace
  UNION ALL SELECT x.tableoid, x.oid, 'collation', s, '', collname::text, '', concat_ws(' ', j->>'collprovider',
      coalesce(j->>'colllocale', j->>'colliculocale', j->>'collcollate'), j->>'collicurules',
      CASE j->>'collisdeterministic' WHEN 'false' THEN 'nondeterministic' END)
    FROM pg_collation x JOIN n ON n.oid=collnamespace, to_json(x) j
  UNION ALL SELECT x.tableoid, x.oid, 'text search configuration', s, '', cfgname::text, '',
    (SELECT string_agg(maptokentype||' '||mapdict::regdictionary, ', ' ORDER BY maptokentype, mapseqno)
      FROM pg_ts_config_map WHERE mapcfg=x.oid)
    FROM pg_ts_config x JOIN n ON n.oid=cfgnamespace
  UNION ALL SELECT tableoid, oid, 'cast', '', '', castsource::regtype||' as '||casttarget::regtype, '',
    concat_ws(' ', castfunc::regproc, castcontext, castmethod) FROM pg_cast WHERE oid>=16384
  UNION ALL SELECT tableoid, oid, 'event trigger', '', '', evtname::text, '',
    concat_ws(' ', evtevent, evtfoid::regproc, evttags, evtenabled)
    FROM pg_event_trigger WHERE evtname<>'millrace_guard'
  UNION ALL SELECT tableoid, oid, 'extension', '', '', extname::text, '', '' FROM pg_extension WHERE extname<>'plpgsql'
) o(class, id, kind, s, t, name, signature, definition)
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid=class AND objid=id
  AND (deptype='e' OR deptype='i' AND kind IN ('type', 'routine', 'cast')))
ORDER BY 1, 2, 3, 4, 5`

// mysqlObjects return the fields of catalogEntry for one schema.
var mysqlObjects = []string{
	`SELECT 'table', table_schema, '', table_name, '', ''
FROM information_schema.tables WHERE table_schema=? AND table_type NOT IN ('SEQUENCE', 'VIEW') ORDER BY 4`,
	`SELECT 'view', table_schema, '', table_name, '', ''
FROM information_schema.tables WHERE table_schema=? AND table_type='VIEW' ORDER BY 4`,
	`SELECT 'partitioning', table_schema, table_name, '', '', ''
FROM information_schema.tables WHERE table_schema=? AND create_options LIKE '%partitioned%' ORDER BY 3`,
	`SELECT 'trigger', trigger_schema, event_object_table, trigger_name, '',
  CONCAT(action_timing, ' ', event_manipulation, ' ', TRIM(TRAILING ';' FROM action_statement))
FROM information_schema.triggers WHERE trigger_schema=? ORDER BY 3, action_order, 4`,
	`SELECT LOWER(routine_type), routine_schema, '', routine_name, routine_type,
  CONCAT('SQL SECURITY ', security_type, ' ', TRIM(TRAILING ';' FROM routine_definition))
FROM information_schema.routines WHERE routine_schema=? ORDER BY 1, 4`,
	`SELECT 'event', event_schema, '', event_name, '',
  CONCAT_WS(' ', execute_at, interval_value, interval_field, TRIM(TRAILING ';' FROM event_definition))
FROM information_schema.events WHERE event_schema=? ORDER BY 4`,
	`SELECT IF(index_name='PRIMARY', 'primary key', IF(MAX(non_unique), 'index', 'unique index')), table_schema,
  table_name, index_name, '', IF(index_name='PRIMARY', '', GROUP_CONCAT(column_name ORDER BY seq_in_index))
FROM information_schema.statistics WHERE table_schema=? GROUP BY table_schema, table_name, index_name ORDER BY 3, 4`,
	`SELECT DISTINCT 'constraint', table_schema, table_name, constraint_name, '', ''
FROM information_schema.key_column_usage WHERE table_schema=? AND referenced_table_name IS NOT NULL ORDER BY 3, 4`,
}

// mysqlParameters returns the parameters and results of a schema's routines.
const mysqlParameters = `SELECT specific_name, routine_type, parameter_mode, parameter_name, dtd_identifier
FROM information_schema.parameters WHERE specific_schema=? ORDER BY ordinal_position`

// objects reads a catalog. MySQL's has only the given schemas. PostgreSQL's definitions name each
// schema that is not in the search path.
func (d *Pool) objects(ctx context.Context, schemas, path []string) (list []catalogEntry, err error) {
	var rows [][]string
	if d.Postgres {
		rows, err = d.tryScript(ctx, path, pgObjects)
	}
	for i := 0; !d.Postgres && err == nil && i < len(schemas); i++ {
		var more [][]string
		more, err = d.mysqlObjectRows(ctx, schemas[i])
		rows = append(rows, more...)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the catalog of %s: %w", d.Server, err)
	}
	for _, v := range rows {
		list = append(list, catalogEntry{v[0], v[1], v[2], v[3], v[4], v[5]})
	}
	return list, nil
}

func (d *Pool) mysqlObjectRows(ctx context.Context, schema string) (all [][]string, err error) {
	rows, err := d.texts(ctx, mysqlParameters, schema)
	parameters := map[[2]string]string{}
	for _, v := range rows {
		parameters[[2]string(v)] += strings.TrimSpace(v[2]+" "+v[3]+" "+respellMySQL(v[4])) + ", "
	}
	for i := 0; err == nil && i < len(mysqlObjects); i++ {
		rows, err = d.texts(ctx, mysqlObjects[i], schema)
		for _, v := range rows {
			if v[5] != "" {
				v[5] = parameters[[2]string{v[3], v[4]}] + v[5]
			}
		}
		all = append(all, rows...)
	}
	if err != nil {
		return nil, err
	}
	return all, d.addViewDefinitions(ctx, schema, all)
}

// mysqlViewSQL matches a view's statement. The groups are its security, its columns and its query.
var mysqlViewSQL = regexp.MustCompile(`(?s) (SQL SECURITY \w+) VIEW (?:` + mysqlIdentifier + `\.?)+( \(.*?\))? AS (.*)`)

// addViewDefinitions gives the views among some rows a line with their options, and their query.
// MariaDB's information_schema may show a query only to its definer.
func (d *Pool) addViewDefinitions(ctx context.Context, schema string, rows [][]string) error {
	views := slices.DeleteFunc(slices.Clone(rows), func(v []string) bool { return v[0] != "view" })
	if len(views) == 0 {
		return nil
	}
	conn, err := d.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }()
	// The server omits the current database from the names in a view.
	for _, statement := range []string{"USE " + d.identifier(schema), "SET sql_mode=''"} {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	for _, v := range views {
		shown, _ := scanTexts(conn.QueryContext(ctx, "SHOW CREATE VIEW "+d.identifier(v[3]))) // it needs SHOW VIEW
		if len(shown) == 0 {
			continue
		}
		if m := mysqlViewSQL.FindStringSubmatch(shown[0][1]); m != nil {
			v[5] = m[1] + m[2] + "\n" + m[3]
		}
	}
	return ctx.Err()
}

// isOwn reports whether Millrace has created an object for itself. Its tables are not included,
// because the comparison reads them.
func (e catalogEntry) isOwn() bool {
	return e.kind == "index" && strings.HasPrefix(e.name, ownPrefix) || e.kind == "view" && e.name == probeName
}

// seesPrograms reports whether MySQL shows the user a schema's triggers, routines and events.
// Privileges from roles do not count.
func (d *Pool) seesPrograms(ctx context.Context, schema string) bool {
	rows, _ := d.texts(ctx, `SELECT DISTINCT privilege_type FROM (
  SELECT grantee, privilege_type FROM information_schema.user_privileges UNION ALL
  SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE ? LIKE table_schema) p
WHERE privilege_type IN ('TRIGGER', 'EXECUTE', 'EVENT')
  AND CAST(REPLACE(grantee, '''', '') AS BINARY)=CAST(CURRENT_USER() AS BINARY)`, schema)
	return len(rows) == 3
}

const qualifierSQL = `(?:"[^"]+"|[\pL_][\pL\d_$]*)\.`
