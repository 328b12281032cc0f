package clusterclient

import (
	"context"

	"google.golang.org/grpc"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// services has the clients of one connection to a coordinator.
type services struct {
	clusterv1.ClusterClient
	clusterv1.FleetClient
}

func servicesOf(conn *grpc.ClientConn) services {
	return services{clusterv1.NewClusterClient(conn), clusterv1.NewFleetClient(conn)}
}

// Vouch asks the leader which version a worker may run for another worker's task.
func (c *Client) Vouch(ctx context.Context, r *clusterv1.VouchRequest) (response *clusterv1.VouchResponse, err error) {
	err = c.Leader(ctx, func(ctx context.Context, leader clusterv1.ClusterClient) (err error) {
		all, _ := leader.(services)
		response, err = all.Vouch(ctx, r)
		return err
	})
	return response, err
}
