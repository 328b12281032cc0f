package watch

import (
	"testing"

	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

type countedLoads struct {
	stored.Cluster
	index  uint64
	stored []*stored.Pipeline
	loads  int
}

func (c *countedLoads) Index() uint64 { return c.index }

func (*countedLoads) Names() []string { return nil }

func (c *countedLoads) Load(string) []*stored.Pipeline {
	c.loads++
	return c.stored
}

func TestCachedPipelineFollowsTheState(t *testing.T) {
	cluster := &countedLoads{}
	service := New(cluster, live.New(cluster), nil, nil, nil)
	var cached cachedPipeline
	for i, want := range []*stored.Pipeline{{ID: "first"}, {ID: "second"}} {
		cluster.index, cluster.stored = cluster.index+1, []*stored.Pipeline{want}
		for range 2 {
			if got, err := cached.get(service, "shop"); got != want || cluster.loads != i+1 {
				t.Fatalf("got %v, %v after %d loads, want %s after %d", got, err, cluster.loads, want.ID, i+1)
			}
		}
	}
	cluster.index, cluster.stored = cluster.index+1, nil
	for range 2 {
		if _, err := cached.get(service, "shop"); err == nil {
			t.Fatal("a deleted pipeline is still found")
		}
	}
}
