package cutover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
)

// pgGrants returns the privileges of others than an object's owner and the user. The last columns
// say whether they are the server's built-in ones, or those of ALTER DEFAULT PRIVILEGES.
const pgGrants = pgSecurables + `SELECT kind, identity, ` + pgGrantee + `, string_agg(DISTINCT privilege_type, ','),
  bool_or(acl IS NULL)::int, bool_or(EXISTS (SELECT FROM pg_default_acl, unnest(defaclacl) item
    WHERE defaclrole=owner AND defaclnamespace IN (0, namespace) AND defaclobjtype::text=replace(letter, 's', 'S')
      AND acl @> item AND a.grantee IN (SELECT d.grantee FROM aclexplode(ARRAY[item]) d)))::int
FROM securable, aclexplode(coalesce(acl, acldefault(letter::"char", owner))) a
WHERE grantee<>owner AND pg_get_userbyid(grantee)<>current_user GROUP BY 1, 2, 3 ORDER BY 1, 2, 3`

// excess is a denial that the target violates. It has the target's name of the object.
type excess struct {
	denial
	// builtIn and byDefault mean that nobody has granted the privileges on this very object.
	builtIn, byDefault bool
}

// accessAudit finds the access that roles have only in the target.
type accessAudit struct {
	Cutover
	session *ddlSession
	report  *report
	catalog *sourceCatalog
	// known has the source's roles.
	known map[string]bool
	// fixes has the statements that end a role's wider access, and noted the access that may stay.
	fixes, noted map[string][]string
}

// listWiderAccess lists the access that roles have only in the target. For an application, it first
// revokes the privileges that nobody has granted.
func (a accessAudit) listWiderAccess(ctx context.Context) error {
	switch {
	case !a.sameDialect():
		return nil
	case !a.Target.Postgres:
		return a.listWiderMySQLGrants(ctx)
	}
	roles, err := a.Source.texts(ctx, "SELECT rolname FROM pg_roles")
	for _, v := range roles {
		a.known[v[0]] = true
	}
	for _, step := range []func(context.Context) error{
		a.auditObjects, a.auditAddedDefiners, a.auditColumns, a.auditRoles, a.auditOwner,
	} {
		if err == nil {
			err = step(ctx)
		}
	}
	a.listRoles(a.fixes, a.noted)
	return err
}

func (a accessAudit) listRoles(fixes, noted map[string][]string) {
	const shown = 20
	for _, role := range slices.Sorted(maps.Keys(fixes)) {
		advice := strings.Join(fixes[role][:min(len(fixes[role]), shown)], " ")
		if len(fixes[role]) > shown {
			advice += " The next run lists more"
		}
		a.report.leave(SchemaObject{Kind: "role", Name: role},
			"it has more access than at the source; to end that, run "+advice)
	}
	for _, role := range slices.Sorted(maps.Keys(noted)) {
		a.report.remark(SchemaObject{Kind: "role", Name: role},
			"the target grants it more than the source does on "+firstOf(noted[role]))
	}
}

// namesInTarget returns a function that translates the name of a source's object. It removes quotes.
func (a accessAudit) namesInTarget() func(kind, name string) string {
	copies := map[string]string{}
	for _, t := range a.Tables {
		copies[t.Table.Database+"."+t.Table.Name] = cmp.Or(t.Schema, a.session.home) + "." + t.Name
	}
	return func(kind, name string) string {
		name = strings.ReplaceAll(name, `"`, "")
		if copied := copies[name]; copied != "" && kind == "TABLE" {
			return copied
		}
		if schema, _, _ := strings.Cut(name, "."); len(a.catalog.places[schema]) > 0 {
			return a.catalog.places[schema][0] + name[len(schema):]
		}
		return name
	}
}

// compareGrants returns the denials that the target violates, and the routines that both keep closed.
// A role that the source lacks has the denials of PUBLIC.
func (a accessAudit) compareGrants(ctx context.Context) (wider []excess, closed []string, err error) {
	rows, err := a.Target.texts(ctx, pgGrants)
	if err != nil {
		return nil, nil, err
	}
	granted, roles := map[[3]string][][]string{}, map[string]bool{}
	for _, v := range rows {
		key := [3]string{v[0], strings.ReplaceAll(v[1], `"`, ""), a.roleAtSource(v[2])}
		granted[key], roles[v[2]] = append(granted[key], v), true
	}
	denials, err := a.readDenials(ctx, slices.Collect(maps.Keys(roles)))
	inTarget := a.namesInTarget()
	for _, d := range denials {
		grants := granted[[3]string{d.kind, inTarget(d.kind, d.name), d.role}]
		if len(grants) == 0 && d.closesRoutine() {
			closed = append(closed, d.name)
		}
		for _, v := range grants {
			e := excess{denial: d, builtIn: v[4] == "1", byDefault: v[5] == "1"}
			e.name, e.role = v[1], v[2]
			isAllowed := func(privilege string) bool { return !slices.Contains(d.privileges, privilege) }
			e.privileges = slices.DeleteFunc(strings.Split(v[3], ","), isAllowed)
			if len(e.privileges) > 0 {
				wider = append(wider, e)
			}
		}
	}
	return wider, closed, err
}

