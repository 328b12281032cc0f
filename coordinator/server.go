package coordinator

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/clusterclient"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// server answers the other nodes.
type server struct {
	clusterv1.UnimplementedClusterServer
	clusterv1.UnimplementedFleetServer
	c *Coordinator
}

// serve starts the gRPC server; what it returns stops it.
func (c *Coordinator) serve(g *errgroup.Group) (stop func()) {
	s := grpc.NewServer(
		grpc.MaxRecvMsgSize(64<<20), grpc.MaxSendMsgSize(64<<20),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		// Workers ping every 10 s; gRPC's default would take that for abuse.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}))
	clusterv1.RegisterClusterServer(s, server{c: c})
	clusterv1.RegisterFleetServer(s, server{c: c})
	g.Go(func() error {
		if err := s.Serve(c.mux.GRPC()); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			c.opts.Logger.Debug("grpc server ended", "err", err)
		}
		return nil
	})
	return s.Stop
}

func (s server) notLeader() error {
	_, addr := s.c.raft.Leader()
	if addr == s.c.Addr() {
		addr = ""
	}
	return clusterclient.NotLeaderError(addr)
}

// Info implements Cluster.
func (s server) Info(context.Context, *clusterv1.InfoRequest) (*clusterv1.InfoResponse, error) {
	return s.c.Info(), nil
}

// Join implements Cluster.
func (s server) Join(ctx context.Context, r *clusterv1.JoinRequest) (*clusterv1.JoinResponse, error) {
	if !s.c.leading.Load() {
		return nil, s.notLeader()
	}
	if r.GetNode().GetId() == "" {
		return nil, status.Error(codes.InvalidArgument, "the node has no id")
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := s.c.admission.admit(ctx, r); err != nil {
		switch {
		case errors.Is(err, ErrNotLeader):
			return nil, s.notLeader()
		case errors.Is(err, ErrRemoved):
			return nil, status.Error(codes.PermissionDenied, err.Error())
		case fault.KindOf(err) == fault.Conflict:
			return nil, status.Error(codes.FailedPrecondition, err.Error())
		}
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &clusterv1.JoinResponse{Info: s.c.Info()}, nil
}

// Session implements Cluster. The receiving half runs here; the sending half is a goroutine that ends with the stream.
func (s server) Session(stream clusterv1.Cluster_SessionServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello.GetNode().GetId() == "" || hello.GetBootId() == "" {
		return status.Error(codes.InvalidArgument, "the first message of a session must be a hello with node and boot")
	}
	if !s.c.leading.Load() || s.c.restoring.Load() {
		return s.notLeader()
	}
	if err := clusterv1.CheckProtocol(hello.Node, hello.OldestProtocol); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	if _, member := s.c.raft.Member(hello.Node.Id); member && !hello.Node.Coordinator {
		return status.Errorf(codes.FailedPrecondition, "node %s is a coordinator of this cluster, but was started only as a worker, so the cluster lacks its vote: remove the node first (millrace cluster remove %[1]s), or start it with both roles", hello.Node.Id)
	}
	if s.c.sessions.Taken(hello) { // before anything is stored of it
		return status.Errorf(codes.AlreadyExists, "another process with the node id %q is alive", hello.Node.Id)
	}
	ctx := stream.Context()
	if err := s.c.admitWorker(ctx, hello.Node); err != nil {
		if fault.KindOf(err) == fault.Conflict {
			return status.Error(codes.FailedPrecondition, err.Error())
		}
		return s.notLeader()
	}
	term := s.c.term.Load()
	if !s.c.sessions.Hello(hello) {
		return status.Errorf(codes.AlreadyExists, "another process with the node id %q is alive", hello.Node.Id)
	}
	id, boot := hello.Node.Id, hello.BootId
	defer s.c.sessions.Closed(id, boot)
	granted := s.c.grantLease(id, boot, hello.WantedLeaseMs)
	if s.c.raft.Confirm(ctx, term) != nil {
		return s.notLeader()
	}
	s.c.opts.Logger.Info("a worker has connected", "worker", id, "running", len(hello.Running))

	pending, acks := make(chan *clusterv1.HeartbeatAck, 1), make(chan *clusterv1.HeartbeatAck)
	g, run := errgroup.WithContext(ctx)
	g.Go(func() error { return s.send(run, stream, hello, granted, acks) })
	g.Go(func() error { return s.confirm(run, term, pending, acks) })
	g.Go(func() error {
		for {
			m, err := stream.Recv()
			if err != nil {
				if errors.Is(err, io.EOF) {
					return errEnded
				}
				return err
			}
			h := m.GetHeartbeat()
			if h == nil {
				return status.Error(codes.InvalidArgument, "only heartbeats may follow the hello")
			}
			if run.Err() != nil || !s.c.leading.Load() || !s.c.sessions.Heartbeat(id, boot, h) {
				return s.notLeader()
			}
			if h.Leaving {
				return errEnded
			}
			// Only the newest heartbeat needs an answer.
			select {
			case <-pending:
			default:
			}
			pending <- &clusterv1.HeartbeatAck{Seq: h.Seq, GrantedLeaseMs: s.c.grantLease(id, boot, h.WantedLeaseMs)}
		}
	})
	if err := g.Wait(); !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

// confirm passes each ack on when the leadership is proven. I1: any later leader then starts its
// wait after the heartbeat.
func (s server) confirm(
	ctx context.Context, term uint64, pending <-chan *clusterv1.HeartbeatAck, acks chan<- *clusterv1.HeartbeatAck,
) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case ack := <-pending:
			if s.c.raft.Confirm(ctx, term) != nil {
				return s.notLeader()
			}
			select {
			case <-ctx.Done():
			case acks <- ack:
			}
		}
	}
}

