package remote

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
)

const (
	leader = "leader"

	testOpen  = Method[None, []string]("open")
	testWork  = Method[None, string]("work")
	testWrite = Method[string, None]("write")
)

var discard = slog.New(slog.DiscardHandler)

func usable(id string) Worker { return Worker{ID: id, HasLabels: true, HasSourceLabels: true} }

func withTask(id string) Worker {
	w := usable(id)
	w.RunsTask = true
	return w
}

func outdated(id string) Worker {
	w := withTask(id)
	w.OtherRelease = true
	return w
}

func TestRank(t *testing.T) {
	ofSource := Worker{ID: "source", HasSourceLabels: true}
	for name, c := range map[string]struct {
		workers []Worker
		want    []string
	}{
		"leader last":      {[]Worker{withTask(leader), usable("busy")}, []string{"busy", leader}},
		"task first":       {[]Worker{usable("a"), withTask("b")}, []string{"b", "a"}},
		"load before task": {[]Worker{withTask("busy"), usable("a")}, []string{"a", "busy"}},
		"all labels":       {[]Worker{ofSource, usable(leader)}, []string{leader}},
		"source's labels":  {[]Worker{{ID: "a"}, ofSource}, []string{"source"}},
		"other release":    {[]Worker{outdated("a"), ofSource}, nil},
	} {
		if got := rank(c.workers, "p", leader, map[string]int{"busy": jobsAhead}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestNewWorkerTakesOnlyItsShare(t *testing.T) {
	workers, moved := []Worker{usable("a"), usable("b"), usable("c")}, 0
	for i := range 300 {
		key := strconv.Itoa(i)
		before, after := rank(workers[:2], key, leader, nil)[0], rank(workers, key, leader, nil)[0]
		if after == "c" {
			moved++
		} else if before != after {
			t.Errorf("pipeline %d has moved from %s to %s", i, before, after)
		}
	}
	if moved < 70 || moved > 130 {
		t.Errorf("the third worker has got %d of 300 pipelines", moved)
	}
}

// world is a cluster in memory.
type world struct {
	*Dispatcher
	t       *testing.T
	workers []Worker
	// blind has the nodes that cannot reach a database. deaf cannot reach the leader.
	blind []string
	deaf  string
	work  func(ctx context.Context, l *Link, node string) (string, error)
	// left, opened and written have nodes as keys.
	left, opened, written sync.Map
}

func newWorld(t *testing.T, workers ...Worker) *world {
	w := &world{t: t, workers: workers}
	w.Dispatcher = &Dispatcher{Self: leader, Cluster: w, Worker: w.setUp(leader), Log: discard}
	w.Leader = func(_ context.Context, l *Link) {
		testWrite.Answer(l, func(node string) (None, error) { w.written.Store(node, nil); return None{}, nil })
	}
	return w
}

func (w *world) setUp(node string) Setup {
	return func(_ context.Context, l *Link) {
		testWork.Handle(l, func(ctx context.Context, _ None) (string, error) { return w.work(ctx, l, node) })
		testOpen.Answer(l, func(None) ([]string, error) {
			w.opened.Store(node, nil)
			if slices.Contains(w.blind, node) {
				return []string{"the source"}, nil
			}
			return nil, nil
		})
	}
}

func keys(m *sync.Map) (list []string) {
	for key := range m.Range {
		list = append(list, key.(string))
	}
	return list
}

func (w *world) Workers([]Connector) ([]Worker, bool) {
	return slices.DeleteFunc(slices.Clone(w.workers), func(x Worker) bool { return !w.IsUsable(x.ID) }), true
}

func (w *world) IsUsable(worker string) bool { return !slices.Contains(keys(&w.left), worker) }

func (w *world) Invite(ctx context.Context, worker, ticket string) error {
	if worker == w.deaf {
		return errors.New("no route")
	}
	near, far := net.Pipe()
	go func() {
		if !w.invitations.admit(near) {
			_ = near.Close()
		}
	}()
	if err := Present(far, ticket); err != nil {
		return err
	}
	go Serve(context.WithoutCancel(ctx), far, discard, w.setUp(worker))
	return nil
}

var testRequest = Request{
	Key: "p", Patience: UserPatience,
	Prepare: func(ctx context.Context, l *Link) ([]string, error) { return testOpen.Call(ctx, l, None{}) },
}

func (w *world) open() *Job {
	job, err := w.Open(w.t.Context(), testRequest)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(job.Close)
	return job
}

func TestPlacement(t *testing.T) {
	two := []Worker{withTask("a"), usable("b")}
	for name, c := range map[string]struct {
		workers    []Worker
		blind      []string
		deaf, want string
		isFallback bool
	}{
		"best worker":        {workers: two, want: "a"},
		"lone node":          {workers: []Worker{usable(leader)}, blind: []string{leader}, want: leader},
		"missing secret":     {workers: two, blind: []string{"a"}, want: "b"},
		"only the leader":    {workers: two, blind: []string{"a", "b"}, want: leader, isFallback: true},
		"database is down":   {workers: two, blind: []string{"a", "b", leader}, want: "a"},
		"no route to leader": {workers: two, deaf: "a", want: "b"},
		"one old worker":     {workers: []Worker{outdated("a"), usable("b")}, want: "b"},
		"only old workers":   {workers: []Worker{outdated("a")}, want: leader, isFallback: true},
		"no worker":          {want: leader, isFallback: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, c.workers...)
			w.blind, w.deaf, w.IsWorker = c.blind, c.deaf, true
			for range 2 {
				w.opened.Clear()
				if job := w.open(); job.Node != c.want || (job.Fallback != "") != c.isFallback {
					t.Errorf("%s: the job runs on %s, with the fallback %q", name, job.Node, job.Fallback)
				}
			}
			if opened := keys(&w.opened); len(opened) != 1 {
				t.Errorf("%s: the second job has logged in from %v", name, opened)
			}
		})
	}
}

func TestLeaderWithoutWorkerRoleIsTheLastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, usable("a"))
		w.open()
		w.left.Store("a", nil)
		err := w.Run(t.Context(), testRequest, func(*Job) error { return nil })
		if opened := keys(&w.opened); !errors.Is(err, ErrNoWorker) || slices.Contains(opened, leader) {
			t.Errorf("%v have logged in: %v", opened, err)
		}
		if job := newWorld(t, outdated("a")).open(); job.Node != leader {
			t.Errorf("in a rolling upgrade, the job runs on %s", job.Node)
		}
		w = newWorld(t, usable("a"))
		w.blind = []string{"a"}
		if job := w.open(); job.Node != leader {
			t.Errorf("only the leader has access, but the job runs on %s", job.Node)
		}
	})
}

func TestIdleJobLastsUntilItsWorkerLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, request := newWorld(t, usable("a")), testRequest
		request.IsIdle = true
		job, err := w.Open(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		defer job.Close()
		time.AfterFunc(time.Hour, func() { w.left.Store("a", nil) })
		<-job.done
		if !errors.Is(job.err, errLeft) || len(w.jobs) > 0 {
			t.Errorf("the link has ended with %v, and the load is %v", job.err, w.jobs)
		}
	})
}

func TestBackgroundJobWaitsForWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, request := newWorld(t, usable("a")), testRequest
		request.Patience = 0
		w.left.Store("a", nil)
		time.AfterFunc(10*time.Minute, w.left.Clear)
		var node string
		err := w.Run(t.Context(), request, func(j *Job) error { node = j.Node; return nil })
		if err != nil || node != "a" {
			t.Errorf("the job has run on %s: %v", node, err)
		}
	})
}

func TestStaleWorkerCannotWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, thaw := newWorld(t, withTask("a"), usable("b")), make(chan struct{})
		w.work = func(_ context.Context, l *Link, node string) (string, error) {
			if node == "a" {
				w.left.Store(node, nil)
				select {
				case <-thaw:
				case <-time.After(time.Minute):
				}
			}
			_, err := testWrite.Ask(l, node)
			return node, err
		}
		err := w.Run(t.Context(), testRequest, func(job *Job) error {
			_, err := testWork.Call(t.Context(), job.Link, None{})
			return err
		})
		close(thaw)
		synctest.Wait()
		if written := keys(&w.written); err != nil || !slices.Equal(written, []string{"b"}) || len(w.jobs) > 0 {
			t.Errorf("%v have written, and the jobs %v remain: %v", written, w.jobs, err)
		}
	})
}

func TestUnknownTicketIsRefused(t *testing.T) {
	if newWorld(t).Invite(t.Context(), "a", "0123456789abcdef0123456789abcdef") == nil {
		t.Error("the leader has admitted a worker without an invitation")
	}
}

func TestWorkerLeavesSilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, far := net.Pipe()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		Serve(ctx, far, discard, func(context.Context, *Link) {})
		if ctx.Err() != nil {
			t.Error("the job has outlived its leader")
		}
	})
}

func TestCallResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, usable("a"))
		l := w.open().Link
		w.work = func(context.Context, *Link, string) (string, error) { panic("bug") }
		if _, err := testWork.Ask(l, None{}); err == nil {
			t.Error("a panic has given no error")
		}
		w.work = func(context.Context, *Link, string) (string, error) {
			return "part", fault.New(fault.NotFound, "gone")
		}
		if out, err := testWork.Ask(l, None{}); out != "part" || fault.KindOf(err) != fault.NotFound {
			t.Errorf("a failed call has returned %q, %v", out, err)
		}
		w.work = func(ctx context.Context, _ *Link, _ string) (string, error) { <-ctx.Done(); return "part", ctx.Err() }
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if out, err := testWork.Call(ctx, l, None{}); out != "part" || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a cancelled call has returned %q, %v", out, err)
		}
	})
}
