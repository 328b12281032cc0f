package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	_ "golang.org/x/crypto/x509roots/fallback" // certificate authorities where the system has none, as in an image FROM scratch
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	_ "github.com/millrace/millrace/connectors/all" // the connectors built in
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/rest"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/failed"
	"github.com/millrace/millrace/internal/host/atomicfile"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/internal/network/clusterclient"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	"github.com/millrace/millrace/internal/telemetry/logring"
	"github.com/millrace/millrace/internal/telemetry/obs"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/internal/verify/pipelinecheck"
	"github.com/millrace/millrace/internal/verify/remote"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker"
	"github.com/millrace/millrace/worker/runner"
)

// Options say what a node runs with.
type Options struct {
	// Settings are the values of config.Node. File is the config file that they came from, if any.
	Settings configdef.Values
	File     string
	// Version and Commit identify the build.
	Version, Commit string
}

// node is a running node.
type node struct {
	// labels starts the interpreters at its first call, so REST must not wait for it.
	labels func() map[string]string
	v      configdef.Values
	// file is where settings came from; empty: there was none.
	file string
	id   string
	log  *slog.Logger
	// version and commit identify the build.
	version, commit string
	// levels of the log; REST changes them.
	levels *loglevel.Levels
	// failedInputs has the inputs on which the worker's functions have failed.
	failedInputs failed.Store
	// logs are the last lines of each connector.
	logs  *logring.Ring
	tls   security
	kafka kafka.Config
	// cluster is shared by the Kafka clients of tasks and REST.
	cluster *kafka.Cluster

	listener net.Listener
	coord    *coordinator.Coordinator
	herder   *herder.Herder
	worker   atomic.Pointer[worker.Worker]
	embedded *embedded.Broker
	metrics  *obs.Registry
	// functions is what functions may do here.
	functions runner.FunctionRights
	// crash is what the process before this one said when it crashed.
	crash string
	// draining: the node was told to end.
	draining atomic.Bool
	// kafkaID is the brokers' own id, once known.
	kafkaID atomic.Pointer[string]
	askedID askedID
	// prove compares the tables of pipelines in the background.
	prove func(context.Context)
	// jobs places the leader's comparisons on workers, and steps runs their functions on this worker.
	jobs  *remote.Dispatcher
	steps atomic.Pointer[worker.Steps]
	// undeclared has, by function, the digest of the last version that was not deterministic. Such a
	// version starts only once.
	undeclared sync.Map
	effects    pipelinecheck.EffectCache
}

