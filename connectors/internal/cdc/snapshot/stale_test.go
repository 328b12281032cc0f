package snapshot

import (
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

// An automatic read skips a table without a key. Its finding outlives a restart, and ends with a signal for the table.
func TestRereadWithoutKey(t *testing.T) {
	var findings []connectors.Finding
	o := Options{Findings: func(_ string, now ...connectors.Finding) { findings = now }}
	tables := map[name]*table{"d.keyed": {rows: 3, key: 1}, "d.plain": {rows: 3}}
	s := &server{tables: tables}
	n := beginWith(t, o, s, Begin(false), nil)
	if err := n.Do(t.Context(), func() {
		n.Reread("d.keyed", "has a renamed column")
		n.Reread("d.plain", "has a renamed column")
	}); err != nil {
		t.Fatal(err)
	}
	offset := map[string]any{}
	until(t, n, "both requests have ended", func() bool {
		at := n.Describe()
		clear(offset)
		at.Encode(offset)
		return len(at.Requests) == 0
	})
	if len(s.read["d.keyed"]) != 3 || len(s.read["d.plain"]) != 0 {
		t.Errorf("read %v", s.read)
	}

	at, err := Decode(offset, regexp.MustCompile(".*"))
	if err != nil {
		t.Fatal(err)
	}
	findings, s = nil, &server{tables: tables}
	n = beginWith(t, o, s, at, nil)
	if len(findings) != 1 || !strings.Contains(findings[0].Message, "d.plain has a renamed column, and has no key") {
		t.Fatalf("findings after the restart: %v", findings)
	}
	if err := n.Signal(t.Context(), "execute-snapshot", `{"data-collections":["d.plain"]}`); err != nil {
		t.Fatal(err)
	}
	until(t, n, "the table is read", func() bool { return len(s.read["d.plain"]) == 3 && len(findings) == 0 })
}
