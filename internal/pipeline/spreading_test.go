package pipeline

import (
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/spread"
)

const twoShards = `
pipeline: shop
sources: [{name: a, url: "mysql://u@a/shop"}, {name: b, url: "mysql://u@b/shop"}]
targets: [{name: main, url: "postgres://u@dw/copy", steps: [{mapping: 'value.type != "DELETE"'}]}]
`

// mixedCluster has a live node of an earlier release.
type mixedCluster struct{ Cluster }

func (mixedCluster) Workers() int         { return 1 }
func (mixedCluster) KnowsSpreading() bool { return false }

func TestMixedVersionsKeepTheSingleTask(t *testing.T) {
	t.Parallel()
	p := healing(t, twoShards)
	for _, tasks := range []int{1, 2} {
		facts := observation{Pipeline: p}.spreadFacts(p.With(api.RoleTarget)[0].withTasks(tasks), mixedCluster{})
		facts.Runs, facts.Reports = true, []spread.Report{spread.Ready}
		if got := new(spread.Policy).Wanted(facts, time.Now()); got != 1 || facts.Obstacle != spread.MixedVersions {
			t.Errorf("%d tasks become %d, with the obstacle %q", tasks, got, facts.Obstacle)
		}
	}
}

// The guide's step before a rollback removes the labels that older workers lack.
func TestEditBeforeRollback(t *testing.T) {
	t.Parallel()
	old := healing(t, twoShards)
	for i, m := range old.Members {
		if m.hasSeveralSources() {
			old.Members[i] = m.withTasks(2)
		}
	}
	if labels := old.With(api.RoleTarget)[0].Config[config.PlacementLabels]; len(splitList(labels)) != 2 {
		t.Fatalf("the spread sink has the labels %q, want those for enums and spreading", labels)
	}
	spec := mustParse(t, twoShards+"enums: numbers")
	spec.Targets[0].Config = settings{connectors.StreamParallelKey: "false"}
	c, err := NewService(storedOnly{stored: old}).prepare(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.expand(layoutOf(old, "millrace.")) {
		if m.Config[config.PlacementLabels] != "" || m.hasSeveralSources() && m.Config[config.TasksMax] != "" {
			t.Errorf("%s keeps the config %v", m.Name, m.Config)
		}
		if m.hasSeveralSources() && (observation{Pipeline: old}).spreadObstacle(m, nil) != spread.NotParallel {
			t.Errorf("%s can spread again", m.Name)
		}
	}
}
