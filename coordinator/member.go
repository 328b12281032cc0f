package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/clusterclient"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

var (
	// ErrRemoved: this node was taken out of its cluster; its Run ends with it.
	ErrRemoved = errors.New("this node was removed from its cluster; to let it join again, start it with an empty --data directory")
	// errOtherCluster: the data is of another cluster than the nodes to join; Run ends with it.
	errOtherCluster = errors.New("another cluster")
	errNotOurs      = errors.New("a cluster other than this node's")
	errCatchingUp   = errors.New("this node is still receiving the log")
	errNoLeader     = errors.New("no leader is known")
)

// registrar enters this node into its cluster, and keeps the node's entry there up to date.
type registrar struct {
	*Coordinator
	// known is the cluster's id as the data directory has it.
	known atomic.Pointer[string]

	// The goroutine of register owns the other fields, once Run has called enter.

	// entered means that the node takes part in Raft.
	entered bool
	// peersSeen means that the node has checked whether its peers belong to another cluster.
	peersSeen bool
	// unusedTold means that the node has reported that the cluster does not use its embedded broker.
	unusedTold bool
}

// removedMark is the file that keeps a removed node from coming back with what it knew.
func (c *registrar) removedMark() string { return filepath.Join(c.opts.DataDir, "raft", "removed") }

// enter makes a cluster, or opens the node to one that it has been in. A fresh node that is to join or to make one with others stays shut until
// register has found out which.
func (c *registrar) enter() error {
	if err := c.ownData(); err != nil {
		return err
	}
	if b, err := os.ReadFile(c.clusterMark()); err == nil {
		id := strings.TrimSpace(string(b))
		c.known.Store(&id)
	}
	switch {
	case !c.raft.Fresh():
	case len(c.opts.Join) > 0 || c.opts.BootstrapExpect > 1:
		return nil
	default:
		if err := c.raft.Bootstrap(raftnode.Member{ID: c.opts.NodeID, Addr: c.Addr()}); err != nil {
			return fmt.Errorf("cannot create a new cluster: %w", err)
		}
	}
	c.open()
	return nil
}

// ownData returns an error where the log has this node's place under another id: no vote would ever be its own.
func (c *registrar) ownData() error {
	if _, member := c.raft.Member(c.opts.NodeID); member || len(c.opts.Join) > 0 { // one that joins may not have its own entry yet
		return nil
	}
	_, own, _ := net.SplitHostPort(c.Addr())
	for _, m := range c.raft.Members() {
		host, port, _ := net.SplitHostPort(m.Addr)
		if m.Addr == c.Addr() || port == own && net.ParseIP(host).IsLoopback() { // as it was before it had an address for others
			return fault.New(fault.Conflict, "the data directory %s belongs to node %s: start it with --id %s, or with an empty directory", c.opts.DataDir, m.ID, m.ID)
		}
	}
	return nil
}

// clusterMark is the file with the cluster's id. At a start the log tells it late: what is not applied yet is not known.
func (c *registrar) clusterMark() string { return filepath.Join(c.opts.DataDir, "raft", "cluster") }

// remember keeps the cluster's id for the next start.
func (c *registrar) remember() {
	id := c.clusterID()
	if had := c.known.Load(); id == "" || had != nil && *had == id {
		return
	}
	next := c.clusterMark() + ".new"
	err := os.WriteFile(next, []byte(id+"\n"), 0o644)
	if err == nil {
		err = os.Rename(next, c.clusterMark())
	}
	if err != nil {
		c.opts.Logger.Debug("this node cannot store the cluster's id on disk", "err", err)
		return
	}
	c.known.Store(&id)
}

// open lets Raft's messages in.
func (c *registrar) open() {
	c.entered = true
	c.mux.OpenRaft()
}

