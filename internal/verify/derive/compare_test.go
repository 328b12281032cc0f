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
