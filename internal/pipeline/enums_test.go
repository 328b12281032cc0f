package pipeline

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyNewPipelinesGetEnumNames(t *testing.T) {
	t.Parallel()
	file := func(more string) string {
		return "{pipeline: p, sources: [{url: 'mysql://u@db/a'}], steps: [{mapping: 'value.type != \"DELETE\"', " +
			"tables: [orders]}], targets: [{name: t, url: 'postgres://u@copy/b'}, {name: log, url: 'audit:///a'}]" + more + "}"
	}
	for name, x := range map[string]struct {
		stored                       *Pipeline
		more                         string
		hasNames, hasNote, isChanged bool
	}{
		"new":              {stored: healing(t, file("")), hasNames: true},
		"new with numbers": {stored: healing(t, file(", enums: numbers"))},
		"released":         {stored: expanded(t, mustParse(t, file(""))), hasNote: true},
		"released, names": {
			stored: expanded(t, mustParse(t, file(""))), more: ", enums: names", hasNames: true, isChanged: true,
		},
		"released, numbers": {stored: expanded(t, mustParse(t, file(""))), more: ", enums: numbers"},
	} {
		spec := mustParse(t, file(x.more+", retention: 2h"))
		edit, err := NewService(storedOnly{stored: x.stored}).prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		next := edit.next
		hasNames := []bool{
			next.Members[0].needsEnumNames(), next.End("log").needsEnumNames(),
			next.Route("source", "t")[0].Keys["function.enum.names"] == "true",
		}
		if slices.Contains(hasNames, !x.hasNames) {
			t.Errorf("%s: source, audit log and comparison get names: %v", name, hasNames)
		}
		if note := strings.Join(next.enumNotes(), ""); strings.Contains(note, "log, step 1") != x.hasNote {
			t.Errorf("%s: the note is %q", name, note)
		}
		if isChanged := len(edit.loads) > 0; isChanged != x.isChanged || edit.isNew(next.End("t")) {
			t.Errorf("%s: action %s, loads %v", name, edit.action, edit.loads)
		}
	}
}