// register makes this node known to the cluster, and keeps its entry true. It returns an error only when the node can't stay.
func (c *registrar) register(ctx context.Context) error {
	changed, stop := c.watch()
	defer stop()
	client := clusterclient.New(c.opts.Join, c.opts.Dial)
	defer client.Close()
	var last string
	began := time.Now()
	for {
		err := c.registerOnce(ctx, client)
		switch {
		case errors.Is(err, ErrRemoved):
			if werr := os.WriteFile(c.removedMark(), []byte(time.Now().UTC().Format(time.RFC3339)+"\n"), 0o644); werr != nil {
				return errors.Join(err, werr)
			}
			return err
		case errors.Is(err, errOtherCluster):
			return err
		// A moment without a leader is how every start begins.
		case err != nil && !errors.Is(err, errNoLeader) && ctx.Err() == nil && err.Error() != last && time.Since(began) > 3*time.Second:
			last = err.Error()
			c.opts.Logger.Warn("this node cannot register with the cluster yet; trying again", "err", err)
		}
		wait := 5 * time.Second
		switch {
		case errors.Is(err, errNoLeader):
			wait = time.Second
		case err != nil:
			wait = 200 * time.Millisecond
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			if err != nil {
				time.Sleep(20 * time.Millisecond) // a change often is our own doing; not a busy loop
			}
		case <-time.After(wait):
		}
	}
}

func (c *registrar) registerOnce(ctx context.Context, client *clusterclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	me := c.self()
	if !c.entered {
		if c.opts.BootstrapExpect > 1 {
			if err := c.together(ctx, client); err != nil || c.entered {
				return err
			}
		}
		if err := c.join(ctx, client, &clusterv1.JoinRequest{Node: me, Learner: true}); err != nil {
			return err
		}
		c.open()
		return errCatchingUp
	}
	var have *commandv1.Node
	c.fsm.View(func(s *state.State) { have, _ = s.Node(me.Id) })
	m, member := c.raft.Member(me.Id)
	voter := member && m.Voter
	_, leader := c.raft.Leader()
	c.remember()
	if have == nil && !voter {
		// Either the log is on its way to a new member, or it holds this node's removal to its end.
		if leader == "" {
			return c.stranger(ctx, client)
		}
		return errCatchingUp
	}
	if c.leading.Load() {
		if err := errors.Join(c.otherCluster(ctx, client), c.makeNodeKey(ctx)); err != nil {
			return err
		}
	} else if voter && len(c.raft.Members()) == 1 {
		return errNoLeader // nobody else can lead this cluster, so whoever answers is of another one
	}
	// That the list lacks this node may be old news, from before it came back, or its removal: the leader knows.
	if !voter || m.Addr != me.ClusterAddr || !proto.Equal(have, toCommand(me)) {
		return c.join(ctx, client, &clusterv1.JoinRequest{Node: me, ClusterId: c.clusterID()})
	}
	if leader != "" {
		c.unusedBroker()
		return nil
	}
	// Either there is none, or this node was removed and the entry that says so never came: a leader sends a removed member no more than its best effort.
	// The others know.
	if err := c.join(ctx, client, &clusterv1.JoinRequest{Node: me, ClusterId: c.clusterID()}); errors.Is(err, ErrRemoved) {
		return err
	}
	return errNoLeader
}

// stranger returns ErrRemoved when the leader does not have this node among the members.
func (c *registrar) stranger(ctx context.Context, client *clusterclient.Client) error {
	c.learn(client)
	return client.Leader(ctx, func(ctx context.Context, cc clusterv1.ClusterClient) error {
		info, err := cc.Info(ctx, &clusterv1.InfoRequest{})
		switch {
		case err != nil:
			return err
		case info.LeaderId == "" || info.LeaderId != info.GetSelf().GetId():
			return clusterclient.NotLeaderError(info.LeaderAddr)
		case info.ClusterId != "" && c.clusterID() != "" && info.ClusterId != c.clusterID():
			return fmt.Errorf("%s is in %w, %s", info.LeaderAddr, errNotOurs, info.ClusterId)
		case !slices.Contains(info.Self.Members, c.opts.NodeID):
			return ErrRemoved
		}
		return errCatchingUp
	})
}

// learn tells a client where the leader is, or else where the members are, as far as this node knows: it need not have been given any to join.
func (c *registrar) learn(client *clusterclient.Client) {
	_, leader := c.raft.Leader()
	info := &clusterv1.InfoResponse{LeaderAddr: leader}
	if leader == "" {
		for _, m := range c.raft.Members() {
			info.Nodes = append(info.Nodes, &clusterv1.NodeInfo{Id: m.ID, ClusterAddr: m.Addr, Coordinator: m.ID != c.opts.NodeID})
		}
	}
	client.Learn(info)
}

func (c *registrar) join(ctx context.Context, client *clusterclient.Client, r *clusterv1.JoinRequest) error {
	r.OldestProtocol = clusterv1.OldestProtocol
	if c.leading.Load() {
		return c.admission.admit(ctx, r)
	}
	c.learn(client)
	err := client.Leader(ctx, func(ctx context.Context, cc clusterv1.ClusterClient) error {
		_, err := cc.Join(ctx, r)
		return err
	})
	if status.Code(err) == codes.PermissionDenied {
		return ErrRemoved
	}
	return err
}

