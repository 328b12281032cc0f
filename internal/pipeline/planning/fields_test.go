package planning

import (
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/wording"
)

func TestRefusalsNameFieldAndLine(t *testing.T) {
	t.Parallel()
	spec := fixture.Parse(t, fixture.FileWithSteps)
	members := fixture.Expand(t, spec).Members
	for _, c := range []struct {
		member    int
		key, want string
	}{
		{0, "database.hostname", "line 3: no"},
		{0, "database.sslmode", "line 3: Invalid value v for the URL's parameter sslmode: no"},
		{0, "database.password", "line 5: Invalid value v for sources[0].config.database.password: no"},
		{0, "transforms.step1.expression", "line 7: steps[0].mapping: no"},
		{1, "join.c.on", "line 8: steps[1].join.with.c.on: no"},
		{2, "aggregate.sum", "line 9: steps[2].sum.columns: no"},
		{3, "transforms.step1.function.name", "line 14: Invalid value v for targets[0].steps[0].function: no"},
		{4, "transforms.function.function.name", "line 17: Invalid value v for targets[1].function: no"},
	} {
		problem := wording.NewWording(spec, members[c.member]).DescribeRefusal(configdef.Invalid(c.key, "v", "no"))
		plan := &api.PipelinePlan{Problems: []api.PipelineProblem{problem}}
		AddLines(plan, []byte(fixture.FileWithSteps))
		if got := plan.Problems[0].Message; got != c.want {
			t.Errorf("%s: %q, want %q", c.key, got, c.want)
		}
	}
}
