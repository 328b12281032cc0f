package cutover

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A cut-over moves no privileges. But a new object in PostgreSQL starts with some: PUBLIC may use
// routines and types, and the target may have default privileges. The transaction that creates an
// object revokes those that the source denies.

// pgSecurables defines the objects that have privileges. A definer runs with its owner's privileges.
const pgSecurables = `WITH securable AS (
  SELECT o.*, nspname, i.identity, CASE i.type WHEN 'procedure' THEN 'PROCEDURE' ELSE word END AS kind FROM (
    SELECT tableoid, oid, pronamespace, proowner, proacl, 'FUNCTION', 'f', prosecdef FROM pg_proc
    UNION ALL SELECT tableoid, oid, typnamespace, typowner, typacl, 'TYPE', 'T', false FROM pg_type
      WHERE typtype IN ('d','e','r') OR typtype='b' AND typelem=0
        OR typrelid IN (SELECT oid FROM pg_class WHERE relkind='c')
    UNION ALL SELECT tableoid, oid, relnamespace, relowner, relacl, 'TABLE', 'r',
        relkind='m' OR relkind='v' AND concat(reloptions) !~ 'security_invoker=(t|on|y|1)'
      FROM pg_class WHERE relkind IN ('r','p','v','m','f')
    UNION ALL SELECT tableoid, oid, relnamespace, relowner, relacl, 'SEQUENCE', 's', false
      FROM pg_class WHERE relkind='S'
    UNION ALL SELECT tableoid, oid, oid, nspowner, nspacl, 'SCHEMA', 'n', false FROM pg_namespace
  ) o(class, id, namespace, owner, acl, word, letter, definer)
  JOIN pg_namespace n ON n.oid=namespace, pg_identify_object(class, id, 0) i
  WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'millrace_guard'))
`

// pgDenials returns the privileges that the roles $1 lack at the source. A role also must not get a
// definer that it cannot reach there, or whose owner is weaker than the target's user. That user
// owns the tables $2, and $3 says whether it is a superuser.
const pgDenials = pgSecurables + `, strong AS (
  SELECT r.oid FROM pg_roles r WHERE rolsuper OR NOT $3::bool AND NOT EXISTS (
    SELECT FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace
    WHERE nspname||'.'||relname IN (SELECT json_array_elements_text($2::json))
      AND NOT pg_has_role(r.oid, relowner, 'USAGE')))
SELECT class||' '||id, kind, identity, who, string_agg(p, ','), held::int
FROM securable, aclexplode(acldefault(letter::"char", owner)) a(grantor, grantee, p, grantable),
  (SELECT rolname FROM pg_roles WHERE rolname::text IN (SELECT json_array_elements_text($1::json))
    UNION SELECT 'public') r(who), LATERAL (SELECT
  CASE word WHEN 'FUNCTION' THEN has_function_privilege(who, id, p) WHEN 'TYPE' THEN has_type_privilege(who, id, p)
    WHEN 'TABLE' THEN has_table_privilege(who, id, p) WHEN 'SEQUENCE' THEN has_sequence_privilege(who, id, p)
    ELSE has_schema_privilege(who, id, p) END) h(held)
WHERE grantee=owner AND p<>'MAINTAIN' AND NOT (held
  AND (NOT definer OR owner IN (SELECT oid FROM strong) AND has_database_privilege(who, current_database(), 'CONNECT')
    AND (nspname<>'public' OR has_schema_privilege(who, namespace, 'USAGE'))))
GROUP BY 1, 2, 3, 4, 6 ORDER BY 2, 3, 4`

const pgGrantee = `CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END`

const pgDefaultGrantees = `SELECT DISTINCT ` + pgGrantee + ` FROM pg_default_acl, aclexplode(defaclacl)
WHERE pg_get_userbyid(defaclrole)=current_user AND grantee<>defaclrole`

// denial has the privileges on an object that the source does not give to a role.
type denial struct {
	// catalogID is as in dumpEntry. kind and name follow ON in a statement.
	catalogID, kind, name, role string
	privileges                  []string
	// forOwner means that the role has the privileges at the source, but on a definer with a weaker owner.
	forOwner bool
}

func (d denial) revocation(target *Pool) string {
	return fmt.Sprintf("REVOKE %s ON %s %s FROM %s;",
		strings.Join(d.privileges, ", "), d.kind, d.name, target.identifier(d.role))
}

// closesRoutine reports whether the denial keeps all roles from calling a routine.
func (d denial) closesRoutine() bool { return d.role == "public" && d.privileges[0] == "EXECUTE" }

