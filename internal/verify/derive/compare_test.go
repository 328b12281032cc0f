package derive

import (
	"testing"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify"
)

// The first rows do not show that a step gives a later row another key. A repair would delete that
// row from the copy (I10).
func TestKeyCheckDoubtsExtraRowsIfKeysMayChange(t *testing.T) {
	testkit.Integration(t, "database servers")
	c := newCopies(t, "postgres", "postgres", "int", 400, map[string]string{})
	name := nameOf(c.tables[0].Table)
	findExtra := func(*verify.Derived) (*verify.Report, error) { return &verify.Report{Extra: 1}, nil }
	for text, wantsDoubt := range map[string]bool{
		`row.change("id", row.id == 399 ? -399 : row.id)`: true,
		`row.change("email", "***")`:                      false,
	} {
		keys := map[string]string{transform.Mapping: text, transform.MappingDeletes: "true"}
		engine := Engine{Runtime: workerMapping{}, Dir: t.TempDir(), KeysOnly: true}
		t.Cleanup(engine.Close)
		route := engine.Route(c.from, c.tables, []definition.Step{{Label: "step", Keys: keys}})
		got, err := route.Compare(t.Context(), name, name, findExtra)
		check(t, err)
		if hasDoubt := got.Doubt != ""; hasDoubt != wantsDoubt || !got.SourceKeys {
			t.Errorf("%s: %+v", text, got)
		}
	}
}

// Without results, only the steps' text tells which columns the copy must have.
func TestEmptyCopyLacksAColumn(t *testing.T) {
	testkit.Integration(t, "database servers")
	c := newCopies(t, "postgres", "postgres", "int", 3, map[string]string{"column.exclude.list": ".*born"})
	execute(t, c.to, "CREATE TABLE narrow (id int PRIMARY KEY, n int, email varchar(80), total decimal(9,2))")
	const dropsAll, lacks, equal = "row.n < 0;", "0 [] [the copy lacks column phone]", "0 [] []"
	for mappings, want := range map[string]string{
		`row.change("email", "***")`:   lacks,
		`row.without("email")`:         lacks,
		`row.without("phone")`:         equal,
		`row.rename("phone", "added")`: equal,
		`{"id": row.id, "n": row.n}`:   equal,
	} {
		if got, _ := c.compare(t, "narrow", dropsAll+mappings, 50, false); got[0] != want {
			t.Errorf("%s: got %q, want %q", mappings, got, want)
		}
	}
}
