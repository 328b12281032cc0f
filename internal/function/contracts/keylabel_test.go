package contracts

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/format/change"
)

func TestKeyHider(t *testing.T) {
	protections, err := ParseProtections(`[{"tables":"s.acc","column":"who"},{"tables":"s.other","column":"org"}]`)
	if err != nil {
		t.Fatal(err)
	}
	var recent Recent
	recent.Add([][]byte{[]byte("co,py"), []byte("tect")})
	h, seen := KeyHider{Protections: protections, Secret: "s", HideText: recent.Hide}, map[string]bool{}
	for _, who := range []string{"", "1", "2", `a, z=b`, `a\`, `a\, "q"`, "a\x00"} {
		var row change.Row
		for name, value := range map[string]string{"org": `é, who=\`, "who": who, "z": "co,py"} {
			row = append(row, &change.Field{Name: name, Type: change.Text, Value: []byte(value)})
		}
		label := row.KeyLabel([]string{"org", "who", "z"})
		got := h.Hide("s.acc", label)
		if want := strings.ReplaceAll(`org=é\, who=\\, who=#, z=#`, "#", KeyPlaceholder("s", label)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if seen[got] || h.Hide("s.acc", got) != got || recent.Hide(got) != got {
			t.Errorf("%s is ambiguous or not stable", got)
		}
		seen[got] = true
	}
	if KeyPlaceholder("s", "a=1") == KeyPlaceholder("t", "a=1") || KeyPlaceholder("", "a=1") != Placeholder {
		t.Error("the placeholder must depend on a secret")
	}
}

func TestRecentHidesOtherForms(t *testing.T) {
	var r Recent
	r.Add([][]byte{[]byte("O'Brien"), []byte("jörg"), []byte("first line\r\nsecond line"), []byte("Brien Jr")})
	for text, want := range map[string]string{
		`'O\'Brien' "j\u00f6rg" j%C3%B6rg`:    `'#' "#" #`,
		"    first line\n    second line":     "    #\n    #",
		"'first line\\r\\n' +\n'second line'": "'#\\r\\n' +\n'#'",
		"O'Brien Jr.":                         "#.",
	} {
		if got := strings.ReplaceAll(r.Hide(text), Placeholder, "#"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
