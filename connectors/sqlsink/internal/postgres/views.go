package postgres

import (
	"context"
	"fmt"
)

// PostgreSQL does not change the type of a column that a view reads. So the sink drops such views
// and creates them again, in the transaction of the change. It acts as each view's owner, so that no
// privilege changes and no query of a user runs with the sink's privileges.

// aroundViews is the body of a DO block. Its arguments are the table, the column and the statement.
const aroundViews = `DECLARE
	tbl oid := %s::regclass; col name := %s; change text := %s;
	me name := current_user; path text := current_setting('search_path');
	v record; r record; step text; drops text[] := '{}'; views text[] := '{}'; scripts text[] := '{}';
BEGIN
	PERFORM set_config('search_path', 'pg_catalog', true); -- the definitions then name all schemas
	FOR v IN WITH RECURSIVE reader(oid, depth) AS (
		SELECT ev_class, 1 FROM pg_depend JOIN pg_rewrite w ON w.oid = objid AND classid = w.tableoid
		JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
		WHERE refobjid = tbl AND attname = col AND ev_type = '1'
		UNION SELECT ev_class, depth + 1 FROM reader JOIN pg_depend ON refobjid = reader.oid
		JOIN pg_rewrite w ON w.oid = objid AND classid = w.tableoid
		WHERE ev_class <> reader.oid AND ev_type = '1' AND depth < 99)
		SELECT c.*, c.oid::regclass::text AS name, relowner::regrole::text AS owner,
			CASE relkind WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'VIEW' END AS kind
		FROM pg_class c JOIN (SELECT oid, max(depth) AS depth FROM reader GROUP BY 1) d USING (oid) ORDER BY depth, c.oid
	LOOP
		IF NOT pg_has_role(v.relowner, 'MEMBER') THEN
			RAISE 'view %% reads column %%, whose type must change, and user %% may not create the view again as its owner %%: '
				'drop the view and create it again when the table has continued, or run GRANT %% TO %%',
				v.name, col, me, v.owner, v.owner, quote_ident(me) USING ERRCODE = '2BP01';
		END IF;
		drops := format('SET LOCAL ROLE %%s; DROP %%s %%s', v.owner, v.kind, v.name) || drops;
		views := views || v.name;
		scripts := scripts || concat_ws('; ', 'SET LOCAL ROLE ' || v.owner,
			format('CREATE %%s %%s %%s AS %%s %%s', v.kind, v.name, 'WITH (' || array_to_string(v.reloptions, ', ') || ')',
				rtrim(pg_get_viewdef(v.oid), ';'), CASE v.relkind WHEN 'm' THEN 'WITH NO DATA' END),
			CASE WHEN v.relkind = 'm' AND v.relispopulated THEN 'REFRESH MATERIALIZED VIEW ' || v.name END);
		scripts := scripts || concat_ws('; ', 'SELECT',
			(SELECT string_agg(format('GRANT %%s %%s ON %%s TO %%s %%s', privilege_type, part, v.name,
				CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
				CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), '; ')
			FROM (SELECT '', v.relacl UNION ALL SELECT format('(%%I)', attname), attacl FROM pg_attribute
				WHERE attrelid = v.oid) acl(part, list), aclexplode(list)),
			(SELECT string_agg(pg_get_indexdef(indexrelid), '; ') FROM pg_index WHERE indrelid = v.oid),
			(SELECT string_agg(pg_get_triggerdef(oid), '; ') FROM pg_trigger WHERE tgrelid = v.oid),
			(SELECT string_agg(pg_get_ruledef(oid), ' ') FROM pg_rewrite WHERE ev_class = v.oid AND ev_type <> '1'),
			(SELECT string_agg(format('ALTER VIEW %%s ALTER %%I SET DEFAULT %%s', v.name, attname,
				pg_get_expr(adbin, adrelid)), '; ')
			FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE adrelid = v.oid),
			(SELECT string_agg(format('COMMENT ON %%s IS %%L', CASE objsubid WHEN 0 THEN v.kind || ' ' || v.name
				ELSE format('COLUMN %%s.%%I', v.name, attname) END, description), '; ')
			FROM pg_description LEFT JOIN pg_attribute ON attrelid = objoid AND attnum = objsubid
			WHERE classoid = 'pg_class'::regclass AND objoid = v.oid));
	END LOOP;
	FOREACH step IN ARRAY drops LOOP
		EXECUTE step;
	END LOOP;
	PERFORM set_config('role', me, true), set_config('search_path', path, true);
	EXECUTE change;
	PERFORM set_config('search_path', 'pg_catalog', true);
	FOR i IN 1 .. cardinality(views) LOOP
		BEGIN
			EXECUTE scripts[2 * i - 1];
			-- Default privileges must not give the new view more readers than the old one had.
			FOR r IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
				WHERE oid = views[i]::regclass AND grantee <> relowner
			LOOP
				EXECUTE format('REVOKE ALL ON %%s FROM %%s', views[i],
					CASE r.grantee WHEN 0 THEN 'PUBLIC' ELSE r.grantee::regrole::text END);
			END LOOP;
			EXECUTE scripts[2 * i];
		EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR integrity_constraint_violation THEN
			RAISE 'view %% cannot be created again after the type of column %% has changed (%%): drop the view, and '
				'create it again when the table has continued', views[i], col, SQLERRM USING ERRCODE = '2BP01';
		END;
	END LOOP;
	PERFORM set_config('role', me, true), set_config('search_path', path, true);
END`

func (p *pgDatabase) Widen(ctx context.Context, table, column, statement string) error {
	err := p.Define(ctx, statement)
	if !hasCode(err, "0A000") { // the server's answer to a view on the column
		return err
	}
	d := dialect{}
	body := fmt.Sprintf(aroundViews, d.TextLiteral(d.Quote(table)), d.TextLiteral(column), d.TextLiteral(statement))
	return p.Define(ctx, "DO "+d.TextLiteral(body))
}
