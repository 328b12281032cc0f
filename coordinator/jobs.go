package coordinator

import (
	"net"

	"github.com/millrace/millrace/coordinator/session"
)

// Jobs returns the part of the cluster port on which workers fetch jobs. It is valid once Ready.
func (c *Coordinator) Jobs() net.Listener { return c.mux.Jobs() }

// Workers returns the workers with a lease. Only the leader knows them. The list is complete once
// all workers have had the time to reach a new leader.
func (c *Coordinator) Workers() (live []session.Worker, isComplete bool) {
	return c.sessions.Workers(), c.sessions.Settled()
}
