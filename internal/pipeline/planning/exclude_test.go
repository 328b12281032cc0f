package planning

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

// The plan refuses a typing error in exclude, but not the name of a table that may appear later.
func TestUnmatchedExclusion(t *testing.T) {
	copied := []api.PlannedTable{{Table: "shop.tokens"}, {Table: "shop.log_2026"}, {Table: "shop.t"}}
	for severity, patterns := range map[string][]string{
		api.SeverityError: {"token", "tokkens", "tokesn", "tokans", "Tokens", "shop.token", "shpo.tokens", "lgo_2026"},
		api.SeverityWarning: {
			"tokens_old", "tokens2", "_tokens", "shop.tokens_", "shop2.tokens", "log_2027", "u", "shop.u", "tmp_*",
			"*.token", "shop*.token", "Tok*",
		},
	} {
		for _, pattern := range patterns {
			if got, f := judgeUnmatchedExclusion(pattern, copied); got != severity {
				t.Errorf("%s: %s, want %s: %s", pattern, got, severity, f.Message)
			}
		}
	}
}
