package planning

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

func TestCopiesNeverMixTheirPadding(t *testing.T) {
	t.Parallel()
	const pad = "config: {char.trim.enabled: 'false'}"
	const analytics, history, trim = "for: analytics,", "shape: history,", "config: {char.trim.enabled: 'true'}"
	spec := func(fields string) api.PipelineSpec {
		return fixture.Parse(t, "{pipeline: p, sources: [{url: 'postgres://u@db/a'}], "+
			"targets: [{url: 'clickhouse://dw/b', "+fields+"}]}")
	}
	for _, c := range []struct {
		before, after  string
		trims, refused bool
	}{
		{before: "name: other", after: analytics, trims: true},
		{before: "name: other", after: analytics + history, trims: true, refused: true},
		{before: "name: other", after: analytics + history + trim, trims: true},
		{before: "", after: analytics, trims: true},
		{before: analytics + pad, after: analytics + "on_drop: drop," + pad},
		{before: analytics + pad, after: analytics, trims: true},
		{before: analytics, after: ""},
		{before: history, after: history + analytics, trims: true, refused: true},
		{before: history, after: history + analytics + pad},
		{before: history, after: history + trim, trims: true, refused: true},
	} {
		reviser := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Expand(t, spec(c.before))})
		change, err := reviser.Prepare(t.Context(), spec(c.after))
		if err != nil {
			t.Fatal(err)
		}
		table := &record.Table{Columns: []record.Column{{Type: "character(3)"}}}
		planned := api.PlannedTable{Source: "source", Copies: []api.PlannedCopy{{Target: "target", Exists: true}}}
		p := &planRun{
			Change: change, surveyed: []connectors.SurveyedTable{{Table: table}},
			out: &api.PipelinePlan{Tables: []api.PlannedTable{planned}},
		}
		answerCheck{p, p.Targets[0], p.copiedColumns(p.Targets[0])}.checkPadding()
		trims := change.Next.End("target").TrimsChar()
		reviser.Renew(t.Context(), change)
		if trims != c.trims || change.Next.End("target").TrimsChar() != c.trims || (Refusal(p.out) != nil) != c.refused {
			t.Errorf("%+v: trims is %v; %v", c, trims, p.out.Problems)
		}
	}
}
