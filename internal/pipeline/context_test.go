package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

func TestContextFields(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"mysql://u@db/shop": "only PostgreSQL", "file:///data": "only databases", "postgres://u@db/shop": "<nil>",
	} {
		err := new(definition).addSource("s", api.PipelineSource{URL: url, Context: &api.PipelineContext{Prefix: "p"}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", url, err, want)
		}
	}
}

func TestContextTableWithEmptyPart(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"who.", ".who"} {
		s := api.PipelineSource{URL: "mysql://u@db/shop", Context: &api.PipelineContext{Table: table}}
		if err := new(definition).addSource("s", s); !strings.Contains(fmt.Sprint(err), "context.table") {
			t.Errorf("%s: %v", table, err)
		}
	}
}

func TestContextAndSteps(t *testing.T) {
	t.Parallel()
	const table = ", context: {table: who}"
	for _, c := range []struct{ context, step, excluded, problems string }{
		{table, `mapping: 'row.change("email", "*")'`, "email", "warning context-incomplete"},
		{table, `mapping: 'row.without("card")'`, "card", ""},
		{table, `mapping: 'row.without("email")', tables: [orders]`, "", ""},
		{table, `mapping: 'context.user != "batch"'`, "", ""},
		{table, `function: mask`, "", "warning context-unmasked"},
		{table, `mapping: '{"id": row.id}', tables: [who]`, "", "error context-unmasked"},
		{", context: {table: who, exclude: [email]}", `function: mask, tables: [who]`, "email", ""},
		{table, `mapping: 'context.usr != "batch"'`, "", "error no-match"},
		{table, `mapping: 'context["User"] != "batch"'`, "", "error no-match"},
		{table, `mapping: '!has(context._incomplete) && size(context) > 0'`, "", ""},
		{", context: {table: who, exclude: [Email]}", `mapping: 'has(context.email)'`, "Email", "error no-match"},
		{", context: {table: who, exclude: [emal]}", `mapping: 'true'`, "emal", "error no-match"},
		{", context: {table: who, prefix: p, exclude: [pin]}", `mapping: 'has(context.any)'`, "pin", "warning no-match"},
		{", context: {prefix: p, exclude: [user.pin]}", `mapping: 'true'`, "user.pin", "warning no-match"},
		{"", `mapping: 'context.user != "batch"'`, "", "error no-context"},
	} {
		d := defined(t, mustParse(t, fmt.Sprintf("pipeline: p\nsources: [{url: 'postgres://u@db/s'%s}]\nsteps: [{%s}]\n"+
			"targets: [{url: 'audit:///log'}]", c.context, c.step)))
		p := planner{change: &change{definition: d, old: &Pipeline{}}, out: &api.PipelinePlan{}}
		p.checkContextSource(Member{Part: api.RoleSource}, &connectors.Survey{ContextColumns: []string{"user", "email"}})
		p.checkContextReaders()
		problems := ""
		for _, problem := range p.out.Problems {
			problems += problem.Severity + " " + problem.Code
		}
		excluded := d.sourceConfig(d.sources[0], "")[connectors.ContextExcludeKey]
		if excluded != c.excluded || problems != c.problems {
			t.Errorf("%+v: excludes %q with the problems %q", c, excluded, problems)
		}
	}
}
