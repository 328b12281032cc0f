package coordinator

import (
	"context"
	"crypto/rand"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// unproven refuses a new member where REST has logins and nodes prove nothing to each other: it would get the log,
// with what passwords are in it, and answer without a login once it leads. Members of such a cluster go on at the
// addresses that they have.
func (c *admission) unproven(n *clusterv1.NodeInfo, have *commandv1.Node) error {
	m, member := c.raft.Member(n.Id)
	switch {
	case !c.opts.Logins || c.opts.TLS != nil || n.Id == c.opts.NodeID:
		return nil
	case member && m.Addr == n.ClusterAddr,
		!n.Coordinator && have != nil && !have.Coordinator && have.RestAddr == n.RestAddr:
		return nil
	}
	return fault.New(
		fault.Conflict,
		"node %s cannot join: this cluster has logins (rest-logins), but its nodes have no cluster-secret or certificates to recognise each other. Restart all nodes with the same cluster-secret, or with certificates (cluster-tls-cert), and then start this node with it too",
		n.Id,
	)
}

// nodeKeyBytes is as much as SHA-256 makes use of.
const nodeKeyBytes = 32

// makeNodeKey stores what nodes sign requests to each other with, once all coordinators are known.
// On the leader.
func (c *Coordinator) makeNodeKey(ctx context.Context) error {
	var cluster *commandv1.SetCluster
	listed := true
	c.fsm.View(func(s *state.State) {
		cluster = s.Cluster()
		for _, m := range c.raft.Members() {
			_, known := s.Node(m.ID)
			listed = listed && known
		}
	})
	if !c.leading.Load() || !listed || cluster == nil || len(cluster.NodeKey) > 0 {
		return nil
	}
	key := make([]byte, nodeKeyBytes)
	_, _ = rand.Read(key) // never fails
	return c.setCluster(ctx, &commandv1.SetCluster{
		ClusterId:      cluster.ClusterId,
		Brokers:        cluster.Brokers,
		EmbeddedBroker: cluster.EmbeddedBroker,
		IndexBase:      cluster.IndexBase,
		NodeKey:        key,
	})
}

// NodeKey returns the key that signs requests between nodes, or nil if there is none yet.
func (c *Coordinator) NodeKey() (key []byte) {
	c.fsm.View(func(s *state.State) { key = s.Cluster().GetNodeKey() })
	return key
}
