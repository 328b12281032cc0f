package planning

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestPlanWarnsOfForgottenTypes(t *testing.T) {
	t.Parallel()
	const source = "file:///in/*.csv\n    key: [id]"
	const format = "\n    config: {file.format: csv}"
	inferred := []api.PipelineProblem{{Part: "source", Code: string(connectors.CodeTypesInferred)}}
	for _, c := range []struct {
		edit  string
		notes []api.PipelineProblem
		want  int
	}{{format, inferred, 1}, {format, nil, 0}, {"", inferred, 0}} {
		reviser := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, fixture.WithSource(source))})
		change, err := reviser.Prepare(t.Context(), fixture.Parse(t, fixture.WithSource(source+c.edit)))
		if err != nil {
			t.Fatal(err)
		}
		p := &planRun{Change: change, out: &api.PipelinePlan{Problems: c.notes}}
		recordCheck{p}.checkRecordTables()
		if got := p.out.Problems[len(c.notes):]; len(got) != c.want {
			t.Errorf("%+v: got the warnings %+v", c, got)
		}
	}
}