// Run runs a node until ctx ends or one of its parts fails.
func Run(ctx context.Context, o Options) error {
	v := o.Settings
	n := &node{v: v, file: o.File, version: o.Version, commit: o.Commit, metrics: obs.NewRegistry(), logs: logring.New()}
	tuning, stopTuning := context.WithCancel(ctx)
	defer stopTuning()
	go tuneCollector(tuning)
	// Functions that run as users of their own pass through it to their files; nobody can list it.
	if err := os.MkdirAll(v.String(config.NodeData), 0o711); err != nil {
		return fault.New(fault.Invalid, "data directory (--data): %v", err)
	}
	var err error
	if n.id, err = nodeID(v); err != nil {
		return err
	}
	n.levels = levels(v)
	n.log = logger(v, n.levels, n.logs).With("node", n.id)
	limitMemory(n.log)
	releaseCodePages()
	defer tracing.Start(ctx, n.id, n.version, n.log.With("component", "tracing"))()
	n.crash = crashes(v.String(config.NodeData), n.log)
	if n.tls, err = loadSecurity(v, n.log.With("component", "tls")); err != nil {
		return err
	}
	if n.functions, err = n.functionRights(); err != nil {
		return err
	}
	stopPlugins, err := n.plugins(ctx)
	if err != nil {
		return err
	}
	defer stopPlugins()
	isCoordinator := slices.Contains(v.List(config.NodeRoles), "coordinator")
	isWorker := slices.Contains(v.List(config.NodeRoles), "worker")
	n.labels = sync.OnceValue(func() map[string]string { return n.findLabels(ctx, isWorker) })

	// REST listens first, so that who starts a node is not refused while the rest comes up.
	n.listener, err = net.Listen("tcp", v.String(config.NodeREST))
	if err != nil {
		return taken(fmt.Errorf("cannot listen on %s for REST (--rest): %w", v.String(config.NodeREST), err))
	}
	var profile net.Listener
	if addr := v.String(config.NodeProfile); addr != "" {
		if profile, err = net.Listen("tcp", addr); err != nil {
			return errors.Join(taken(fmt.Errorf("cannot listen on %s for profiles (--profile): %w", addr, err)),
				n.listener.Close())
		}
		defer profile.Close()
	}
	if n.embedded, err = n.broker(isCoordinator); err != nil {
		return errors.Join(taken(err), n.listener.Close())
	}
	if n.embedded != nil {
		defer n.embedded.Close()
	}
	if isCoordinator {
		if err := n.newCoordinator(isWorker, n.embedded != nil); err != nil {
			return errors.Join(err, n.listener.Close())
		}
		n.herder = herder.New(n.coord, herder.Kafka{Config: n.clients(), OffsetsTopic: n.cluster.OffsetsTopic})
		n.prove = n.setUpComparisons()
	}
	n.metrics.Add(n.collect)
	context.AfterFunc(ctx, func() { n.draining.Store(true) })
	server := rest.New(n.listener, rest.Options{
		Version:        n.version,
		Commit:         n.commit,
		Herder:         n.herder,
		Ready:          n.ready,
		Metrics:        n.metrics,
		Leader:         n.leader,
		Fault:          n.fault,
		KafkaClusterID: n.clusterID,
		TLS:            n.tls.rest,
		ClientAuth:     clientAuth(v),
		Logger:         n.log.With("component", "rest"),
		Levels:         n.levels,
		NodeID:         n.id,
		Logs:           n.logs,
		FailedInputs:   &n.failedInputs,
		Nodes:          n.others,
		Identify:       n.identify,
		Data:           v.String(config.NodeData),
		Advertise:      v.String(config.NodeRESTAdvertise),
		Self:           n.restAddr(),
		NodeKey:        n.nodeKey,
		Exposed:        n.exposed,
		Logins:         n.tls.logins,
		SSO:            n.tls.sso,
		Try:            n.try(isWorker),
		CORS:           rest.CORS{Origins: v.List(config.AllowOrigin), Methods: v.List(config.AllowMethods)},
	})
	n.log.Info(
		"node is starting", "version", n.version, "data", absolute(v.String(config.NodeData)),
		"rest", n.listener.Addr().String(), "roles", v.List(config.NodeRoles), "brokers", n.kafka.Brokers,
	)
	for _, x := range n.exposed() {
		n.log.Warn("a setting leaves the node unprotected", "what", x.Message, "fix", x.Fix)
	}

	// The order of the end is the reverse: workers stop and say so, then the coordinator hands over, REST last.
	restCtx, stopREST := context.WithCancel(context.WithoutCancel(ctx))
	coordCtx, stopCoord := context.WithCancel(context.WithoutCancel(ctx))
	defer stopREST()
	defer stopCoord()
	g, failed := errgroup.WithContext(ctx)
	g.Go(func() error { return server.Run(restCtx) })
	if isCoordinator {
		g.Go(func() error {
			defer stopREST()
			n.coord.SetLabels(n.labels())
			return n.coord.Run(coordCtx)
		})
		g.Go(func() error {
			select {
			case <-n.coord.Ready():
				g.Go(func() error { n.prove(coordCtx); return nil })
				n.herder.Run(coordCtx, n.log.With("component", "coordinator"))
			case <-coordCtx.Done():
			}
			return nil
		})
	}
	g.Go(func() error {
		if !isCoordinator {
			defer stopREST()
		}
		defer stopCoord()
		if !isWorker {
			<-failed.Done()
			return nil
		}
		return n.runWorker(failed, isCoordinator)
	})
	g.Go(func() error { n.learnKafkaID(failed); return nil })
	g.Go(func() error { return n.checkName(failed) })
	if profile != nil {
		g.Go(func() error { return profiles(restCtx, profile) })
	}
	err = g.Wait()
	n.log.Info("node has stopped")
	return taken(err)
}

// absolute is a path as others find it, wherever the node was started.
func absolute(path string) string {
	if whole, err := filepath.Abs(path); err == nil {
		return whole
	}
	return path
}

// taken adds the way out to a port that is in use.
func taken(err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return fault.New(fault.Conflict, "%v: another process uses this port; stop it, or set another address for this node", err)
	}
	return err
}

