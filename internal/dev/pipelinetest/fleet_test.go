package pipelinetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

const fleetKeys, fleetUpdates = 200, 100

// I4: each key stays in order while the workers of a function's instances come and go.
func TestFunctionOnFleet(t *testing.T) {
	testkit.Integration(t, "PostgreSQL")
	program := filepath.Join(t.TempDir(), "caller")
	build(program, "testdata/caller")
	const (
		step   = `steps: [{function: caller}], targets: [{url: "%s"}]`
		target = `targets: [{url: "%s"}, {name: api, function: caller}]`
	)
	for _, c := range [][3]string{{"step", step, "4"}, {"target", target, "4"}, {"serial", target, "1"}} {
		t.Run(c[0], func(t *testing.T) {
			source := sourceServer(t, "postgres")(t)
			copied := newTarget(t, "postgres", source)
			execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY, v int)")
			s := newFleetScene(t)
			s.function("deploy", "--file", program, "--max", "auto",
				"--env", "SERVICE="+s.url, "--env", "VERSION=1", "--env", "CONCURRENCY="+c[2])
			s.apply(fmt.Sprintf(`{pipeline: shop, sources: [{url: "%s"}], `+c[1]+"}", source.url(), copied.url))
			s.wait("shop")
			execute(t, source.db, fmt.Sprintf("INSERT INTO orders SELECT generate_series(1, %d), 1", fleetKeys))
			for range fleetUpdates - 1 {
				execute(t, source.db, "UPDATE orders SET v = v + 1")
			}
			s.disturb()
			check(t, checkCallOrder(s.service.since(0), false))
			s.freezeOwner()
			s.service.fast.Store(true)
			s.requireEqual("shop", source, copied)
			calls := s.service.since(0)
			check(t, checkCallOrder(calls, true))
			if distinct := len(calls) - countDuplicateCalls(calls); distinct != fleetKeys*fleetUpdates {
				t.Errorf("the service got %d changes, want %d", distinct, fleetKeys*fleetUpdates)
			}
			t.Logf("%d calls, %d repeated", len(calls), countDuplicateCalls(calls))
		})
	}
}

// fleetScene is a node that runs all tasks, and workers that only host instances.
type fleetScene struct {
	node
	fleet   *fleet.Fleet
	service *calledService
	url     string
}

func newFleetScene(t *testing.T) *fleetScene {
	shared := []string{"--lease-ms", "4000", "--function-instances-max", "2"}
	s := &fleetScene{service: &calledService{}, fleet: &fleet.Fleet{
		Bin: bin, Dir: t.TempDir(), Args: append([]string{"--capacity", "100"}, shared...),
		Env: []string{"MILLRACE_CLUSTER_SECRET=the-secret-of-this-test-cluster"},
	}}
	server := httptest.NewServer(s.service)
	t.Cleanup(server.Close)
	s.node, s.url = startNodeOf(t, s.fleet), server.URL
	s.fleet.Args = shared
	return s
}

func (s *fleetScene) disturb() {
	t := s.t
	defer func() {
		if t.Failed() {
			t.Log(s.function("status"))
		}
	}()
	testkit.Eventually(t, 10*time.Second, "demand for more workers", func() error {
		cluster, err := parseJSON[api.Cluster](output(t, s.command("cluster", "status", "--json")))
		if err == nil && cluster.WorkersWanted < 2 {
			return fmt.Errorf("%d are wanted", cluster.WorkersWanted)
		}
		return err
	})
	killed, frozen := s.addWorker("killed"), s.addWorker("frozen")
	stopped := s.addWorker("stopped", "--cluster", strings.TrimPrefix(s.url, "http://")) // a busy port
	s.awaitCallsOn(stopped)
	if logs := s.function("logs"); !strings.Contains(logs, fmt.Sprint("child of ", stopped.PID())) {
		t.Errorf("the logs lack the output of a hosted instance:\n%s", logs)
	}
	check(t, stopped.Stop(time.Minute))
	s.awaitAllKeys()
	if repeats := countDuplicateCalls(s.service.since(0)); repeats > 0 {
		t.Errorf("SIGTERM has repeated %d calls", repeats)
	}
	s.awaitCallsOn(killed)
	killed.Kill()
	s.freeze(frozen, false)
	s.freeze(frozen, true)

	added := s.addWorker("added")
	s.awaitCallsOn(added)
	s.function("deploy", "--env", "VERSION=2")
	s.awaitCall("version 2 on a host", func(c serviceCall) bool { return c.version == 2 && c.parent != s.PID() })
}

