package revision_test

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestOnlyTheFileChoosesEnumNames(t *testing.T) {
	t.Parallel()
	file := func(more string) string {
		return "{pipeline: p, sources: [{url: 'mysql://u@db/a'}], steps: [{mapping: 'value.type != \"DELETE\"', " +
			"tables: [orders]}], targets: [{name: t, url: 'postgres://u@copy/b'}, {name: log, url: 'audit:///a'}]" + more + "}"
	}
	const names, numbers = ", enums: names", ", enums: numbers"
	for _, x := range []struct {
		before, after   string
		hasNames, loads bool
	}{
		{"", "", true, false},
		{"", names, true, false},
		{"", numbers, false, true},
		{numbers, numbers, false, false},
		{numbers, "", true, true},
	} {
		reviser := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, file(x.before))})
		edit, err := reviser.Prepare(t.Context(), fixture.Parse(t, file(x.after+", retention: 2h")))
		if err != nil {
			t.Fatal(err)
		}
		next := edit.Next
		hasNames := []bool{
			next.End("source").Config["transforms.step1.function.enum.names"] == "true",
			next.End("log").Config["enum.names"] == "true",
			next.Route("source", "t")[0].Keys["function.enum.names"] == "true",
		}
		if slices.Contains(hasNames, !x.hasNames) {
			t.Errorf("%+v: source, audit log and comparison get names: %v", x, hasNames)
		}
		if len(edit.Loads) > 0 != x.loads || edit.IsNew(next.End("t")) {
			t.Errorf("%+v: action %s, loads %v", x, edit.Action, edit.Loads)
		}
	}
}