func (n *node) newCoordinator(isWorker, embeddedBroker bool) error {
	var err error
	n.coord, err = coordinator.New(coordinator.Options{
		Conversions:     herder.Conversions,
		NodeID:          n.id,
		ClusterName:     n.v.String(config.ClusterName),
		DataDir:         n.v.String(config.NodeData),
		ListenAddr:      n.v.String(config.NodeCluster),
		AdvertiseAddr:   n.v.String(config.NodeClusterAdvert),
		RESTAddr:        n.restAddr(),
		Labels:          labelsOf(n.v),
		Worker:          isWorker,
		Version:         n.version,
		Join:            n.v.List(config.NodeJoin),
		Brokers:         n.kafka.Brokers,
		EmbeddedBroker:  embeddedBroker,
		EmbeddedAsked:   n.v.IsSet(config.NodeEmbedded),
		TLS:             n.tls.cluster,
		Logins:          n.tls.logins != nil,
		Capacity:        uint32(n.v.Int(config.NodeCapacity)),
		BootstrapExpect: int(n.v.Int(config.NodeBootstrap)),
		CodeMax:         n.v.Int(config.NodeCodeMax) << 20,
		MovesMax:        int(n.v.Int(config.NodeMoves)),
		Compaction: raftnode.Compaction{
			Entries:  uint64(n.v.Int(config.NodeSnapEntries)),
			Interval: n.v.Duration(config.NodeSnapInterval),
			Trailing: uint64(n.v.Int(config.NodeTrailing)),
		},
		Timing:          session.NewTiming(n.v.Duration(config.NodeLease), n.v.Duration(config.NodeHeartbeat)),
		ElectionTimeout: n.v.Duration(config.NodeElection), Logger: n.log.With("component", "coordinator"),
	})
	return err
}

// broker starts the embedded broker where this node is to have it.
func (n *node) broker(isCoordinator bool) (*embedded.Broker, error) {
	n.kafka = n.tls.brokers(n.v, n.v.List(config.NodeBrokers), n.log.With("component", "kafka"))
	n.cluster = n.kafkaCluster()
	// A port that was picked once stays, so that the addresses which clients know survive a restart.
	portFile := filepath.Join(n.v.String(config.NodeData), "kafka-address")
	if len(n.kafka.Brokers) > 0 {
		// The cluster now uses other brokers, so a later start without --brokers must not revive the embedded one.
		_ = os.Remove(portFile)
		return nil, nil
	}
	// A node that made its cluster alone gets --join once there are others, and the cluster's Kafka is still the one here.
	_, noBroker := os.Stat(portFile)
	if !isCoordinator || len(n.v.List(config.NodeJoin)) > 0 && noBroker != nil {
		return nil, nil //nolint:nilerr // that there was none is no fault
	}
	dir := filepath.Join(n.v.String(config.NodeData), "kafka")
	addr := n.v.String(config.NodeEmbedded)
	if _, port, err := net.SplitHostPort(addr); err == nil && port == "0" {
		if b, err := os.ReadFile(portFile); err == nil {
			addr = strings.TrimSpace(string(b))
		}
	}
	// Other users of the machine are not to read the records.
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("cannot create the directory of the embedded broker: %w", err)
	}
	b, err := embedded.Start(embedded.Options{Addr: addr, DataDir: dir, Logger: n.log.With("component", "broker")})
	if err != nil {
		return nil, err
	}
	n.kafka.Brokers = []string{b.Addr()}
	if err := os.WriteFile(portFile, []byte(b.Addr()), 0o644); err != nil {
		b.Close()
		return nil, fmt.Errorf("cannot store the embedded broker's address: %w", err)
	}
	return b, nil
}

// clients is how tasks, and REST for them, reach Kafka. Without --brokers it names none: they take
// the cluster's, which may move, and which the embedded broker here need not be.
func (n *node) clients() kafka.Config {
	kc := n.kafka
	kc.Brokers, kc.Cluster = n.v.List(config.NodeBrokers), n.cluster
	return kc
}

