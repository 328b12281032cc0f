package versioned

import "testing"

func TestChoose(t *testing.T) {
	t.Parallel()
	parts := []Part{{Name: "a"}, {Name: "b"}, {Name: "c", Writing: true, ChangedMS: 10}}
	for name, c := range map[string]struct {
		complete, last string
		sinceMS        int64
		want           string
		whole          bool
	}{
		"a new file waits":              {All, "a", 0, "ab", true},
		"a wait covers the new file":    {All, "a", 11, "abc", false},
		"a known file is rewritten":     {All, "c", 0, "abc", false},
		"the last file was renamed":     {All, "x", 0, "abc", false},
		"the newest whole file":         {Newest, "a", 0, "b", true},
		"no return to an older version": {Newest, "c", 0, "c", false},
	} {
		chosen, whole := Choose(parts, c.complete, c.last, c.sinceMS)
		got := ""
		for _, p := range chosen {
			got += p.Name
		}
		if got != c.want || whole != c.whole {
			t.Errorf("%s: got %s and %v", name, got, whole)
		}
	}
}
