package cutover

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// pgMigrationGrants returns the statements that let the user change the tables $1, and the other
// objects of their schemas.
const pgMigrationGrants = `WITH t AS (
  SELECT c.oid, relnamespace FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace
  WHERE nspname||'.'||relname IN (SELECT json_array_elements_text($1::json)))
SELECT format('GRANT CREATE ON SCHEMA %s TO %I;', relnamespace::regnamespace, current_user)
FROM t WHERE NOT has_schema_privilege(relnamespace, 'CREATE')
UNION SELECT CASE WHEN rolsuper THEN format('ALTER %s OWNER TO %I;', name, current_user)
  ELSE format('GRANT %I TO %I;', rolname, current_user) END
FROM (SELECT tableoid, oid, relnamespace, relowner, 'TABLE '||oid::regclass FROM pg_class
    WHERE relkind IN ('v','m') OR oid IN (SELECT oid FROM t)
  UNION ALL SELECT tableoid, oid, typnamespace, typowner, 'TYPE '||oid::regtype FROM pg_type WHERE typtype IN ('e','d')
  UNION ALL SELECT tableoid, oid, pronamespace, proowner, 'ROUTINE '||oid::regprocedure FROM pg_proc WHERE oid>=16384
) o(class, id, namespace, owner, name) JOIN pg_roles r ON r.oid=owner
WHERE namespace IN (SELECT relnamespace FROM t) AND NOT pg_has_role(owner, 'USAGE')
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid=class AND objid=id AND deptype='e')
ORDER BY 1 DESC LIMIT 20`

// CheckMigrations implements contract.MigrationFollower.
func (c Cutover) CheckMigrations(ctx context.Context) (follows bool, missing []connectors.Finding, err error) {
	if other, err := c.ChangesEngine(ctx); other || err != nil || len(c.Tables) == 0 {
		return false, nil, err
	}
	report := func(lack, fix string) {
		if fix != "" {
			missing = append(missing, connectors.Finding{
				Code: connectors.CodeMissingPrivilege, Fix: fix,
				Message: "Some migrations cannot flow back, because " + lack + ". Without the grant, run their " +
					"statements in the old database yourself.",
			})
		}
	}
	const mayNotChange = "the old database's user may not create or change all objects"
	if c.Target.Postgres {
		var tables []string
		for _, t := range c.Tables {
			tables = append(tables, t.Schema+"."+t.Name)
		}
		list, _ := json.Marshal(tables) // text always encodes
		rows, err := c.Target.texts(ctx, pgMigrationGrants, string(list))
		report(mayNotChange, strings.Join(slices.Concat(rows...), " "))
		return true, missing, err
	}
	const toSee = "SHOW VIEW, TRIGGER, EXECUTE, EVENT"
	grant, err := c.Target.missingGrant(ctx, c.Tables[0].Schema,
		"CREATE, ALTER, DROP, INDEX, REFERENCES, CREATE VIEW, CREATE ROUTINE, ALTER ROUTINE, "+toSee)
	if err != nil {
		return true, nil, err
	}
	report(mayNotChange, grant)
	grant, err = c.Source.missingGrant(ctx, c.Tables[0].Table.Database, toSee)
	report("the new database's user cannot see all views, triggers, routines and events", grant)
	return true, missing, err
}

// missingGrant returns the statement that completes a MySQL user's privileges on a database, or "".
// The default is the session's database. Privileges from roles do not count.
func (d *Pool) missingGrant(ctx context.Context, database, privileges string) (string, error) {
	var user string
	err := d.QueryRowContext(ctx, "SELECT CURRENT_USER(), COALESCE(NULLIF(?, ''), DATABASE())", database).
		Scan(&user, &database)
	if err != nil {
		return "", err
	}
	rows, err := d.texts(ctx, `SELECT privilege_type FROM (
  SELECT grantee, privilege_type FROM information_schema.user_privileges UNION ALL
  SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE ? LIKE table_schema) p
WHERE CAST(REPLACE(grantee, '''', '') AS BINARY)=CAST(CURRENT_USER() AS BINARY)`, database)
	held := slices.Concat(rows...)
	missing := slices.DeleteFunc(strings.Split(privileges, ", "), func(p string) bool { return slices.Contains(held, p) })
	if err != nil || len(missing) == 0 {
		return "", err
	}
	at := max(strings.LastIndexByte(user, '@'), 0)
	return fmt.Sprintf("GRANT %s ON %s.* TO %s@%s;", strings.Join(missing, ", "), d.identifier(database),
		d.identifier(user[:at]), d.identifier(user[at+1:])), nil
}
