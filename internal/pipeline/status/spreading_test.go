package status

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/spread"
)

const twoShards = `
pipeline: shop
sources: [{name: a, url: "mysql://u@a/shop"}, {name: b, url: "mysql://u@b/shop"}]
targets: [{name: main, url: "postgres://u@dw/copy", steps: [{mapping: 'value.type != "DELETE"'}]}]
`

func TestStreamParallelFalseGathersTheTasks(t *testing.T) {
	t.Parallel()
	old := fixture.Healing(t, twoShards)
	for i, m := range old.Members {
		if m.HasSeveralSources() {
			old.Members[i] = m.WithTasks(2)
		}
	}
	spec := fixture.Parse(t, twoShards)
	spec.Targets[0].Config = definition.Settings{connectors.StreamParallelKey: "false"}
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	facts := Observation{Pipeline: c.Next}.SpreadFacts(c.Next.End("main"), 3)
	if facts.Tasks != 1 || facts.Obstacle != spread.NotParallel {
		t.Errorf("the sink has %d tasks, and the obstacle %q", facts.Tasks, facts.Obstacle)
	}
}
