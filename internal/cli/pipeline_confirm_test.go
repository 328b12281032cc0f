package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestConfirmedReloadIsNoDifference(t *testing.T) {
	for target, want := range map[string]string{"*": "SOURCE\nt\tdb\nMillrace now reloads", "dw": "DIFFERENCE\nt\tdw"} {
		var out strings.Builder
		showConfirmed(&out, "p", "done", []api.ConfirmedCopy{{Source: "db", Target: target, Table: "t"}})
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}
