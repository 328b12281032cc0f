package definition

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestHintsForURLsOfFiles(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"exports/a.csv":                 "file:///",
		"file:///in/*.csv?key=id":       "Did you mean table.key?",
		"file:///in/*.csv?complete=all": "Did you mean table.complete?",
		"file:///in/*.csv?table=t":      "Did you mean table.name?",
	} {
		a, err := ParseAddress(text, connectors.KindSource)
		got := fmt.Sprint(err)
		if err == nil {
			_, err = a.applyParams(nil)
			got = fmt.Sprint(a.Remarks, err)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s lacks %q", text, got, want)
		}
	}
}
