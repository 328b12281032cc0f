package revision_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestEditKeepsStoredSpelling(t *testing.T) {
	t.Parallel()
	const stored = "https://h/a/b?a=1&z=2"
	text := strings.Replace(fixture.WithTargetURL("https://h/a%2Fb?z=2&a=1"), "mysql://cdc@db/shop",
		"https://h/a%2Fb?z=2&a=1", 1)
	old := fixture.Healing(t, text)
	for _, m := range old.Members {
		m.Config[fixture.KeyHTTPURL] = stored
	}
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(),
		fixture.Parse(t, text+"\nverify: {every: 'off'}"))
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range c.Next.Members {
		if m.Name != old.Members[i].Name || m.Config[fixture.KeyHTTPURL] != stored {
			t.Errorf("%s has become %s with %s", old.Members[i].Name, m.Name, m.Config[fixture.KeyHTTPURL])
		}
	}
}
