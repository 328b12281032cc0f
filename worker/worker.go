package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/failed"
	"github.com/millrace/millrace/internal/function/hosting"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/clusterclient"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/code"
	"github.com/millrace/millrace/worker/runner"
)

// Options of a Worker.
type Options struct {
	// Node is this node as the others know it.
	Node *clusterv1.NodeInfo
	// BootID differs with each start of the process.
	BootID string
	// Coordinators are cluster addresses to begin with.
	Coordinators []string
	// TLS, if set, secures the traffic with them.
	TLS *tlsfile.Source
	// Kafka's brokers may be empty: then the cluster's are used, which the leader tells.
	Kafka kafka.Config
	// OffsetsTopic for source offsets; empty: kafka.OffsetsTopic.
	OffsetsTopic string
	// Grace is how long a task may take to stop. Default 5 s.
	Grace time.Duration
	// DrainTime is how long the worker waits at its end for its units to move to others; 0: it stops them at once.
	DrainTime time.Duration
	// CodeDir is where the files of functions are unpacked, and CodeMax how many bytes of code may be there.
	CodeDir string
	CodeMax int64
	// Functions is what functions may do on this node.
	Functions runner.FunctionRights
	// FailedInputs gets the inputs on which functions fail. It may be nil.
	FailedInputs *failed.Store
	// Instances, if set, accepts other workers' requests for instances of functions. Run closes it.
	Instances net.Listener
	// InstancesMax limits the instances of functions with auto. With 0, the cores decide.
	InstancesMax int
	// Journal is a file for what runs here, from which the next process learns what this one died with; empty: none.
	// Crash is what the last one said when it crashed.
	Journal, Crash string
	Logger         *slog.Logger
	// Dial, if set, reaches coordinators in place of the host's network.
	Dial clusterclient.Dialer
	// Answer, if set, answers the leader's requests to plugins. The worker then announces its plugins.
	Answer func(ctx context.Context, kind, data string) (string, error)
	// Faults are only set by the simulation.
	Faults runner.Faults
}

// Worker is one worker.
type Worker struct {
	opts    Options
	offsets *kafka.OffsetReader
	turns   *runner.Turns
	born    time.Time
	client  *clusterclient.Client
	code    *code.Cache
	lease   *runner.Lease
	delays  delayMeter
	status  *statuses
	watched watched
	journal *journal
	host    *hosting.Host
	// death is how the process before this one ended, until a leader knows.
	death atomic.Pointer[clusterv1.Death]

	inbox  *inbox
	strays chan []*clusterv1.Running // newest only
	lost   chan time.Time            // when the lease ran out
	lapsed atomic.Pointer[time.Time]

	mu      sync.Mutex // guards: info, nodeKey, held, signals
	info    *clusterv1.InfoResponse
	nodeKey []byte
	held    map[unitKey]uint64
	// signals lead to the tasks that run here.
	signals map[unitKey]*runner.Signals
}

type unitKey struct {
	connector string
	task      int32
}

func keyOf(u *clusterv1.Unit) unitKey { return unitKey{u.GetConnector(), u.GetTask()} }

func (k unitKey) compare(o unitKey) int {
	return cmp.Or(cmp.Compare(k.connector, o.connector), cmp.Compare(k.task, o.task))
}

func (k unitKey) unit() *clusterv1.Unit { return &clusterv1.Unit{Connector: k.connector, Task: k.task} }

// New makes a worker without touching anything.
func New(o Options) (*Worker, error) {
	switch {
	case o.Node.GetId() == "" || o.BootID == "":
		return nil, errors.New("a worker needs a node id and a boot id")
	case len(o.Coordinators) == 0:
		return nil, errors.New("a worker needs the cluster address of a coordinator (--join)")
	case o.Logger == nil:
		return nil, errors.New("a worker needs a logger")
	}
	if o.Grace == 0 {
		o.Grace = 5 * time.Second
	}
	if o.OffsetsTopic == "" {
		o.OffsetsTopic = kafka.OffsetsTopic
	}
	if o.Dial == nil && o.TLS != nil {
		o.Dial = o.TLS.DialContext
	}
	client := clusterclient.New(o.Coordinators, o.Dial)
	w := &Worker{
		opts:    o,
		born:    time.Now(),
		client:  client,
		code:    code.New(o.CodeDir, o.CodeMax, client.FetchCode, o.Logger),
		lease:   runner.NewLease(o.Faults),
		status:  newStatuses(),
		inbox:   newInbox(),
		strays:  make(chan []*clusterv1.Running, 1),
		lost:    make(chan time.Time, 1),
		held:    map[unitKey]uint64{},
		journal: newJournal(o.Journal, o.BootID, o.Logger),
		signals: map[unitKey]*runner.Signals{},
		offsets: &kafka.OffsetReader{},
		turns:   runner.NewTurns(),
	}
	w.host = newHost(w)
	return w, nil
}