func (n *node) runWorker(ctx context.Context, isCoordinator bool) error {
	join := n.v.List(config.NodeJoin)
	me := &clusterv1.NodeInfo{
		Id: n.id, RestAddr: n.restAddr(), Labels: n.labels(), Worker: true, Coordinator: isCoordinator,
		Version: n.version, Capacity: uint32(n.v.Int(config.NodeCapacity)), Protocol: clusterv1.Protocol,
	}
	if isCoordinator {
		select {
		case <-n.coord.Ready():
		case <-ctx.Done():
			return nil
		}
		me.ClusterAddr = n.coord.Addr()
		join = append([]string{n.coord.Addr()}, join...)
		// This machine's name, by which others know a port on all addresses, need not lead back to it.
		if host, _, err := net.SplitHostPort(n.v.String(config.NodeCluster)); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) && n.v.String(config.NodeClusterAdvert) == "" {
			if _, port, err := net.SplitHostPort(n.coord.Addr()); err == nil {
				join = append(join, net.JoinHostPort("localhost", port))
			}
		}
	}
	instances, closePort := n.listenForInstances() //nolint:contextcheck // it looks a name up, with a time limit
	defer closePort()
	fetcher := &jobFetcher{node: n}
	defer fetcher.running.Wait()
	jobsCtx, stopJobs := context.WithCancel(ctx)
	defer stopJobs()
	fetchJob := func(invitation string) error { return fetcher.fetch(jobsCtx, invitation) } // a job outlasts a session
	w, err := worker.New(worker.Options{
		Node:         me,
		BootID:       randomID(),
		Coordinators: join,
		TLS:          n.tls.cluster,
		Kafka:        n.clients(),
		OffsetsTopic: n.cluster.OffsetsTopic,
		Grace:        n.v.Duration(config.NodeGrace),
		DrainTime:    n.v.Duration(config.NodeDrain),
		Logger:       n.log.With("component", "worker"),
		CodeDir:      filepath.Join(n.v.String(config.NodeData), "functions"),
		CodeMax:      n.v.Int(config.NodeCodeCache) << 20,
		Functions:    n.functions,
		FailedInputs: &n.failedInputs,
		Instances:    instances,
		InstancesMax: int(n.v.Int(config.NodeInstancesMax)),
		Journal:      filepath.Join(n.v.String(config.NodeData), "running.json"),
		Crash:        n.crash,
		Answer: func(ctx context.Context, kind, data string) (string, error) {
			switch kind {
			case worker.StepSignal:
				return n.steps.Load().Answer(ctx, data)
			case herder.DeliveriesSignal:
				return n.worker.Load().Deliveries(data)
			case jobSignal:
				return "", fetchJob(data)
			}
			return herder.AnswerLeader(ctx, kind, data)
		},
	})
	if err != nil {
		return err
	}
	n.steps.Store(worker.NewSteps(w))
	n.worker.Store(w)
	if isCoordinator {
		n.coord.SetLocalWorker(w)
	}
	return w.Run(ctx)
}

// try tells REST how to run trials of functions; nil where this node is no worker.
func (n *node) try(isWorker bool) func(context.Context, *api.NodeTrial) (*api.NodeTried, error) {
	if !isWorker {
		return nil
	}
	return func(ctx context.Context, in *api.NodeTrial) (*api.NodeTried, error) {
		w := n.worker.Load()
		if w == nil {
			return nil, fault.New(fault.Unavailable, "the worker of this node is starting")
		}
		return w.Try(ctx, in)
	}
}

