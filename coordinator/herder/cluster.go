package herder

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Group is what the herder needs of the coordinator to run the cluster itself.
type Group interface {
	Info() *clusterv1.InfoResponse
	Members() []raftnode.Member
	Remove(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) (string, error)
	SetDrain(ctx context.Context, id string, drained bool) error
	Image(ctx context.Context) (*commandv1.Image, error)
	Restore(ctx context.Context, img *commandv1.Image) error
}

// NodeManager describes, drains and removes nodes, and transfers the leadership.
type NodeManager struct {
	cluster       clusterView
	leader        Group
	kafka         Kafka
	workersWanted func() int
}

// Cluster describes the cluster.
func (nm *NodeManager) Cluster(version string) *api.Cluster {
	i := nm.cluster.Info()
	out := &api.Cluster{
		ClusterID: i.ClusterId, Version: version, Leader: i.LeaderId, Term: i.Term, Brokers: i.Brokers,
		EmbeddedBroker: i.EmbeddedBroker, OffsetsTopic: nm.kafka.OffsetsTopic, Nodes: []api.Node{},
		WorkersWanted: nm.workersWanted(),
	}
	if nm.kafka.Cluster != nil {
		out.TopicReplicas = nm.kafka.Cluster.Replicas
	}
	units, drained := map[string][]string{}, map[string]bool{}
	nm.cluster.View(func(s *state.State) {
		for _, a := range s.Assignments() {
			if a.Worker != "" {
				units[a.Worker] = append(units[a.Worker], a.Unit.String())
			}
		}
		for _, n := range i.Nodes {
			drained[n.Id] = s.Drained(n.Id)
		}
	})
	votes := map[string]string{}
	for _, m := range nm.leader.Members() {
		votes[m.ID] = "learner"
		if m.Voter {
			votes[m.ID] = "voter"
		}
	}
	for _, n := range i.Nodes {
		u := units[n.Id]
		if u == nil {
			u = []string{}
		}
		out.Nodes = append(out.Nodes, api.Node{
			ID: n.Id, Cluster: n.ClusterAddr, REST: n.RestAddr, Coordinator: n.Coordinator, Worker: n.Worker, Leader: n.Id == i.LeaderId,
			Alive: n.Alive || n.Id == i.LeaderId, Labels: n.Labels, Version: n.Version, Units: u, Vote: votes[n.Id], Drained: drained[n.Id],
			Capacity: max(n.Capacity, 1), Protocol: max(n.Protocol, 1),
		})
	}
	return out
}

// RemoveNode takes a node out of the cluster.
func (nm *NodeManager) RemoveNode(ctx context.Context, id string) error {
	return nm.leader.Remove(ctx, id)
}

// Transfer hands leadership over.
func (nm *NodeManager) Transfer(ctx context.Context, to string) (*api.Transfer, error) {
	leader, err := nm.leader.Transfer(ctx, to)
	return &api.Transfer{Node: leader}, err
}

// Drain has a worker run nothing that another can run, or takes that back.
func (nm *NodeManager) Drain(ctx context.Context, id string, drained bool) error {
	return nm.leader.SetDrain(ctx, id, drained)
}

// imageStore is the part of Cluster that reads and replaces the whole state.
type imageStore interface {
	Image(ctx context.Context) (*commandv1.Image, error)
	Restore(ctx context.Context, img *commandv1.Image) error
}

// BackupManager makes and restores backups of the cluster's state.
type BackupManager struct {
	leader         imageStore
	kafka          Kafka
	optional       optionalCluster
	fingerprints   *fingerprints
	connectorNames func() []string
}

// Backup returns the state with all in it that was stored before.
func (bm *BackupManager) Backup(ctx context.Context, version string) (*api.Backup, error) {
	img, err := bm.leader.Image(ctx)
	if err != nil {
		return nil, err
	}
	if img.GetCluster().GetNodeKey() != nil {
		img.Cluster = proto.CloneOf(img.Cluster)
		img.Cluster.NodeKey = nil
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(img)
	if err != nil {
		return nil, fmt.Errorf("cannot encode backup: %w", err)
	}
	sum := sha256.Sum256(b)
	return &api.Backup{
		Format: api.BackupFormat, Version: version, ClusterID: img.GetCluster().GetClusterId(), Created: time.Now().UTC().Truncate(time.Millisecond),
		Index: img.Index, Connectors: names(img), SHA256: hex.EncodeToString(sum[:]), Image: b,
	}, nil
}

// Restore puts a backup in the place of the connectors that are there; when there are some, only by force. A backup that can't be read whole
// changes nothing.
func (bm *BackupManager) Restore(ctx context.Context, b *api.Backup, force bool) (*api.Restored, error) {
	img, err := open(b)
	if err != nil {
		return nil, err
	}
	if err := bm.kafka.Config.Names.Check(img.GetCluster().GetClusterId()); err != nil {
		return nil, fault.New(fault.Conflict, "Restore the backup into a new cluster with the same name: %v", err)
	}
	if n := len(bm.connectorNames()); n > 0 && !force {
		return nil, fault.New(fault.Conflict, "The restore would replace the %d connectors of this cluster: use a new cluster, or set force", n)
	}
	img, notes, err := bm.reconcileBackup(ctx, img)
	if err != nil {
		return nil, err
	}
	if err := bm.leader.Restore(ctx, img); err != nil {
		return nil, err
	}
	bm.optional.noteChange(ctx, &commandv1.NoteChange{
		Kind: commandv1.ChangeKind_CHANGE_KIND_RESTORED, Name: img.GetCluster().GetClusterId(),
		Detail: fmt.Sprintf("backup of %s, %d connectors", b.Created.Format(time.DateTime), len(img.Connectors)),
	})
	return &api.Restored{Connectors: names(img), Notes: notes}, nil
}

// open reads a backup, or says why it is none.
func open(b *api.Backup) (*commandv1.Image, error) {
	switch sum := sha256.Sum256(b.Image); {
	case b.Format > api.BackupFormat:
		return nil, fault.New(fault.Invalid, "The backup was made by version %s in format %d, but this version reads only up to format %d: restore it with that version or a later one", b.Version, b.Format, api.BackupFormat)
	case b.Format < 1 || len(b.Image) == 0:
		return nil, fault.New(fault.Invalid, "This is not a backup: it has no format or no image")
	case hex.EncodeToString(sum[:]) != b.SHA256:
		return nil, fault.New(fault.Invalid, "The backup is damaged: its image does not match its checksum (sha256)")
	}
	img := &commandv1.Image{}
	if err := proto.Unmarshal(b.Image, img); err != nil {
		return nil, fault.New(fault.Invalid, "The backup's image cannot be decoded: %v", err)
	}
	if _, err := state.FromImage(img); err != nil {
		if errors.Is(err, state.ErrFormat) {
			return nil, fault.New(fault.Invalid, "The backup was made by version %s: %v; restore it with that version or a later one", b.Version, err)
		}
		return nil, err
	}
	return img, nil
}

func names(img *commandv1.Image) []string {
	out := []string{}
	for _, c := range img.Connectors {
		out = append(out, c.Name)
	}
	return out
}