// Leader asks where the leader answers REST; empty when nobody knows.
func (w *Worker) Leader(ctx context.Context) (string, error) {
	info, err := w.client.Info(ctx)
	return info.GetLeaderRestAddr(), err
}

// ClusterID returns the id of the cluster that assigns the tasks. It is empty before the first session.
func (w *Worker) ClusterID() string { return w.cluster().GetClusterId() }

// Info asks a coordinator about the cluster.
func (w *Worker) Info(ctx context.Context) (*clusterv1.InfoResponse, error) {
	return w.client.Info(ctx)
}

// Run runs the worker until ctx ends; then its units move to others or stop, it tells the leader that it leaves, and returns.
func (w *Worker) Run(ctx context.Context) error {
	defer w.client.Close()
	// The session outlives ctx by as long as the units need to stop, so that the leader learns at once that they have.
	session, endSession := context.WithCancel(context.WithoutCancel(ctx))
	defer endSession()
	if d := w.journal.death(w.opts.Crash); d != nil {
		w.opts.Logger.Warn("the previous process of this node died", "reason", d.Reason, "tasks", len(d.Units))
		w.death.Store(d)
	}
	var g errgroup.Group
	g.Go(func() error { w.journal.run(session); return nil })
	g.Go(func() error { w.sessions(session); return nil })
	g.Go(func() error { w.watchLease(session); return nil })
	work, endWork := context.WithCancel(session)
	g.Go(func() error {
		defer endWork()
		<-ctx.Done()
		w.drain(session)
		return nil
	})
	if w.opts.Instances != nil {
		g.Go(func() error { w.host.Serve(session, w.opts.Instances); return nil })
	}
	var hosted sync.WaitGroup
	hosted.Go(func() { <-ctx.Done(); w.drainHost(session) })
	w.manage(work)
	hosted.Wait() // the instances need the lease
	w.leave(session)
	endSession()
	return g.Wait()
}

// drain asks the leader to move all units to others, and returns when they are gone, or nothing can be hoped for any more.
func (w *Worker) drain(ctx context.Context) {
	wait, cancel := context.WithTimeout(ctx, w.opts.DrainTime)
	defer cancel()
	w.status.drain()
	began, had := time.Now(), len(w.holding())
	for len(w.holding()) > 0 && w.lease.Valid() {
		select {
		case <-wait.Done():
			w.opts.Logger.Warn("some tasks have not moved in time; the worker stops them", "left", len(w.holding()), "waited",
				w.opts.DrainTime)
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
	w.opts.Logger.Info("this worker is drained", "units", had, "left", len(w.holding()), "elapsed",
		time.Since(began).Round(time.Millisecond))
}

// leave waits until the leader has heard that all has stopped, or a little while.
func (w *Worker) leave(ctx context.Context) {
	w.status.leave()
	wait, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	select {
	case <-w.status.left:
	case <-wait.Done():
	}
}

// watchLease stops everything when the lease runs out.
func (w *Worker) watchLease(ctx context.Context) {
	for {
		w.noticeLapse()
		wait := 20 * time.Millisecond
		if left := w.lease.Left(); left > 0 {
			wait = min(left+time.Millisecond, 100*time.Millisecond)
		}
		due := time.Now().Add(wait)
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
			w.delays.observe(time.Since(due))
		}
	}
}

// noticeLapse stops everything if the lease has run out since it was last called.
func (w *Worker) noticeLapse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.lease.Lapsed() {
		return
	}
	w.opts.Logger.Warn("the lease has expired; the worker stops all tasks", "held", len(w.held))
	at := time.Now()
	w.lapsed.Store(&at)
	w.watched.lost.Add(1)
	select {
	case <-w.lost:
	default:
	}
	w.lost <- at // has room for it: only this sends, and mu is held
}

