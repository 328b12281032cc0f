package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/coordinator/assign"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/node/workerplugins"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/pipelinecheck"
	"github.com/millrace/millrace/internal/verify/remote"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// jobSignal is the type of the leader's signal whose data is a jobInvitation.
	jobSignal   = "fetch-job"
	jobDialTime = 3 * time.Second

	callBrokers = remote.Method[remote.None, []string]("brokers")
)

type jobInvitation struct{ Ticket, LeaderAddr string }

// jobWorkers implements remote.Cluster.
type jobWorkers struct {
	coord   *coordinator.Coordinator
	version string
}

func (j jobWorkers) Workers(connectors []remote.Connector) (workers []remote.Worker, isComplete bool) {
	live, isSettled := j.coord.Workers()
	plugins := workerplugins.Announced(j.coord.WorkerPlugins())
	isAbsent := func(n *commandv1.Node) bool {
		return n.Worker && !slices.ContainsFunc(live, func(w session.Worker) bool { return w.Node.Id == n.Id })
	}
	j.coord.View(func(s *state.State) {
		isComplete = isSettled || !slices.ContainsFunc(s.Nodes(), isAbsent)
		for _, w := range live {
			if takesJobs(s, w) {
				workers = append(workers, j.describe(s, plugins, w.Node, connectors))
			}
		}
	})
	return workers, isComplete
}

func takesJobs(s *state.State, w session.Worker) bool { return !w.Draining && !s.Drained(w.Node.Id) }

func (j jobWorkers) describe(s *state.State, plugins workerplugins.Announced, node *clusterv1.NodeInfo,
	connectors []remote.Connector,
) remote.Worker {
	w := remote.Worker{
		ID: node.Id, HasLabels: true, HasSourceLabels: true,
		OtherRelease: node.Protocol != clusterv1.Protocol || node.Version != j.version,
	}
	for _, c := range connectors {
		if !assign.Allowed(node.Labels, reconcile.NeededLabels(s, &state.Connector{Config: c.Config})) {
			w.HasLabels, w.HasSourceLabels = false, w.HasSourceLabels && !c.IsSource
		}
		w.HasLabels = w.HasLabels && !plugins.Lacks(node.Id, plugins.Needed(c.Config)...)
		if first, _ := s.Assignment(state.UnitID{Connector: c.Name}); first.Worker == node.Id {
			w.RunsTask = true
		}
	}
	return w
}

func (j jobWorkers) IsUsable(id string) (isUsable bool) {
	live, _ := j.coord.Workers()
	j.coord.View(func(s *state.State) {
		isUsable = slices.ContainsFunc(live, func(w session.Worker) bool { return w.Node.Id == id && takesJobs(s, w) })
	})
	return isUsable
}

func (j jobWorkers) Invite(ctx context.Context, worker, ticket string) error {
	data, _ := json.Marshal(jobInvitation{Ticket: ticket, LeaderAddr: j.coord.Addr()}) // strings always encode
	_, err := j.coord.AskWorkerIdempotent(ctx, worker, jobSignal, string(data))
	return err
}

// setUpLeaderEnd answers the calls that all kinds of jobs make.
func (n *node) setUpLeaderEnd(_ context.Context, l *remote.Link) {
	callBrokers.Answer(l, func(remote.None) ([]string, error) { return n.coord.Info().GetBrokers(), nil })
	n.serveSteps(l)
}

// setUpWorkerEnd lets the leader order any kind of job.
func (n *node) setUpWorkerEnd(ctx context.Context, l *remote.Link) {
	brokers := func() kafka.Config {
		k := n.clients()
		if len(k.Brokers) == 0 {
			k.Brokers = callBrokers.AskOrClose(l, remote.None{})
		}
		return k
	}
	dir := filepath.Join(n.v.String(config.NodeData), "comparisons")
	pipelinecheck.Serve(l, pipelinecheck.Cluster{
		Node: n.id, Log: n.log.With("component", "worker"), Kafka: brokers,
		Steps:   derive.Engine{Runtime: &stepRuntime{node: n, leader: l}, Dir: dir},
		Effects: &n.effects, OffsetsTopic: n.cluster.OffsetsTopic,
	})
	serveComparison(ctx, l, brokers)
}

// jobFetcher follows the leader's invitations on a worker.
type jobFetcher struct {
	node    *node
	running sync.WaitGroup
}

// fetch connects to the leader, and runs its job in the background until ctx ends at the latest.
func (f *jobFetcher) fetch(ctx context.Context, data string) (failures error) {
	var invitation jobInvitation
	if err := json.Unmarshal([]byte(data), &invitation); err != nil {
		return err
	}
	n := f.node
	// The worker may know the leader only by an address of --join.
	for _, addr := range slices.Compact(append([]string{invitation.LeaderAddr}, n.v.List(config.NodeJoin)...)) {
		conn, err := f.dial(ctx, addr, invitation.Ticket)
		if err == nil {
			f.running.Go(func() { remote.Serve(ctx, conn, n.log.With("component", "worker"), n.setUpWorkerEnd) })
			return nil
		}
		failures = errors.Join(failures, fmt.Errorf("cannot fetch the job from %s: %w", addr, err))
	}
	return failures
}

func (f *jobFetcher) dial(ctx context.Context, addr, ticket string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, jobDialTime)
	defer cancel()
	dial := new(net.Dialer).DialContext
	if secure := f.node.tls.cluster; secure != nil {
		dial = secure.DialContext
	}
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if _, err = conn.Write([]byte{raftnode.JobMagic}); err == nil {
		err = remote.Present(conn, ticket)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
