package planning

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestWiderTransactionsDrainFirst(t *testing.T) {
	t.Parallel()
	file := func(keys string) string { return fixture.EventFile("url: 'kafka:///a'", "function: f, "+keys) }
	const all, one, two = "per: transaction", "per: transaction, tables: [a]", "per: transaction, tables: [a, b]"
	for _, c := range [][3]string{
		{"tables: [a]", one, "drain target"},
		{one, two, "drain target"},
		{one, all, "drain target"},
		{two, one, ""},
		{all, one, ""},
		{one, one + ", name: renamed", ""},
		{"tables: [a]", "tables: [a, b]", ""},
	} {
		edit, err := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, file(c[0]))}).Prepare(t.Context(),
			fixture.Parse(t, file(c[1])))
		if err != nil {
			t.Fatal(err)
		}
		if got := effectsOnEvents(edit); got != c[2] {
			t.Errorf("from %q to %q: %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
