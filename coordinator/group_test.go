package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/codestore"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// member is a real coordinator on a real port, with its data in a directory.
type member struct {
	*Coordinator
	opts Options
	stop context.CancelFunc
	done chan struct{}
	err  error // what Run returned, once done is closed
}

func options(t *testing.T, id string) Options {
	return Options{
		NodeID: id, DataDir: filepath.Join(t.TempDir(), id), ListenAddr: testkit.FreePort(t), RESTAddr: id + ":8083", Brokers: []string{"kafka:9092"},
		Logger: testkit.Logger(t).With("node", id),
	}
}

func start(t *testing.T, o Options) *member {
	t.Helper()
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &member{Coordinator: c, opts: o, stop: cancel, done: make(chan struct{})}
	go func() {
		m.err = c.Run(ctx)
		close(m.done)
	}()
	t.Cleanup(func() { _ = m.end(t) })
	select {
	case <-c.Ready():
	case <-m.done:
	case <-time.After(10 * time.Second):
		t.Fatal("a coordinator is not ready")
	}
	return m
}

// end stops a member and returns what its Run returned.
func (m *member) end(t *testing.T) error {
	t.Helper()
	m.stop()
	return m.ended(t)
}

// ended waits until a member has ended by itself.
func (m *member) ended(t *testing.T) error {
	t.Helper()
	select {
	case <-m.done:
		return m.err
	case <-time.After(20 * time.Second):
		t.Errorf("%s does not end", m.opts.NodeID)
		return nil
	}
}

// together starts n coordinators that make a cluster, at the same moment.
func together(t *testing.T, n int, with ...func(*Options)) []*member {
	t.Helper()
	var all []Options
	var addrs []string
	for i := range n {
		o := options(t, fmt.Sprintf("n%d", i+1))
		all, addrs = append(all, o), append(addrs, o.ListenAddr)
	}
	var out []*member
	for _, o := range all {
		if n > 1 {
			o.Join, o.BootstrapExpect = addrs, n
		}
		for _, f := range with {
			f(&o)
		}
		out = append(out, start(t, o))
	}
	whole(t, out...)
	return out
}

// whole waits until all of ms are the voters of one cluster, and no others, and know each other.
func whole(t *testing.T, ms ...*member) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "one cluster of all", func() error {
		for _, m := range ms {
			voters, ids := 0, map[string]bool{}
			for _, x := range m.raft.Members() {
				if x.Voter {
					voters++
				}
			}
			m.View(func(s *state.State) {
				for _, n := range s.Nodes() {
					ids[n.Id] = true
				}
			})
			l, led := m.Leader()
			cluster := m.registrar.clusterID()
			knowsAll := voters == len(ms) && len(ids) == len(ms) && len(m.raft.Members()) == len(ms)
			if !led || !knowsAll || cluster != ms[0].registrar.clusterID() {
				return fmt.Errorf("%s: leader %v, %v, nodes %v, cluster %s",
					m.opts.NodeID, l, m.raft.Members(), ids, cluster)
			}
		}
		return nil
	})
}

func leaderOf(t *testing.T, ms ...*member) *member {
	t.Helper()
	var out *member
	testkit.Eventually(t, 10*time.Second, "a leader", func() error {
		for _, m := range ms {
			if l, ok := m.Leader(); ok && l.Self {
				out = m
				return nil
			}
		}
		return errors.New("none")
	})
	return out
}

func others(ms []*member, not *member) []*member {
	return slices.DeleteFunc(slices.Clone(ms), func(m *member) bool { return m == not })
}

func putConnector(t *testing.T, m *member, name string) {
	t.Helper()
	if err := propose(t.Context(), m, name); err != nil {
		t.Fatal(err)
	}
}

func propose(ctx context.Context, m *member, name string) error {
	_, err := m.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: &commandv1.PutConnector{
		Name: name, Config: map[string]string{"connector.class": "file"},
	}}})
	return err
}

