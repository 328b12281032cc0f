package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
)

func TestTargetWithoutAnyTableIsAnError(t *testing.T) {
	t.Parallel()
	refused := connectors.TargetPlan{Findings: []connectors.Finding{{Table: "shop.t"}}}
	for want, other := range map[string]connectors.TargetPlan{api.SeverityError: refused, api.SeverityWarning: {}} {
		if got := severityOf([]connectors.TargetPlan{refused, other}); got != want {
			t.Errorf("beside %+v: %s, want %s", other, got, want)
		}
	}
}

func TestPlanTriesMappings(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{
		{Name: "id"}, {Name: "email"}, {Name: "paid", Family: record.FamilyBoolean}, {Name: "doc", Family: record.FamilyJSON},
	}}
	for mappings, want := range map[string]string{
		`row.email`: "shop.t: the mapping returns a single value",
		`row.email != "a"; row.without("email"); row.email != ""`:          "there is no column email",
		`row.change("Email", "*")`:                                         "masks Email, but no table",
		`row.change("id", "*")`:                                            "key column id",
		`row.without("PAID")`:                                              "only in case",
		`row.paid; row.with("n", 1); row.n > 0; row.doc.active`:            "<nil>",
		`has(row.age) && row.age > 1; timestamp(row.email) > timestamp(0)`: "<nil>",
	} {
		p := planner{
			change:   &change{definition: &definition{}, old: &Pipeline{}, next: &Pipeline{ID: "new"}},
			out:      &api.PipelinePlan{Tables: []api.PlannedTable{{Table: "shop.t"}}},
			surveyed: []connectors.SurveyedTable{{Table: table}},
		}
		for text := range strings.SplitSeq(mappings, ";") {
			p.spec.Steps = append(p.spec.Steps, api.PipelineStep{Mapping: text})
		}
		if p.checkMappings(t.Context()); !strings.Contains(fmt.Sprint(Refusal(p.out)), want) {
			t.Errorf("%s: %v, want %s", mappings, p.out.Problems, want)
		}
	}
}

func TestPlanNamesTargetsThatKeepMaskedValues(t *testing.T) {
	t.Parallel()
	const targets = `  - {name: past, url: "mysql://dw/a", shape: history}
  - {name: soft, url: "mysql://dw/b", shape: soft-delete}
  - {name: files, url: "file:///c"}
`
	const mask = `steps: [{mapping: 'row.without("email")'}]`
	for _, c := range [][3]string{
		{targets, targets + mask, "past soft files"},
		{targets, strings.Replace(targets, ", shape: history", "", 1) + mask, "past soft files"},
		{targets, strings.NewReplacer("dw/a", "dw/new", "///c", "///new").Replace(targets) + mask, "soft"},
		{targets + mask, targets + mask + "\nshard_column: s", ""},
		{targets + mask, targets, ""},
		{"", targets + mask, ""},
	} {
		p := planner{out: &api.PipelinePlan{}, change: &change{
			definition: defined(t, mustParse(t, minimal+c[1])), action: api.PlanReload,
			old: expanded(t, mustParse(t, minimal+c[0])),
		}}
		p.checkPastRows()
		var named []string
		for _, problem := range p.out.Problems {
			named = append(named, problem.Part)
		}
		if strings.Join(named, " ") != c[2] {
			t.Errorf("from\n%s\nto\n%s\nthe plan names %v, want %s", c[0], c[1], named, c[2])
		}
	}
}

func TestPlanFindsTheSourceBehindASocket(t *testing.T) {
	t.Parallel()
	for socket, same := range map[string]bool{"/run/postgresql": true, "/cloudsql/project:region:server": false} {
		file := edited("mysql", "postgres", "@db", "@127.0.0.1", "dw/warehouse", "/shop?host="+socket)
		p := planner{out: &api.PipelinePlan{}, change: &change{definition: defined(t, mustParse(t, file))}}
		if p.checkHostAliases(t.Context()); (Refusal(p.out) != nil) != same {
			t.Errorf("%s: %v", socket, p.out.Problems)
		}
	}
}
