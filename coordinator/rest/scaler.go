package rest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/proto/keda"
)

// scalerMetric is the only metric of the scaler: the number of workers that the leader wants.
const scalerMetric = "workers-wanted"

// scaler is an external scaler of KEDA. It asks REST as any client would, so the same logins apply, and any node
// answers for the leader.
type scaler struct {
	keda.UnimplementedExternalScalerServer
	rest http.Handler
}

// withScaler adds the scaler's gRPC service to REST.
func withScaler(rest http.Handler) http.Handler {
	g := grpc.NewServer(grpc.MaxRecvMsgSize(64 << 10))
	keda.RegisterExternalScalerServer(g, &scaler{rest: rest})
	prefix := "/" + keda.ExternalScaler_ServiceDesc.ServiceName + "/"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && strings.HasPrefix(r.URL.Path, prefix) {
			g.ServeHTTP(w, r)
			return
		}
		rest.ServeHTTP(w, r)
	})
}

// IsActive implements keda.ExternalScalerServer. A cluster always needs a worker.
func (*scaler) IsActive(context.Context, *keda.ScaledObjectRef) (*keda.IsActiveResponse, error) {
	return &keda.IsActiveResponse{Result: true}, nil
}

// GetMetricSpec implements keda.ExternalScalerServer.
func (*scaler) GetMetricSpec(context.Context, *keda.ScaledObjectRef) (*keda.GetMetricSpecResponse, error) {
	spec := &keda.MetricSpec{MetricName: scalerMetric, TargetSize: 1, TargetSizeFloat: 1}
	return &keda.GetMetricSpecResponse{MetricSpecs: []*keda.MetricSpec{spec}}, nil
}

// GetMetrics implements keda.ExternalScalerServer.
func (s *scaler) GetMetrics(ctx context.Context, in *keda.GetMetricsRequest) (*keda.GetMetricsResponse, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, api.Prefix+"/cluster", http.NoBody)
	if err != nil {
		return nil, err
	}
	r.Host = strings.Join(metadata.ValueFromIncomingContext(ctx, ":authority"), "")
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
	}
	trigger := in.GetScaledObjectRef().GetScalerMetadata()
	if token := strings.TrimSpace(cmp.Or(trigger["tokenFromEnv"], trigger["token"])); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	w := &recorded{header: http.Header{}}
	s.rest.ServeHTTP(w, r)
	var cluster api.Cluster
	switch {
	case w.status == http.StatusUnauthorized:
		return nil, grpcstatus.Error(codes.Unauthenticated,
			"the token is missing or wrong: set the trigger's tokenFromEnv to a variable with the token of a user")
	case w.status != http.StatusOK || json.Unmarshal(w.body.Bytes(), &cluster) != nil:
		return nil, grpcstatus.Errorf(codes.Unavailable, "status %d: %s", w.status, bytes.TrimSpace(w.body.Bytes()))
	}
	n := cluster.WorkersWanted
	value := &keda.MetricValue{MetricName: scalerMetric, MetricValue: int64(n), MetricValueFloat: float64(n)}
	return &keda.GetMetricsResponse{MetricValues: []*keda.MetricValue{value}}, nil
}

// recorded keeps a response in memory.
type recorded struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *recorded) Header() http.Header         { return r.header }
func (r *recorded) WriteHeader(status int)      { r.status = status }
func (r *recorded) Write(b []byte) (int, error) { return r.body.Write(b) }
