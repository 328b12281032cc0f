package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/author"
	"github.com/millrace/millrace/coordinator/fsm"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/clusterclient"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// ErrNotLeader: ask the leader.
var ErrNotLeader = raftnode.ErrNotLeader

// Options of a Coordinator.
type Options struct {
	// NodeID is this node's name, unique in the cluster.
	NodeID string
	// ClusterName begins the id of a cluster that this node creates.
	ClusterName string
	// DataDir holds the log and the Raft snapshots.
	DataDir string
	// ListenAddr is the cluster's port; AdvertiseAddr what others dial, empty: the listener's own.
	ListenAddr, AdvertiseAddr string
	// TLS, if set, secures the traffic between nodes.
	TLS *tlsfile.Source
	// Logins: REST has some, so whoever joins must prove that he may.
	Logins bool
	// RESTAddr is where this node answers REST, as others reach it: host:port.
	RESTAddr string
	Labels   map[string]string
	// Worker: this process is a worker too, of this capacity.
	Worker   bool
	Capacity uint32
	Version  string
	// Join lists cluster addresses of a cluster to join. Empty, with an empty data directory: this node makes a new one.
	Join []string
	// BootstrapExpect, if above 1: so many coordinators with empty data directories, those of Join and this one, make a cluster together.
	BootstrapExpect int
	// Brokers and EmbeddedBroker are what the cluster uses while this node leads. Without Brokers it leaves a cluster that exists the ones it has.
	Brokers        []string
	EmbeddedBroker bool
	// EmbeddedAsked: the embedded broker was asked for, and does not just run because no others were given.
	EmbeddedAsked bool

	Timing          session.Timing
	ElectionTimeout time.Duration
	Compaction      raftnode.Compaction
	// CodeMax is how many bytes of functions' code this node may hold.
	CodeMax int64
	// MovesMax bounds how many running tasks are on the move at a time. Default 8.
	MovesMax int
	Logger   *slog.Logger

	// Listen, Dial and Storage, if set, stand in for the host's network and for the log's files in DataDir.
	Listen  func(network, addr string) (net.Listener, error)
	Dial    clusterclient.Dialer
	Storage *raftnode.Storage
	// Conversions returns the commands that give the state the format of this version. A new leader stores
	// them before it assigns a task or answers a request. It is optional, and must not block.
	Conversions func(*state.State) ([]*commandv1.Command, error)
}

// Validate names what is missing.
func (o Options) Validate() error {
	switch {
	case o.NodeID == "":
		return errors.New("a coordinator needs a node id")
	case o.DataDir == "":
		return errors.New("a coordinator needs a data directory")
	case o.ListenAddr == "":
		return errors.New("a coordinator needs a cluster address")
	case o.Logger == nil:
		return errors.New("a coordinator needs a logger")
	}
	return nil
}

// Coordinator is one coordinator.
type Coordinator struct {
	opts     Options
	fsm      *fsm.FSM
	sessions *session.Registry
	granter  reconcile.Granter
	ready    chan struct{}
	leading  atomic.Bool                    // leads, and has applied all that earlier leaders stored
	loop     atomic.Pointer[reconcile.Loop] // of the newest leadership
	// term is the Raft term of the newest leadership.
	term  atomic.Uint64
	pin   leasePin
	bound leaseBound
	// raftRuns is set before ready is closed, because peers call Info while this node enters the cluster.
	raftRuns atomic.Bool
	// restoring: the state is being replaced, and no session may begin.
	restoring atomic.Bool

	// Set before ready is closed.
	mux  *raftnode.Mux
	raft *raftnode.Node
	code *codestore.Store

	// peers are the other coordinators, for code.
	peers *clusterclient.Client

	registrar *registrar
	admission *admission

	wake   chan struct{} // to the reconcile loop, capacity 1
	rounds rounds

	mu       sync.Mutex // guards: watchers
	watchers map[chan struct{}]struct{}
}

