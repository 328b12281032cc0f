package pipeline

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func defined(t *testing.T, spec api.PipelineSpec) *definition {
	t.Helper()
	d, err := define(spec)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func expanded(t *testing.T, spec api.PipelineSpec) *Pipeline {
	t.Helper()
	return &Pipeline{Spec: spec, ID: "id", Index: 1, Members: defined(t, spec).expand(fixedLayout("millrace."))}
}

// healing is expanded for a pipeline of this release.
func healing(t *testing.T, text string) *Pipeline {
	t.Helper()
	c, err := NewService(storedOnly{stored: &Pipeline{}}).prepare(t.Context(), mustParse(t, text))
	if err != nil {
		t.Fatal(err)
	}
	c.next.ID, c.next.Index, c.next.Members = "id", 1, c.expand(fixedLayout("millrace."))
	return c.next
}

func fixedLayout(topicPrefix string) *layout {
	l := newLayout(topicPrefix, "")
	l.id, l.secret = "id", "secret"
	return l
}

// storedOnly is a cluster of which a test needs only the stored pipeline.
type storedOnly struct {
	Cluster
	stored *Pipeline
}

func (c storedOnly) Load(string) []*Pipeline { return []*Pipeline{c.stored} }
func (storedOnly) KnowsContext() bool        { return true }
func (storedOnly) KnowsSavedRows() bool      { return true }
func (storedOnly) TopicPrefix() string       { return "millrace." }

// workFor describes a change's loads and replaced connectors.
func workFor(t *testing.T, old *Pipeline, spec api.PipelineSpec) (work string) {
	t.Helper()
	c, err := NewService(storedOnly{stored: old}).prepare(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	if c.action == api.PlanReload && len(c.repaired) == 0 {
		return "all"
	}
	for _, name := range c.repaired {
		work += " repair " + name
	}
	for _, name := range c.switched {
		work += " switch " + name
	}
	for _, l := range c.loads {
		work += fmt.Sprint(" load ", l.target, l.tables)
	}
	for _, m := range c.replaced().Members {
		work += " end " + strings.TrimSuffix(m.Name, ".id")
	}
	return strings.TrimSpace(work)
}

// A change of a key with RowsChange in this file reloads users' pipelines at their next change.
func TestExpansion(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	for _, text := range []string{minimal, fullFile(t)} {
		for _, m := range expanded(t, mustParse(t, text)).Members {
			fmt.Fprintln(&b, m.Role, m.Part)
			for _, key := range slices.Sorted(maps.Keys(m.Config)) {
				fmt.Fprintf(&b, "  %s=%s\n", key, strings.ReplaceAll(m.Config[key], "\n", "\n    "))
			}
		}
	}
	testkit.Golden(t, "testdata/connectors.txt", b.String())
}

func TestTargetNames(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"postgres://dw/x":             "orders sales.orders old.2020",
		"postgres://dw/x?schema=copy": "copy.orders copy.sales_orders copy.old_2020",
		"mysql://dw/x":                "orders sales_orders old_2020",
		"opensearch://dw/shop-":       "shop-orders shop-sales_orders shop-old_2020",
		"iceberg+file:///x":           "public.orders sales.orders old.2020",
		"file:///x":                   "public/orders sales/orders old_2020",
	} {
		text := edited("mysql", "postgres", "postgres://loader@dw/warehouse", url) + "routes: [{from: log_*, to: old.$1}]"
		d := defined(t, mustParse(t, text))
		var got []string
		for _, table := range []string{"public.orders", "sales.orders", "sales.log_2020"} {
			got = append(got, d.namingOf(d.targets[0]).name("source", table))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", url, got, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	t.Parallel()
	tables := []string{"a.tmp_1", "tmp_a.b", "a.Tmp_1", "a.x, (y)", "a.*", "a.b.c"}
	for pattern, want := range map[string]string{
		"tmp_*": "a.tmp_1", "tmp_*.*": "tmp_a.b", "x, (y)": "a.x, (y)", literal("*"): "a.*", "a.b.c": "a.b.c", "c": "",
	} {
		got := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return !matcher(pattern)(table) })
		if strings.Join(got, "|") != want {
			t.Errorf("%s matches %q, want %s", pattern, got, want)
		}
	}
}

func TestWorkOfChanges(t *testing.T) {
	t.Parallel()
	const (
		mask  = "{mapping: 'row.without(\"x\")', tables: [a]}"
		join  = "{join: {table: a, with: {b: {table: b, on: b=id, as: object}}}}"
		other = "  - {name: b, url: 'mysql://b/b'"
	)
	steps := func(list ...string) string { return minimal + "steps: [" + strings.Join(list, ", ") + "]" }
	for _, c := range [][3]string{
		{minimal, edited("s3cret", "new", "loader", "other"), ""},
		{minimal, minimal + "tables: [a]\npaused: [shop.a]\nexclude: [b]\nverify: {every: 1h}", ""},
		{minimal, minimal + "    on_drop: drop\n    on_existing: replace", ""},
		{edited("@db", "@localhost"), edited("@db", "@127.0.0.1:3306"), ""},
		{edited("@db", "@127.0.0.1"), edited("@db", "@127.0.0.1:3307"), "all"},
		{minimal, edited("warehouse", "other"), "load target[*] end shop.target"},
		{minimal, minimal + "    shape: history", "load target[*] end shop.target"},
		{minimal, minimal + other + "}", "load b[*]"},
		{minimal, minimal + other + ", tables: [a]}", "load b[a]"},
		{minimal + other + "}", minimal, "end shop.b"},
		{minimal + other + ", tables: [a]}", minimal + other + ", tables: [a, c]}", "load b[c]"},
		{minimal + other + "}", minimal + other + ", steps: [" + mask + "]}", "load b[a]"},
		{minimal + other + "}", minimal + other + ", steps: [" + join + "]}", "load b[* b a] end shop.b"},
		{minimal, minimal + "  - {name: f, function: f}", ""},
		{minimal, minimal + "  - {name: k, url: 'kafka:///'}", "load k[*]"},
		{minimal + "  - {name: f, function: f}", minimal + "  - {name: f, function: g, when: 'op == \"insert\"'}", ""},
		{minimal, steps(mask), "load [a]"},
		{minimal, steps("{function: f}"), "load [*]"},
		{steps(mask), minimal, "load [a]"},
		{steps(mask), steps(strings.Replace(mask, "[a]", "[a, b]", 1)), "load [b]"},
		{steps(mask), steps(strings.Replace(mask, "[a]", "[a], on_error: park", 1)), ""},
		{steps(mask), steps("{function: f, tables: [c]}", mask), "load [c]"},
		{steps(mask, "{function: f, tables: [c]}"), steps("{function: f, tables: [c]}", mask), "load [a]"},
		{steps(mask, join), steps(strings.Replace(mask, "x", "y", 1), join), "load [a]"},
		{steps(mask), steps(mask, join), "load [b a] load target[*] end shop.target"},
		{
			minimal + "on_new: hold\napproved: {shop.a: [id]}", minimal + "on_new: hold\napproved: {shop.a: [id, x]}",
			"load [shop.a]",
		},
		{minimal + "on_new: hold\napproved: {shop.a: [id]}", minimal + "on_new: hold", ""},
	} {
		if got := workFor(t, expanded(t, mustParse(t, c[0])), mustParse(t, c[1])); got != c[2] {
			t.Errorf("%q, want %q, from\n%s\nto\n%s", got, c[2], c[0], c[1])
		}
	}
}

func TestRepairsReplaceLoads(t *testing.T) {
	t.Parallel()
	const join = "steps: [{join: {table: a, with: {b: {table: b, on: b=id, as: object}}}}]"
	local := edited("@db", "@127.0.0.1:1", "@dw", "@127.0.0.1:2")
	events := local + "  - {name: k, url: 'kafka:///'}\n"
	for _, c := range [][3]string{
		{local, strings.Replace(local, ":2", ":3", 1), "repair target end shop.target"},
		{local, strings.Replace(local, ":1", ":3", 1), "repair target end shop.source end shop.target"},
		{local, strings.Replace(local, ":1", ":3", 1) + "steps: [{function: f}]", "all"},
		{local, strings.Replace(local, "warehouse", "other", 1), "load target[*] end shop.target"},
		{local, local + "routes: [{from: a, to: b}]", "repair target end shop.target"},
		{local, local + "routes: [{from: a, to: b}]\nverify: {repair: false}", "load target[*] end shop.target"},
		{local, local + "  - {name: b, url: 'mysql://b/b', on_existing: adopt}", "repair b"},
		{local, local + "  - {name: b, url: 'file:///b', on_existing: adopt}", "load b[*]"},
		{events, events + join, "repair target switch k load [b a] end shop.target"},
		{events + join, events, "repair target switch k load [b a] end shop.source.step1 end shop.target"},
	} {
		if got := workFor(t, healing(t, c[0]), mustParse(t, c[1])); got != c[2] {
			t.Errorf("%q, want %q, from\n%s\nto\n%s", got, c[2], c[0], c[1])
		}
	}
}

// Each case is a line: a part of a file, then the same part after a change.
func TestKeysThatReload(t *testing.T) {
	t.Parallel()
	pipelineWith := func(part string) *Pipeline {
		switch role, value, _ := strings.Cut(part, " "); role {
		case "from":
			return expanded(t, mustParse(t, edited("mysql://cdc:s3cret@db/shop", value)))
		case "to":
			return expanded(t, mustParse(t, edited("postgres://loader@dw/warehouse", value)))
		}
		return expanded(t, mustParse(t, minimal+part))
	}
	for want, cases := range map[bool]string{
		true: `from postgres://u@a/b?snapshot.select.statement.overrides=s.t | from postgres://u@a/b
			from mysql://u@a?snapshot.select.statement.overrides.b.t=1 | from mysql://u@a
			from mysql://u@a/b?snapshot.mode=no_data | from mysql://u@a/b
			from mysql://u@a/b | from mysql://u@a/b?column.mask.with.3.chars=b.t.c
			from mysql://u@a/b | from mysql://u@a/b?decimal.handling.mode=double
			from mysql://u@a/b | from mysql://u@a/b?value.converter.timestamp.zone=CET
			from mongodb://a/b | from mongodb://c/b
			to mysql://a/b?delete.enabled=false | to mysql://a/b
			to mysql://a/b?errors.tolerance=all | to mysql://a/b
			to mysql://a/b | to mysql://a/b?zero.dates=fail
			to mysql://a/b | to mysql://a/b?primary.key.mode=record_value
			to mysql://a/b | to mysql://a/b?key.of.a.later.release=1
			to postgres://a/b | to postgres://a/b?currentSchema=c
			to postgres://a/b | to postgres://a/b?options=-csearch_path%3Dc
			to clickhouse://a/b | to clickhouse://a:8124/b
			steps: [{function: f}] | steps: [{function: f, config: {function.config.salt: x}}]`,
		false: `from postgres://u@a/b | from postgres://u@a/b?sslmode=verify-full&connect_timeout=5&channel_binding=require
			from mysql://u@a/b | from mysql://u@a/b?useSSL=true&snapshot.max.threads=8&tasks.max=2&errors.tolerance=all
			from mongodb://a | from mongodb://u:p@a/?tls=true&connectTimeoutMS=5000&authSource=c
			from mysql://u@a/b | from mysql://u@a/b?value.converter.basic.auth.user.info=u
			to postgres://a/b | to postgres://a/b?sslmode=require&connect_timeout=5&options=-cstatement_timeout%3D0
			to mysql://a/b | to mysql://a/b?ssl-mode=required&batch.size=5&insert.mode=upsert&connection.username=u
			to mysql://a/b?zero.dates=fail | to mysql://a/b
			to clickhouse://a/b | to clickhouse://a/b?secure
			to opensearch://a | to opensearch+https://u:p@a?read.timeout.ms=5
			steps: [{function: f}] | steps: [{function: f, config: {function.instances.max: "2", errors.retry.timeout: "9"}}]
			steps: [{mapping: keep}, {function: f}] | steps: [{mapping: keep}, {function: f, config: {function.tls: "true"}}]`,
	} {
		for line := range strings.Lines(cases) {
			before, after, _ := strings.Cut(strings.TrimSpace(line), " | ")
			if work := workFor(t, pipelineWith(before), pipelineWith(after).Spec); (work != "") != want {
				t.Errorf("reload is not %v for %s", want, line)
			}
		}
	}
}

func TestSecrets(t *testing.T) {
	t.Parallel()
	spec := mustParse(t, fullFile(t))
	shown := hideSecrets(spec)
	changes := diff(spec, mustParse(t, strings.ReplaceAll(fullFile(t), "s3cret", "s3cret2")))
	text, _ := json.Marshal([]any{shown, changes})
	if strings.Contains(string(text), "s3cret") || !strings.Contains(string(text), "${file:") || len(changes) != 5 {
		t.Errorf("shown: %s", text)
	}
	if restored, err := restoreSecrets(shown, spec); err != nil || !reflect.DeepEqual(restored, spec) {
		t.Errorf("restored: %+v, %v", restored, err)
	}
	shown.Sources[0].URL = strings.Replace(shown.Sources[0].URL, "db1", "elsewhere", 1)
	if _, err := restoreSecrets(shown, spec); err == nil {
		t.Error("the password was restored for another host")
	}
}

func TestSearchTargetHasNoKeyForZeroDates(t *testing.T) {
	t.Parallel()
	p := expanded(t, mustParse(t, edited("postgres://loader@dw/warehouse", "opensearch://dw/")))
	if _, set := p.Members[1].Config["zero.dates"]; set {
		t.Error("the sink refuses the key zero.dates")
	}
}

func TestClustersHaveTheirOwnSlots(t *testing.T) {
	d := defined(t, api.PipelineSpec{
		Name: "shop", Sources: []api.PipelineSource{{URL: "postgres://cdc@db/shop?tasks.max=3"}},
		Targets: []api.PipelineTarget{{URL: "postgres://loader@dw/copy"}},
	})
	plain, named := d.expand(fixedLayout("millrace."))[0].Config, d.expand(fixedLayout("prod.millrace."))[0].Config
	if plain["slot.name"] == named["slot.name"] || named["tasks.max"] != "3" {
		t.Errorf("without a cluster name: %v\nwith one: %v", plain, named)
	}
}

func TestPausedNamesStayOneItem(t *testing.T) {
	t.Parallel()
	p := expanded(t, mustParse(t, minimal+`paused: ["shop.a,b", "shop.* "]`))
	if got := p.Members[1].Config["paused.tables"]; got != `shop.a\x2cb,shop.*\x20` {
		t.Errorf("paused.tables=%s", got)
	}
}
