package coordinator

import (
	"context"
	"net"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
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