// New makes a coordinator without touching anything.
func New(o Options) (*Coordinator, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Timing == (session.Timing{}) {
		o.Timing = session.DefaultTiming()
	}
	if o.Dial == nil && o.TLS != nil {
		o.Dial = o.TLS.DialContext
	}
	c := &Coordinator{opts: o, ready: make(chan struct{}), wake: make(chan struct{}, 1), watchers: map[chan struct{}]struct{}{}}
	if o.CodeMax == 0 {
		c.opts.CodeMax = 2 << 30
	}
	c.peers = clusterclient.New(nil, o.Dial)
	c.fsm = fsm.New(c.changed)
	c.sessions = session.New(o.Timing, c.wakeLoop)
	c.registrar, c.admission = &registrar{Coordinator: c}, &admission{Coordinator: c}
	c.pin.c = c
	c.bound = leaseBound{c: c, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	return c, nil
}

// changed tells the reconcile loop and the sessions that the state moved.
func (c *Coordinator) changed() {
	c.wakeLoop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.watchers {
		poke(w)
	}
}

func (c *Coordinator) wakeLoop() { poke(c.wake) }

func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func (c *Coordinator) watch() (ch chan struct{}, stop func()) {
	ch = make(chan struct{}, 1)
	c.mu.Lock()
	c.watchers[ch] = struct{}{}
	c.mu.Unlock()
	return ch, func() {
		c.mu.Lock()
		delete(c.watchers, ch)
		c.mu.Unlock()
	}
}

// Ready is closed when the cluster's port is open and Raft runs; there may be no leader yet.
func (c *Coordinator) Ready() <-chan struct{} { return c.ready }

// Addr is the cluster address that others dial. Valid once Ready.
func (c *Coordinator) Addr() string { return c.mux.Advertised() }

// Run runs the coordinator until ctx ends or something fails that it cannot go on without. On the way out it hands leadership over.
func (c *Coordinator) Run(ctx context.Context) error {
	if _, err := os.Stat(c.registrar.removedMark()); err == nil {
		return fault.New(fault.Conflict, "%v", ErrRemoved)
	}
	var err error
	if c.code, err = codestore.Open(filepath.Join(c.opts.DataDir, "code"), c.opts.CodeMax); err != nil {
		return err
	}
	defer c.peers.Close()
	mux, err := raftnode.Listen(raftnode.Port{ //nolint:contextcheck // it looks a name up, for two seconds at most
		Addr: c.opts.ListenAddr, Advertise: c.opts.AdvertiseAddr, TLS: c.opts.TLS, Listen: c.opts.Listen, Dial: c.opts.Dial, Logger: c.opts.Logger,
	})
	if err != nil {
		return err
	}
	c.mux = mux
	var serving errgroup.Group
	serving.Go(mux.Serve)
	c.raft, err = raftnode.New(raftnode.Options{
		ID: c.opts.NodeID, Dir: filepath.Join(c.opts.DataDir, "raft"), Mux: mux, FSM: c.fsm, ElectionTimeout: c.opts.ElectionTimeout,
		Storage: c.opts.Storage, Compaction: c.opts.Compaction, Logger: c.opts.Logger,
	})
	if err != nil {
		return errors.Join(err, mux.Close(), serving.Wait())
	}
	c.raftRuns.Store(true)
	stopGRPC := c.serve(&serving)
	if err := c.registrar.enter(); err != nil {
		return errors.Join(err, c.raft.Shutdown(ctx), mux.Close(), serving.Wait())
	}
	close(c.ready)

	work, endWork := context.WithCancel(context.WithoutCancel(ctx))
	defer endWork()
	g, run := errgroup.WithContext(work)
	g.Go(func() error {
		select {
		case <-ctx.Done():
			c.finishMoves()
			endWork()
		case <-run.Done():
		}
		return nil
	})
	g.Go(func() error { return c.lead(run) })
	g.Go(func() error { return c.registrar.register(run) })
	g.Go(func() error { c.keepCode(run); return nil })
	g.Go(func() error {
		select {
		case <-c.fsm.Halted():
			return c.fsm.Halt()
		case <-run.Done():
			return nil
		}
	})
	err = g.Wait()
	c.pin.suspend()

	// Leadership moves first, so that the sessions find the new leader while their leases run.
	shut := c.raft.Shutdown(context.WithoutCancel(ctx))
	stopGRPC()
	return errors.Join(err, shut, mux.Close(), serving.Wait())
}

// lead runs the reconcile loop while this node leads.
func (c *Coordinator) lead(ctx context.Context) error {
	var stop context.CancelFunc = func() {}
	var loop sync.WaitGroup
	end := func() {
		c.leading.Store(false)
		stop()
		loop.Wait()
		c.leading.Store(false) // a leadership that was just beginning has said otherwise
		c.sessions.Step()
	}
	defer end()
	for {
		select {
		case <-ctx.Done():
			return nil
		case leads := <-c.raft.Leadership():
			end()
			if !leads {
				c.opts.Logger.Info("leadership lost", "term", c.raft.Term())
				c.changed()
				continue
			}
			run, cancel := context.WithCancel(ctx)
			stop = cancel
			loop.Go(func() {
				// Raft can't know that this node does not act: as long as it leads nobody else will.
				for {
					err := c.begin(run)
					if run.Err() != nil {
						return
					}
					if err == nil {
						break
					}
					c.opts.Logger.Warn("this node could not start as leader; it tries again", "err", err)
					select {
					case <-run.Done():
					case <-time.After(100 * time.Millisecond):
					}
				}
				l := &reconcile.Loop{
					View: c.fsm.View, Raft: c.raft, Sessions: c.sessions, Wake: c.wake, MovesMax: c.opts.MovesMax,
					Observe: c.rounds.observe, Logger: c.opts.Logger.With("part", "reconcile"),
				}
				c.loop.Store(l)
				loop.Go(func() { c.bound.run(run) })
				_ = l.Run(run)
			})
		}
	}
}

// finishMoves lets the units that are on their way arrive, for a moment: the next leader would wait a lease before it gives them to anybody, since
// this node's worker, which may have run them, will not say hello to it.
func (c *Coordinator) finishMoves() {
	for until := time.Now().Add(time.Second); c.leading.Load() && time.Now().Before(until); time.Sleep(5 * time.Millisecond) {
		if l := c.loop.Load(); l == nil || l.Placed() {
			return
		}
	}
}

// begin catches up with the log and opens the sessions.
func (c *Coordinator) begin(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	term := c.raft.Term()
	if err := c.raft.Barrier(wait); err != nil {
		return err
	}
	var cluster *commandv1.SetCluster
	c.fsm.View(func(s *state.State) { cluster = s.Cluster() })
	if cluster == nil {
		id := make([]byte, 11)
		if _, err := rand.Read(id); err != nil {
			return fmt.Errorf("cannot create a cluster id: %w", err)
		}
		fresh := &commandv1.SetCluster{
			ClusterId:      kafka.Names(c.opts.ClusterName).Prefixed(hex.EncodeToString(id)),
			Brokers:        c.opts.Brokers,
			EmbeddedBroker: c.opts.EmbeddedBroker,
			IndexBase:      newBase(),
		}
		if err := c.setCluster(wait, fresh); err != nil {
			return err
		}
	} else if c.otherBrokers(cluster) {
		c.opts.Logger.Info("the cluster now uses the brokers from this coordinator's settings", "before", cluster.Brokers, "brokers", c.opts.Brokers)
		now := proto.CloneOf(cluster)
		now.Brokers, now.EmbeddedBroker = c.opts.Brokers, c.opts.EmbeddedBroker
		if err := c.setCluster(wait, now); err != nil {
			return err
		}
	}
	if err := c.convertState(ctx); err != nil {
		return err
	}
	c.bound.load()
	c.sessions.Lead()
	c.term.Store(term)
	c.leading.Store(true)
	c.opts.Logger.Info("this node is now the leader", "term", c.raft.Term())
	c.changed()
	return nil
}

// convertState stores the commands of Options.Conversions. After a failure, the next attempt or the
// next leader gets only the remaining ones.
func (c *Coordinator) convertState(ctx context.Context) (err error) {
	if c.opts.Conversions == nil {
		return nil
	}
	var commands []*commandv1.Command
	c.fsm.View(func(s *state.State) { commands, err = c.opts.Conversions(s) })
	if err != nil {
		return err
	}
	for _, cmd := range commands {
		result, err := c.raft.Propose(ctx, command(cmd))
		if err != nil {
			return fmt.Errorf("cannot convert the stored state: %w", err)
		}
		if result.Err != nil { // only damaged state is refused, and it must not stop the other pipelines
			c.opts.Logger.Error("a stored pipeline cannot be converted: delete it, and create it again",
				"pipeline", cmd.GetPutPipeline().GetPipeline().GetName(), "err", result.Err)
		}
	}
	if len(commands) > 0 {
		c.opts.Logger.Info("the stored pipelines have the format of this version now", "converted", len(commands))
	}
	return nil
}

// otherBrokers reports whether this node was given other brokers than the cluster has: by a restart with other --brokers, or by an embedded one that came back
// on another port. An embedded one that runs only because --brokers was left out takes no cluster from its Kafka: sources would write to an empty one, and move
// their slots on. One that was asked for does, unless other coordinators would take it back.
func (c *Coordinator) otherBrokers(cluster *commandv1.SetCluster) bool {
	if len(c.opts.Brokers) == 0 || c.opts.EmbeddedBroker && !cluster.EmbeddedBroker && !(c.opts.EmbeddedAsked && len(c.raft.Members()) == 1) {
		return false
	}
	return !slices.Equal(slices.Sorted(slices.Values(cluster.Brokers)), slices.Sorted(slices.Values(c.opts.Brokers)))
}

// unusedBroker tells once that the cluster does not use the embedded broker here, and the way out.
func (c *registrar) unusedBroker() {
	var cluster *commandv1.SetCluster
	c.fsm.View(func(s *state.State) { cluster = s.Cluster() })
	if c.unusedTold || !c.opts.EmbeddedBroker || cluster == nil || slices.Equal(cluster.Brokers, c.opts.Brokers) || c.raft.IsLeader() && !c.leading.Load() {
		return
	}
	c.unusedTold = true
	log := c.opts.Logger.With("brokers", cluster.Brokers, "embedded", c.opts.Brokers)
	if cluster.EmbeddedBroker {
		log.Error("the cluster still uses the old address of this node's embedded broker. To change that, make this node the leader: run millrace cluster transfer with this node's id")
		return
	}
	log.Error("the cluster does not use this node's embedded broker: restart this node with the cluster's brokers (--brokers). Or, if this is the only coordinator and you want the embedded broker again, restart it without --brokers and with --embedded-kafka")
}

func (c *Coordinator) setCluster(ctx context.Context, now *commandv1.SetCluster) error {
	cmd := &commandv1.Command{Kind: &commandv1.Command_SetCluster{SetCluster: now}}
	if _, err := c.raft.Propose(ctx, command(cmd)); err != nil {
		return fmt.Errorf("cannot store the cluster's settings: %w", err)
	}
	return nil
}

// newBase is a base of indexes that is above all indexes of clusters that were there before: the time in ms, for no log grows by an entry each millisecond for long.
func newBase() uint64 { return uint64(time.Now().UnixMilli()) }

func command(c *commandv1.Command) *commandv1.Command {
	c.ProposedUnixMs, c.Protocol = time.Now().UnixMilli(), max(c.Protocol, state.Needs(c))
	return c
}

// SetLabels replaces the labels of the options. Call it before Run.
func (c *Coordinator) SetLabels(labels map[string]string) { c.opts.Labels = labels }

func (c *Coordinator) self() *clusterv1.NodeInfo {
	return &clusterv1.NodeInfo{
		Id: c.opts.NodeID, ClusterAddr: c.mux.Advertised(), RestAddr: c.opts.RESTAddr, Labels: c.opts.Labels, Coordinator: true,
		Worker: c.opts.Worker, Version: c.opts.Version, Capacity: c.opts.Capacity, Protocol: clusterv1.Protocol,
	}
}

func toCommand(n *clusterv1.NodeInfo) *commandv1.Node {
	return &commandv1.Node{
		Id: n.Id, ClusterAddr: n.ClusterAddr, RestAddr: n.RestAddr, Labels: n.Labels, Coordinator: n.Coordinator, Worker: n.Worker, Version: n.Version,
		Capacity: n.Capacity, Protocol: n.Protocol,
	}
}

// Propose stores a command. On the leader; ErrNotLeader elsewhere.
func (c *Coordinator) Propose(ctx context.Context, cmd *commandv1.Command) (state.Result, error) {
	if !c.leading.Load() {
		return state.Result{}, ErrNotLeader
	}
	var speak uint32
	c.fsm.View(func(s *state.State) { speak = s.Protocol() })
	if a := author.Of(ctx); a != nil {
		cmd.Author = a
	}
	if needs := state.Needs(cmd); needs > speak {
		return state.Result{}, fault.New(fault.Conflict,
			"Not all coordinators support this request: it needs protocol %d, but a coordinator has only protocol %d. Upgrade all coordinators first (see millrace cluster members)", needs, speak)
	}
	return c.raft.Propose(ctx, command(cmd))
}

// NoteChange adds what a user did to the history, where no command shows it. It is done already, so a failure goes to
// the log.
func (c *Coordinator) NoteChange(ctx context.Context, n *commandv1.NoteChange) {
	a := author.Of(ctx)
	if a == nil {
		return
	}
	if _, err := c.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_NoteChange{NoteChange: n}}); err != nil {
		c.opts.Logger.Warn("the cluster's history does not contain a change", "user", a.User, "name", n.Name, "kind", n.Kind,
			"detail",
			n.Detail, "err", err)
	}
}

