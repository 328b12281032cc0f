package planning

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestPlanChecksListsToHide(t *testing.T) {
	t.Parallel()
	step := func(mapping string) string { return "steps: [{mapping: '" + mapping + "'}]" }
	inTable := func(mapping string) string { return "steps: [{tables: [people], mapping: '" + mapping + "'}]" }
	target := func(keys string) string { return "  - {name: b, url: 'mysql://dw/b', config: {" + keys + "}}\n" }
	const (
		mask   = "transforms.m.type: org.apache.kafka.connect.transforms.MaskField$Value, transforms.m.fields: "
		unwrap = "transforms: 'u,m', transforms.u.type: io.debezium.transforms.ExtractNewRecordState, "
		advice = "Did you mean email?"
	)
	for _, c := range []struct{ stored, next, severity, text string }{
		{next: step(`row.without("email")`)},
		{next: step(`row.with({"n": 1}).without("n")`)},
		{next: step(`row.with({"n": 1}).without("emial")`), severity: "error", text: advice},
		{next: step(`row.rename("emial", "e")`), severity: "error", text: advice},
		{next: step(`{"value": value.rows(r, r.without("emial"))}`), severity: "error", text: advice},
		{next: inTable(`row.without("emial")`), severity: "error", text: advice},
		{next: step(`has(row.emial) ? row.without("emial") : row`), severity: "warning", text: advice},
		{next: `steps: [{function: f}, {mapping: 'row.without("emial")'}]`, severity: "warning", text: advice},
		{next: "steps: [{tables: [peple], mapping: row}]", severity: "error", text: "Did you mean people?"},

		{step(`row.without("gone")`), step(`row.without(["gone", "email"])`), "warning", "gone"},
		{step(`row.without("gone")`), step(`row.without(["gone", "emial"])`), "error", advice},
		{inTable(`row.without("gone")`), inTable(`row.without(["gone", "email"])`), "warning", "gone"},
		{inTable(`row.without("gone")`), inTable(`row.without(["gone", "emial"])`), "error", advice},
		{"steps: [{tables: [gone], mapping: row}]", "steps: [{tables: [gone], mapping: keep}]", "warning", "gone"},
		{ // the edit itself takes the column from the mask
			step(`row.without("email")`),
			`steps: [{mapping: 'row.rename("email", "e")'}, {mapping: 'row.without("email")'}]`,
			"error", "masks email",
		},

		{next: target("field.exclude.list: 'EMAIL,t:id'")},
		{next: target("field.exclude.list: emial"), severity: "error", text: advice},
		{target("field.exclude.list: gone"), target("field.exclude.list: 'gone,email'"), "warning", "gone"},
		{next: target("omit.columns: shop.people.emial"), severity: "error", text: "shop.people.email?"},
		{next: target(unwrap + mask + "email")},
		{next: target(unwrap + mask + "emial"), severity: "error", text: advice},
		{next: target("transforms: m, " + mask + "email"), severity: "error", text: "cannot reach their columns"},
	} {
		spec := fixture.Parse(t, fixture.Minimal+c.next)
		table := &record.Table{Database: "shop", Name: "people", Columns: []record.Column{{Name: "id"}, {Name: "email"}}}
		p := planRun{
			Change: &revision.Change{
				Blueprint: expansion.NewBlueprint(fixture.Define(t, spec)), Old: &stored.Pipeline{},
				Next: &stored.Pipeline{ID: "a", Spec: spec},
			},
			out:      &api.PipelinePlan{Tables: []api.PlannedTable{{Source: "source", Table: "shop.people"}}},
			surveyed: []connectors.SurveyedTable{{Table: table}},
		}
		if c.stored != "" {
			p.Old = &stored.Pipeline{ID: "a", Spec: fixture.Parse(t, fixture.Minimal+c.stored)}
		}
		p.checkPatterns()
		p.checkSteps(t.Context())
		var worst api.PipelineProblem
		for _, problem := range p.out.Problems {
			if worst.Severity != api.SeverityError {
				worst = problem
			}
		}
		if worst.Severity != c.severity || !strings.Contains(worst.Message, c.text) {
			t.Errorf("%s after %q: %v, want %s with %q", c.next, c.stored, p.out.Problems, c.severity, c.text)
		}
	}
}