// sameState waits until all have the same state, to the byte.
func sameState(t *testing.T, ms ...*member) {
	t.Helper()
	testkit.Eventually(t, 10*time.Second, "the same state everywhere", func() error {
		var first []byte
		for _, m := range ms {
			var img *commandv1.Image
			m.View(func(s *state.State) { img = s.Image() })
			b, err := proto.MarshalOptions{Deterministic: true}.Marshal(img)
			if err != nil {
				return err
			}
			if first == nil {
				first = b
			}
			if string(b) != string(first) {
				return fmt.Errorf("%s differs: %v", m.opts.NodeID, img)
			}
		}
		return nil
	})
}

// However they start, coordinators that are to be one cluster are one.
func TestBootstrap(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			ms := together(t, n)
			// On a busy machine the first leader need not last.
			testkit.Eventually(t, 10*time.Second, "a leader takes a connector", func() error { return propose(t.Context(), leaderOf(t, ms...), "a") })
			sameState(t, ms...)
		})
	}
}

// A coordinator that can't see the others, or sees others with something else in mind, waits: it makes no cluster of its own.
func TestNoClusterByAccident(t *testing.T) {
	t.Parallel()
	a, b := options(t, "a"), options(t, "b")
	a.Join, a.BootstrapExpect = []string{a.ListenAddr, b.ListenAddr, testkit.FreePort(t)}, 3
	b.Join, b.BootstrapExpect = a.Join, 5
	alone := options(t, "alone")
	alone.Join = []string{testkit.FreePort(t)}
	ms := []*member{start(t, a), start(t, b), start(t, alone)}
	time.Sleep(1500 * time.Millisecond) // several elections long
	for _, m := range ms {
		if id := m.registrar.clusterID(); id != "" || len(m.raft.Members()) > 0 {
			t.Errorf("%s is in cluster %q with %v", m.opts.NodeID, id, m.raft.Members())
		}
	}
}

// Two clusters where one was meant: the node says so instead of going on alone.
func TestDataOfAnotherCluster(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"n1", "m1"} {
		mine, other := together(t, 1)[0], start(t, options(t, id))
		whole(t, other)
		if err := mine.end(t); err != nil {
			t.Fatal(err)
		}
		o := mine.opts
		o.Join = []string{other.opts.ListenAddr}
		back := start(t, o)
		if err := back.ended(t); !errors.Is(err, errOtherCluster) {
			t.Errorf("beside %s it ended with %v", id, err)
		}
		if _, err := os.Stat(back.registrar.removedMark()); err == nil {
			t.Errorf("beside %s it counts as removed", id)
		}
	}
}

// One of three that is told to join a strange cluster first stays with its own.
func TestStrangerInJoin(t *testing.T) {
	t.Parallel()
	ms, other := together(t, 3), start(t, options(t, "m1"))
	whole(t, other)
	m := others(ms, leaderOf(t, ms...))[0]
	testkit.Eventually(t, 10*time.Second, "the cluster's id is kept", func() error {
		_, err := os.Stat(m.registrar.clusterMark())
		return err
	})
	if err := m.end(t); err != nil {
		t.Fatal(err)
	}
	o := m.opts
	o.Join = append([]string{other.opts.ListenAddr}, o.Join...)
	whole(t, append(others(ms, m), start(t, o))...)
}

// Data of another id are no ground to wait for a leader for ever.
func TestDataOfAnotherNode(t *testing.T) {
	t.Parallel()
	mine := together(t, 1)[0]
	if err := mine.end(t); err != nil {
		t.Fatal(err)
	}
	o := mine.opts
	o.NodeID = "n2"
	if err := start(t, o).ended(t); err == nil || !strings.Contains(err.Error(), "start it with --id n1") {
		t.Errorf("ended with %v", err)
	}
}