// View lets f read the state; f must not keep it, call back or block.
func (c *Coordinator) View(f func(*state.State)) { c.fsm.View(f) }

// Leader is who leads.
type Leader struct {
	ID, ClusterAddr, RESTAddr string
	// Self: this node, ready to act.
	Self bool
}

// Leader returns the leader as far as this node knows.
func (c *Coordinator) Leader() (Leader, bool) {
	select {
	case <-c.ready:
	default:
		return Leader{}, false
	}
	if c.leading.Load() {
		return Leader{c.opts.NodeID, c.Addr(), c.opts.RESTAddr, true}, true
	}
	id, addr := c.raft.Leader()
	if id == "" || id == c.opts.NodeID {
		return Leader{}, false // none, or this one, which is not ready yet
	}
	l := Leader{ID: id, ClusterAddr: addr}
	c.fsm.View(func(s *state.State) {
		if n, ok := s.Node(id); ok {
			l.RESTAddr = n.RestAddr
		}
	})
	return l, l.RESTAddr != ""
}

// Fault says why this node can't store the cluster's state, empty when it can.
func (c *Coordinator) Fault() string {
	select {
	case <-c.ready:
		return c.raft.Fault()
	default:
		return ""
	}
}

// Statuses returns what is known of a connector's units, by task number (planning half: -1).
func (c *Coordinator) Statuses(connector string) map[int32]*clusterv1.UnitStatus {
	out := map[int32]*clusterv1.UnitStatus{}
	var units []state.UnitID
	c.fsm.View(func(s *state.State) {
		if k, ok := s.Connector(connector); ok {
			units = append(units, state.UnitID{Connector: connector, Task: state.PlanningHalf})
			for i := range k.TaskConfigs {
				units = append(units, state.UnitID{Connector: connector, Task: int32(i)})
			}
		}
	})
	for _, u := range units {
		if s, ok := c.sessions.Status(u); ok {
			out[u.Task] = s
		}
	}
	return out
}