func (a accessAudit) roleAtSource(role string) string {
	if a.known[role] {
		return role
	}
	return "public"
}

// isTolerable reports whether somebody has granted the privileges as the move needs it: to a new
// role, on a definer that the role also uses at the source, or for the tables of another pipeline.
func (a accessAudit) isTolerable(e excess) bool {
	onlyCreates := e.kind == "SCHEMA" && slices.Equal(e.privileges, []string{"CREATE"}) && e.role != "public"
	isNeeded := !a.known[e.role] || e.forOwner || onlyCreates
	return isNeeded && !e.builtIn && !e.byDefault
}

func (a accessAudit) auditObjects(ctx context.Context) error {
	wider, closed, err := a.compareGrants(ctx)
	isUngranted := func(e excess) bool { return a.known[e.role] && (e.builtIn || e.byDefault) }
	if err == nil && a.wantsOwnSchema() && slices.ContainsFunc(wider, isUngranted) {
		for _, e := range wider {
			if isUngranted(e) {
				_ = a.session.runScript(ctx, e.revocation(a.Target)) // the second comparison finds each failure
			}
		}
		wider, closed, err = a.compareGrants(ctx)
	}
	if len(closed) > 0 && a.wantsOwnSchema() {
		a.report.remark(SchemaObject{Kind: "privileges", Name: "routines"}, "PUBLIC gets no more access than at the source, "+
			"so grant EXECUTE to the roles that need "+firstOf(closed))
	}
	for _, e := range wider {
		switch name, _, _ := strings.Cut(e.name, "("); {
		case e.builtIn && e.closesRoutine():
			a.report.leave(SchemaObject{Kind: "privileges", Name: name},
				"it gives all roles more access than at the source; have its owner run "+e.revocation(a.Target))
		case a.isTolerable(e):
			a.noted[e.role] = append(a.noted[e.role], strings.ToLower(e.kind)+" "+e.name)
		default:
			a.fixes[e.role] = append(a.fixes[e.role], e.revocation(a.Target))
		}
	}
	return err
}

// pgFineGrants returns the privileges on columns, and the rights to pass on those on tables: relation,
// column, role, privilege, and the statement that revokes it.
const pgFineGrants = `SELECT nspname||'.'||relname, col, ` + pgGrantee + `, privilege,
  format('REVOKE %s ON %I.%I FROM %I%s;', revoked, nspname, relname, ` + pgGrantee + `,
    CASE col WHEN '' THEN ' CASCADE' END)
FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace, LATERAL (
  SELECT attname::text, grantee, privilege_type, format('%s (%I)', privilege_type, attname)
    FROM pg_attribute, aclexplode(attacl) WHERE attrelid=c.oid AND NOT attisdropped
  UNION ALL SELECT '', grantee, privilege_type||' WITH GRANT OPTION', 'GRANT OPTION FOR '||privilege_type
    FROM aclexplode(relacl) WHERE is_grantable AND privilege_type<>'MAINTAIN') g(col, grantee, privilege, revoked)
WHERE c.oid>=16384 AND relkind IN ('r','p','v','m','f') AND grantee<>relowner
  AND pg_get_userbyid(grantee)<>current_user ORDER BY 1, 2, 3, 4`

// pgLacksPrivilege returns a row if the role $4 lacks the privilege $5 on a column, or on its whole
// relation if that has no such column.
const pgLacksPrivilege = `SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace
  LEFT JOIN pg_attribute ON attrelid=c.oid AND attname=$3 WHERE nspname=$1 AND relname=$2
  AND NOT coalesce(has_column_privilege($4::name, c.oid, attnum, $5), has_table_privilege($4::name, c.oid, $5))`

func (a accessAudit) auditColumns(ctx context.Context) error {
	grants, err := a.Target.texts(ctx, pgFineGrants)
	originals, inTarget := map[string]catalogEntry{}, a.namesInTarget()
	for _, e := range a.catalog.wanted {
		if strings.HasSuffix(e.kind, "table") || strings.HasSuffix(e.kind, "view") {
			originals[inTarget("TABLE", e.schema+"."+e.name)] = e
		}
	}
	for _, v := range grants {
		e, role := originals[v[0]], v[2]
		switch lacks, err := a.Source.texts(ctx, pgLacksPrivilege, e.schema, e.name, v[1], a.roleAtSource(role), v[3]); {
		case err != nil:
			return err
		case len(lacks) > 0 && a.known[role]:
			a.fixes[role] = append(a.fixes[role], v[4])
		case len(lacks) > 0 && v[1] != "":
			a.noted[role] = append(a.noted[role], "column "+v[0]+"."+v[1])
		}
	}
	return err
}

