package coordinator

import (
	"context"
	"maps"
	"net"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Instances returns the part of the cluster port on which this node's worker hosts instances of
// functions. It is valid once Ready.
func (c *Coordinator) Instances() net.Listener { return c.mux.Instances() }

// Vouch implements Fleet.
func (s server) Vouch(_ context.Context, r *clusterv1.VouchRequest) (*clusterv1.VouchResponse, error) {
	if !s.c.leading.Load() {
		return nil, s.notLeader()
	}
	var version *clusterv1.FunctionVersion
	var err error
	workers := s.c.sessions.Workers()
	s.c.fsm.View(func(st *state.State) { version, err = reconcile.Vouch(st, workers, r) })
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	return &clusterv1.VouchResponse{Version: version}, nil
}

// mayBeAlive is also true for a worker that has had no time to reach a new leader.
func (c *Coordinator) mayBeAlive(worker string) bool {
	return c.sessions.Alive(worker) || !c.sessions.Settled()
}

// checkFleetKeys refuses a command that adds a setting which a coordinator or a live worker would
// reject or ignore.
func checkFleetKeys(s *state.State, cmd *commandv1.Command, alive func(worker string) bool) error {
	setting := addedFleetKey(s, cmd)
	if setting == "" {
		return nil
	}
	for _, n := range s.Nodes() {
		if n.Protocol < fleet.Protocol && (n.Coordinator || alive(n.Id)) {
			return fault.New(fault.Conflict, "Node %s (version %s) is too old for %s. "+
				"Upgrade all nodes first (see millrace cluster members)", n.Id, n.Version, setting)
		}
	}
	return nil
}

// addedFleetKey returns a new setting of a command that needs fleet.Protocol, as KEY=VALUE, or "".
func addedFleetKey(s *state.State, cmd *commandv1.Command) (setting string) {
	compare := func(old, next map[string]string) {
		for _, key := range slices.Sorted(maps.Keys(next)) {
			ordersHTTP := key == "order.by" && next["connector.class"] == "http"
			if next[key] != old[key] && (ordersHTTP || fleet.NeedsProtocol(key, next[key])) {
				setting = key + "=" + next[key]
			}
		}
	}
	if f := cmd.GetPutFunction().GetFunction(); f != nil {
		old, _ := s.Function(f.Name)
		compare(old.GetScale(), f.Scale)
		for _, v := range f.Versions {
			compare(state.FunctionVersion(old, v.Version).GetSettings(), v.Settings)
		}
	}
	for _, put := range append(slices.Clip(cmd.GetPutPipeline().GetConnectors()), cmd.GetPutConnector()) {
		var old map[string]string
		if c, ok := s.Connector(put.GetName()); ok {
			old = c.Config
		}
		compare(old, put.GetConfig())
	}
	return setting
}