var errEnded = errors.New("session ended")

// admitWorker stores the node if it is new or changed.
func (c *Coordinator) admitWorker(ctx context.Context, n *clusterv1.NodeInfo) error {
	var same bool
	c.fsm.View(func(s *state.State) {
		have, ok := s.Node(n.Id)
		// A node that is a coordinator too registers itself.
		same = ok && (have.Coordinator || proto.Equal(have, toCommand(n)))
	})
	if same || n.Coordinator {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return c.admission.admit(ctx, &clusterv1.JoinRequest{Node: n})
}

// send is the sending half: welcome, then answers to heartbeats, and what the worker is to run whenever that differs from what was sent last.
func (s server) send(
	ctx context.Context, stream clusterv1.Cluster_SessionServer, hello *clusterv1.Hello, grantedMS int64,
	acks <-chan *clusterv1.HeartbeatAck,
) error {
	worker, boot := hello.Node.Id, hello.BootId
	t, signals := s.c.opts.Timing, s.c.sessions.Signals(worker, boot)
	changed, stop := s.c.watch()
	defer stop()
	var key []byte // that the worker knows
	welcome := func() error {
		key = s.c.NodeKey()
		return stream.Send(&clusterv1.LeaderMessage{Kind: &clusterv1.LeaderMessage_Welcome{Welcome: &clusterv1.Welcome{
			LeaseMs:             t.Lease.Milliseconds(),
			GrantedLeaseMs:      grantedMS,
			HeartbeatIntervalMs: t.Heartbeat.Milliseconds(),
			Info:                s.c.Info(),
			Protocol:            clusterv1.Protocol,
			NodeKey:             key,
		}}})
	}
	if err := welcome(); err != nil {
		return err
	}
	feed := reconcile.Feed{Worker: worker}
	stale := changed // nil while the set has just been looked at
	var rest <-chan time.Time
	look := func() error {
		stale, rest = nil, time.After(setInterval)
		if !bytes.Equal(s.c.NodeKey(), key) {
			if err := welcome(); err != nil {
				return err
			}
		}
		var now *clusterv1.Assignments
		s.c.sessions.Sending(func(claimed func(state.Assignment) bool) {
			s.c.fsm.View(func(st *state.State) {
				// I1: what is in a message may run from when it is sent, whatever the hello before it said. Under the state's lock, so that nobody can
				// take a unit back between.
				held := func(a state.Assignment) bool { return claimed(a) || s.c.sessions.Unjudged(a.Unit, st.Deaths(a.Unit)) }
				feed.Grants = s.c.granter.Grants(st, s.c.sessions, time.Now())
				if now = feed.Next(st, held); now != nil {
					s.c.sessions.HoldAll(worker, boot, now)
				}
			})
		})
		if now == nil {
			return nil
		}
		if !s.c.leading.Load() {
			return s.notLeader()
		}
		return stream.Send(&clusterv1.LeaderMessage{Kind: &clusterv1.LeaderMessage_Assignments{Assignments: now}})
	}
	// strays asks for units that the worker was given and that were taken back before it saw them: it would never say that it has let go, and
	// nobody else could get them. The set without them goes first, so that the worker can't start one after it has said that it does not run it (I1).
	strays := func() error {
		var list []*clusterv1.Running
		s.c.fsm.View(func(st *state.State) {
			list = s.c.sessions.Strays(worker, boot, func(u state.UnitID) bool { return reconcile.Owns(st, worker, u) })
		})
		if len(list) == 0 {
			return nil
		}
		if err := look(); err != nil {
			return err
		}
		return stream.Send(&clusterv1.LeaderMessage{Kind: &clusterv1.LeaderMessage_Strays{Strays: &clusterv1.Strays{Units: list}}})
	}
	if err := look(); err != nil {
		return err
	}
	var asked time.Time // for strays
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case ack := <-acks:
			if err := stream.Send(&clusterv1.LeaderMessage{Kind: &clusterv1.LeaderMessage_Ack{Ack: ack}}); err != nil {
				return err
			}
			// Nobody is in a hurry, and when news come in their answers do, too.
			if time.Since(asked) < t.Heartbeat {
				continue
			}
			asked = time.Now()
			if len(feed.Grants) > 0 { // they follow the sessions and the load, which are not in the state
				if err := look(); err != nil {
					return err
				}
			}
			if err := strays(); err != nil {
				return err
			}
		case sig := <-signals:
			if err := stream.Send(&clusterv1.LeaderMessage{Kind: &clusterv1.LeaderMessage_Signal{Signal: sig}}); err != nil {
				return err
			}
		case <-rest:
			stale, rest = changed, nil
		case <-stale:
			if err := look(); err != nil {
				return err
			}
		}
	}
}

// setInterval is the least time between two looks at a worker's set: each looks at all of it, so a thousand changes in a row, such as the creation of
// a thousand connectors, must not make a thousand looks.
const setInterval = 10 * time.Millisecond
