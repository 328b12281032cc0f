// Package source is the loop of source tasks: poll, convert, send, and commit records and source offset in one Kafka
// transaction (I3).
//
//	task.Poll ──► convert ──► bundles (bounded by bytes) ──► transaction ──► task.Committed
//	the poller's goroutine                                   the committer's goroutine
//
// While a transaction commits the task polls on and its records are converted, so that a quiet stream has the latency of one commit and a
// busy one gets big transactions by itself.
package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Encoder turns keys and values into the bytes of messages.
// internal/format/convert has them. They append to dst and report false for null.
type Encoder interface {
	Key(dst []byte, topic string, key any) ([]byte, bool, error)
	Value(dst []byte, topic string, value any) ([]byte, bool, error)
	Header(dst []byte, topic string, h *record.Header) ([]byte, bool, error)
}

// logMeasurer is a source for which a server keeps its log, also while the task has failed.
type logMeasurer interface {
	// MeasureLog returns the task's details about that log. It connects by itself, after Close.
	MeasureLog(ctx context.Context, config map[string]string) (map[string]string, error)
}

// Run runs the task until ctx ends or it fails. Dead letters are written by dead, which takes anything. Messages go through the function, if there is one.
func Run(ctx context.Context, d runner.Deps, task connectors.SourceTask, enc, dead Encoder, function *pipe.Options) (err error) {
	if m, ok := task.(logMeasurer); ok {
		d.RefreshDetail(func(ctx context.Context) (map[string]string, error) { return m.MeasureLog(ctx, d.Config) })
	}
	connected, err := d.Connect(ctx)
	if err != nil {
		return err
	}
	defer connected()
	admin, done, err := d.Admins.Get(ctx, d.Kafka)
	if err != nil {
		return err
	}
	defer func() { done(err) }()
	if err := admin.EnsureTopic(ctx, d.OffsetsTopic, kafka.OffsetsTopicConfig()); err != nil {
		return fmt.Errorf("offsets topic: %w", err)
	}
	// I1, I3: first the older owner's producer is fenced and its open transaction decided, then the offset is read.
	id := d.TransactionalID()
	if d.Settings.AtLeastOnce {
		id = "" // an older owner is not fenced by Kafka, only by its lease: what it still writes comes twice
	}
	open := time.Minute + d.Settings.Linger // a transaction is open while it waits for more
	if d.Settings.Whole {
		open = longestTransaction
	}
	producer, end, err := d.Producer(ctx, id, kafka.ProducerOptions{TransactionTimeout: open})
	if err != nil {
		return err
	}
	defer end()

	topics, stored := runner.NewTopics(admin, d.Settings.Creation), &offsets{Deps: d, admin: admin}
	topics.Sizes = func(ctx context.Context) (map[string]int32, error) {
		return d.Admins.TopicSizes(ctx, d.Kafka, admin, time.Minute)
	}
	stream, err := openStream(ctx, d, topics)
	if err != nil {
		return err
	}
	defer func() { err = d.NoteGap(ctx, admin, err) }()
	if err := d.CheckEarlierLoss(ctx, admin); err != nil {
		return err
	}
	if err := d.WatchEnds(ctx, admin, producer, d.Settings.Stream); err != nil {
		return err
	}
	connected()
	parking, err := pipe.OpenParking(ctx, &d, admin, topics, d.Settings.Stream)
	if err != nil {
		return err
	}
	defer parking.Close()
	inline, err := pipe.NewInline(ctx, d, function)
	if err != nil {
		return err
	}
	defer inline.Close()
	defer inline.NoteStored()
	if parking != nil {
		parking.Steps = inline
	}
	pacer, err := newLoadPacer(ctx, d, admin)
	if err != nil {
		return err
	}
	kept := newState(d.Settings.ParkSecret)
	defer kept.close()
	opened, err := d.AwaitServer(ctx)
	if err != nil {
		return err
	}
	defer opened()
	defer d.Live.Close(task)
	d.Progress.NoteSource("", d.Connector)
	var lost *lostLog
	var marks *marker
	brake := newBrake(d)
	if err := d.Open(func(tc connectors.TaskContext) error {
		if tc.Gaps != nil {
			marks = &marker{reloads: map[string]guard.Mark{}}
			tc.Gaps = marks.watch(tc.Gaps)
		}
		if d.Settings.WholeTables != nil && tc.Gaps != nil && d.Task == 0 {
			lost = &lostLog{}
			tc.Gaps = lost.watch(tc.Gaps)
		}
		return task.Open(ctx, connectors.SourceContext{
			TaskContext: tc, Cluster: topics, Whole: d.Settings.Whole || stream != nil,
			Offset: stored.of, Peers: peersOf(d, admin), State: kept.opener(d, admin), Loads: pacer.forConnector(),
			MustWait: brake.applies,
		})
	}); err != nil {
		return err
	}
	opened()
	d.Live.Started()
	d.Signals.Set(brake.before(parking.Signals(task)))
	defer d.Signals.Set(nil)

	l := &loop{
		Deps:     d,
		task:     task,
		function: inline,
		lostLog:  lost,
		marker:   marks,
		parking:  parking,
		pacer:    pacer,
		brake:    brake,
		enc:      enc,
		group:    grouper(enc),
		dead:     dead,
		admin:    admin,
		producer: producer,
		topics:   topics,
		stored:   stored,
		stream:   stream,
		state:    kept,
		budget:   semaphore.NewWeighted(int64(d.Settings.MaxBytes)),
		bundles:  make(chan *bundle, bundlesMax),
		blocks:   make(chan []byte, max(1, d.Settings.MaxBytes/blockSize)),
	}
	l.traces = tracing.NewSource(tracing.Task{Pipeline: d.Pipeline, Connector: d.Connector})
	defer l.traces.Close()
	l.input, err = withContexts(ctx, d, task, stored)
	if err != nil {
		return err
	}
	if err := l.loadOversized(ctx); err != nil {
		return err
	}
	if l.book, err = d.Book(ctx, admin, d.OffsetsTopic); err != nil {
		return err
	}
	g, run := errgroup.WithContext(ctx)
	bundles := make(chan *bundle, bundlesMax)
	var failed error // why the source gives no more
	committed := make(chan struct{})
	g.Go(func() error {
		err := runner.Guard(d.Logger, func() error { return l.poll(run, bundles) })()
		if run.Err() == nil {
			failed = err
			close(bundles)
			select { // what it gave before is good, and may have to do for as long as somebody needs to mend the rest
			case <-committed:
			case <-run.Done():
			}
		}
		return err
	})
	g.Go(runner.Guard(d.Logger, func() error {
		defer close(committed)
		return l.commitAll(run, bundles)
	}))
	g.Go(runner.Guard(d.Logger, func() error { return l.watchBacklog(run) }))
	g.Go(runner.Guard(d.Logger, func() error { stored.tellAnew(run); return nil }))
	g.Go(runner.Guard(d.Logger, func() error { pacer.watch(run); return nil }))
	inline.Run(run, g)
	err = g.Wait()
	if failed != nil {
		return failed
	}
	return err
}