// together makes a cluster with the other coordinators that wait for one, when all of them are there and have the same in mind. It opens the
// node; when one of them is in a cluster already it leaves that to join, unless the cluster was made with this node a moment ago and needs its vote.
func (c *registrar) together(ctx context.Context, client *clusterclient.Client) error {
	expect := c.opts.BootstrapExpect
	found := map[string]raftnode.Member{c.opts.NodeID: {ID: c.opts.NodeID, Addr: c.Addr()}}
	var away error
	made := false
	for _, addr := range c.opts.Join {
		info, err := client.Ask(ctx, addr)
		peer := info.GetSelf()
		switch {
		case err != nil:
			away = fmt.Errorf("%d coordinators must be up to create a cluster, but %s does not answer yet: %w", expect, addr, err)
		case !peer.GetFresh() && peer.GetBootstrapExpect() > 0 && info.ClusterId == "" && slices.Contains(peer.GetMembers(), c.opts.NodeID):
			made = true // it still waits for others
		case !peer.GetFresh():
			// There may be votes and entries to this node's name that the empty directory does not hold: it must follow first, and so must a stranger.
			return nil
		case int(peer.BootstrapExpect) != expect:
			return fmt.Errorf("%s has bootstrap-expect %d, but this node has %d: set the same value on all nodes", addr, peer.BootstrapExpect, expect)
		default:
			found[peer.Id] = raftnode.Member{ID: peer.Id, Addr: peer.ClusterAddr}
		}
	}
	switch {
	case away != nil: // it may be the one that has the log
		return away
	case made:
		c.open()
		return nil
	case len(found) != expect:
		return fmt.Errorf("bootstrap-expect is %d, but --join and this node give only %d different coordinators", expect, len(found))
	}
	members := make([]raftnode.Member, 0, expect)
	for _, m := range found {
		members = append(members, m)
	}
	// The same list on all nodes, so that it does not matter who is first.
	slices.SortFunc(members, func(a, b raftnode.Member) int { return strings.Compare(a.ID, b.ID) })
	if err := c.raft.Bootstrap(members...); err != nil {
		return fmt.Errorf("cannot create a cluster of %d coordinators: %w", expect, err)
	}
	c.open()
	return nil
}

// otherCluster returns an error when this node is a cluster of its own and the nodes to join are another one: two clusters where one was meant.
func (c *registrar) otherCluster(ctx context.Context, client *clusterclient.Client) error {
	if c.peersSeen || len(c.opts.Join) == 0 || len(c.raft.Members()) > 1 {
		return nil
	}
	mine := c.clusterID()
	for _, addr := range c.opts.Join {
		info, err := client.Ask(ctx, addr)
		if err != nil || info.GetSelf().GetClusterAddr() == c.Addr() || info.ClusterId == "" {
			continue
		}
		if info.ClusterId != mine {
			return fmt.Errorf("the data directory belongs to cluster %s, which this node leads alone, but %s is in %w, %s: to join that cluster, start with an empty --data directory",
				mine, addr, errOtherCluster, info.ClusterId)
		}
	}
	c.peersSeen = true
	return nil
}

func (c *registrar) clusterID() (id string) {
	c.fsm.View(func(s *state.State) { id = s.Cluster().GetClusterId() })
	if had := c.known.Load(); id == "" && had != nil {
		return *had
	}
	return id
}

// admission decides on the leader which nodes may join, and adds them to Raft.
type admission struct {
	*Coordinator
	// leaving holds the ids of the nodes that are being removed.
	leaving sync.Map
}

