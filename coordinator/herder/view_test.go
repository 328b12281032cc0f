package herder

import (
	"context"
	"slices"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// memoryCluster applies commands to a real state, without Raft. It has the worker w, and belongs to
// one goroutine.
type memoryCluster struct {
	// Cluster is nil, so a test fails if its subject needs more than the methods below.
	Cluster
	state *state.State
	// task is the status of each connector's first task.
	task      *clusterv1.UnitStatus
	isAway    bool
	restarted []state.UnitID
}

// newMemoryCluster returns a cluster whose sink "lake" has one running task on w.
func newMemoryCluster(t *testing.T) *memoryCluster {
	t.Helper()
	s, err := state.FromImage(&commandv1.Image{
		Format: 1, Index: 10, Cluster: &commandv1.SetCluster{ClusterId: "c"},
		Connectors: []*commandv1.ConnectorImage{{
			Name: "lake", Config: sinkConfig("lake"), ConfigIndex: 1, PlannedIndex: 1,
			TargetState: commandv1.TargetState_TARGET_STATE_RUNNING,
			TaskConfigs: []*commandv1.TaskConfig{{}},
		}},
		Assignments: []*commandv1.AssignmentImage{{Unit: &commandv1.Unit{Connector: "lake"}, Worker: "w", Epoch: 5}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return &memoryCluster{state: s, task: &clusterv1.UnitStatus{
		Unit: &clusterv1.Unit{Connector: "lake"}, Epoch: 5, State: clusterv1.State_STATE_RUNNING,
	}}
}

func sinkConfig(name string) map[string]string {
	return map[string]string{"name": name, "connector.class": "overview-sink", "topics": "orders"}
}

func (c *memoryCluster) View(f func(*state.State)) { f(c.state) }
func (c *memoryCluster) WorkerAlive(string) bool   { return !c.isAway }
func (c *memoryCluster) Running(string) bool       { return !c.isAway }

func (c *memoryCluster) Statuses(string) map[int32]*clusterv1.UnitStatus {
	return map[int32]*clusterv1.UnitStatus{0: c.task}
}

func (c *memoryCluster) Info() *clusterv1.InfoResponse {
	return &clusterv1.InfoResponse{
		ClusterId: "c", Nodes: []*clusterv1.NodeInfo{{Id: "w", Worker: true, Alive: !c.isAway}},
	}
}

func (c *memoryCluster) Propose(_ context.Context, command *commandv1.Command) (state.Result, error) {
	command.Author = &commandv1.Author{User: "ada"}
	return c.state.Apply(c.state.Index()+1, command), nil
}

func (c *memoryCluster) Restart(_ context.Context, units []state.UnitID) error {
	c.restarted = append(c.restarted, units...)
	return nil
}

func wantFault(t *testing.T, err error, kind fault.Kind) {
	t.Helper()
	if err == nil || fault.KindOf(err) != kind {
		t.Fatalf("got %v, want an error of the kind %v", err, kind)
	}
}

func TestViewTrustsOnlyCurrentReports(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*memoryCluster)
		want   string
	}{
		"current":     {func(*memoryCluster) {}, "RUNNING"},
		"old epoch":   {func(c *memoryCluster) { c.task.Epoch-- }, "UNASSIGNED"},
		"lost worker": {func(c *memoryCluster) { c.isAway = true }, "UNASSIGNED"},
	} {
		c := newMemoryCluster(t)
		test.change(c)
		view := clusterView{c}
		lake, err := view.connector("lake")
		if err != nil {
			t.Fatal(err)
		}
		if got := view.units(lake)[0].state; got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestKafkaAccessFindsGroupOfSink(t *testing.T) {
	t.Parallel()
	k := &kafkaAccess{Kafka{Brokers: []string{"b:9092"}}, clusterView{newMemoryCluster(t)}}
	s, err := k.storedBy(&state.Connector{Name: "lake", Config: sinkConfig("lake")})
	if err != nil || s.source != nil || s.group.Name != "connect-lake" || s.group.Kafka.Brokers[0] != "b:9092" {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestNoticesKeepTheLastNote(t *testing.T) {
	t.Parallel()
	notices := newConnectorNotices(clusterView{newMemoryCluster(t)}, nil)
	notices.note("lake", "first")
	notices.note("lake", "second")
	if got := notices.noted("lake"); !slices.Equal(got, []string{"second"}) {
		t.Errorf("got %q", got)
	}
	notices.note("lake", "")
	if got := notices.noted("lake"); len(got) > 0 {
		t.Errorf("got %q after the note was removed", got)
	}
	_, err := notices.cluster.connector("other")
	wantFault(t, err, fault.NotFound)
}
