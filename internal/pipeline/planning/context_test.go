package planning

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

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
		d := fixture.Define(t, fixture.Parse(t, fmt.Sprintf("pipeline: p\nsources: [{url: 'postgres://u@db/s'%s}]\nsteps: [{%s}]\n"+
			"targets: [{url: 'audit:///log'}]", c.context, c.step)))
		p := planRun{
			Change: &revision.Change{Blueprint: expansion.NewBlueprint(d), Old: &stored.Pipeline{}}, out: &api.PipelinePlan{},
		}
		p.contexts.addSource(&p, stored.Member{Part: api.RoleSource},
			&connectors.Survey{ContextColumns: []string{"user", "email"}})
		p.contexts.checkReaders(&p)
		problems := ""
		for _, problem := range p.out.Problems {
			problems += problem.Severity + " " + problem.Code
		}
		excluded := expansion.NewBlueprint(d).SourceConfig(d.Sources[0], "")[connectors.ContextExcludeKey]
		if excluded != c.excluded || problems != c.problems {
			t.Errorf("%+v: excludes %q with the problems %q", c, excluded, problems)
		}
	}
}
