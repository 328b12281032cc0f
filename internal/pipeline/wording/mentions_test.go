package wording

import (
	"strings"
	"testing"
)

// Messages quote the values of rows, so they can contain any text.
func FuzzFindMentions(f *testing.F) {
	f.Add(`set a.b=c.d, e.f or "in g.h" (i.j)`)
	f.Add("a.b: Key (x)=(in c.d) '\xff")
	f.Fuzz(func(t *testing.T, text string) {
		end := 0
		for _, m := range findMentions(text) {
			if m.Start < end || text[m.Start:m.End] != strings.TrimSuffix(m.Key+"="+m.Value, "=") {
				t.Fatalf("%q has no mention %+v after byte %d", text, m, end)
			}
			end = m.End
		}
	})
}