// admit makes a node known, and a member of the Raft group when it is a coordinator. On the leader.
func (c *admission) admit(ctx context.Context, r *clusterv1.JoinRequest) error {
	n := r.Node
	if err := clusterv1.CheckProtocol(n, r.OldestProtocol); err != nil {
		return fault.New(fault.Conflict, "%v", err)
	}
	if mine := c.registrar.clusterID(); r.ClusterId != "" && r.ClusterId != mine {
		return fault.New(fault.Conflict, "the data of node %s belongs to cluster %s, but this is cluster %s: start it with an empty --data directory", n.Id, r.ClusterId, mine)
	}
	var have *commandv1.Node
	c.fsm.View(func(s *state.State) { have, _ = s.Node(n.Id) })
	if _, leaves := c.leaving.Load(n.Id); leaves {
		return fmt.Errorf("node %s is being removed", n.Id)
	}
	if err := c.unproven(n, have); err != nil {
		return err
	}
	if at := c.twin(ctx, n); at != "" {
		return fault.New(fault.Conflict, "another node with the id %s runs at %s: give the one at %s its own --id and --data directory", n.Id, at, n.ClusterAddr)
	}
	if n.Coordinator {
		if err := c.enrol(ctx, n, r.Learner, have != nil); err != nil {
			return fmt.Errorf("cannot add coordinator %s: %w", n.Id, err)
		}
	}
	if have != nil && proto.Equal(have, toCommand(n)) {
		return nil
	}
	_, err := c.raft.Propose(ctx, command(&commandv1.Command{Kind: &commandv1.Command_PutNode{PutNode: &commandv1.PutNode{Node: toCommand(n)}}}))
	if err != nil {
		return fmt.Errorf("cannot store node %s: %w", n.Id, err)
	}
	c.opts.Logger.Info("a node has joined", "joined", n.Id, "coordinator", n.Coordinator, "worker", n.Worker)
	return nil
}

// twin is where another coordinator with a node's id answers; empty: there is none. A node may have moved, and what answers at its old address be another one.
func (c *admission) twin(ctx context.Context, n *clusterv1.NodeInfo) string {
	m, member := c.raft.Member(n.Id)
	switch {
	case !n.Coordinator:
		return ""
	case n.Id == c.opts.NodeID:
		if n.ClusterAddr == c.Addr() {
			return ""
		}
		return c.Addr()
	case !member || m.Away || m.Addr == n.ClusterAddr:
		return ""
	}
	if info, err := c.peers.Ask(ctx, m.Addr); err != nil || info.GetSelf().GetId() != n.Id {
		return ""
	}
	return m.Addr
}

// enrol gives a coordinator its place in the Raft group.
func (c *admission) enrol(ctx context.Context, n *clusterv1.NodeInfo, learner, listed bool) error {
	if n.Id != c.opts.NodeID {
		c.pin.suspend()
		defer c.pin.resume()
	}
	m, member := c.raft.Member(n.Id)
	switch {
	case n.Id == c.opts.NodeID && m.Addr == n.ClusterAddr:
		return nil
	case n.Id == c.opts.NodeID:
		// It made the cluster under another address, such as 127.0.0.1:8084. There each of the others would find itself, and count its own vote twice.
		return c.raft.AddVoter(ctx, n.Id, n.ClusterAddr)
	case !member && !learner:
		return ErrRemoved // it knows the cluster, which no longer knows it
	case !member:
		return c.raft.AddLearner(ctx, n.Id, n.ClusterAddr)
	case learner && listed && m.Voter:
		// It has lost its directory, and with it votes and entries that were counted.
		c.opts.Logger.Warn("a coordinator has returned without its data; it does not vote until it has received the log", "node", n.Id)
		if err := c.raft.Remove(ctx, n.Id); err != nil {
			return err
		}
		return c.raft.AddLearner(ctx, n.Id, n.ClusterAddr)
	case learner && m.Addr != n.ClusterAddr:
		return c.raft.AddLearner(ctx, n.Id, n.ClusterAddr)
	case !learner && (!m.Voter || m.Addr != n.ClusterAddr):
		return c.raft.AddVoter(ctx, n.Id, n.ClusterAddr)
	}
	return nil
}

const (
	removeTime  = 30 * time.Second
	restoreTime = 2 * time.Minute // of a large backup, on a slow disk
)

