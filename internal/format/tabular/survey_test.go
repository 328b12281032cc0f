package tabular

import (
	"fmt"
	"strings"
	"testing"
)

func TestPlanOfMistakenExport(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("a.csv", "id,name\n1,Ann\n2,Bob\n3,Ann\n")
	f.write("b.csv", "id,name\n1,Ann\n")
	for keys, want := range map[string]string{
		"table.key=name table.complete=all": "file a.csv, line 4 has the same key as file a.csv, line 2",
		"table.key=id table.complete=all":   "warnings []",
		"table.key=name":                    "line 4 has the same key",
		"input.file.pattern=.*CSV":          "no file with records",
	} {
		given := f.config(strings.Fields(keys)...)
		survey, err := newTask(t, given).Survey(t.Context(), given)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint("warnings ", survey.Findings, survey.Notes); !strings.Contains(got, want) {
			t.Errorf("%s: %s lacks %q", keys, got, want)
		}
	}
}