// A voter that comes back with an empty directory is no voter until it has the log again: what it voted for and held is gone.
func TestLostDirectory(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	lost := others(ms, l)[0]
	if err := lost.end(t); err != nil {
		t.Fatal(err)
	}
	putConnector(t, l, "a")
	o := lost.opts
	o.DataDir = filepath.Join(t.TempDir(), "new")
	seen := make(chan bool, 1)
	watching, stop := context.WithCancel(t.Context())
	go func() {
		learner := false
		for ; watching.Err() == nil; time.Sleep(time.Millisecond) { // it takes longer to get the log
			m, ok := l.raft.Member(o.NodeID)
			learner = learner || !ok || !m.Voter
		}
		seen <- learner
	}()
	back := start(t, o)
	now := append(others(ms, lost), back)
	testkit.Eventually(t, 10*time.Second, "it has the log", func() error {
		var err error
		back.View(func(s *state.State) {
			if _, ok := s.Connector("a"); !ok {
				err = errors.New("not yet")
			}
		})
		return err
	})
	whole(t, now...)
	stop()
	if !<-seen {
		t.Error("it kept its vote without its data")
	}
	sameState(t, now...)
}

// A coordinator that died for good is removed and another takes its place; a live one ends when it is removed, and does not come back.
func TestReplaceAndLeave(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	dead := others(ms, l)[0]
	if err := dead.end(t); err != nil {
		t.Fatal(err)
	}
	remove := func(id string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return l.Remove(ctx, id)
	}
	if err := remove(l.opts.NodeID); fault.KindOf(err) != fault.Conflict {
		t.Errorf("remove the leader: %v", err)
	}
	if err := remove("nobody"); fault.KindOf(err) != fault.NotFound {
		t.Errorf("remove a stranger: %v", err)
	}
	testkit.Eventually(t, 5*time.Second, "the leader misses it", func() error {
		if m, _ := l.raft.Member(dead.opts.NodeID); !m.Away {
			return fmt.Errorf("%+v", m)
		}
		return nil
	})
	alive := others(others(ms, l), dead)[0]
	if err := remove(alive.opts.NodeID); fault.KindOf(err) != fault.Conflict ||
		!strings.Contains(err.Error(), "not a majority") {
		t.Errorf("remove what the quorum needs: %v", err)
	}
	if err := remove(dead.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	o := options(t, "n4")
	o.Join = []string{alive.opts.ListenAddr}
	fourth := start(t, o)
	whole(t, l, alive, fourth)

	if err := remove(fourth.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if err := fourth.ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("removed while alive: ended with %v", err)
	}
	if err := start(t, o).ended(t); fault.KindOf(err) != fault.Conflict {
		t.Errorf("started again: %v", err)
	}
	// The dead one wakes up with what it knew.
	if err := start(t, dead.opts).ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("the one that was removed while it was away: %v", err)
	}
	whole(t, l, alive)
	// From two to one, while both live.
	if err := remove(alive.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	whole(t, l)
	putConnector(t, l, "still works")
}

// What says that a node is removed may never reach it: it asks when it hears of no leader.
func TestRemovedUnheard(t *testing.T) {
	t.Parallel()
	var deaf deafness
	ms := together(t, 3, func(o *Options) { o.Dial = deaf.dial })
	l := leaderOf(t, ms...)
	left := others(ms, l)[0]
	whole(t, ms...)
	deaf.begin(left.opts.ListenAddr)
	testkit.Eventually(t, 10*time.Second, "it hears of no leader", func() error {
		if id, _ := left.raft.Leader(); id != "" {
			return errors.New(id)
		}
		return nil
	})
	ctx, cancel := testkit.Context(t, 10*time.Second)
	defer cancel()
	if err := l.Remove(ctx, left.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if err := left.ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("ended with %v", err)
	}
	whole(t, others(ms, left)...)
}

// deafness keeps others from reaching an address, which itself reaches all.
type deafness struct {
	mu    sync.Mutex // guards: addr, conns
	addr  string
	conns map[string][]net.Conn
}

func (d *deafness) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if addr == d.addr {
		c.Close()
		return nil, errors.New("it hears nothing")
	}
	if d.conns == nil {
		d.conns = map[string][]net.Conn{}
	}
	d.conns[addr] = append(d.conns[addr], c)
	return c, nil
}

func (d *deafness) begin(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.addr = addr
	for _, c := range d.conns[addr] {
		c.Close()
	}
}

