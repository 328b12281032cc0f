package status

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestOnlyNewPipelinesGetEnumNames(t *testing.T) {
	t.Parallel()
	file := func(more string) string {
		return "{pipeline: p, sources: [{url: 'mysql://u@db/a'}], steps: [{mapping: 'value.type != \"DELETE\"', " +
			"tables: [orders]}], targets: [{name: t, url: 'postgres://u@copy/b'}, {name: log, url: 'audit:///a'}]" + more + "}"
	}
	for name, x := range map[string]struct {
		stored                       *stored.Pipeline
		more                         string
		hasNames, hasNote, isChanged bool
	}{
		"new":              {stored: fixture.Healing(t, file("")), hasNames: true},
		"new with numbers": {stored: fixture.Healing(t, file(", enums: numbers"))},
		"released":         {stored: fixture.Expand(t, fixture.Parse(t, file(""))), hasNote: true},
		"released, names": {
			stored: fixture.Expand(t, fixture.Parse(t, file(""))), more: ", enums: names", hasNames: true, isChanged: true,
		},
		"released, numbers": {stored: fixture.Expand(t, fixture.Parse(t, file(""))), more: ", enums: numbers"},
	} {
		spec := fixture.Parse(t, file(x.more+", retention: 2h"))
		edit, err := revision.NewReviser(fixture.StoredOnly{Pipeline: x.stored}).Prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		next := edit.Next
		hasNames := []bool{
			expansion.NeedsEnumNames(next.Members[0]), expansion.NeedsEnumNames(next.End("log")),
			next.Route("source", "t")[0].Keys["function.enum.names"] == "true",
		}
		if slices.Contains(hasNames, !x.hasNames) {
			t.Errorf("%s: source, audit log and comparison get names: %v", name, hasNames)
		}
		if note := strings.Join(enumNotes(next), ""); strings.Contains(note, "log, step 1") != x.hasNote {
			t.Errorf("%s: the note is %q", name, note)
		}
		if isChanged := len(edit.Loads) > 0; isChanged != x.isChanged || edit.IsNew(next.End("t")) {
			t.Errorf("%s: action %s, loads %v", name, edit.Action, edit.Loads)
		}
	}
}
