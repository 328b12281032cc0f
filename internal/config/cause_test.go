package config

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
)

// A plan shows the cause in place of the message, so it must hide the same secrets.
func TestCauseHidesSecrets(t *testing.T) {
	const secret, key = "hunter2hunter2", "connection.url"
	const url = "postgres://u:" + secret + "@db/d"
	t.Setenv("MILLRACE_SECRET_CAUSE", url)
	found := func() []configdef.Problem { return []configdef.Problem{configdef.Invalid(key, url, "bad "+url)} }
	redactor := NewRedactor(map[string]string{key: "${env:MILLRACE_SECRET_CAUSE}"})
	for _, list := range [][]configdef.Problem{
		redactor.static(found()), redactor.dynamic(found()), HideLogins(found(), map[string]string{key: url}),
	} {
		if p := list[0]; p.Cause == "" || strings.Contains(p.Cause, secret) || !strings.HasSuffix(p.Message, p.Cause) {
			t.Errorf("got %+v", p)
		}
	}
}