// Leadership moves before the leader goes: nobody waits for an election.
func TestHandOver(t *testing.T) {
	t.Parallel()
	ms := together(t, 3, func(o *Options) { o.ElectionTimeout = 2 * time.Second })
	l := leaderOf(t, ms...)
	to := others(ms, l)[1]
	if got, err := l.Transfer(t.Context(), to.opts.NodeID); err != nil || got != to.opts.NodeID {
		t.Fatalf("transfer: %s, %v", got, err)
	}
	testkit.Eventually(t, 5*time.Second, "it leads, and nobody else thinks so of itself", func() error {
		for _, m := range ms {
			if l, ok := m.Leader(); (ok && l.Self) != (m == to) {
				return fmt.Errorf("%s: %+v, %t", m.opts.NodeID, l, ok)
			}
		}
		return nil
	})
	began := time.Now()
	to.stop()
	next := leaderOf(t, others(ms, to)...)
	took := time.Since(began)
	t.Logf("the next leader acts %v after the last one was told to end", took.Round(time.Millisecond))
	// An election begins when followers have waited for 2 s at the least.
	if took > 1900*time.Millisecond {
		t.Errorf("hand-over took %v: there was an election", took)
	}
	putConnector(t, next, "a")
	if err := to.end(t); err != nil {
		t.Error(err)
	}
}

// The log gives way to an image: a restarted coordinator and one that joins late have the whole state from it.
func TestCompaction(t *testing.T) {
	t.Parallel()
	o := options(t, "n1")
	o.Compaction = raftnode.Compaction{Entries: 16, Interval: 5 * time.Millisecond, Trailing: 4}
	if err := os.MkdirAll(filepath.Join(o.DataDir, "raft"), 0o755); err != nil { // as older versions made it
		t.Fatal(err)
	}
	first := start(t, o)
	l := leaderOf(t, first)
	for i := range 100 {
		putConnector(t, l, fmt.Sprint("c", i))
	}
	testkit.Eventually(t, 5*time.Second, "an image", func() error {
		if images, _ := filepath.Glob(filepath.Join(o.DataDir, "raft", "snapshots", "*", "state.bin")); len(images) == 0 {
			return errors.New("none")
		}
		return nil
	})
	if err := l.end(t); err != nil {
		t.Fatal(err)
	}
	again := start(t, o)
	l = leaderOf(t, again)
	late := options(t, "n2")
	late.Join, late.Compaction = []string{o.ListenAddr}, o.Compaction
	second := start(t, late)
	whole(t, again, second)
	sameState(t, again, second)
	for _, m := range []*member{again, second} { // configs are in the image, with what passwords they have
		if st, err := os.Stat(filepath.Join(m.opts.DataDir, "raft")); err != nil || st.Mode().Perm() != 0o700 {
			t.Errorf("%v, %v", st, err)
		}
	}
	l.View(func(s *state.State) {
		if n := len(s.Connectors()); n != 100 {
			t.Errorf("%d connectors of 100", n)
		}
	})
}

