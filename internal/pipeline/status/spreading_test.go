package status

import (
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/spread"
)

const twoShards = `
pipeline: shop
sources: [{name: a, url: "mysql://u@a/shop"}, {name: b, url: "mysql://u@b/shop"}]
targets: [{name: main, url: "postgres://u@dw/copy", steps: [{mapping: 'value.type != "DELETE"'}]}]
`

func TestMixedVersionsKeepTheSingleTask(t *testing.T) {
	t.Parallel()
	p := fixture.Healing(t, twoShards)
	for _, tasks := range []int{1, 2} {
		facts := Observation{Pipeline: p}.SpreadFacts(p.With(api.RoleTarget)[0].WithTasks(tasks), Workers{Count: 1})
		facts.Runs, facts.Reports = true, []spread.Report{spread.Ready}
		if got := new(spread.Policy).Wanted(facts, time.Now()); got != 1 || facts.Obstacle != spread.MixedVersions {
			t.Errorf("%d tasks become %d, with the obstacle %q", tasks, got, facts.Obstacle)
		}
	}
}

// The guide's step before a rollback removes the labels that older workers lack.
func TestEditBeforeRollback(t *testing.T) {
	t.Parallel()
	old := fixture.Healing(t, twoShards)
	for i, m := range old.Members {
		if m.HasSeveralSources() {
			old.Members[i] = m.WithTasks(2)
		}
	}
	if labels := old.With(api.RoleTarget)[0].Config[config.PlacementLabels]; len(definition.SplitList(labels)) != 2 {
		t.Fatalf("the spread sink has the labels %q, want those for enums and spreading", labels)
	}
	spec := fixture.Parse(t, twoShards+"enums: numbers")
	spec.Targets[0].Config = definition.Settings{connectors.StreamParallelKey: "false"}
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Expand(expansion.LayoutOf(old, "millrace.")) {
		if m.Config[config.PlacementLabels] != "" || m.HasSeveralSources() && m.Config[config.TasksMax] != "" {
			t.Errorf("%s keeps the config %v", m.Name, m.Config)
		}
		if m.HasSeveralSources() && (Observation{Pipeline: old}).spreadObstacle(m, Workers{}) != spread.NotParallel {
			t.Errorf("%s can spread again", m.Name)
		}
	}
}