// EventLog returns the events of all connectors' units. Only the leader's log is current.
func (c *Coordinator) EventLog() session.EventLog { return c.sessions }

// Events returns the events of a connector's units, oldest first. Only the leader has them.
func (c *Coordinator) Events(connector string) []session.Event { return c.sessions.Events(connector) }

// WorkerAlive reports whether a worker has a lease. On the leader.
func (c *Coordinator) WorkerAlive(id string) bool { return c.sessions.Alive(id) }

// Running reports whether a worker may still run a task of a connector. On the leader.
func (c *Coordinator) Running(connector string) bool {
	l := c.loop.Load()
	return !c.leading.Load() || l == nil || !l.Settled() || c.sessions.Runs(connector)
}

// WorkerPlugins returns the names of the plugins of each live worker. Only the leader knows them.
func (c *Coordinator) WorkerPlugins() map[string][]string { return c.sessions.Plugins() }

// AskWorker sends a request to a worker's plugins and waits for the response.
func (c *Coordinator) AskWorker(ctx context.Context, worker, kind, data string) (string, error) {
	return c.sessions.Ask(ctx, worker, kind, data)
}

// AskWorkerIdempotent is AskWorker for a request that is repeated if the worker reconnects.
func (c *Coordinator) AskWorkerIdempotent(ctx context.Context, worker, kind, data string) (string, error) {
	return c.sessions.AskIdempotent(ctx, worker, kind, data)
}