// A backup goes into a fresh cluster whole: on all coordinators, through their restart, and with epochs above all that it has.
func TestRestore(t *testing.T) {
	t.Parallel()
	old := together(t, 1)[0]
	for i := range 50 {
		putConnector(t, old, fmt.Sprint("c", i))
	}
	unit := &commandv1.Unit{Connector: "c7", Task: state.PlanningHalf}
	give := func(m *member) uint64 {
		r, err := m.Propose(t.Context(), &commandv1.Command{Kind: &commandv1.Command_Assign{Assign: &commandv1.Assign{Assignments: []*commandv1.Assignment{{Unit: unit, Worker: "w"}}}}})
		if err != nil {
			t.Fatal(err)
		}
		return r.Index
	}
	epoch := give(old)
	img, err := old.Image(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	if l.raft.LastIndex() >= epoch {
		t.Fatalf("the fresh cluster's log is at %d already: the test shows nothing", l.raft.LastIndex())
	}
	ctx, cancel := testkit.Context(t, 10*time.Second)
	defer cancel()
	if err := l.Restore(ctx, img); err != nil {
		t.Fatal(err)
	}
	if got := give(l); got <= epoch {
		t.Errorf("an epoch of %d after a restore of %d (I1)", got, epoch)
	}
	sameState(t, ms...)
	for i, m := range ms {
		if err := m.end(t); err != nil {
			t.Fatal(err)
		}
		ms[i] = start(t, m.opts)
	}
	whole(t, ms...)
	sameState(t, ms...)
	leaderOf(t, ms...).View(func(s *state.State) {
		if len(s.Connectors()) != 50 || s.Cluster().ClusterId != old.registrar.clusterID() || len(s.Nodes()) != 3 {
			t.Errorf("%d connectors, cluster %v, nodes %v", len(s.Connectors()), s.Cluster(), s.Nodes())
		}
	})
}

// A coordinator that finds a command in its log that it does not know ends, rather than go on with another state than the others (I6).
func TestNewerLog(t *testing.T) {
	t.Parallel()
	o := options(t, "n1")
	o.Compaction = raftnode.Compaction{Entries: 1, Interval: 5 * time.Millisecond}
	m := start(t, o)
	leaderOf(t, m)
	deletion := &commandv1.Command_DeleteConnector{DeleteConnector: &commandv1.DeleteConnector{Name: "a"}}
	_, err := m.Propose(t.Context(), &commandv1.Command{Protocol: commandv1.Protocol + 1, Kind: deletion})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // also when it starts again: no image of its state has hidden the entry
		if err := m.ended(t); !errors.Is(err, state.ErrUnknownCommand) {
			t.Errorf("ended with %v", err)
		}
		m = start(t, m.opts)
	}
}

