package config

import (
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
)

func TestIgnoredKeysNeverHideTLS(t *testing.T) {
	t.Parallel()
	spec := configdef.New(configdef.Key{
		Name: "hibernate.", Type: configdef.String, Prefix: true, Doc: ignoredDoc + "there is no Hibernate.",
	})
	problems := checkIgnored(spec, map[string]string{
		"hibernate.connection.sslmode": "verify-full", "hibernate.connection.useSSL": "false", "hibernate.classLoaders": "a",
	})
	if len(problems) != 1 || problems[0].Key != "hibernate.connection.sslmode" {
		t.Errorf("problems: %v", problems)
	}
}