// Signal hands a signal to a task and waits for its answer.
func (c *Coordinator) Signal(ctx context.Context, u state.UnitID, kind, data string) error {
	return c.sessions.Signal(ctx, u, kind, data)
}

// Info describes the cluster. Before Raft runs, the answer has only this node's id.
func (c *Coordinator) Info() *clusterv1.InfoResponse {
	if !c.raftRuns.Load() {
		return &clusterv1.InfoResponse{Self: &clusterv1.Self{Id: c.opts.NodeID}}
	}
	members := c.raft.Members()
	out := &clusterv1.InfoResponse{Term: c.raft.Term(), Self: &clusterv1.Self{
		Id: c.opts.NodeID, ClusterAddr: c.Addr(), Fresh: c.raft.Fresh() && len(members) == 0, BootstrapExpect: int32(c.opts.BootstrapExpect),
	}}
	for _, m := range members {
		out.Self.Members = append(out.Self.Members, m.ID)
	}
	if c.raft.LastIndex() > 1 { // The log holds more than the entry that made the group. Whether it was applied yet says nothing.
		out.Self.BootstrapExpect = 0
	}
	live := map[string]bool{}
	if c.leading.Load() {
		for _, m := range members {
			live[m.ID] = !m.Away
		}
		for _, w := range c.sessions.Workers() {
			if _, member := live[w.Node.Id]; !member {
				live[w.Node.Id] = true
			}
		}
	}
	c.fsm.View(func(s *state.State) {
		if k := s.Cluster(); k != nil {
			out.ClusterId, out.Brokers, out.EmbeddedBroker = k.ClusterId, k.Brokers, k.EmbeddedBroker
		}
		for _, n := range s.Nodes() {
			out.Nodes = append(out.Nodes, &clusterv1.NodeInfo{
				Id: n.Id, ClusterAddr: n.ClusterAddr, RestAddr: n.RestAddr, Labels: n.Labels, Coordinator: n.Coordinator, Worker: n.Worker,
				Version: n.Version, Alive: live[n.Id], Capacity: n.Capacity, Protocol: n.Protocol,
			})
		}
	})
	if l, ok := c.Leader(); ok {
		out.LeaderId, out.LeaderAddr, out.LeaderRestAddr = l.ID, l.ClusterAddr, l.RESTAddr
	}
	return out
}

