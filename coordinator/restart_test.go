package coordinator

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/coordinator/fsm"
	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/internal/network/clusterclient"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// A cluster that one node made under an address of its own, as 127.0.0.1:8084 is, grows under another one and then lives without that node.
func TestGrownUnderAnotherAddress(t *testing.T) {
	t.Parallel()
	first := together(t, 1)[0]
	if err := first.end(t); err != nil {
		t.Fatal(err)
	}
	o := first.opts
	was := o.ListenAddr
	o.ListenAddr = testkit.FreePort(t)
	first = start(t, o)
	testkit.Eventually(t, 10*time.Second, "Raft has the new address", func() error {
		if m, _ := first.raft.Member(o.NodeID); m.Addr != o.ListenAddr {
			return fmt.Errorf("%+v", m)
		}
		return nil
	})
	ms := []*member{first}
	for id, addr := range map[string]string{"n2": was, "n3": testkit.FreePort(t)} {
		o := options(t, id)
		o.ListenAddr, o.Join = addr, []string{first.opts.ListenAddr}
		ms = append(ms, start(t, o))
	}
	whole(t, ms...)
	if err := first.end(t); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*time.Second, "a leader takes a connector", func() error { return propose(t.Context(), leaderOf(t, ms[1:]...), "a") })
}

// A node that listens on all addresses is known by one that leads to it: [::] would be each of the others itself.
func TestListenOnAllAddresses(t *testing.T) {
	t.Parallel()
	first := together(t, 1)[0]
	if err := first.end(t); err != nil {
		t.Fatal(err)
	}
	o := first.opts
	o.ListenAddr = strings.TrimPrefix(o.ListenAddr, "127.0.0.1")
	first = start(t, o)
	second := options(t, "n2")
	second.ListenAddr, second.Join = strings.TrimPrefix(second.ListenAddr, "127.0.0.1"), []string{"127.0.0.1" + o.ListenAddr}
	ms := []*member{first, start(t, second)}
	whole(t, ms...)
	testkit.Eventually(t, 10*time.Second, "Raft has addresses that lead to the nodes", func() error {
		for _, m := range ms {
			at, _ := first.raft.Member(m.opts.NodeID)
			host, port, err := net.SplitHostPort(at.Addr)
			if ip := net.ParseIP(host); err != nil || ":"+port != m.opts.ListenAddr || host == "" || ip.IsUnspecified() {
				return fmt.Errorf("%+v", at)
			}
		}
		return nil
	})
}

// A restart removes no code that a version names, however old it is: which versions there are is known only when the log has been applied again.
func TestCodeOutlivesRestart(t *testing.T) {
	t.Parallel()
	m := together(t, 1)[0]
	code := "print('hello')"
	digest := codestore.Digest([]byte(code))
	if err := m.PutCode(t.Context(), digest, strings.NewReader(code)); err != nil {
		t.Fatal(err)
	}
	r, err := m.Propose(t.Context(), &commandv1.Command{Kind: &commandv1.Command_PutFunction{PutFunction: &commandv1.PutFunction{Function: &commandv1.Function{
		Name: "f", Current: "1", Versions: []*commandv1.FunctionVersion{{Version: "1", Digest: "d", Code: &commandv1.FunctionCode{Digest: digest}}},
	}}}})
	if err = errors.Join(err, r.Err, m.end(t)); err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-2 * codeUnused)
	if err := os.Chtimes(filepath.Join(m.opts.DataDir, "code", digest), old, old); err != nil {
		t.Fatal(err)
	}
	m = start(t, m.opts)
	leaderOf(t, m)
	f, err := m.OpenCode(t.Context(), digest)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if b, err := io.ReadAll(f); err != nil || string(b) != code {
		t.Errorf("%q, %v", b, err)
	}
	// Once its function is deleted it makes room, however short this node has run.
	k := codeKeeper{named: map[string]bool{}}
	if err := m.lookAtCode(t.Context(), &k); err != nil {
		t.Fatal(err)
	}
	r, err = m.Propose(t.Context(), &commandv1.Command{Kind: &commandv1.Command_DeleteFunction{DeleteFunction: &commandv1.DeleteFunction{Name: "f"}}})
	if err = errors.Join(err, r.Err, m.lookAtCode(t.Context(), &k)); err != nil {
		t.Fatal(err)
	}
	if _, err := m.code.Size(digest); !errors.Is(err, codestore.ErrNotHere) {
		t.Errorf("the code of a deleted function is still there: %v", err)
	}
}

// The cluster's brokers are those that its coordinators were last started with.
func TestBrokersAfterRestart(t *testing.T) {
	t.Parallel()
	m := together(t, 1)[0]
	id := m.registrar.clusterID()
	for _, c := range []struct {
		name     string
		given    []string
		embedded bool
		asked    bool
		want     []string
	}{
		{"others", []string{"k2:9092", "k1:9092"}, false, false, []string{"k2:9092", "k1:9092"}},
		{"the same in another order", []string{"k1:9092", "k2:9092"}, false, false, []string{"k2:9092", "k1:9092"}},
		{"none", nil, false, false, []string{"k2:9092", "k1:9092"}},
		{"none, where the node starts the embedded broker for that", []string{"127.0.0.1:9092"}, true, false, []string{"k2:9092", "k1:9092"}},
		{"the embedded one by name", []string{"127.0.0.1:9092"}, true, true, []string{"127.0.0.1:9092"}},
		{"it once more, at another address", []string{"127.0.0.1:9093"}, true, false, []string{"127.0.0.1:9093"}},
	} {
		if err := m.end(t); err != nil {
			t.Fatal(err)
		}
		o := m.opts
		o.Brokers, o.EmbeddedBroker, o.EmbeddedAsked = c.given, c.embedded, c.asked
		log := &lines{}
		o.Logger = slog.New(slog.NewTextHandler(log, nil))
		m = start(t, o)
		leaderOf(t, m)
		uses := slices.Equal(c.given, c.want) && c.embedded
		if i := m.Info(); !slices.Equal(i.Brokers, c.want) || i.EmbeddedBroker != uses || i.ClusterId != id {
			t.Errorf("%s: %v", c.name, i)
		}
		if c.embedded && !uses {
			testkit.Eventually(t, 15*time.Second, "the way out is told", func() error {
				if !strings.Contains(log.String(), "--embedded-kafka") {
					return errors.New(log.String())
				}
				return nil
			})
		}
	}
}

