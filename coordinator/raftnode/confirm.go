package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// roleCheckEvery is how often Confirm checks the node's role while no follower answers.
const roleCheckEvery = 50 * time.Millisecond

// Confirm proves that no leader of a later term had been elected when the call began, or returns
// ErrNotLeader. It waits until a majority has accepted the term in later requests. So the proof
// holds for any timeouts, and after a suspension of this process. It causes no requests itself.
//
// Raft's VerifyLeader is not enough: it also counts responses to requests from before the call.
func (n *Node) Confirm(ctx context.Context, term uint64) error {
	after := n.trans.lastRequest()
	for {
		confirmed, changed := n.trans.hasMajority(n.Members(), n.opts.ID, term, after)
		if !n.IsLeader() || n.Term() != term {
			return ErrNotLeader
		}
		if confirmed {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(roleCheckEvery):
		}
	}
}

// contactTransport passes the leader's requests on, and records the contacts.
type contactTransport struct {
	*raft.NetworkTransport
	contacts
}

func newContactTransport(config *raft.NetworkTransportConfig) *contactTransport {
	return &contactTransport{NetworkTransport: raft.NewNetworkTransportWithConfig(config)}
}

// AppendEntries implements raft.Transport.
func (t *contactTransport) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	number := t.nextRequest()
	err := t.NetworkTransport.AppendEntries(id, addr, request, response)
	if err == nil && response.Term == request.Term {
		t.record(string(id), contact{request.Term, number})
	}
	return err
}

// contact is a request whose term a follower has accepted.
type contact struct{ term, request uint64 }

// contacts numbers the requests, and keeps the last contact with each follower.
type contacts struct {
	mu       sync.Mutex // guards the rest
	requests uint64
	last     map[string]contact
	// changed is closed at the next contact. It is nil while nobody waits.
	changed chan struct{}
}

func (c *contacts) lastRequest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests
}

func (c *contacts) nextRequest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	return c.requests
}

func (c *contacts) record(id string, now contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[string]contact{}
	}
	if now.request > c.last[id].request {
		c.last[id] = now
	}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// hasMajority reports whether most voters have accepted a term in requests after a given one.
func (c *contacts) hasMajority(members []Member, self string, term, after uint64) (_ bool, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	voters, accepted := 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if last := c.last[m.ID]; m.ID == self || last.term == term && last.request > after {
			accepted++
		}
	}
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return accepted > voters/2, c.changed
}