// Members returns the Raft group.
func (c *Coordinator) Members() []raftnode.Member { return c.raft.Members() }

// Restart gives units new epochs, on the workers that they are on. Tasks whose configs are new get theirs when all can
// begin with them. Those in quarantine leave it.
func (c *Coordinator) Restart(ctx context.Context, units []state.UnitID) error {
	cmd, forgiven := &commandv1.Assign{}, &commandv1.NoteDeaths{}
	c.fsm.View(func(s *state.State) {
		for _, u := range units {
			if s.Deaths(u) != nil {
				forgiven.Deaths = append(
					forgiven.Deaths,
					&commandv1.Deaths{Unit: &commandv1.Unit{Connector: u.Connector, Task: u.Task}},
				)
			}
			if a, ok := s.Assignment(u); ok && a.Worker != "" && reconcile.Owns(s, a.Worker, u) {
				cmd.Assignments = append(cmd.Assignments, &commandv1.Assignment{
					Unit: &commandv1.Unit{Connector: u.Connector, Task: u.Task}, Worker: a.Worker, ExpectedEpoch: a.Epoch,
				})
			}
		}
	})
	if len(forgiven.Deaths) > 0 {
		if _, err := c.Propose(
			ctx,
			&commandv1.Command{Kind: &commandv1.Command_NoteDeaths{NoteDeaths: forgiven}},
		); err != nil {
			return err
		}
	}
	if len(cmd.Assignments) == 0 {
		return nil
	}
	_, err := c.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_Assign{Assign: cmd}})
	return err
}