// readDenials returns the denials for PUBLIC, and for those of some roles that the source knows.
func (c Cutover) readDenials(ctx context.Context, roles []string) (list []denial, err error) {
	var superuser string
	if err := c.Target.QueryRowContext(ctx, "SHOW is_superuser").Scan(&superuser); err != nil {
		return nil, err
	}
	asJSON := func(names []string) string {
		text, _ := json.Marshal(append([]string{}, names...)) // text always encodes
		return string(text)
	}
	tables := slices.Collect(maps.Keys(c.Tables.copiedNames()))
	rows, err := c.Source.texts(ctx, pgDenials, asJSON(roles), asJSON(tables), superuser)
	if err != nil {
		return nil, fmt.Errorf("cannot read the source's privileges: %w", err)
	}
	for _, v := range rows {
		list = append(list, denial{
			catalogID: v[0], kind: v[1], name: v[2], role: v[3], privileges: strings.Split(v[4], ","), forOwner: v[5] == "1",
		})
	}
	return list, nil
}

// addRevocations sets dumpEntry.revoke in the source's dump.
func (c Cutover) addRevocations(ctx context.Context, dump *schemaDump) error {
	rows, err := c.Target.texts(ctx, pgDefaultGrantees)
	if err != nil {
		return err
	}
	roles := slices.Concat(rows...)
	denials, err := c.readDenials(ctx, roles)
	statements := map[string]string{}
	for _, d := range denials {
		if d.closesRoutine() || d.kind == "TYPE" || slices.Contains(roles, d.role) {
			statements[d.catalogID] += d.revocation(c.Target) + "\n"
		}
	}
	for _, e := range dump.entries {
		e.revoke = statements[e.catalogID] + c.guardRows(dump, e, roles)
	}
	return err
}

// guardRows returns a statement that keeps roles with default privileges from the rows of a table
// whose policies come later. Forced row security would also stop the sink.
func (c Cutover) guardRows(dump *schemaDump, table *dumpEntry, roles []string) string {
	security := dump.byKey[entryKey{kind: "ROW SECURITY", schema: table.schema, tag: table.tag}]
	switch {
	case table.kind != "TABLE" || security == nil || len(roles) == 0:
		return ""
	case table.has(" FORCE ROW LEVEL SECURITY;"):
		return "REVOKE ALL ON " + c.Target.identifier(table.schema, table.tag) + " FROM " +
			c.Target.identifiers(roles) + ";\n"
	}
	return security.create
}

// mysqlDefiners returns the routines and views of a schema that run with their definer's privileges.
const mysqlDefiners = `SELECT routine_name, definer, routine_definition FROM information_schema.routines
  WHERE routine_schema=? AND security_type='DEFINER'
UNION ALL SELECT table_name, definer, '' FROM information_schema.views
  WHERE table_schema=? AND security_type='DEFINER' ORDER BY 1`

var dynamicSQL = regexp.MustCompile(`(?i)\bPREPARE\s+\S+\s+FROM\b|\bEXECUTE\s+IMMEDIATE\b`)

// listChangedDefiners lists MySQL's programs that now run as the target's user. A new program has no
// grants there. But if it builds statements, only its definer's privileges limit its later callers.
func (r mysqlRestorer) listChangedDefiners(ctx context.Context, schema string) error {
	var user string
	if err := r.session.conn.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&user); err != nil {
		return err
	}
	present, err := r.Target.texts(ctx, mysqlDefiners, r.session.home, r.session.home)
	if err != nil {
		return err
	}
	wanted, err := r.Source.texts(ctx, mysqlDefiners, schema, schema)
	var names []string
	for _, v := range wanted {
		runsAsUser := func(p []string) bool { return p[0] == v[0] && p[1] == user }
		switch {
		case v[1] == user || !slices.ContainsFunc(present, runsAsUser):
		case dynamicSQL.MatchString(v[2]):
			r.report.leave(SchemaObject{Kind: "definer", Name: schema + "." + v[0]}, fmt.Sprintf(
				"it builds statements, and runs "+
					"them as %s instead of %s; create it with another definer, or with SQL SECURITY INVOKER", user, v[1]))
		default:
			names = append(names, v[0])
		}
	}
	if len(names) > 0 {
		r.report.remark(SchemaObject{Kind: "definer", Name: user}, "its privileges now apply within "+firstOf(names))
	}
	return err
}

// firstOf lists as many names as fit into a message.
func firstOf(names []string) string {
	const shown = 10
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
