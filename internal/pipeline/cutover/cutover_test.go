package cutover

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	oldURL = "postgres://cdc@old/shop"
	newURL = "postgres://loader@new/shop"
)

// file returns a pipeline with further fields of its source, of its target and of itself.
func file(source, target, rest string) string {
	return fmt.Sprintf("{pipeline: shop, sources: [{url: '%s', %s}], targets: [{url: '%s', %s}], %s}",
		oldURL, source, newURL, target, rest)
}

func tableName(name string) definition.TableName {
	schema, table, _ := strings.Cut(name, ".")
	return definition.TableName{Schema: schema, Name: table}
}

// copiesOf takes the target's tables, each as "copy<original", or as a name if it is no copy.
func copiesOf(tables ...string) planning.Copies {
	c := planning.Copies{Target: api.RoleTarget, Originals: map[definition.TableName]definition.TableName{}}
	for _, table := range tables {
		name, original, isCopy := strings.Cut(table, "<")
		c.Existing = append(c.Existing, tableName(name))
		if isCopy {
			c.Originals[tableName(name)] = tableName(original)
		}
	}
	return c
}

func reverse(t *testing.T, text string, copies planning.Copies) api.PipelineSpec {
	t.Helper()
	back, err := reverseSpec(fixture.Expand(t, fixture.Parse(t, text)), copies)
	if err != nil {
		t.Fatal(err)
	}
	return back
}

// A wrong route would write into another table of the old database. The pipeline's own
// selection and naming judge the routes.
func TestEachCopyFlowsBackToItsOriginalAndNothingElse(t *testing.T) {
	var names []string
	for _, schema := range []string{"public", "sales", "s+"} {
		for _, table := range []string{"orders", "Orders", "orders_2", "o*", "a b", "a,b", "a+"} {
			names = append(names, schema+"."+table)
		}
	}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var tables []string
		originals, isRouted := random.Perm(len(names)), random.IntN(3) > 0
		for i, at := range random.Perm(len(names))[:2+random.IntN(8)] {
			switch {
			case i > 0 && random.IntN(3) == 0:
				tables = append(tables, names[at])
			case isRouted && strings.Contains(names[originals[i]], "*"): // no route can name such a target
				tables = append(tables, fmt.Sprint(names[at], "<public.t", i))
			case isRouted:
				tables = append(tables, names[at]+"<"+names[originals[i]])
			default:
				tables = append(tables, names[at]+"<"+names[at])
			}
		}
		copies := copiesOf(tables...)
		copies.SameEngine = random.IntN(2) == 0
		back := reverse(t, file("", "", ""), copies)
		d, selects := fixture.Define(t, back), definition.Selection(back)
		for _, name := range copies.Existing {
			original, isCopy := copies.Originals[name]
			got := d.NamingOf(d.Targets[0]).Name(d.Sources[0].Name, name.String())
			if isSelected := selects(name.String()); isSelected != isCopy || isCopy && got != original.String() {
				t.Fatalf("seed %d, %q: %s is selected: %t, and goes to %s", seed, tables, name, isSelected, got)
			}
		}
	}
}

func TestRoutesBackToMySQLRestoreTheNames(t *testing.T) {
	back := reverse(t, fixture.Minimal, copiesOf("public.orders<shop.Orders", "public.users<shop.users"))
	d := fixture.Define(t, back)
	for name, want := range map[string]string{"public.orders": "Orders", "public.users": "users"} {
		if got := d.NamingOf(d.Targets[0]).Name(d.Sources[0].Name, name); got != want {
			t.Errorf("%s goes to %s, want %s", name, got, want)
		}
	}
}

func TestNewSchemasFlowBackOnlyIfAllSchemasAreCopied(t *testing.T) {
	const plain = "public.a<public.a"
	for name, c := range map[string]struct {
		tables            []string
		sameEngine, flows bool
	}{
		"all schemas":     {[]string{plain, "pg_catalog.pg_class", "information_schema.sql_parts"}, true, true},
		"own tables":      {[]string{plain, "loader.millrace_tables"}, true, true},
		"uncopied schema": {[]string{plain, "private.b"}, true, false},
		"renamed schema":  {[]string{plain, "copy.b<sales.b"}, true, false},
		"other engine":    {[]string{plain}, false, false},
	} {
		copies := copiesOf(c.tables...)
		copies.SameEngine = c.sameEngine
		selects := definition.Selection(reverse(t, file("", "", ""), copies))
		if selects("added.t") != c.flows || !selects("public.added") {
			t.Errorf("%s: selects a new schema: %t, a new table: %t", name, selects("added.t"), selects("public.added"))
		}
	}
}

