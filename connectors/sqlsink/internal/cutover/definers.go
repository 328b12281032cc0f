package cutover

import (
	"context"
	"strings"
)

// pgOpenDefiners returns the user's views and SECURITY DEFINER routines that others may use: kind,
// name and role.
const pgOpenDefiners = pgSecurables + `SELECT DISTINCT kind, identity, ` + pgGrantee + `
FROM securable, aclexplode(coalesce(acl, acldefault(letter::"char", owner))) a
WHERE definer AND grantee<>owner AND pg_get_userbyid(owner)=current_user ORDER BY 1, 2, 3`

// auditAddedDefiners finds access through views and routines that only the target has. A
// preparation leaves them behind if the source drops them afterwards.
func (a accessAudit) auditAddedDefiners(ctx context.Context) error {
	if !a.wantsOwnSchema() {
		return nil
	}
	added := map[string]bool{}
	for _, o := range a.report.objects {
		if o.Note && strings.HasPrefix(o.Kind, "added ") {
			added[strings.ReplaceAll(o.Name, `"`, "")] = true
		}
	}
	rows, err := a.Target.texts(ctx, pgOpenDefiners)
	for _, v := range rows {
		d := denial{kind: v[0], name: v[1], role: v[2], privileges: []string{"ALL"}}
		name, _, _ := strings.Cut(strings.ReplaceAll(d.name, `"`, ""), "(")
		if added[name] && a.known[d.role] {
			a.fixes[d.role] = append(a.fixes[d.role], d.revocation(a.Target))
		}
	}
	return err
}