const (
	// bundlesMax is how many bundles may wait for the transaction to come; their bytes have a bound of their own.
	bundlesMax = 16
	// blockSize is the size of the blocks that messages are written into, in bytes. A larger message has memory of its own.
	blockSize = 256 << 10
	// longestTransaction is what brokers allow (transaction.max.timeout.ms) unless they are told otherwise.
	longestTransaction = 15 * time.Minute
)

type loop struct {
	runner.Deps
	// traces is nil while tracing is off. sampled counts its messages in the open transaction.
	traces  *tracing.Source
	sampled int

	task      connectors.SourceTask
	input     poller        // gives the batches of task
	function  *pipe.Inline  // nil: there is none
	parking   *pipe.Parking // nil: a failed step fails the task; owned by poll
	enc, dead Encoder
	group     Grouper // nil: one record, one message
	admin     *kafka.Admin
	producer  *kafka.Producer
	topics    *runner.Topics
	stored    *offsets
	stream    *stream // nil: each table has its own topic
	state     *state
	// budget holds the bytes of bundles from their conversion until they are sent (I8).
	budget  *semaphore.Weighted
	bundles chan *bundle // to use again
	blocks  chan []byte
	shared  shared        // owned by poll
	pacer   *loadPacer    // nil: loads are not paced
	buried  bool          // the dead letter queue is there; owned by poll
	book    *ledger.Book  // nil: the task keeps no ledger; owned by commitAll
	polls   atomic.Uint64 // batches that came
	gave    atomic.Uint64 // of them, those with records
	calling atomic.Bool   // a batch waits for the function
	// isBacklogInSteps is set while a large batch is on its way through fast steps.
	isBacklogInSteps atomic.Bool
	// lastOffset is the latest committed offset, or nil.
	lastOffset atomic.Pointer[connectors.Offset]
	// keylessRows counts the snapshot rows of each table without a key. Owned by poll.
	keylessRows map[string]uint64
	// keysChanges and keysLoads are the results of function.NeedsKeys for the current batch.
	keysChanges, keysLoads bool
	// stepInput and spareMessages are memory that through reuses.
	stepInput     []kafka.Fetched
	spareMessages []kafka.Message

	// lostLog is nil unless a target takes whole transactions.
	lostLog *lostLog
	brake   *brake
	// marker is nil outside a pipeline.
	marker *marker
	// oversized has the tables with a row that was left out; owned by poll.
	oversized map[string]oversized

	// The transaction in the making; owned by commitAll. last is the bundle of it that is not sent yet, next the first one of that after it, where it came already.
	last    *bundle
	next    *bundle
	taken   int // bundles
	records int
	bytes   int
	newest  int64
	changes delay.Changes
	used    []string // topics
	offsets map[string]connectors.Offset
	notes   map[string]connectors.Offset
	after   []func() // to be called after the commit
}

