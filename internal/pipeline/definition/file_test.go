package definition

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

const minimal = `pipeline: shop
sources:
  - url: mysql://cdc:s3cret@db/shop
targets:
  - url: postgres://loader@dw/warehouse
`

func fullFile(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile("testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func mustParse(t testing.TB, text string) api.PipelineSpec {
	t.Helper()
	spec, err := ParseFile([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

func edited(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(minimal) }

func TestBadFilesNameTheLine(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"", "the file is empty"},
		{edited("pipeline: ", "pipeline:\u00a0"), "line 1 has a no-break space"},
		{edited("url: mysql", "url:\u00a0mysql"), "line 3 has a no-break space"},
		{edited("targets:", "targets\u00a0:"), "line 4 has a no-break space"},
		{edited("  - url: post", "\u00a0 - url: post"), "line 5 has a no-break space"},
		{minimal + "---\n" + minimal, "line 6: a second document"},
		{minimal + "pipeline: again", "line 6: mapping key"},
		{edited("sources", "source"), "line 2: source: unknown key; did you mean sources?"},
		{edited("- url: mysql", "- mysql"), "line 3: sources[0]: the value must have the form"},
		{edited("- url: mysql", "url: mysql"), "line 2: sources: the value must be a list"},
		{edited("mysql:", "mysgl:"), "line 3: sources[0].url: the scheme mysgl is not supported here; did you mean mysql?"},
		{edited("@db", ""), "line 3: sources[0].url: the URL's port"},
		{edited("/shop", "/shop?ssl-mod=1"), "sources[0].url: the parameter ssl-mod is unknown; did you mean ssl-mode?"},
		{edited("/warehouse", ""), "line 5: targets[0].url: the URL needs a database"},
		{edited("postgres://loader@dw/warehouse", "mariadb://x@DB:3306/shop"), "line 5: targets[0].url: the target is the"},
		{edited("mysql", "postgres", "dw/warehouse", "db/shop"), "a new schema"},
		{minimal + "  - url: file:///tmp/x", "line 6: targets[1].name: several targets each need their own name"},
		{minimal + "    shape: histroy", "line 6: targets[0].shape"},
		{minimal + "    config:\n      topics: x", "line 7: targets[0].config.topics: the pipeline sets"},
		{minimal + "    config:\n      connection.password: *s3cret", "put it in quotes"},
		{minimal + "    config:\n      connection.password: !s3cret", "line 7"},
		{minimal + "tables:", "line 6: tables: the value is missing"},
		{minimal + "tables: []", "line 6: tables: the list is empty"},
		{minimal + "tables: [a,\n  .*]", "line 7: tables[1]"},
		{minimal + "routes: [{from: a, to: b_$1}]", `line 6: routes[0].to: "$1" is unknown`},
		{minimal + "steps: [{mapping: {a: b}}]", "line 6: steps[0].mapping: the value must be text"},
		{minimal + "verify: {every: daily}", "line 6: verify.every"},
	} {
		_, err := ParseFile([]byte(c[0]))
		if err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s\ngot %v, want %s", c[0], err, c[1])
		}
	}
}

func TestPasswordsInURLs(t *testing.T) {
	t.Parallel()
	for written, want := range map[string]string{
		"p%40ss": "p@ss", "p@ss/w#rd?:": "p@ss/w#rd?:", "100%": "100%", "a+b": "a+b", "密码": "密码",
		"${file:/run/a@b:key}": "${file:/run/a@b:key}",
	} {
		a, err := ParseAddress("mysql://cdc:"+written+"@[::1]:3307/shop", connectors.KindSource)
		if err != nil || a.Password != want || a.User+" "+a.Host+" "+a.Port+" "+a.Path != "cdc ::1 3307 shop" {
			t.Errorf("%s: %#v, %v", written, a, err)
		}
	}
}

func TestJoinTakesUnquotedNull(t *testing.T) {
	t.Parallel()
	mustParse(t, minimal+"steps: [{join: {table: a, with: {b: {table: b, on: x=y, as: list, missing: null}}}}]\n")
}

func TestQuotedNumberIsExplained(t *testing.T) {
	t.Parallel()
	_, err := ParseFile([]byte(minimal + `confirm_calls: "10"`))
	if err == nil || !strings.HasSuffix(err.Error(), "a number without quotes") {
		t.Error(err)
	}
}
