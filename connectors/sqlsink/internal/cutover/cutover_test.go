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
		Databases{Source: my, Target: pg}.translateDefault(text, "text")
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

func TestTranslateCheck(t *testing.T) {
	for check, want := range map[string]string{
		"CHECK (`On` in (0,1))":                       `CHECK ( "on"::integer in ( 0 , 1 ) )`,
		"CHECK (((`n` >= -1.5) or (`n` is null)))":    `CHECK ( ( ( "n" >= -1.5 ) or ( "n" is null ) ) )`,
		"CHECK (`s` not in (_utf8mb4'a`n`','it''s'))": `CHECK ( "s" not in ( 'a` + "`n`" + `' , 'it''s' ) )`,
		"CHECK (`s` <> '')":                           `CHECK ( "s" <> '' )`,
		"CHECK (`s` < 'a')":                           "",
		"CHECK (`n` <=> 1)":                           "",
		"CHECK (`n` / 2 > 1)":                         "",
		"CHECK (length(`s`) = 1)":                     "",
		"CHECK (`s` = 'a\\'b')":                       "",
		"CHECK (`other` = 1)":                         "",
	} {
		if got := translatedCheck(check); got != want {
			t.Errorf("%s gives %q, want %q", check, got, want)
		}
	}
}

func translatedCheck(check string) string {
	same := func(_ bool, name string) string { return name }
	return Databases{Target: &Pool{Postgres: true}}.translateCheck(&cutoverTable{
		source: catalogColumns{[]catalogColumn{{name: "On"}, {name: "n"}, {name: "s", collation: "utf8mb4_bin"}}, same},
		target: catalogColumns{[]catalogColumn{{name: "on", declared: "boolean"}, {name: "n"}, {name: "s"}}, same},
	}, check)
}

// No output of a program or server makes a parser panic or loop.
func FuzzSchemaParsers(f *testing.F) {
	f.Add([]byte("PGDMP\x01\x0e\x00\x04\x08\x01" + strings.Repeat("\x00\x01\x00\x00\x00", 40)))
	f.Add([]byte("CREATE TABLE `t` (\n  `a` int,\n  KEY `k` (`a`)\n) ENGINE=InnoDB AUTO_INCREMENT=5"))
	f.Add([]byte("CHECK (`s` in ('a') or `n` between 1 and 2)"))
	f.Fuzz(func(t *testing.T, input []byte) {
		if d, err := parseArchive(input); err == nil {
			for _, e := range d.entries {
				e.root().object()
				e.disturbsSink()
			}
		}
		translatedCheck(string(input))
		if table := parseMySQLTable(string(input)); table.changes(table, &cutoverTable{}) != "" {
			t.Error("a table differs from itself")
		}
	})
}
