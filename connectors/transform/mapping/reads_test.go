package mapping

import (
	"fmt"
	"testing"
)

func TestReadsOf(t *testing.T) {
	for text, want := range map[string]string{
		`row.a > before["b"] && 'c' in changed`:                  "[a b c] [b c] false false",
		`has(row.a) && row.a > 1 || row.?b.hasValue()`:           "[] [] false false",
		`events.map(e, e.before.a + e.row.b) + events[0].row.c`:  "[a b c] [a] false false",
		`changed.map(c, before[c])`:                              "[] [] true false",
		`row.doc.before.a == context.user && row.changed == "x"`: "[changed doc] [] false true",
	} {
		r := ReadsOf(text)
		if got := fmt.Sprint(r.Columns, r.OldColumns, r.AllOld, r.Context); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestVolatileColumns(t *testing.T) {
	for text, want := range map[string]string{
		`row.change("a", "*")`:                           "[] true",
		`row.change("a", "*").with({"at": commit_time})`: "[at] true",
		`row.with({"a": op}).rename("a", "b")`:           "[a b] true",
		`{"id": row.id, "d": row.n - before.n}`:          "[d] true",
		`origin == "log" ? row.without("a") : drop`:      "[] true",
		`snapshot ? row.change("a", "*") : row`:          "[a] true",
		`row.without(changed)`:                           "[] false",
		`before`:                                         "[] false",
	} {
		if got := fmt.Sprint(VolatileColumns(text)); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
