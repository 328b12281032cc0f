package expansion_test

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestPlanShowsTextOfFilesAsText(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{"file:///in/*.csv": "text", "mysql://u@db/shop": "longtext"} {
		if got := fixture.Expand(t, fixture.Parse(t, fixture.WithSource(url))).Members[0].ShownType("longtext"); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}
