package cutover

import (
	"slices"
	"strings"
	"testing"
)

// Without a server's consent, only equal texts are the same. No function changes a literal.
func FuzzDefinitions(f *testing.F) {
	f.Add("CHECK ((a - b) * c)", "CHECK (a - (b * c))")
	f.Add("n int(11) DEFAULT (1)::text CONSTRAINT x NOT NULL,\n", "`a`.`b` utf8mb3 CHARACTER SET x COLLATE y ')")
	f.Fuzz(func(t *testing.T, a, b string) {
		if sameExceptExpressions(a, b, pgQuotedSQL, func(_, _ string) verdict { return unreadable }) != (a == b) {
			t.Errorf("%q and %q are misjudged", a, b)
		}
		if my := (&Pool{}).literal(a + b); respellMySQL(my) != my || renameDatabase(my, "`a`", "`c`") != my {
			t.Errorf("the literal %s changes", my)
		}
		if pg := "'" + strings.ReplaceAll(a, "'", "''") + "'"; withoutNotNullNames(pg) != pg {
			t.Errorf("the literal %s changes", pg)
		}
		parseMySQLTable(a).clauses()
		schemasOfPath(a)
	})
}

func TestRespellings(t *testing.T) {
	for _, c := range [][2]string{
		{withoutNotNullNames(`a int CONSTRAINT "t a" NOT NULL, b CONSTRAINT b NOT NULL`), "a int NOT NULL, b NOT NULL"},
		{respellMySQL("int(11) int(5) unsigned zerofill point(1) _utf8mb3'a'"), "int int(5) unsigned zerofill point(1) 'a'"},
		{renameDatabase("`a`.`x`,`a`.`f`() from `a`.`t` `a`", "`a`", "`b`"), "`a`.`x`,`b`.`f`() from `b`.`t` `a`"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %s, want %s", c[0], c[1])
		}
	}
}

func TestDifferingSettings(t *testing.T) {
	type values = map[settingKey]string
	zone, appZone := settingKey{name: "timezone"}, settingKey{"app", "timezone"}
	readOnly, loaderPath := settingKey{name: "default_transaction_read_only"}, settingKey{"loader", "search_path"}
	for name, c := range map[string]struct {
		own, inherited, target values
		want                   []settingKey
	}{
		"spelling":        {inherited: values{zone: "Etc/UTC"}},
		"server":          {inherited: values{zone: "CET"}, want: []settingKey{zone}},
		"corrected":       {inherited: values{zone: "CET"}, target: values{zone: "cet"}},
		"target only":     {target: values{zone: "CET"}, want: []settingKey{zone}},
		"role's override": {own: values{zone: "CET", appZone: "UTC"}, want: []settingKey{zone, appZone}},
		"role everywhere": {inherited: values{appZone: "CET"}, want: []settingKey{appZone}},
		"for the move":    {own: values{readOnly: "on"}, target: values{loaderPath: "copies"}},
	} {
		roles := map[string]bool{"": true, "app": true, "loader": true}
		source := &pgSettings{roles: roles, own: c.own, inherited: c.inherited}
		target := &pgSettings{user: "loader", roles: roles, own: c.target, inherited: values{zone: "UTC"}}
		if got := differingSettings(source, target); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
