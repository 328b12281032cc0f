package raftnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// handOver bounds how long a node that ends waits for another to take over.
const handOver = 2 * time.Second

// Member is a coordinator as Raft's configuration has it.
type Member struct {
	ID, Addr string
	// Voter: it counts for the quorum. A learner follows only, until it has the log.
	Voter bool
	// Away: it did not answer the last heartbeats. Only the leader knows.
	Away bool
}

// Members returns the group's members.
func (n *Node) Members() []Member {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	var out []Member
	for _, s := range f.Configuration().Servers {
		out = append(out, Member{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter, Away: n.peers.away(s.ID)})
	}
	return out
}

// Member returns one member.
func (n *Node) Member(id string) (Member, bool) {
	for _, m := range n.Members() {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// Alone reports whether this node is the only member, so that no other node can lead.
func (n *Node) Alone() bool {
	members := n.Members()
	return len(members) == 1 && members[0].ID == n.opts.ID
}

// Voters counts those that vote.
func (n *Node) Voters() int {
	count := 0
	for _, m := range n.Members() {
		if m.Voter {
			count++
		}
	}
	return count
}

// Bootstrap makes a cluster of the given coordinators, all of them fresh. Each of them may call it, with the same list.
func (n *Node) Bootstrap(members ...Member) error {
	var c raft.Configuration
	for _, m := range members {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Addr)})
	}
	err := n.raft.BootstrapCluster(c).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return nil // another one that made the same cluster was faster
	}
	if err != nil {
		return err
	}
	return n.electIfAlone()
}

// AddLearner adds a coordinator that follows and does not vote yet. On the leader only.
func (n *Node) AddLearner(ctx context.Context, id, addr string) error {
	return n.wait(ctx, n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, bound(ctx)))
}

// AddVoter adds a coordinator, makes a learner a voter, or corrects an address. On the leader only.
func (n *Node) AddVoter(ctx context.Context, id, addr string) error {
	return n.wait(ctx, n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(addr), 0, bound(ctx)))
}

// Remove removes a coordinator. On the leader only.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.wait(ctx, n.raft.RemoveServer(raft.ServerID(id), 0, bound(ctx)))
}

// Transfer hands leadership to a voter, empty: to the one whose log is furthest, and returns when this node knows the new leader.
func (n *Node) Transfer(ctx context.Context, id string) error {
	// Raft allows an attempt one election timeout, which a single slow write can exceed.
	const attempts = 3
	for attempt := 1; ; attempt++ {
		err := n.tryTransfer(ctx, id)
		if err == nil {
			break
		}
		if attempt == attempts || n.raft.State() != raft.Leader {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(n.opts.ElectionTimeout):
		}
		if n.raft.State() != raft.Leader { // the attempt has succeeded late
			break
		}
	}
	for {
		if leader, _ := n.Leader(); leader != "" && leader != n.opts.ID {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("no new leader is known yet: %w", ctx.Err())
		case <-time.After(time.Millisecond):
		}
	}
}

func (n *Node) tryTransfer(ctx context.Context, id string) error {
	if id == "" {
		// Raft looks at the logs only, and one that died a moment ago has all of it.
		away, lives := false, ""
		for _, m := range n.Members() {
			away = away || m.Voter && m.Away
			if m.Voter && !m.Away && m.ID != n.opts.ID {
				lives = m.ID
			}
		}
		if away {
			id = lives
		}
	}
	var f raft.Future
	if id == "" {
		f = n.raft.LeadershipTransfer()
	} else {
		m, ok := n.Member(id)
		if !ok || !m.Voter {
			return fmt.Errorf("%s is not a voter", id)
		}
		f = n.raft.LeadershipTransferToServer(raft.ServerID(m.ID), raft.ServerAddress(m.Addr))
	}
	return n.wait(ctx, f)
}

// Restore puts an image in the place of the whole state, on all coordinators. The log goes on behind the image's index, so epochs given
// after it are higher than all in it (I1). On the leader only.
func (n *Node) Restore(ctx context.Context, img *commandv1.Image) error {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(img)
	if err != nil {
		return fmt.Errorf("cannot encode image: %w", err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(len(b))}
	if base := img.Cluster.GetIndexBase(); img.Index > base { // the next index must be above the image's
		meta.Index = img.Index - base
	}
	done := make(chan error, 1)
	go func() { done <- n.raft.Restore(meta, io.NopCloser(bytes.NewReader(b)), bound(ctx)) }()
	select {
	case <-ctx.Done():
		return fmt.Errorf("raft: %w", ctx.Err())
	case err := <-done:
		if errors.Is(err, raft.ErrNotLeader) {
			return ErrNotLeader
		}
		return err
	}
}

// LastIndex is the index of the newest entry of the log here.
func (n *Node) LastIndex() uint64 { return n.raft.LastIndex() }

// AppliedIndex is the index of the last entry that was applied here, or is just being applied.
func (n *Node) AppliedIndex() uint64 { return n.raft.AppliedIndex() }

// peers knows which members answer heartbeats, from what Raft tells of it. Its goroutine ends with stop.
type peers struct {
	r        *raft.Raft
	observer *raft.Observer
	events   chan raft.Observation
	done     chan struct{}

	mu   sync.Mutex                  // guards: gone
	gone map[raft.ServerID]time.Time // when a heartbeat failed last
}

// forgetAfter is when a heartbeat that failed, and that no other one has followed, says nothing any more: one fails within 5 s (the transport's timeout), and
// the next begins at once. Raft tells of the end of failures only once, and not at all if the member was removed and added meanwhile.
const forgetAfter = 15 * time.Second

func watchPeers(r *raft.Raft) *peers {
	p := &peers{r: r, events: make(chan raft.Observation, 64), done: make(chan struct{}), gone: map[raft.ServerID]time.Time{}}
	// Not blocking: a lost event is mended by the next heartbeat that fails, or by time.
	p.observer = raft.NewObserver(p.events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.PeerObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.RegisterObserver(p.observer)
	go p.run()
	return p
}

func (p *peers) run() {
	defer close(p.done)
	for o := range p.events {
		p.mu.Lock()
		switch e := o.Data.(type) {
		case raft.FailedHeartbeatObservation:
			p.gone[e.PeerID] = time.Now()
		case raft.ResumedHeartbeatObservation:
			delete(p.gone, e.PeerID)
		case raft.PeerObservation: // added or removed: what was known is of another life
			delete(p.gone, e.Peer.ID)
		case raft.RaftState: // a new role knows nothing of the others
			clear(p.gone)
		}
		p.mu.Unlock()
	}
}

func (p *peers) away(id raft.ServerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, failed := p.gone[id]
	return failed && time.Since(at) < forgetAfter
}

func (p *peers) stop() {
	p.r.DeregisterObserver(p.observer)
	close(p.events)
	<-p.done
}
