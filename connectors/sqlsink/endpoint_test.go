package sqlsink

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestValidateNamesMissingSchema(t *testing.T) {
	t.Parallel()
	server := testkit.PostgreSQL(t)
	_, name := server.Database(t)
	url, _, _ := strings.Cut(server.WithDatabase(name), "?")
	plugin, _ := connectors.Lookup("sql")
	for query, refused := range map[string]bool{
		"currentSchema=missing": true, "options=-csearch_path%3Dmissing": true, "search_path=missing,public": false,
	} {
		problems := plugin.Validate(t.Context(), map[string]string{URL: url + "?" + query})
		if refused != (len(problems) > 0) || refused && !strings.Contains(problems[0].Message, "schema missing") {
			t.Errorf("%s: %v", query, problems)
		}
	}
}
