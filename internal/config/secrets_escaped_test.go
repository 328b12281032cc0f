package config

import "testing"

func TestEscapedSecretsAreHidden(t *testing.T) {
	t.Setenv("ESCAPED_SECRET", `pä'ss"<`)
	given := map[string]string{"password": "${env:ESCAPED_SECRET}"}
	var secrets Secrets
	secrets.Learn(given)
	for _, form := range []string{`pä\'ss"<`, `p\u00e4'ss\"<`, `pä''ss"<`, `p%c3%a4'ss%22%3c`} {
		for _, got := range []string{secrets.Text(form), NewRedactor(given).Text(form)} {
			if got != given["password"] {
				t.Errorf("%s: got %s", form, got)
			}
		}
	}
}