// signal hands a signal to a task that runs here and reports the answer with the next heartbeat.
func (w *Worker) signal(ctx context.Context, sig *clusterv1.Signal) {
	if sig.Unit == nil && w.opts.Answer != nil {
		w.answerLeader(ctx, sig)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	w.mu.Lock()
	s := w.signals[keyOf(sig.Unit)]
	w.mu.Unlock()
	err := errors.New("the task is no longer on this worker")
	if s != nil {
		err = s.Send(ctx, sig.Type, sig.Data)
	}
	r := &clusterv1.SignalResult{Id: sig.Id}
	if err != nil {
		r.Error = err.Error()
	}
	w.status.answer(r)
}

func (w *Worker) holding() map[unitKey]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.held)
}

func (w *Worker) setLeader(m *clusterv1.Welcome) {
	w.mu.Lock()
	w.info, w.nodeKey = m.Info, m.NodeKey
	w.mu.Unlock()
}

// NodeKey returns the key that signs requests between nodes, or nil if there is none yet.
func (w *Worker) NodeKey() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nodeKey
}

func (w *Worker) cluster() *clusterv1.InfoResponse {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.info
}

// running is one unit that runs here, owned by manage.
type running struct {
	a    *clusterv1.Assignment
	unit *runner.Unit
	stop context.CancelFunc
	plan *planner
	// secrets are those of the newest config, and of the ones before it.
	secrets *config.Secrets
	log     *slog.Logger // as the node made it for the unit
}

// update gives a unit that runs on the newest word on it.
func (r *running) update(a *clusterv1.Assignment) {
	if !maps.Equal(a.Config, r.a.Config) {
		r.secrets.Recall(a.Config)
	}
	r.a = a
	r.unit.Pause(a.TargetState == clusterv1.TargetState_TARGET_STATE_PAUSED)
	r.unit.Progress.TopicsSince(a.TopicsSince)
	r.unit.Progress.Deployed.Set(a.Function)
	if a.HasOffsets {
		r.unit.Progress.NoteOffsets()
	}
	if r.plan != nil && !proto.Equal(r.plan.current(), a) { // one that has failed tries again, and the same would fail again
		r.plan.set(a)
	}
}

// manage makes the running units equal to the newest assignments until ctx ends; then it stops them all.
func (w *Worker) manage(ctx context.Context) {
	units, want := map[unitKey]*running{}, map[unitKey]*clusterv1.Assignment{}
	var hello time.Time // of the session that want is of
	void := false       // the lease of that session is over
	// I1: an epoch that has ended here is over for good. That it has ended is said in a heartbeat, while the leader may be sending the unit again: only if it
	// can't begin again does that word mean the same before and after. These are the ones that may still be sent; what has left the set comes back
	// with a later epoch only.
	over := map[unitKey]uint64{}
	ended := make(chan unitKey)
	apply := func(k unitKey) {
		r, a := units[k], want[k]
		switch {
		case r == nil && a != nil && a.Epoch <= over[k]:
			w.status.set(&clusterv1.UnitStatus{Unit: a.Unit, Epoch: a.Epoch, State: clusterv1.State_STATE_UNASSIGNED}) // the leader gives it a new one
		case r == nil && a != nil && ctx.Err() == nil:
			units[k] = w.start(ctx, k, a, ended)
		case r != nil && (a == nil || a.Epoch != r.a.Epoch && !w.opts.Faults.StaleEpoch):
			r.stop() // the same unit under a newer epoch starts when this one has ended
		case r != nil:
			r.update(a)
		}
	}
	for {
		select {
		case <-ctx.Done():
			for _, r := range units {
				r.stop()
			}
			for len(units) > 0 {
				w.forget(units, <-ended)
			}
			return
		case <-w.inbox.wake:
			n := w.inbox.take()
			// I1: what a session says that began before the lease ran out is void: its units have been stopped, and the leader may have heard so.
			if at := w.lapsed.Load(); at != nil && n.hello.Before(*at) {
				continue
			}
			hello, void = n.hello, false
			for _, k := range n.into(want) {
				apply(k)
			}
			maps.DeleteFunc(over, func(k unitKey, _ uint64) bool { return want[k] == nil })
		case list := <-w.strays:
			for _, s := range list {
				if k := keyOf(s.Unit); units[k] == nil {
					w.status.set(&clusterv1.UnitStatus{Unit: s.Unit, Epoch: s.Epoch, State: clusterv1.State_STATE_UNASSIGNED})
				}
			}
		case at := <-w.lost:
			if hello.Before(at) {
				clear(want) // the next hello brings a new set
				void = true
			}
			for _, r := range units {
				r.stop()
			}
		case k := <-ended:
			if void || want[k] != nil {
				over[k] = units[k].a.Epoch
			}
			w.forget(units, k)
			apply(k)
		}
	}
}