// freezeOwner moves the task to a worker, and freezes that while the task has instances on another.
func (s *fleetScene) freezeOwner() {
	output(s.t, s.command("worker", "drain", s.ID))
	workers := slices.DeleteFunc(slices.Clone(s.fleet.Nodes[1:]), func(n *fleet.Node) bool { return !n.Alive() })
	var owner int
	testkit.Eventually(s.t, 20*time.Second, "the task's move", func() error {
		f, err := parseJSON[api.Function]([]byte(s.function("status", "--json")))
		check(s.t, err)
		owner = slices.IndexFunc(workers, func(n *fleet.Node) bool { return n.ID == f.Tasks[0].Worker })
		if owner < 0 {
			return fmt.Errorf("the task is on none of the workers: %+v", f.Tasks)
		}
		return nil
	})
	for _, worker := range workers {
		s.awaitCallsOn(worker)
	}
	s.freeze(workers[owner], false)
}

// freeze stops a worker, with or without an instance, until others have taken over its keys.
func (s *fleetScene) freeze(worker *fleet.Node, withInstance bool) {
	if call := s.awaitCallsOn(worker); withInstance {
		instance, err := os.FindProcess(call.process)
		check(s.t, err)
		check(s.t, instance.Signal(syscall.SIGSTOP))
		defer func() { _ = instance.Signal(syscall.SIGCONT) }()
	}
	check(s.t, worker.Signal(syscall.SIGSTOP))
	s.awaitAllKeys()
	s.awaitAllKeys()
	check(s.t, worker.Signal(syscall.SIGCONT))
}

func (s *fleetScene) function(command string, flags ...string) string {
	return string(output(s.t, s.command(append([]string{"function", command, "caller"}, flags...)...)))
}

func (s *fleetScene) addWorker(id string, flags ...string) *fleet.Node {
	worker, err := s.fleet.Add(id, append(flags, "--roles", "worker")...)
	check(s.t, err)
	check(s.t, worker.Start())
	return worker
}

func (s *fleetScene) awaitCallsOn(worker *fleet.Node) serviceCall {
	return s.awaitCall("a call on worker "+worker.ID, func(c serviceCall) bool { return c.parent == worker.PID() })
}

// awaitAllKeys waits for another call of each key.
func (s *fleetScene) awaitAllKeys() {
	keys := map[int]bool{}
	s.awaitCall("calls of all keys", func(c serviceCall) bool { keys[c.key] = true; return len(keys) == fleetKeys })
}

// awaitCall returns the first new call that matches.
func (s *fleetScene) awaitCall(what string, matches func(serviceCall) bool) (found serviceCall) {
	from, began := len(s.service.since(0)), time.Now()
	testkit.Eventually(s.t, 20*time.Second, what, func() error {
		calls := s.service.since(from)
		at := slices.IndexFunc(calls, matches)
		if at < 0 {
			return fmt.Errorf("not among the %d calls after call %d", len(calls), from)
		}
		found = calls[at]
		return nil
	})
	s.t.Logf("%s: after %v, from call %d", what, time.Since(began).Round(time.Millisecond), from)
	return found
}

type serviceCall struct{ key, value, process, parent, version int }

// calledService records the calls in the order of their arrival.
type calledService struct {
	fast  atomic.Bool
	mu    sync.Mutex // guards calls
	calls []serviceCall
}

func (s *calledService) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var c serviceCall
	_, _ = fmt.Sscanf(r.URL.Path, "/%d/%d/%d/%d/%d", &c.key, &c.value, &c.process, &c.parent, &c.version)
	s.mu.Lock()
	s.calls = append(s.calls, c)
	s.mu.Unlock()
	if !s.fast.Load() {
		time.Sleep(80 * time.Millisecond) // the service's latency
	}
}

func (s *calledService) since(index int) []serviceCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[index:]
}

// checkCallOrder allows only the repetition of a key's latest change, or its next change. With
// replays, a key may go back, because a task that moves continues at its last commit.
func checkCallOrder(calls []serviceCall, replays bool) error {
	latest := map[int]serviceCall{}
	for i, c := range calls {
		if before := latest[c.key]; c.value > before.value+1 || c.value < before.value && !replays {
			return fmt.Errorf("call %d, %+v, follows %+v", i, c, before)
		}
		latest[c.key] = c
	}
	return nil
}

func countDuplicateCalls(calls []serviceCall) int {
	distinct := map[[2]int]bool{}
	for _, c := range calls {
		distinct[[2]int{c.key, c.value}] = true
	}
	return len(calls) - len(distinct)
}
