package cutover

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
)

// Any text survives as a default and as an indexed column's name, and an expression is never taken for a constant.
func FuzzCutoverDeclarations(f *testing.F) {
	for _, seed := range []string{"a", `it's \`, "`\"), (x", "列\n'::text || '", "b'1'", "now()"} {
		f.Add(seed)
	}
	my, pg := &Pool{}, &Pool{Postgres: true}
	f.Fuzz(func(t *testing.T, text string) {
		indexParts(connectors.Index{SQL: text})
		Cutover{Source: my, Target: pg}.translateDefault(text, "text")
		if text == "" || !utf8.ValidString(text) {
			return
		}
		cast := "'" + strings.ReplaceAll(text, "'", "''") + "'::character varying"
		for postgres, constant := range map[bool]string{false: my.literal(text), true: cast} {
			if got, _ := constantDefault(constant, postgres); got != text {
				t.Errorf("%s gives %q", constant, got)
			}
			if got, ok := constantDefault(constant+" || "+constant, postgres); ok {
				t.Errorf("an expression gives %q", got)
			}
		}
		m, p := my.identifier(text), pg.identifier(text)
		for _, declared := range []string{
			"KEY " + m + " (" + m + " DESC)", "CREATE INDEX " + p + " ON s." + p + " USING btree (" + p + " DESC)",
		} {
			if got := indexParts(connectors.Index{SQL: declared}); !slices.Equal(got, []indexPart{{text, "", " DESC"}}) {
				t.Errorf("%s gives %q", declared, got)
			}
			if got := indexParts(connectors.Index{SQL: declared + " WHERE (a)"}); got != nil {
				t.Errorf("a partial index gives %q", got)
			}
		}
	})
}