// Remove takes a node out of the cluster: off the list, and out of the Raft group. A live coordinator ends when it learns of it. On the leader.
func (c *Coordinator) Remove(ctx context.Context, id string) error {
	if !c.leading.Load() {
		return ErrNotLeader
	}
	var node *commandv1.Node
	c.fsm.View(func(s *state.State) { node, _ = s.Node(id) })
	m, member := c.raft.Member(id)
	switch {
	case node == nil && !member:
		return fault.New(fault.NotFound, "Node %s is not in the cluster", id)
	case id == c.opts.NodeID:
		return fault.New(fault.Conflict, "Node %s is the leader: transfer leadership first (millrace cluster transfer), then remove it", id)
	case !member && c.sessions.Alive(id):
		return fault.New(fault.Conflict, "Worker %s is alive: stop it first (its tasks move to other workers), then remove it", id)
	}
	if err := c.quorumWithout(m); err != nil {
		return err
	}
	// Half of it is worse than none: a dead coordinator that is not listed still counts for the majority. So it is done though nobody waits for it any more.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTime)
	defer cancel()
	// Off the list and not yet out of the group it would be listed anew if it asked.
	c.admission.leaving.Store(id, nil)
	defer c.admission.leaving.Delete(id)
	if node != nil {
		// First, so that the node gets this entry while it still gets any.
		if _, err := c.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_RemoveNode{RemoveNode: &commandv1.RemoveNode{Id: id}}}); err != nil {
			return fmt.Errorf("cannot remove node %s: %w", id, err)
		}
	}
	if member {
		if err := c.raft.Remove(ctx, id); err != nil {
			return fmt.Errorf("cannot remove coordinator %s: %w", id, err)
		}
	}
	c.opts.Logger.Info("node removed", "node", id, "coordinator", member)
	return nil
}

// quorumWithout refuses to remove a voter when those that answer would then be no majority: the cluster could not store that it has.
func (c *Coordinator) quorumWithout(m raftnode.Member) error {
	if !m.Voter {
		return nil
	}
	voters, answer := 0, 0
	for _, o := range c.raft.Members() {
		if o.Voter && o.ID != m.ID {
			voters++
			if !o.Away {
				answer++
			}
		}
	}
	if answer <= voters/2 {
		return fault.New(fault.Conflict, "Without %s, only %d of %d coordinators would remain available, which is not a majority: start another coordinator first", m.ID, answer, voters)
	}
	return nil
}

// Transfer hands leadership to a coordinator, empty: to the one whose log is furthest, and returns who leads then. On the leader.
func (c *Coordinator) Transfer(ctx context.Context, to string) (string, error) {
	if !c.leading.Load() {
		return "", ErrNotLeader
	}
	m, member := c.raft.Member(to)
	switch {
	case to == c.opts.NodeID:
		return to, nil
	case to != "" && (!member || !m.Voter):
		return "", fault.New(fault.NotFound, "%s is not a coordinator that can lead", to)
	case m.Away:
		return "", fault.New(fault.Conflict, "Coordinator %s does not answer", to)
	case c.raft.Voters() < 2:
		return "", fault.New(fault.Conflict, "No other coordinator can lead")
	}
	if err := c.raft.Transfer(ctx, to); err != nil {
		return "", fault.New(fault.Unavailable, "The leadership transfer failed: %v", err)
	}
	id, _ := c.raft.Leader()
	return id, nil
}

// SetDrain drains a worker, or takes that back. On the leader.
func (c *Coordinator) SetDrain(ctx context.Context, id string, drained bool) error {
	var node *commandv1.Node
	c.fsm.View(func(s *state.State) { node, _ = s.Node(id) })
	if !node.GetWorker() {
		return fault.New(fault.NotFound, "%s is not a worker of the cluster", id)
	}
	_, err := c.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_SetDrain{SetDrain: &commandv1.SetDrain{Node: id, Drained: drained}}})
	return err
}

// Image returns the state with all in it that was stored before the call. On the leader.
func (c *Coordinator) Image(ctx context.Context) (*commandv1.Image, error) {
	if !c.leading.Load() {
		return nil, ErrNotLeader
	}
	if err := c.raft.Barrier(ctx); err != nil {
		return nil, err
	}
	var img *commandv1.Image
	c.fsm.View(func(s *state.State) { img = s.Image() })
	return img, nil
}

// Restore puts the connectors of an image in the place of the cluster's own. On the leader.
func (c *Coordinator) Restore(ctx context.Context, img *commandv1.Image) error {
	c.bound.turn <- struct{}{}
	defer func() { <-c.bound.turn }()
	now, err := c.Image(ctx)
	if err != nil {
		return err
	}
	// Raft can't be stopped in the midst of it, so whoever waits for it must not go before it is done.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreTime)
	defer cancel()
	// The cluster's id changes, which workers learn with their hellos: none may come in between, and all must come after.
	c.restoring.Store(true)
	defer c.restoring.Store(false)
	c.sessions.Lead()
	defer c.sessions.Lead()
	return c.raft.Restore(ctx, state.Transplant(img, now, c.raft.LastIndex(), newBase()))
}