// A node whose embedded broker the cluster uses, and that comes back with it at another address while another one leads, tells how the cluster learns that.
func TestEmbeddedBrokerMoves(t *testing.T) {
	t.Parallel()
	first := together(t, 1, func(o *Options) { o.EmbeddedBroker, o.Brokers = true, []string{"127.0.0.1:9092"} })[0]
	second := options(t, "n2")
	second.Join, second.Brokers = []string{first.opts.ListenAddr}, nil
	third := options(t, "n3")
	third.Join, third.Brokers = second.Join, nil
	rest := []*member{start(t, second), start(t, third)}
	whole(t, append(rest, first)...)
	if err := first.end(t); err != nil {
		t.Fatal(err)
	}
	leaderOf(t, rest...)
	var log lines
	o := first.opts
	o.Brokers, o.Logger = []string{"10.0.0.1:9092"}, slog.New(slog.NewTextHandler(&log, nil))
	first = start(t, o)
	testkit.Eventually(t, 20*time.Second, "the way out is told", func() error {
		if !strings.Contains(log.String(), "millrace cluster transfer") {
			return errors.New(log.String())
		}
		return nil
	})
	testkit.Eventually(t, 20*time.Second, "it is one", func() error {
		_, err := leaderOf(t, append(rest, first)...).Transfer(t.Context(), o.NodeID)
		return err
	})
	testkit.Eventually(t, 10*time.Second, "the cluster has the new address", func() error {
		if b := rest[0].Info().Brokers; !slices.Equal(b, o.Brokers) {
			return fmt.Errorf("%v", b)
		}
		return nil
	})
}

// lines is a log that can be read while it is written.
type lines struct {
	mu sync.Mutex // guards: b
	b  strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// opensAtOnce asks a coordinator that was not started yet whether its peers' answers have it take part in Raft without following first.
func opensAtOnce(t *testing.T, o Options) bool {
	t.Helper()
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if c.mux, err = raftnode.Listen(raftnode.Port{Addr: o.ListenAddr}); err != nil {
		t.Fatal(err)
	}
	if c.raft, err = raftnode.New(raftnode.Options{ID: o.NodeID, Dir: filepath.Join(t.TempDir(), "raft"), Mux: c.mux, FSM: c.fsm}); err != nil {
		t.Fatal(err)
	}
	client := clusterclient.New(nil, nil)
	if err := c.registrar.together(t.Context(), client); err != nil {
		t.Log(err)
	}
	if err := errors.Join(client.Close(), c.raft.Shutdown(t.Context()), c.mux.Close()); err != nil {
		t.Error(err)
	}
	return c.registrar.entered
}

// A coordinator that lost its directory does not vote at once when all start together: peers that have not applied their logs yet look as if the cluster had
// just been made, and with its vote one of them could lead without the newest entries.
func TestLostDirectoryAsAllStart(t *testing.T) {
	t.Parallel()
	ms := together(t, 3)
	for _, m := range ms {
		if err := m.end(t); err != nil {
			t.Fatal(err)
		}
	}
	ms[0] = start(t, ms[0].opts) // without a majority it can't know what of its log counts
	lost := ms[2].opts
	lost.DataDir = filepath.Join(t.TempDir(), "new")
	if opensAtOnce(t, lost) {
		t.Error("it votes without its data")
	}
	ms[1], ms[2] = start(t, ms[1].opts), start(t, lost)
	whole(t, ms...)
}

// A peer of a cluster that was just made gets the vote that it needs; one that has missed all that came since does not, while another that may know more is away.
func TestMadeAMomentAgo(t *testing.T) {
	t.Parallel()
	first, second := options(t, "n1"), options(t, "n2")
	first.Join = []string{first.ListenAddr, second.ListenAddr}
	first.BootstrapExpect, second.BootstrapExpect = 3, 3
	mux, err := raftnode.Listen(raftnode.Port{Addr: first.ListenAddr})
	if err != nil {
		t.Fatal(err)
	}
	r, err := raftnode.New(raftnode.Options{ID: first.NodeID, Dir: filepath.Join(first.DataDir, "raft"), Mux: mux, FSM: fsm.New(func() {})})
	if err != nil {
		t.Fatal(err)
	}
	err = r.Bootstrap(raftnode.Member{ID: "n1", Addr: first.ListenAddr}, raftnode.Member{ID: "n2", Addr: second.ListenAddr}, raftnode.Member{ID: "n3", Addr: testkit.FreePort(t)})
	if err = errors.Join(err, r.Shutdown(t.Context()), mux.Close()); err != nil {
		t.Fatal(err)
	}
	start(t, first)
	second.Join = []string{first.ListenAddr}
	if !opensAtOnce(t, second) {
		t.Error("it leaves a new cluster without its vote")
	}
	second.Join = append(second.Join, testkit.FreePort(t))
	if opensAtOnce(t, second) {
		t.Error("it votes though the one that is away may have the log")
	}
}