func (l *loop) poll(ctx context.Context, out chan<- *bundle) error {
	// Poll's context ends every now and then, so that one that waits is told from one that is deaf. It serves many polls: a busy source
	// pays for no timer.
	slice, end := context.WithTimeout(ctx, l.pollSlice())
	defer func() { end() }()
	// the last batch ended within a transaction that is to stay whole: it goes on, also while the task is paused
	within := false
	for {
		if !within {
			if err := l.awaitResume(ctx, out); err != nil {
				return err
			}
			if err := l.retryParked(ctx, out); err != nil {
				return err
			}
			if err := l.awaitTargets(ctx, out); err != nil {
				return err
			}
			l.pacer.setQueued(l.parking.Backlog())
		}
		if deadline, _ := slice.Deadline(); slice.Err() != nil || time.Until(deadline) > l.pollSlice() {
			end()
			next, cancel := context.WithTimeout(ctx, l.pollSlice())
			slice, end = next, cancel //nolint:fatcontext // a child of ctx, not of the one that it replaces
		}
		l.function.NoteStored()
		leave := l.Live.Call(runner.WaitSource)
		batch, err := l.input.Poll(slice)
		leave()
		if err != nil {
			if errors.Is(err, context.DeadlineExceeded) && slice.Err() != nil && ctx.Err() == nil {
				continue
			}
			return err
		}
		// A task that is paused while it polls keeps what it gets until it is resumed.
		if within {
			l.Gate.Join()
		}
		for !within && !l.Gate.Enter() {
			if err := l.awaitResume(ctx, out); err != nil {
				return err
			}
		}
		within = (l.Settings.Whole || l.stream != nil) && batch.Within
		l.polls.Add(1)
		if slices.ContainsFunc(batch.Records, isNews) {
			l.gave.Add(1)
			l.Progress.Quiet(false)
		}
		if err := l.Throttle.Wait(ctx, l.Live, len(batch.Records)); err != nil {
			return err
		}
		l.isBacklogInSteps.Store(l.function != nil && len(batch.Records) >= backlogRecords && !l.function.IsSlow())
		b, err := l.convert(ctx, batch)
		if err == nil && b.hasLoadedRows() {
			l.brake.noteLoad()
		}
		isUnpaced := err == nil && l.pacer != nil && b.done == nil && !within && b.hasLoadedRows()
		if err == nil {
			err = l.through(ctx, b)
		}
		if err == nil {
			err = l.state.log(b, batch.State)
		}
		if err != nil {
			return err
		}
		if batch.Release != nil && !l.parking.KeepsInput() {
			batch.Release()
		}
		if err := l.stream.markCommit(ctx, b, l.parking); err != nil {
			return err
		}
		if isUnpaced {
			l.pacer.charge(b)
		}
		l.pacer.storeLeads(b)
		l.isBacklogInSteps.Store(false) // or the committer could wait for a bundle that it has already
		if err := l.enqueue(ctx, b, out); err != nil {
			return err
		}
		if isUnpaced {
			if err := l.awaitRoom(ctx, out); err != nil {
				return err
			}
		}
	}
}

// enqueue hands a bundle to the committer.
func (l *loop) enqueue(ctx context.Context, b *bundle, out chan<- *bundle) error {
	l.Progress.Delay.Observe(delay.Encoded, b.changes, time.Now())
	b.weight = min(int64(b.bytes), int64(l.Settings.MaxBytes))
	if err := l.budget.Acquire(ctx, b.weight); err != nil {
		return err
	}
	select {
	case out <- b:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
