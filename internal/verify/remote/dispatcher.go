package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// watchEvery separates two looks at a worker's lease.
	watchEvery = 250 * time.Millisecond
	// If the best worker cannot reach a database, othersTried further ones and the leader get
	// otherTime for it. The outcome holds for detourTime, so that an outage causes few logins.
	othersTried           = 2
	otherTime, detourTime = 30 * time.Second, 2 * time.Minute
	// attemptsMax bounds the runs of a job whose workers are lost. The job itself may be the cause.
	attemptsMax = 5
)

// UserPatience is the Request.Patience of a user's comparison. It outlasts the restart of a worker.
const UserPatience = 15 * time.Second

// ErrNoWorker means that a request's Patience has ended, and that the leader has no worker role.
var ErrNoWorker = fault.New(fault.Unavailable, "no worker can read the rows; start a worker that has the "+
	"source's placement.labels, or end its drain (see millrace cluster status)")

// Cluster is the leader's view of the workers.
type Cluster interface {
	// Workers returns the usable workers. A new leader's list is not complete at first.
	Workers(connectors []Connector) (workers []Worker, isComplete bool)
	// IsUsable reports whether a worker has a lease, and is not being drained.
	IsUsable(worker string) bool
	// Invite asks a worker to dial the leader, Present a ticket, and Serve the connection.
	Invite(ctx context.Context, worker, ticket string) error
}

// Connector is a connector whose rows a job reads. It need not exist yet.
type Connector struct {
	Name     string
	Config   map[string]string
	IsSource bool
}

// Request describes a job.
type Request struct {
	// Key is the same for the jobs that should run on one worker.
	Key        string
	Connectors []Connector
	// Patience is the wait for a usable worker. A leader with the worker role then runs the job
	// itself. 0 means no limit.
	Patience time.Duration
	// IsIdle marks a long job with rare calls, which writes nothing. It does not count as a worker's
	// load, and its link takes longer to notice a lost node.
	IsIdle bool
	// Prepare has a node connect to the job's databases, and returns a message for each failure. It
	// may run for several nodes at the same time, and must change nothing.
	Prepare func(context.Context, *Link) (unreached []string, err error)
}

// scope is equal for the requests that need the same databases.
func (r Request) scope() string {
	names := []string{r.Key}
	for _, c := range r.Connectors {
		names = append(names, c.Name)
	}
	return fmt.Sprint(names)
}

// Job is a prepared job on a node. Its owner closes it.
type Job struct {
	*Link
	Node string
	// Fallback says why the leader runs the job in place of a worker. It follows the word "because".
	Fallback  string
	unreached []string
}

// Dispatcher places the leader's jobs. It is safe for concurrent use.
type Dispatcher struct {
	// Self is the ID of this node.
	Self string
	// IsWorker means that this node has the worker role. Without it, the node runs a job only if
	// the allowed workers have another release, or lack access to its databases.
	IsWorker bool
	Cluster  Cluster
	// Leader sets up the leader's end of each link, and Worker the other end of a link in memory.
	Leader, Worker Setup
	Log            *slog.Logger

	invitations invitations

	mu sync.Mutex // guards: all below
	// jobs counts the open links of each node. detours are by Request.scope.
	jobs    map[string]int
	detours map[string]detour
}

// detour is the best node that a search has found.
type detour struct {
	node, fallback string
	unreached      int
	until          time.Time
}

// Run opens a job, and passes it to work. It starts again if work returns ErrLost.
func (d *Dispatcher) Run(ctx context.Context, r Request, work func(*Job) error) error {
	for attempt := 1; ; attempt++ {
		job, err := d.Open(ctx, r)
		if err != nil {
			return err
		}
		func() {
			defer job.Close()
			err = work(job)
		}()
		if !errors.Is(err, ErrLost) || attempt == attemptsMax {
			return err
		}
		d.Log.Warn("a comparison has lost its worker; starting it again", "worker", job.Node, "err", err)
	}
}

// Open waits until a node has prepared a job. The end of ctx cancels the leader's handlers.
func (d *Dispatcher) Open(ctx context.Context, r Request) (*Job, error) {
	for began, attempts := time.Now(), 0; ; {
		workers, isComplete := d.Cluster.Workers(r.Connectors)
		d.mu.Lock()
		ranked := rank(workers, r.Key, d.Self, d.jobs)
		d.mu.Unlock()
		isOverdue := r.Patience > 0 && time.Since(began) >= r.Patience
		switch {
		case len(ranked) > 0 && (isComplete || isOverdue):
			attempts++
			if job, err := d.place(ctx, r, ranked); !errors.Is(err, ErrLost) || attempts == attemptsMax {
				return job, err
			}
		case (isComplete || isOverdue) && len(allowed(workers)) > 0:
			return d.start(ctx, r, d.Self, "the workers run another release")
		case isOverdue && d.IsWorker:
			return d.start(ctx, r, d.Self, "no worker may run the source")
		case isOverdue && isComplete:
			return nil, ErrNoWorker
		}
		if err := backoff.Sleep(ctx, watchEvery); err != nil {
			return nil, err
		}
	}
}

