package planning

import (
	"regexp"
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

func TestPlanNamesCopiesThatAMaskMisses(t *testing.T) {
	t.Parallel()
	const (
		join     = "{join: {table: orders, with: {c: {table: customers, on: buyer=id, columns: [email]}}}},"
		object   = "{join: {table: orders, with: {c: {table: customers, on: buyer=id, as: object}}}},"
		chained  = "{join: {table: items, with: {o: {table: orders, on: id=id, as: list}}}},"
		sum      = "{sum: {table: customers, by: [email], into: totals}},"
		mask     = `{mapping: 'row.without("email")'},`
		dropData = `{mapping: 'row.without("data")'},`
		pointer  = "text from /data/email"
	)
	for _, c := range []struct{ steps, declared, want string }{
		{steps: join + mask, want: "orders.c_email"},
		{steps: mask + object},
		{steps: join + mask + `{mapping: 'row.without("c_email")'}`},
		{steps: join + `{tables: [customers], mapping: 'row.with({"email": "x"})'}`, want: "orders.c_email"},
		{steps: object + `{tables: [customers], mapping: 'row.with({"new": 1})'}`},
		{steps: object + chained + mask, want: "orders.c items.o"},
		{steps: object + mask + chained, want: "orders.c items.o"},
		{steps: sum + mask, want: "totals.group_key"},
		{steps: mask, declared: pointer, want: "customers.data"},
		{steps: mask, declared: "text"},
		{steps: mask + dropData, declared: pointer},
		{steps: dropData, declared: pointer},
	} {
		spec := fixture.Parse(t, fixture.Minimal+"  - {name: second, url: 'mysql://dw/b'}\nsteps: ["+c.steps+"]")
		p := planRun{
			Change: &revision.Change{
				Blueprint: expansion.NewBlueprint(fixture.Define(t, spec)), Old: &stored.Pipeline{},
				Next: &stored.Pipeline{ID: "new", Spec: spec},
			},
			out: &api.PipelinePlan{},
		}
		if c.declared != "" {
			p.Sources[0].Columns = map[string]string{"email": c.declared}
		}
		for name, columns := range map[string][]record.Column{
			"items":     {{Name: "id"}},
			"orders":    {{Name: "id"}, {Name: "buyer"}},
			"customers": {{Name: "id"}, {Name: "email"}, {Name: "data"}},
		} {
			p.out.Tables = append(p.out.Tables, api.PlannedTable{Source: "source", Table: "shop." + name})
			p.surveyed = append(p.surveyed, connectors.SurveyedTable{
				Table: &record.Table{Database: "shop", Name: name, Key: []int{0}, Columns: columns},
			})
		}
		p.addSums()
		p.checkSteps(t.Context())
		var holders []string
		for _, problem := range p.out.Problems {
			if problem.Code == string(connectors.CodeUnmaskedCopy) {
				holders = append(holders, regexp.MustCompile(`but shop\.(\S+)`).FindStringSubmatch(problem.Message)[1])
			}
		}
		if strings.Join(holders, " ") != c.want {
			t.Errorf("%+v: %v", c, p.out.Problems)
		}
	}
}