// leader tells REST where the leader is.
func (n *node) leader(ctx context.Context) (string, bool) {
	if c := n.coord; c != nil {
		l, ok := c.Leader()
		if !ok {
			return "", false
		}
		return l.RESTAddr, l.Self
	}
	w := n.worker.Load()
	if w == nil {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	addr, err := w.Leader(ctx)
	if err != nil {
		return "", false
	}
	return addr, false
}

// others tells REST of the other nodes.
func (n *node) others(ctx context.Context) ([]rest.Node, error) {
	info, err := n.clusterInfo(ctx)
	if err != nil {
		return nil, err
	}
	var out []rest.Node
	for _, other := range info.GetNodes() {
		if other.Id == n.id || other.RestAddr == "" {
			continue
		}
		x := rest.Node{ID: other.Id, REST: other.RestAddr}
		if other.Coordinator {
			x.Cluster = other.ClusterAddr
		}
		out = append(out, x)
	}
	return out, nil
}

// identify asks which node answers at a cluster address.
func (n *node) identify(ctx context.Context, addr string) (string, error) {
	info, err := n.ask(ctx, addr)
	return info.GetSelf().GetId(), err
}

// ask asks the coordinator at a cluster address about the cluster.
func (n *node) ask(ctx context.Context, addr string) (*clusterv1.InfoResponse, error) {
	var dial clusterclient.Dialer
	if n.tls.cluster != nil {
		dial = n.tls.cluster.DialContext
	}
	c := clusterclient.New(nil, dial)
	defer c.Close()
	info, err := c.Ask(ctx, addr)
	if err != nil {
		return nil, errors.New(status.Convert(err).Message()) // gRPC's code says nothing to people
	}
	return info, nil
}

// nodeKey tells REST what nodes sign requests to each other with.
func (n *node) nodeKey() []byte {
	if n.coord != nil {
		return n.coord.NodeKey()
	}
	if w := n.worker.Load(); w != nil {
		return w.NodeKey()
	}
	return nil
}

// restAddr is REST's address as other nodes reach it.
func (n *node) restAddr() string {
	if a := n.v.String(config.NodeRESTAdvertise); a != "" {
		return a
	}
	host, port, err := net.SplitHostPort(n.listener.Addr().String())
	if err != nil {
		return n.listener.Addr().String()
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if name, err := os.Hostname(); err == nil {
			host = name
		}
	}
	return net.JoinHostPort(host, port)
}

// fault tells REST what keeps this node from storing the cluster's state.
func (n *node) fault() string {
	if n.coord == nil {
		return ""
	}
	return n.coord.Fault()
}

func (n *node) clusterID() string {
	if p := n.kafkaID.Load(); p != nil {
		return *p
	}
	return ""
}

// learnKafkaID asks the brokers for their cluster's id, for GET /.
func (n *node) learnKafkaID(ctx context.Context) {
	kc := n.clients()
	given := len(kc.Brokers) > 0
	var last string
	for ctx.Err() == nil {
		if c := n.coord; c != nil && !given {
			if _, ok := c.Leader(); ok { // before, they may be those of the last start
				kc.Brokers = c.Info().GetBrokers()
			}
		}
		wait := time.Second
		if len(kc.Brokers) > 0 {
			try, cancel := context.WithTimeout(ctx, 5*time.Second)
			a, err := kafka.NewAdmin(try, kc)
			if err == nil {
				id, idErr := a.ClusterID(try)
				_ = a.Close()
				if err = idErr; err == nil {
					n.kafkaID.Store(&id)
				}
			}
			cancel()
			if err == nil || ctx.Err() != nil {
				return
			}
			if err.Error() != last {
				last = err.Error()
				n.log.Warn("cannot use the Kafka brokers; trying again", "err", err)
			}
		} else if n.coord != nil {
			wait = 100 * time.Millisecond
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

func labelsOf(v configdef.Values) map[string]string {
	out := map[string]string{}
	for _, item := range v.List(config.NodeLabels) {
		if k, val, ok := strings.Cut(item, "="); ok {
			out[k] = val
		}
	}
	return out
}

// nodeID is the given id, or one that was made once.
func nodeID(v configdef.Values) (string, error) {
	if id := v.String(config.NodeID); id != "" {
		return id, nil
	}
	path := filepath.Join(v.String(config.NodeData), "node-id")
	if b, err := os.ReadFile(path); err == nil && len(strings.TrimSpace(string(b))) > 0 {
		return strings.TrimSpace(string(b)), nil
	}
	id := "node-" + randomID()[:8]
	if err := atomicfile.Write(path, []byte(id+"\n")); err != nil { // Raft's log, which has it too, outlives a power cut
		return "", fault.New(fault.Invalid, "data directory (--data): %v", err)
	}
	return id, nil
}

func randomID() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

func levels(v configdef.Values) *loglevel.Levels {
	var level slog.Level
	_ = level.UnmarshalText([]byte(v.String(config.NodeLogLevel))) // checked by the spec
	return loglevel.New(level)
}

func logger(v configdef.Values, l *loglevel.Levels, ring *logring.Ring) *slog.Logger {
	all := &slog.HandlerOptions{Level: slog.Level(math.MinInt)} // the levels choose
	var h slog.Handler = slog.NewTextHandler(os.Stderr, all)
	if v.String(config.NodeLogFormat) == "json" {
		h = slog.NewJSONHandler(os.Stderr, all)
	}
	return slog.New(l.Handler(ring.Handler(h)))
}