// place returns a job on the first node that reaches as many databases as any other. So a worker
// without a secret or a route loses the job, but the outage of a database moves nothing.
func (d *Dispatcher) place(ctx context.Context, r Request, ranked []string) (*Job, error) {
	first := d.firstChoice(r.scope(), ranked)
	best, err := d.start(ctx, r, first.node, first.fallback)
	isEnough := err == nil && len(best.unreached) <= first.unreached
	if isEnough || errors.Is(err, ErrLost) || ctx.Err() != nil {
		return best, err
	}
	fallback := fmt.Sprintf("worker %s cannot take it: %v", first.node, err)
	if err == nil {
		fallback = fmt.Sprintf("worker %s lacks access: %s", first.node, best.unreached[0])
	}
	for _, job := range d.startOthers(ctx, r, d.alternatives(ranked, first.node), fallback) {
		if best == nil || len(job.unreached) < len(best.unreached) {
			best, job = job, best
		}
		if job != nil {
			job.Close()
		}
	}
	if best == nil {
		return nil, err
	}
	if best.Fallback != "" {
		d.Log.Warn("the leader compares tables in place of a worker", "job", r.Key, "cause", best.Fallback)
	}
	d.remember(r.scope(), best)
	return best, nil
}

// alternatives returns the nodes to try after the first one. The leader is the last.
func (d *Dispatcher) alternatives(ranked []string, first string) []string {
	others := slices.DeleteFunc(slices.Clone(ranked), func(id string) bool { return id == first || id == d.Self })
	others = others[:min(len(others), othersTried)]
	if first == d.Self {
		return others
	}
	return append(others, d.Self)
}

func (d *Dispatcher) firstChoice(key string, ranked []string) detour {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.detours, func(_ string, old detour) bool { return time.Now().After(old.until) })
	if known := d.detours[key]; known.fallback != "" || slices.Contains(ranked, known.node) {
		return known
	}
	return detour{node: ranked[0]}
}

func (d *Dispatcher) remember(key string, job *Job) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.detours == nil {
		d.detours = map[string]detour{}
	}
	d.detours[key] = detour{
		node: job.Node, fallback: job.Fallback, unreached: len(job.unreached), until: time.Now().Add(detourTime),
	}
}

// startOthers prepares a job on several nodes at once, and returns the successes in their order.
func (d *Dispatcher) startOthers(ctx context.Context, r Request, nodes []string, fallback string) []*Job {
	prepare := r.Prepare
	r.Prepare = func(ctx context.Context, l *Link) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, otherTime)
		defer cancel()
		return prepare(ctx, l)
	}
	jobs := make([]*Job, len(nodes))
	var starting sync.WaitGroup
	for i, node := range nodes {
		starting.Go(func() { jobs[i], _ = d.start(ctx, r, node, fallback) }) // the first node's failure counts
	}
	starting.Wait()
	return slices.DeleteFunc(jobs, func(job *Job) bool { return job == nil })
}

// start prepares a job on one node. fallback applies if that is the leader.
func (d *Dispatcher) start(ctx context.Context, r Request, node, fallback string) (*Job, error) {
	load := 1
	if r.IsIdle {
		load = 0
	}
	d.count(node, load)
	l, err := d.connect(ctx, node)
	if err != nil {
		d.count(node, -load)
		return nil, err
	}
	l.Cleanup(func() { d.count(node, -load) })
	unreached, err := r.Prepare(ctx, l)
	if err != nil {
		l.Close()
		return nil, err
	}
	if r.IsIdle {
		l.slowTimers()
		l.send(message{Idle: true})
	}
	job := &Job{Link: l, Node: node, unreached: unreached}
	if node == d.Self {
		job.Fallback = fallback
	}
	return job, nil
}

func (d *Dispatcher) count(node string, jobs int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.jobs == nil {
		d.jobs = map[string]int{}
	}
	d.jobs[node] += jobs
	if d.jobs[node] == 0 {
		delete(d.jobs, node)
	}
}

func (d *Dispatcher) connect(ctx context.Context, node string) (*Link, error) {
	if node == d.Self {
		near, far := net.Pipe()
		l := newLink(ctx, near, d.Log, d.Leader)
		l.running.Go(func() { Serve(context.WithoutCancel(ctx), far, d.Log, d.Worker) })
		return l, nil
	}
	conn, err := d.invitations.invite(ctx, d.Cluster, node)
	if err != nil {
		return nil, err
	}
	l := newLink(ctx, conn, d.Log, d.Leader)
	l.Every(watchEvery, func() {
		if !d.Cluster.IsUsable(node) {
			l.fail(errLeft)
		}
	})
	return l, nil
}
