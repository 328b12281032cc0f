package cutover

import (
	"strings"
	"testing"
)

func TestAccessAuditRevokesOnlyWhatNobodyHasGranted(t *testing.T) {
	const schema = "CREATE TABLE t (id int); CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1'; "
	f := onPostgres(t, schema+"REVOKE EXECUTE ON FUNCTION one FROM PUBLIC", schema+"GRANT SELECT ON t TO PUBLIC")
	audit := f.newAccessAudit()
	must(t, audit.listWiderAccess(t.Context()))
	f.expect("SELECT has_function_privilege('public', 'one()', 'EXECUTE')", "false")
	const mayRead = "SELECT has_table_privilege('public', 't', 'SELECT')"
	f.expect(mayRead, "true")

	must(t, f.session.runScript(t.Context(), strings.Join(audit.fixes["public"], " ")))
	f.expect(mayRead, "false")
}