// A coordinator that was away, was removed and comes back under its id is not taken for away: it can lead, and the others can be removed.
func TestReplacedUnderItsID(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	dead := others(ms, l)[0]
	if err := dead.end(t); err != nil {
		t.Fatal(err)
	}
	away := func(want bool) error {
		if m, ok := l.raft.Member(dead.opts.NodeID); !ok || m.Away != want {
			return fmt.Errorf("%+v, %t", m, ok)
		}
		return nil
	}
	testkit.Eventually(t, 5*time.Second, "the leader misses it", func() error { return away(true) })
	if err := l.Remove(t.Context(), dead.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	o := dead.opts
	// A new address: at the old one, a last heartbeat to the removed member would clear its mark as away.
	o.DataDir, o.ListenAddr = filepath.Join(t.TempDir(), "new"), testkit.FreePort(t)
	back := start(t, o)
	whole(t, append(others(ms, dead), back)...)
	testkit.Eventually(t, 20*time.Second, "the leader hears it", func() error { return away(false) })
}

// A coordinator that comes back with an empty directory reads in the log that it was removed once. That is no news.
func TestRemovedLongAgo(t *testing.T) {
	t.Parallel()
	var line slowness
	ms := together(t, 3, func(o *Options) { o.Dial = line.dial })
	l := leaderOf(t, ms...)
	gone := others(ms, l)[0]
	fill := func() {
		var all errgroup.Group // side by side, so that it takes a moment only
		for i := range 300 {
			all.Go(func() error { return propose(t.Context(), l, fmt.Sprint("c", i)) })
		}
		if err := all.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	fill()
	if err := l.Remove(t.Context(), gone.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if err := gone.ended(t); !errors.Is(err, ErrRemoved) {
		t.Fatal(err)
	}
	fill()
	line.slow(gone.opts.ListenAddr, 30*time.Millisecond)
	o := gone.opts
	o.DataDir = filepath.Join(t.TempDir(), "new")
	back := start(t, o)
	testkit.Eventually(t, 20*time.Second, "it votes", func() error {
		select {
		case <-back.done:
			t.Fatalf("it ended: %v", back.err)
		default:
		}
		if m, _ := l.raft.Member(o.NodeID); !m.Voter {
			return errors.New("not yet")
		}
		return nil
	})
	whole(t, append(others(ms, gone), back)...)
}

// slowness delays what is written to an address.
type slowness struct {
	mu   sync.Mutex // guards: addr, wait
	addr string
	wait time.Duration
}

func (s *slowness) slow(addr string, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addr, s.wait = addr, wait
}

func (s *slowness) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	return slowConn{c, s, addr}, err
}

type slowConn struct {
	net.Conn
	line *slowness
	addr string
}

func (c slowConn) Write(b []byte) (int, error) {
	c.line.mu.Lock()
	addr, wait := c.line.addr, c.line.wait
	c.line.mu.Unlock()
	if addr == c.addr {
		time.Sleep(wait)
	}
	return c.Conn.Write(b)
}

// A removed node finds out whatever it still knows, also if it was never given a node to join, or was killed before it had written down that it was removed.
func TestRemovedFindsOut(t *testing.T) {
	t.Parallel()
	first := start(t, options(t, "n1"))
	join := func(id string) *member {
		o := options(t, id)
		o.Join = []string{first.opts.ListenAddr}
		return start(t, o)
	}
	second, third := join("n2"), join("n3")
	whole(t, first, second, third)
	if _, err := first.Transfer(t.Context(), second.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	l := leaderOf(t, second)
	if err := first.end(t); err != nil {
		t.Fatal(err)
	}
	if err := l.Remove(t.Context(), first.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if err := start(t, first.opts).ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("without a node to join: ended with %v", err)
	}
	if err := l.Remove(t.Context(), third.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if err := third.ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("alive: ended with %v", err)
	}
	if err := os.Remove(third.registrar.removedMark()); err != nil {
		t.Fatal(err)
	}
	if err := start(t, third.opts).ended(t); !errors.Is(err, ErrRemoved) {
		t.Errorf("without its mark: ended with %v", err)
	}
}

// A second node with the id of one that lives, from a copied configuration, is told so, and harms neither it nor the cluster.
func TestSameIDTwice(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	for _, twin := range []*member{l, others(ms, l)[0]} {
		o := options(t, twin.opts.NodeID)
		o.Join = []string{l.opts.ListenAddr}
		second := start(t, o)
		for range 20 {
			time.Sleep(50 * time.Millisecond)
			if m, _ := l.raft.Member(o.NodeID); m.Addr != twin.opts.ListenAddr || !m.Voter {
				t.Fatalf("%s at %s became %+v", o.NodeID, twin.opts.ListenAddr, m)
			}
			l.View(func(s *state.State) {
				if n, _ := s.Node(o.NodeID); n.ClusterAddr != twin.opts.ListenAddr {
					t.Fatalf("%s at %s is listed as %v", o.NodeID, twin.opts.ListenAddr, n)
				}
			})
		}
		if len(second.raft.Members()) > 0 {
			t.Errorf("it takes part: %v", second.raft.Members())
		}
	}
	whole(t, ms...)
}

// A removal is done whole, though whoever asked for it has gone: what is off the list and still votes would be seen by nobody.
func TestRemoveToTheEnd(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	dead := others(ms, l)[0]
	if err := dead.end(t); err != nil {
		t.Fatal(err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Remove(gone, dead.opts.NodeID); err != nil {
		t.Error(err)
	}
	whole(t, others(ms, dead)...)
}

// Code that was kept for a function that is no more, and is deployed again without an upload, stays: nobody else may have it.
func TestOldCodeIsHeld(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	l := leaderOf(t, ms...)
	code := "print('hello')"
	digest := codestore.Digest([]byte(code))
	for _, m := range ms {
		if err := m.PutCode(t.Context(), digest, strings.NewReader(code)); err != nil {
			t.Fatal(err)
		}
	}
	old := time.Now().Add(-2 * codeUnused)
	for _, m := range ms { // at once: from now on the coordinators may remove it
		if err := os.Chtimes(filepath.Join(m.opts.DataDir, "code", digest), old, old); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.HoldCode(t.Context(), digest); err != nil {
		t.Fatal(err)
	}
	held := 0
	for _, m := range ms {
		_ = m.code.Remove(digest, codeUnused) // as keepCode does at any time
		if _, err := m.code.Size(digest); err == nil {
			held++
		}
	}
	if held < 2 {
		t.Errorf("%d of 3 coordinators still have it", held)
	}
}