// pgPowers returns the ways in which roles reach tables without a grant of their own: role, power,
// and the statement that ends it. Without $1, it omits the powers that reach no table.
const pgPowers = `WITH reader AS (SELECT relowner id FROM pg_class WHERE oid>=16384
    UNION SELECT grantee FROM pg_class c, aclexplode(relacl) WHERE c.oid>=16384
    UNION SELECT oid FROM pg_roles WHERE rolname IN ('pg_read_all_data', 'pg_write_all_data'))
SELECT rolname, 'superuser', format('ALTER ROLE %I NOSUPERUSER;', rolname) FROM pg_roles
  WHERE rolsuper AND ($1::bool OR oid>=16384)
UNION ALL SELECT rolname, 'bypass', format('ALTER ROLE %I NOBYPASSRLS;', rolname) FROM pg_roles
  WHERE rolbypassrls AND NOT rolsuper AND EXISTS (SELECT FROM pg_class WHERE relrowsecurity)
UNION ALL SELECT pg_get_userbyid(member), 'in '||pg_get_userbyid(roleid),
    format('REVOKE %s FROM %s;', roleid::regrole, member::regrole)
  FROM pg_auth_members WHERE $1::bool OR pg_has_role(member, roleid, 'USAGE')
    AND EXISTS (SELECT FROM reader WHERE id<>0 AND pg_has_role(roleid, id, 'USAGE'))
UNION ALL SELECT 'public', 'connect', '' WHERE has_database_privilege('public', current_database(), 'CONNECT')
UNION ALL SELECT current_user, 'self', '' ORDER BY 1, 2`

// pgOwningRoles returns the roles that have the owner's privileges on all of the tables $1.
const pgOwningRoles = `SELECT rolname FROM pg_roles r WHERE NOT EXISTS (SELECT FROM pg_tables
  WHERE schemaname||'.'||tablename=ANY($1::text[]) AND NOT pg_has_role(r.oid, tableowner, 'USAGE'))`

// auditRoles finds attributes and memberships. The members of the target's user own the copies, so
// they count also if they are its members at the source.
func (a accessAudit) auditRoles(ctx context.Context) error {
	wanted, errSource := a.Source.texts(ctx, pgPowers, true)
	owners, errOwners := a.Source.texts(ctx, pgOwningRoles, slices.Collect(maps.Keys(a.Tables.copiedNames())))
	present, err := a.Target.texts(ctx, pgPowers, false)
	if err = cmp.Or(errSource, errOwners, err); err != nil {
		return err
	}
	user := present[slices.IndexFunc(present, func(v []string) bool { return v[1] == "self" })][0]
	allowed, unlimited := map[[2]string]bool{}, append(slices.Concat(owners...), user)
	for _, v := range wanted {
		allowed[[2]string(v)] = v[1] != "in "+user
	}
	for _, v := range present {
		switch role := v[0]; {
		case !a.known[role], allowed[[2]string(v)], slices.Contains(unlimited, role):
		case v[1] == "connect": // administrators also revoke it to stop the application
			a.noted[role] = append(a.noted[role], "the database, to which all roles may connect")
		default:
			a.fixes[role] = append(a.fixes[role], v[2])
		}
	}
	return nil
}

// pgPoliciesBind returns the tables that a role may read, and whether row security applies to it.
const pgPoliciesBind = `SELECT nspname||'.'||relname, (NOT rolsuper AND NOT rolbypassrls
    AND (relforcerowsecurity OR NOT pg_has_role(r.oid, relowner, 'USAGE')))::int
FROM pg_class c JOIN pg_namespace n ON n.oid=relnamespace, pg_roles r
WHERE rolname=$1 AND relrowsecurity AND has_any_column_privilege(r.oid, c.oid, 'SELECT') ORDER BY 1`

// auditOwner lists the tables whose policies bind the target's user only at the source.
func (a accessAudit) auditOwner(ctx context.Context) error {
	var user string
	if err := a.session.conn.QueryRowContext(ctx, "SELECT current_user").Scan(&user); err != nil {
		return err
	}
	wanted, errSource := a.Source.texts(ctx, pgPoliciesBind, user)
	present, err := a.Target.texts(ctx, pgPoliciesBind, user)
	inTarget := a.namesInTarget()
	for _, v := range wanted {
		isExempt := func(p []string) bool { return p[0] == inTarget("TABLE", v[0]) && p[1] == "0" }
		if v[1] == "1" && slices.ContainsFunc(present, isExempt) {
			a.report.leave(SchemaObject{Kind: "owner", Name: v[0]}, "its policies bind "+user+" at the source, but not as the "+
				"copy's owner; accept it, and give the table another owner before the application connects as "+user)
		}
	}
	return cmp.Or(errSource, err)
}
