package expansion_test

import (
	"os"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

func fullFile(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile("../definition/testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func FuzzParseFile(f *testing.F) {
	f.Add(fixture.Minimal)
	f.Add(fullFile(f))
	f.Add("&a {<<: *a, sources: [*a]}")
	f.Fuzz(func(t *testing.T, text string) {
		spec, err := definition.ParseFile([]byte(text))
		if err != nil {
			return
		}
		fixture.Expand(t, spec)
		definition.Selection(spec)("a.b")
		if restored, err := definition.RestoreSecrets(definition.HideSecrets(spec), spec); err != nil ||
			definition.Validate(restored) != nil {
			t.Errorf("the printed spec cannot be applied: %v, %v", err, definition.Validate(restored))
		}
	})
}
