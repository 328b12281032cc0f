package herder

import (
	"context"
	"slices"
	"testing"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// memoryGroup is a Group with the voter w, whose state is one image.
type memoryGroup struct {
	Group
	image *commandv1.Image
}

func (*memoryGroup) Members() []raftnode.Member { return []raftnode.Member{{ID: "w", Voter: true}} }

func (g *memoryGroup) Image(context.Context) (*commandv1.Image, error) { return g.image, nil }

func (g *memoryGroup) Restore(_ context.Context, image *commandv1.Image) error {
	g.image = image
	return nil
}

func TestNodeManagerDescribesNodes(t *testing.T) {
	t.Parallel()
	m := &NodeManager{
		cluster: clusterView{newMemoryCluster(t)}, leader: &memoryGroup{}, workersWanted: func() int { return 3 },
	}
	got := m.Cluster("1.0")
	if node := got.Nodes[0]; got.WorkersWanted != 3 || node.Vote != "voter" || len(node.Units) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestBackupManagerReplacesConnectorsOnlyByForce(t *testing.T) {
	t.Parallel()
	group := &memoryGroup{image: &commandv1.Image{Format: 1, Connectors: []*commandv1.ConnectorImage{{Name: "a"}}}}
	m := &BackupManager{leader: group, connectorNames: func() []string { return names(group.image) }}
	backup, err := m.Backup(t.Context(), "1.0")
	if err != nil {
		t.Fatal(err)
	}
	group.image.Connectors[0].Name = "b"
	_, err = m.Restore(t.Context(), backup, false)
	wantFault(t, err, fault.Conflict)
	if _, err := m.Restore(t.Context(), backup, true); err != nil || !slices.Equal(names(group.image), []string{"a"}) {
		t.Errorf("got %v and the connectors %v", err, names(group.image))
	}
}

func TestDashboardShowsWorstState(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	c.task.State, c.task.Trace = clusterv1.State_STATE_FAILED, "disk full"
	got := (&Dashboard{cluster: clusterView{c}, status: statusReaderOf(c)}).Overview()
	if lake := got.Connectors[0]; got.WorkersAlive != 1 || lake.State != "FAILED" || lake.Problem != "disk full" {
		t.Errorf("got %+v", got)
	}
}
