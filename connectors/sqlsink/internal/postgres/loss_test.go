package postgres

import (
	"testing"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

func TestLossOfText(t *testing.T) {
	t.Parallel()
	text := tables.ParseType("text")
	for want, m := range map[string]sqldb.Mapping{
		"":                        {To: text, NulBytes: true},
		"NUL bytes are errors":    {To: text},
		"NUL bytes become U+FFFD": {To: text, NulBytes: true, Source: "mysql"},
	} {
		if got := (dialect{}).Loss(m); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
