package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/dev/testkit"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// A node whose leadership is lost while it begins does not go on as if it led: it would grant leases that the leader knows nothing of (I1).
func TestLeadershipLostAsItBegins(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	next := others(ms, l)[0]
	held, release := make(chan struct{}), make(chan struct{})
	go next.sessions.Sending(func(func(state.Assignment) bool) {
		close(held)
		<-release
	})
	<-held // it can't finish beginning
	ctx, cancel := testkit.Context(t, 10*time.Second)
	defer cancel()
	for _, hop := range [][2]*member{{l, next}, {next, l}} {
		if err := hop[0].raft.Transfer(ctx, hop[1].opts.NodeID); err != nil {
			close(release)
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // until it is in the midst of it
	}
	close(release)
	time.Sleep(200 * time.Millisecond) // until it has begun and ended
	if next.leading.Load() && !next.raft.IsLeader() {
		t.Error("it acts as the leader, which another one is")
	}
}

// A node that leads and could not begin tries again: the others see a leader, and elect no other one.
func TestLeadershipBeginsAnew(t *testing.T) {
	t.Parallel()
	var deaf deafness
	ms := together(t, 3, func(o *Options) { o.Dial = deaf.dial })
	l := leaderOf(t, ms...)
	rest := others(ms, l)
	next, away := rest[0], rest[1]
	held, release := make(chan struct{}), make(chan struct{})
	next.sessions.Hello(&clusterv1.Hello{
		Node: &clusterv1.NodeInfo{Id: "w"}, BootId: "b", Running: []*clusterv1.Running{{Unit: &clusterv1.Unit{Connector: "c"}, Epoch: 1}},
	})
	go next.sessions.Strays("w", "b", func(state.UnitID) bool {
		close(held)
		<-release
		return true
	})
	<-held // it can't begin
	ctx, cancel := testkit.Context(t, 10*time.Second)
	defer cancel()
	if err := l.raft.Transfer(ctx, next.opts.NodeID); err != nil {
		close(release)
		t.Fatal(err)
	}
	// While leadership is being handed over no command is taken, and this one can't take it.
	deaf.begin(away.opts.ListenAddr)
	if err := next.raft.Barrier(ctx); err != nil { // so that away lacks something
		close(release)
		t.Fatal(err)
	}
	handed := make(chan error, 1)
	go func() { handed <- next.raft.Transfer(ctx, away.opts.NodeID) }()
	testkit.Eventually(t, 5*time.Second, "commands are refused", func() error {
		if err := next.raft.Barrier(ctx); !errors.Is(err, raftnode.ErrNotLeader) {
			return errors.New("not yet")
		}
		return nil
	})
	close(release)
	if err := <-handed; err == nil {
		t.Error("leadership went to one that hears nothing: the test shows nothing")
	}
	testkit.Eventually(t, 5*time.Second, "it acts as the leader that it is", func() error {
		if l, ok := next.Leader(); !ok || !l.Self {
			return errors.New("it does not")
		}
		return nil
	})
}

// Who restarts a connector whose configs have just changed does not have one task begin with them while another still runs with the old ones.
func TestRestartWaitsForNewConfigs(t *testing.T) {
	t.Parallel()
	l := together(t, 1, func(o *Options) { o.Timing = session.NewTiming(time.Minute, time.Second) })[0] // so long the leader takes nothing from a worker that it does not know
	leaderOf(t, l)
	u := state.UnitID{Connector: "c", Task: 0}
	store := func(c *commandv1.Command) uint64 {
		r, err := l.Propose(t.Context(), c)
		if err = errors.Join(err, r.Err); err != nil {
			t.Fatal(err)
		}
		return r.Index
	}
	putConnector(t, l, u.Connector)
	var c *state.Connector
	l.View(func(s *state.State) { c, _ = s.Connector(u.Connector) })
	plan := func(config string) {
		store(&commandv1.Command{Kind: &commandv1.Command_PutTaskConfigs{PutTaskConfigs: &commandv1.PutTaskConfigs{
			Connector: u.Connector, ConfigIndex: c.ConfigIndex, Configs: []*commandv1.TaskConfig{{Config: map[string]string{"a": config}}, {}},
		}}})
	}
	restarted := func() bool {
		var before, after state.Assignment
		l.View(func(s *state.State) { before, _ = s.Assignment(u) })
		if err := l.Restart(t.Context(), []state.UnitID{u}); err != nil {
			t.Fatal(err)
		}
		l.View(func(s *state.State) { after, _ = s.Assignment(u) })
		return after.Epoch > before.Epoch
	}
	plan("old")
	store(&commandv1.Command{Kind: &commandv1.Command_Assign{Assign: &commandv1.Assign{Assignments: []*commandv1.Assignment{{Unit: &commandv1.Unit{Connector: u.Connector}, Worker: "w"}}}}})
	if !restarted() {
		t.Error("a task was not restarted")
	}
	plan("new")
	if restarted() {
		t.Error("a task got its epoch before the others had ended")
	}
}

// Leadership goes to a coordinator that lives, if nobody says to which.
func TestHandOverPastTheDead(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	if _, err := leaderOf(t, ms...).Transfer(t.Context(), ms[2].opts.NodeID); err != nil {
		t.Fatal(err)
	}
	l := leaderOf(t, ms[2])
	if err := ms[0].end(t); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Second, "the leader misses it", func() error {
		if m, _ := l.raft.Member(ms[0].opts.NodeID); !m.Away {
			return errors.New("not yet")
		}
		return nil
	})
	if to, err := l.Transfer(t.Context(), ""); err != nil || to != ms[1].opts.NodeID {
		t.Errorf("leadership went to %q: %v", to, err)
	}
}

// A new leader waits for the lease only if a worker that may run tasks has not connected.
func TestRunningAfterElection(t *testing.T) {
	t.Parallel()
	l := together(t, 1, func(o *Options) { o.Timing = session.NewTiming(time.Hour, time.Second) })[0]
	leaderOf(t, l)
	putConnector(t, l, "c")
	testkit.Eventually(t, 10*time.Second, "the leader knows that no task runs", func() error {
		if l.Running("c") {
			return errors.New("it still waits for workers")
		}
		return nil
	})
	unit := &commandv1.Unit{Connector: "c", Task: state.PlanningHalf}
	assign := &commandv1.Assign{Assignments: []*commandv1.Assignment{{Unit: unit, Worker: "unheard"}}}
	r, err := l.Propose(t.Context(), &commandv1.Command{Kind: &commandv1.Command_Assign{Assign: assign}})
	if err = errors.Join(err, r.Err); err != nil {
		t.Fatal(err)
	}
	if !l.Running("c") {
		t.Error("Running = false, although a worker with units has not connected")
	}
}

func TestTransferOutlastsSlowWrite(t *testing.T) {
	t.Parallel()
	var network slowness
	members := together(t, 3, func(o *Options) { o.Dial = network.dial })
	leader := leaderOf(t, members...)
	next := others(members, leader)[0]
	network.slow(next.opts.ListenAddr, 500*time.Millisecond) // above the election timeout
	time.AfterFunc(200*time.Millisecond, func() { network.slow(next.opts.ListenAddr, 0) })
	if id, err := leader.Transfer(t.Context(), next.opts.NodeID); err != nil || id == leader.opts.NodeID {
		t.Errorf("Transfer = %q, %v; want another leader", id, err)
	}
}
