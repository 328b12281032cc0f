package clusterclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

type coordinator struct {
	clusterv1.UnimplementedClusterServer
	hangs bool
}

func (c coordinator) Info(ctx context.Context, _ *clusterv1.InfoRequest) (*clusterv1.InfoResponse, error) {
	if c.hangs {
		<-ctx.Done()
	}
	return &clusterv1.InfoResponse{}, ctx.Err()
}

func (c coordinator) FetchCode(_ *clusterv1.FetchCodeRequest, s clusterv1.Cluster_FetchCodeServer) error {
	err := s.Send(&clusterv1.CodeChunk{Data: []byte("half")})
	if c.hangs {
		<-s.Context().Done()
	}
	return errors.Join(err, s.Send(&clusterv1.CodeChunk{Data: []byte(" and half")}))
}

func serve(t *testing.T, c coordinator) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	clusterv1.RegisterClusterServer(s, c)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return l.Addr().String()
}

// A leader that hangs keeps its connections. Whoever gives up on it finds the next one, and does not ask it for ever.
func TestLeaderThatHangs(t *testing.T) {
	hangs, leads := serve(t, coordinator{hangs: true}), serve(t, coordinator{})
	c := New([]string{hangs, leads}, nil)
	defer c.Close()
	c.Learn(&clusterv1.InfoResponse{LeaderAddr: hangs})
	var err error
	for range 2 {
		err = c.Leader(t.Context(), func(ctx context.Context, cc clusterv1.ClusterClient) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer time.AfterFunc(200*time.Millisecond, cancel).Stop()
			_, err := cc.Info(ctx, &clusterv1.InfoRequest{})
			return err
		})
	}
	if err != nil {
		t.Errorf("the second search: %v", err)
	}
}

// Code comes from another coordinator when one's disk hangs in the midst of it.
func TestCodeFromOneThatHangs(t *testing.T) {
	c := New([]string{serve(t, coordinator{hangs: true}), serve(t, coordinator{})}, nil)
	defer c.Close()
	c.chunkLimit = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for range 10 { // they are asked in an order of chance
		var got []byte
		err := c.FetchCode(ctx, "x", func(r io.Reader) (err error) {
			got, err = io.ReadAll(r)
			return err
		})
		if err != nil || string(got) != "half and half" {
			t.Fatalf("%q, %v", got, err)
		}
	}
}

// A cluster whose coordinators move leaves no trail of addresses to be tried.
func TestAddressesThatAreNoMore(t *testing.T) {
	c := New([]string{"given"}, nil)
	for i := range 100 {
		at := fmt.Sprint("10.0.0.", i)
		c.Learn(&clusterv1.InfoResponse{LeaderAddr: at, Nodes: []*clusterv1.NodeInfo{{ClusterAddr: at, Coordinator: true}}})
	}
	c.Learn(&clusterv1.InfoResponse{})
	if got := c.candidates(); !slices.Equal(got, []string{"10.0.0.99", "given"}) {
		t.Errorf("candidates: %v", got)
	}
}
