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
	return &Pipeline{Spec: spec, Members: defined(t, spec).expand("id", "millrace.")}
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

func TestChangesThatReload(t *testing.T) {
	t.Parallel()
	old := expanded(t, mustParse(t, minimal))
	check := func(want bool, texts ...string) {
		for _, text := range texts {
			if needsReload(old, expanded(t, mustParse(t, text)).Members) != want {
				t.Errorf("reload is not %v for\n%s", want, text)
			}
		}
	}
	check(false, edited("s3cret", "new", "loader", "other"), minimal+"tables: [a]", minimal+"paused: [shop.a]",
		minimal+"exclude: [a]", minimal+"verify: {every: 1h}", minimal+"    on_drop: drop",
		minimal+"    on_existing: replace")
	check(true, edited("@db", "@db2"), edited("warehouse", "other"), minimal+"    shape: history",
		minimal+"  - {name: b, url: 'mysql://b/b'}", minimal+"steps: [{mapping: keep}]", minimal+"routes: [{from: a, to: b}]")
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
			if needsReload(pipelineWith(before), pipelineWith(after).Members) != want {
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
	plain, named := d.expand("id", "millrace.")[0].Config, d.expand("id", "prod.millrace.")[0].Config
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