func (w *Worker) forget(units map[unitKey]*running, k unitKey) {
	if r := units[k]; r != nil {
		r.stop()
		last := &clusterv1.UnitStatus{Unit: k.unit(), Epoch: r.a.Epoch, State: clusterv1.State_STATE_UNASSIGNED}
		if r.unit.Progress.HasOffsets() { // it may have stored the first since the last heartbeat
			last.Progress = &clusterv1.Progress{HasOffsets: true}
		}
		w.status.set(last)
		w.status.track(k, nil)
		w.journal.end(k)
		loglevel.Release(r.log)
		delete(units, k)
		w.mu.Lock()
		delete(w.held, k)
		delete(w.signals, k)
		w.mu.Unlock()
	}
}

// permitted keeps a task that workers have died with from what else runs here: one in quarantine fails at once, and
// each attempt of a suspected one waits for its turn, until one attempt has passed its probation.
func (w *Worker) permitted(k unitKey, a *clusterv1.Assignment, attempt runner.Attempt) runner.Attempt {
	if a.Quarantine != "" {
		return func(context.Context, *runner.Live) error { return errors.New(a.Quarantine) }
	}
	var passed atomic.Bool
	return func(ctx context.Context, live *runner.Live) error {
		if a.Suspected && !passed.Load() {
			if err := w.journal.probation(ctx, k, live.HasStarted(), func() { passed.Store(true) }); err != nil {
				return err
			}
		}
		w.journal.begin(k)
		return attempt(ctx, live)
	}
}

// start runs a unit on its own goroutine. ended gets its key when it is over, whatever way.
func (w *Worker) start(ctx context.Context, k unitKey, a *clusterv1.Assignment, ended chan<- unitKey) *running {
	run, stop := context.WithCancel(ctx)
	log := w.opts.Logger.With("connector", k.connector, "epoch", a.Epoch)
	if k.task >= 0 {
		log = log.With("task", k.task)
	}
	own := log
	secrets := &config.Secrets{}
	secrets.Recall(a.Config)
	log = secrets.Logger(log)
	u := &runner.Unit{
		Connector: k.connector, Task: k.task, Epoch: a.Epoch, Gate: &runner.Gate{}, Progress: runner.NewProgress(), Logger: log,
	}
	u.Report = func(s *clusterv1.UnitStatus) {
		switch s.State {
		case clusterv1.State_STATE_FAILED:
			u.Progress.Failed(s.RetryAtUnixMs > 0)
		case clusterv1.State_STATE_RESTARTING:
			u.Progress.Starting()
		default:
		}
		s.Trace = secrets.Text(s.Trace)
		s.Mentions = health.MentionsMessage(health.MentionsOf(s.Mentions).Map(secrets.Text))
		w.status.set(s)
	}
	u.Gate.Set(a.TargetState == clusterv1.TargetState_TARGET_STATE_PAUSED)
	u.Progress.TopicsSince(a.TopicsSince)
	u.Progress.Advise(health.Advisor{Connector: k.connector, Pipeline: a.Pipeline})
	u.Progress.Deployed.Set(a.Function)
	if a.HasOffsets {
		u.Progress.NoteOffsets()
	}
	u.Policy = policyOf(a.Config, w.opts.Grace)
	u.Progress.Hide(secrets.Text)
	r := &running{a: a, unit: u, stop: stop, secrets: secrets, log: own}
	w.mu.Lock()
	w.held[k] = a.Epoch
	w.mu.Unlock()
	var attempt runner.Attempt
	if k.task < 0 {
		r.plan = w.newPlanner(a, log)
		attempt = func(ctx context.Context, live *runner.Live) error {
			secrets.Learn(r.plan.current().Config)
			err := r.plan.run(ctx, live)
			if a.Pipeline != "" {
				return configdef.ForPipeline(err)
			}
			return err
		}
		u.Mended = r.plan.wake // which it takes from itself while it works
	} else {
		signals := &runner.Signals{Logger: log, Hide: secrets.Error}
		w.mu.Lock()
		w.signals[k] = signals
		w.mu.Unlock()
		attempt = w.permitted(k, a, w.task(k, a, u, signals, secrets))
		w.status.track(k, u.Progress)
	}
	log.Info("starting")
	go func() {
		u.Run(run, attempt)
		log.Info("stopped")
		ended <- k
	}()
	return r
}
