package cutover

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// mysqlGrants returns the fields of mysqlGrant for one database. The last argument includes the
// user's own. The server shows the grants of others only to a user who may read the database mysql.
const mysqlGrants = `SELECT * FROM (
  SELECT grantee, privilege_type, '' AS db, '' AS t, '' AS c FROM information_schema.user_privileges
  UNION ALL SELECT grantee, privilege_type, table_schema, '', '' FROM information_schema.schema_privileges
    WHERE ? LIKE table_schema
  UNION ALL SELECT grantee, privilege_type, table_schema, table_name, '' FROM information_schema.table_privileges
    WHERE table_schema=?
  UNION ALL SELECT grantee, privilege_type, table_schema, table_name, column_name
    FROM information_schema.column_privileges WHERE table_schema=?) p
WHERE ? OR CAST(REPLACE(grantee, '''', '') AS BINARY)<>CAST(CURRENT_USER() AS BINARY) ORDER BY 1, 3, 4, 5, 2`

// rowPrivileges let an account read or change rows.
var rowPrivileges = []string{"SELECT", "INSERT", "UPDATE", "DELETE", "DROP", "ALTER", "EXECUTE", "TRIGGER"}

// mysqlGrant is a privilege of an account. An empty database, table or column stands for all.
type mysqlGrant struct{ account, privilege, database, table, column string }

// user returns the account without its host, which often changes with the server.
func (g mysqlGrant) user() string {
	name, _, _ := strings.Cut(g.account, "'@'")
	return strings.Trim(name, "'")
}

func (g mysqlGrant) covers(other mysqlGrant) bool {
	hasObject := g.table == "" || g.table == other.table && (g.column == "" || strings.EqualFold(g.column, other.column))
	return g.privilege == other.privilege && hasObject
}

func (g mysqlGrant) revocation(d *Pool) string {
	quote := func(name string) string {
		if name == "" {
			return "*"
		}
		return d.identifier(name)
	}
	if g.column != "" {
		g.privilege += " (" + d.identifier(g.column) + ")"
	}
	return "REVOKE " + g.privilege + " ON " + quote(g.database) + "." + quote(g.table) + " FROM " + g.account + ";"
}

// grantsByUser returns nil if the user may not see the grants of others.
func (d *Pool) grantsByUser(ctx context.Context, schema string, withOwn bool) (map[string][]mysqlGrant, error) {
	rows, err := d.texts(ctx, mysqlGrants, schema, schema, schema, withOwn)
	grants := map[string][]mysqlGrant{}
	for _, v := range rows {
		g := mysqlGrant{v[0], v[1], v[2], v[3], v[4]}
		grants[g.user()] = append(grants[g.user()], g)
	}
	if len(grants) <= count(withOwn) {
		return nil, err
	}
	return grants, err
}

// listWiderMySQLGrants compares the direct grants of users and roles.
func (a accessAudit) listWiderMySQLGrants(ctx context.Context) error {
	present, err := a.Target.grantsByUser(ctx, a.session.home, false)
	fixes, noted := map[string][]string{}, map[string][]string{}
	for _, schema := range a.Tables.schemas() {
		wanted, errSource := a.Source.grantsByUser(ctx, schema, true)
		if err = cmp.Or(err, errSource); err != nil {
			return err
		}
		if wanted == nil || present == nil {
			a.report.remark(SchemaObject{Kind: "grants", Name: schema},
				"the cut-over compares them only if both users have SELECT ON mysql.*")
			continue
		}
		originals := a.originalNames(schema)
		for user, grants := range present {
			for _, g := range grants {
				original, isCopy := originals[g.table]
				covers := func(w mysqlGrant) bool {
					return w.covers(mysqlGrant{privilege: g.privilege, table: original, column: g.column})
				}
				switch {
				case !isCopy, !slices.Contains(rowPrivileges, g.privilege), slices.ContainsFunc(wanted[user], covers):
				case wanted[user] != nil || user == "" || user == "PUBLIC":
					name := cmp.Or(user, "anonymous")
					fixes[name] = append(fixes[name], g.revocation(a.Target))
				case g.database != "": // each server has administrators of its own
					noted[user] = slices.Compact(append(noted[user], g.database+"."+cmp.Or(g.table, "*")))
				}
			}
		}
	}
	a.listRoles(fixes, noted)
	return err
}

// originalNames maps the target's names of a schema's tables and views to the source's. The empty
// name stands for all.
func (a accessAudit) originalNames(schema string) map[string]string {
	names := map[string]string{"": ""}
	for _, e := range a.catalog.wanted {
		if e.kind == "view" && e.schema == schema {
			names[e.name] = e.name
		}
	}
	for _, t := range a.Tables {
		if t.Table.Database == schema {
			names[t.Name] = t.Table.Name
		}
	}
	return names
}
