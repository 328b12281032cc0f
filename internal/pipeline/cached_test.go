package pipeline

import "testing"

type countedLoads struct {
	Cluster
	index  uint64
	stored []*Pipeline
	loads  int
}

func (c *countedLoads) Index() uint64 { return c.index }

func (*countedLoads) Names() []string { return nil }

func (c *countedLoads) Load(string) []*Pipeline {
	c.loads++
	return c.stored
}

func TestCachedPipelineFollowsTheState(t *testing.T) {
	cluster := &countedLoads{}
	service := &Service{cluster: cluster}
	var cached cachedPipeline
	for i, want := range []*Pipeline{{ID: "first"}, {ID: "second"}} {
		cluster.index, cluster.stored = cluster.index+1, []*Pipeline{want}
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
