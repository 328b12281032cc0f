package transform

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/function/hosting"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// twoWorkers is a task on a full worker, with an instance on a host that has room for one.
type twoWorkers struct {
	net.Listener
	host     *hosting.Host
	plan     pipe.Plan
	instance pipe.Function
	usage    runner.Usage

	hostExpired, ownerExpired atomic.Bool
	// deaf keeps the host from noticing that a connection has ended, until the test is over.
	deaf   atomic.Bool
	over   <-chan struct{}
	dialed chan net.Conn
}

// Accept reads the first byte, as the cluster port does.
func (w *twoWorkers) Accept() (net.Conn, error) {
	conn, err := w.Listener.Accept()
	if err == nil {
		_, _ = conn.Read(make([]byte, 1))
	}
	return hostConn{conn, w}, err
}

type hostConn struct {
	net.Conn
	workers *twoWorkers
}

func (c hostConn) Read(b []byte) (int, error)  { return c.stall(c.Conn.Read(b)) }
func (c hostConn) Write(b []byte) (int, error) { return c.stall(c.Conn.Write(b)) }

func (c hostConn) stall(n int, err error) (int, error) {
	if c.workers.deaf.Load() {
		<-c.workers.over
	}
	return n, err
}

func leaseUntil(expired *atomic.Bool) hosting.Lease {
	return func() time.Duration {
		if expired.Load() {
			return 0
		}
		return 3 * time.Second
	}
}

func newTwoWorkers(t *testing.T, evil string) *twoWorkers {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &twoWorkers{Listener: l, over: t.Context().Done(), dialed: make(chan net.Conn, 64)}
	version := &clusterv1.FunctionVersion{Settings: map[string]string{
		spec.Command: os.Args[0], spec.EnvPrefix + "EVIL": evil, spec.EnvPrefix + "MARK": t.TempDir() + "/mark",
	}}
	d := runner.Deps{
		Logger: testkit.Logger(t), Progress: runner.NewProgress(),
		Lease: runner.NewLease(runner.Faults{Lawless: true}).Hold(),
	}
	launch := Hosted(version, d, nil)
	w.host = &hosting.Host{
		Machine: hosting.NewMachine(fleet.Room{Max: 1}),
		Lease:   func() hosting.Lease { return leaseUntil(&w.hostExpired) },
		Vouch:   func(context.Context, *clusterv1.VouchRequest) (hosting.Launch, error) { return launch, nil },
	}
	var serving sync.WaitGroup
	serving.Go(func() { w.host.Serve(t.Context(), w) })
	t.Cleanup(serving.Wait)
	hosts := []*clusterv1.FunctionHost{{Worker: "host", Addr: l.Addr().String()}}
	d.Fleet = &hosting.Owner{
		Machine: hosting.NewMachine(fleet.Room{}), Lease: leaseUntil(&w.ownerExpired), Logger: d.Logger,
		Hosts: func() []*clusterv1.FunctionHost { return hosts }, NodeKey: func() []byte { return nil },
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			w.dialed <- conn
			return conn, err
		},
	}
	raw := map[string]string{spec.Output: "out", spec.InstancesMax: spec.Auto}
	w.plan, err = edition(&clusterv1.Function{}, version, raw, d, nil, &w.usage)
	if err == nil {
		w.instance, err = w.plan.OpenExtra(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.instance.Close() })
	return w
}

func (w *twoWorkers) call(t *testing.T, value string) ([]pipe.Outcome, error) {
	return w.instance.Apply(t.Context(), []kafka.Fetched{{Value: []byte(value)}})
}

func TestHostedInstanceRestartsAndIsMetered(t *testing.T) {
	t.Parallel()
	w := newTwoWorkers(t, "stamp")
	if _, err := w.plan.OpenExtra(t.Context()); !errors.Is(err, pipe.ErrNoCapacity) {
		t.Errorf("full workers returned %v", err)
	}
	if out, err := w.call(t, "die once"); err != nil || out[0].Action != pipe.Replace {
		t.Fatalf("after a crash: %v, %v", out, err)
	}
	w.usage.Is("f", "1")
	used, worker := w.usage.Message(), pipe.ProfileOf(w.instance).Worker
	if used.Crashes != 1 || used.CpuSeconds == 0 || worker != "host" {
		t.Errorf("the instance on %q has used %v", worker, used)
	}
}

// I4: the calls of an instance may move only when its process is dead.
func TestLostInstanceIsDead(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*twoWorkers){
		"the host's lease ends":       func(w *twoWorkers) { w.hostExpired.Store(true) },
		"the owner's lease ends":      func(w *twoWorkers) { w.ownerExpired.Store(true) },
		"only the owner sees a reset": func(w *twoWorkers) { w.deaf.Store(true); _ = (<-w.dialed).Close() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTwoWorkers(t, "stamp")
			out, err := w.call(t, "a")
			if err != nil {
				t.Fatal(err)
			}
			pid, _ := strconv.Atoi(string(out[0].Records[0].Headers[0].Value))
			event(w)
			if _, err := w.call(t, "hang"); !errors.Is(err, pipe.ErrInstanceLost) {
				t.Fatalf("the call returned %v", err)
			}
			if syscall.Kill(pid, 0) == nil {
				t.Error("the process still exists")
			}
		})
	}
}

func TestDrainingHostFinishesOpenCall(t *testing.T) {
	t.Parallel()
	w, fifo := newTwoWorkers(t, "lookup"), filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	var pending sync.WaitGroup
	pending.Go(func() {
		if out, err := w.call(t, fifo); err != nil || out[0].Action == pipe.Fail {
			t.Errorf("the open call returned %v, %v", out, err)
		}
	})
	writer, err := os.OpenFile(fifo, os.O_WRONLY, 0) // returns when the handler reads
	if err != nil {
		t.Fatal(err)
	}
	pending.Go(func() { w.host.Drain(t.Context()) })
	testkit.Eventually(t, 10*time.Second, "the owner to hold new calls back", func() error {
		if calls := &w.instance.(*placed).calls; calls.TryRLock() {
			calls.RUnlock()
			return errors.New("it admits them")
		}
		return nil
	})
	_ = writer.Close()
	pending.Wait()
	if _, err := w.call(t, os.DevNull); !errors.Is(err, pipe.ErrInstanceLost) {
		t.Errorf("a later call returned %v", err)
	}
}