func TestPipelineBackKeepsTheOldTables(t *testing.T) {
	p := fixture.Expand(t, fixture.Parse(t, file("", "on_existing: replace", "verify: {repair: true}")))
	for _, sameEngine := range []bool{false, true} {
		copies := copiesOf("public.a<public.a")
		copies.SameEngine = sameEngine
		back, err := reverseSpec(p, copies)
		if err != nil {
			t.Fatal(err)
		}
		target := back.Targets[0]
		switch {
		case back.Name != "shop-back" || back.Sources[0].URL != newURL || target.URL != oldURL:
			t.Errorf("pipeline %s leads from %s to %s", back.Name, back.Sources[0].URL, target.URL)
		case target.OnExisting != "adopt" || target.Config["schema.evolution"] != "none":
			t.Errorf("the old tables may change: %+v", target)
		case (target.Config[contract.BaselineKey] != "") != sameEngine:
			t.Errorf("same engine %t: the config is %v", sameEngine, target.Config)
		case back.Verify.Repair == nil || *back.Verify.Repair:
			t.Error("the pipeline back repairs by itself")
		case !*p.Spec.Verify.Repair:
			t.Error("the settings of the first pipeline have changed")
		}
	}
}

func TestReturnHasTheFirstNameAndEnds(t *testing.T) {
	copies := copiesOf("public.a<public.a")
	copies.SameEngine = true
	p := fixture.Expand(t, reverse(t, file("", "", ""), copies))
	p.Returns = true
	again, err := reverseSpec(p, copies)
	if err != nil || again.Name != "shop" || again.Sources[0].URL != oldURL || again.Targets[0].URL != newURL {
		t.Errorf("got %+v, %v", again, err)
	}
	const named = "shop-back" // by its user
	if got := reverse(t, strings.Replace(file("", "", ""), "shop", named, 1), copies).Name; got != named+"-back" {
		t.Errorf("the pipeline back of %s is %s", named, got)
	}
}

func TestOnlyUnchangedRowsCanBeReversed(t *testing.T) {
	const mask = `steps: [{mapping: 'row.without("card")'}]`
	const twoSources = `{pipeline: shop, targets: [{url: 'postgres://u@new/shop'}],
		sources: [{name: a, url: 'postgres://u@a/shop'}, {name: b, url: 'postgres://u@b/shop'}]}`
	for text, isReversible := range map[string]bool{
		file("", "", ""): true,
		file("config: {snapshot.max.threads: 2}", "", ""): true,
		file("", "", mask):                                                            false,
		file("", mask, ""):                                                            false,
		file("", "", "shard_column: origin"):                                          false,
		file("config: {column.exclude.list: '.*card'}", "", ""):                       false,
		file("config: {skipped.operations: d}", "", ""):                               false,
		file("", "config: {delete.enabled: false}", ""):                               false,
		strings.Replace(file("", "", ""), oldURL, oldURL+"?column.exclude.list=x", 1): false,
		twoSources: false,
	} {
		back, err := reverseSpec(fixture.Expand(t, fixture.Parse(t, text)), copiesOf("public.a<public.a"))
		if (err == nil) != isReversible {
			t.Errorf("%s: got %v", text, err)
		}
		if err == nil && len(back.Sources[0].Config)+len(back.Targets[0].Config) != len(keepsSchema) {
			t.Errorf("%s: a key carries over to %+v", text, back)
		}
	}
}

func TestURLsCarryOverWithoutKeys(t *testing.T) {
	const login = "postgres://cdc:p%3Fw@old/shop"
	for given, want := range map[string]string{
		login:                             login,
		login + "?snapshot.max.threads=2": login,
		login + "?snapshot.max.threads=2&sslmode=verify-full": login + "?sslmode=verify-full",
	} {
		back := reverse(t, strings.Replace(file("", "", ""), oldURL, given, 1), copiesOf("public.a<public.a"))
		if got := back.Targets[0].URL; got != want {
			t.Errorf("%s becomes %s, want %s", given, got, want)
		}
	}
}

func TestPlanBackMustReachEachOriginal(t *testing.T) {
	failure := []api.PipelineProblem{{Severity: api.SeverityError}}
	warning := func(code connectors.Code) func(*api.PipelinePlan) {
		return func(p *api.PipelinePlan) {
			p.Problems = []api.PipelineProblem{{Severity: api.SeverityWarning, Code: string(code)}}
		}
	}
	for name, c := range map[string]struct {
		change func(*api.PipelinePlan)
		passes bool
	}{
		"complete":         {func(*api.PipelinePlan) {}, true},
		"harmless warning": {warning(connectors.CodeCopyDiffers), true},
		"trigger":          {warning(connectors.CodeTargetTrigger), false},
		"privilege":        {warning(connectors.CodeMissingPrivilege), false},
		"read-only":        {warning(connectors.CodeTargetReadOnly), false},
		"not in the log":   {warning(connectors.CodeTableNotCaptured), false},
		"incomplete log":   {warning(connectors.CodeLogIncomplete), false},
		"error":            {func(p *api.PipelinePlan) { p.Problems = failure }, false},
		"unselected table": {func(p *api.PipelinePlan) { p.Tables[0].Table = "public.other" }, false},
		"no copy":          {func(p *api.PipelinePlan) { p.Tables[0].Copies = nil }, false},
		"new table":        {func(p *api.PipelinePlan) { p.Tables[0].Copies[0].Exists = false }, false},
	} {
		table := api.PlannedTable{Table: "public.a", Copies: []api.PlannedCopy{{Exists: true}}}
		plan := &api.PipelinePlan{Tables: []api.PlannedTable{table}}
		c.change(plan)
		if err := checkReversePlan(plan, copiesOf("public.a<shop.a")); (err == nil) != c.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
