// Package sink is the loop of sink tasks: read committed records, put them, flush, and only then commit the consumer offsets
// (I2).
//
//	Consumer ──► decode ──► task.Put ──► task.Flush ──► group offsets
//
// One goroutine does it all, so a slow target slows the reading (I8). While it waits for the target, a second one
// decodes the next answer of the consumer. Another one watches for new partitions.
//
// On a stream topic, the sink commits only between transactions of the source (sequence.go, stream.go). A table that
// fails or is paused gets a hold (holder.go), and a catch-up later reads its records again (catchup.go). Further tasks
// of a pipeline's sink help with the first load (share.go), or read some of its sources (spreading.go).
//
// A target of events also holds a table, or parks a key, for a single rejected row (courier.go).
//
// A sink that calls a user's function or an HTTP endpoint keeps its calls open across inputs (flow.go).
package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Decoder turns a message into records; internal/format/convert has them. One message may hold several rows.
type Decoder interface {
	Decode(dst []record.Record, m kafka.Fetched) ([]record.Record, error)
}

// commitEvery bounds how often group offsets are stored while records flow; they also are when the input runs dry.
const commitEvery = 200 * time.Millisecond

// renewEvery is how often the group's offsets are stored again. Tests shorten it.
var renewEvery = runner.RenewOffsets

// fetchBytes is how much is read at a time when max.bytes.in.flight leaves room for it.
const fetchBytes = 8 << 20

// Run runs the task until ctx ends or it fails.
//
// Messages go through the function, if there is one, before they are decoded.
func Run(
	ctx context.Context, d runner.Deps, task connectors.SinkTask, dec Decoder, function *pipe.Options,
) (err error) {
	hasHelpers := d.Pipeline != "" && d.Tasks > 1 && !hasSeveralSources(d)
	if hasHelpers && d.Task > 0 {
		return help(ctx, d, task, dec, function)
	} else if hasHelpers {
		d.Tasks = 1
	}
	d.IsSpread = hasSeveralSources(d) && d.Tasks > 1
	spreading := newSpreading(d, task)
	d.SingleTask = spreading.requireSingleTask
	connected, err := d.Connect(ctx)
	if err != nil {
		return err
	}
	defer connected()
	admin, err := kafka.NewAdmin(ctx, d.Kafka)
	if err != nil {
		return err
	}
	defer admin.Close()
	mine, err := d.Input(ctx, admin)
	if err != nil {
		return err
	}
	findings := &tableFindings{
		Deps: d, admin: admin, notes: runner.NewNotes(d, admin), mine: mine, earlier: &startNotes{},
	}
	defer findings.notes.Close()
	defer func() { err = d.NoteGap(ctx, admin, err) }()
	if err := checkGap(ctx, findings); err != nil {
		return err
	}
	member, ok := task.(connectors.Member)
	joins := ok && member.Joins(d.Config)
	var store func(map[kafka.TopicPartition]int64) error // nil: the worker stores start offsets
	if joins {
		store = func(map[kafka.TopicPartition]int64) error { return nil }
	} else if err := begin(ctx, d, admin, mine); err != nil {
		return err
	}
	if err := d.Behind(ctx, admin, mine); err != nil {
		return err
	}
	notes := runner.NewNotes(d, admin)
	defer notes.Close()
	hasCourier := d.Pipeline != "" && d.Settings.Events && needsCourier(task, function)
	if d.Settings.ParkRows && !hasCourier && !takesTransactions(function) {
		return errors.New("this sink cannot suspend single rows: remove on_error from its target")
	}
	if d.Pipeline != "" && canHold(task) || hasCourier {
		d.Settings.StepRetry = runner.StepPatience
	}
	inline, err := pipe.NewInline(ctx, StepDeps(d), function)
	if err != nil {
		return err
	}
	defer inline.Close()
	defer d.Live.Close(task)
	var saved *savedRows
	if err := d.Open(func(tc connectors.TaskContext) error {
		tc.VoidBelow, tc.Notes, tc.SingleTask = d.VoidBelow, notes, d.SingleTask
		if d.Pipeline != "" && !d.Settings.Events {
			saved = newSavedRows(notes, d.Progress)
			tc.Notes = saved
		}
		tc.Config = contract.WithPipeline(tc.Config, d.Pipeline)
		return task.Open(ctx, tc)
	}); err != nil {
		findings.reportStoredTables(ctx)
		return err
	}
	group, err := groupOffsets(ctx, d, admin)
	if err != nil {
		return err
	}
	stored, own, err := storedOffsets(ctx, d, task, group, mine)
	if err != nil {
		return err
	}
	from, err := d.StartOffsets(ctx, admin, mine, stored, store)
	if err == nil {
		err = d.CheckRange(ctx, admin, from)
	}
	if err != nil {
		return err
	}
	undo := d.Live.OnCut(func() { _ = admin.Close() })
	defer undo()
	l := &loop{
		Deps: d, task: task, function: inline, admin: admin, backlog: runner.NewBacklog(d.Progress),
		reader: reader{deps: d, sequencer: &sequencer{}}, changed: make(chan struct{}), findings: findings,
		letters: &deadLetters{Deps: d, admin: admin}, tables: newCatalog(d, task, newStore(findings, from, group)),
	}
	l.offsets = newOffsetKeeper(d, task, admin, l.tables, from, own)
	l.offsets.joins = joins
	l.connectParts(dec)
	l.saved, l.requests.saved, l.spreading = saved, saved, spreading
	l.open.reset()
	l.startTracing(function)
	defer l.traces.Close()
	defer l.close()
	if hasCourier {
		if err := l.useCourier(ctx); err != nil {
			return err
		}
	}
	if err := l.offsets.begin(ctx, l.rejecter.refuse); err != nil {
		return err
	}
	if err := l.sharing.beginSharing(ctx, task, mine, hasHelpers); err != nil {
		return err
	}
	if err := l.useTransactions(ctx, group); err != nil {
		return err
	}
	if err := l.reader.seek(ctx, l.offsets.done); err != nil {
		return err
	}
	connected()
	d.Live.Started()
	if l.requests.canSkip = d.Settings.StepRetry > 0; l.requests.canSkip || d.Pipeline != "" {
		d.Signals.Set(&l.requests)
		defer d.Signals.Set(nil)
	}
	g, run := errgroup.WithContext(ctx)
	l.useFlow(run, function)
	g.Go(runner.Guard(d.Logger, func() error {
		err := d.WatchInput(run, admin, mine)
		if !errors.Is(err, runner.ErrAgain) {
			return err
		}
		close(l.changed)
		select {
		case <-run.Done():
			return run.Err()
		case <-time.After(endWithin):
			return err
		}
	}))
	if !joins { // Kafka keeps the offsets of a group with members
		g.Go(runner.Guard(d.Logger, func() error { return l.offsets.keep(run, mine) }))
	}
	g.Go(runner.Guard(d.Logger, func() error { return d.WatchOutside(run, outsideEvery, l.offsets.changedOutside) }))
	g.Go(runner.Guard(d.Logger, func() error { return d.WatchLag(run, admin, mine, l.backlog) }))
	g.Go(runner.Guard(d.Logger, func() error { return l.run(run) }))
	// Other sinks read their notes with the first event.
	if p, ok := connectors.Lookup(d.Config[config.ConnectorClass]); ok && p.Rows || l.tables.canHold {
		g.Go(runner.Guard(d.Logger, func() error { findings.restore(run); return nil }))
	}
	inline.Run(run, g)
	err = g.Wait()
	// What was flushed last is known to the group, too, so that who looks at the offsets of a stopped connector sees the truth, and a task that has failed at a
	// record does not write what is before it again with each try.
	l.offsets.finish(ctx)
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	if err := l.offsets.commit(last); err != nil {
		d.Logger.Debug("last commit of the group's offsets", "err", err)
	}
	if !l.catcher.gathers || !l.holder.catching {
		if err := l.tables.save(last); err != nil {
			d.Logger.Debug("cannot store the counters of tables", "err", err)
		}
	}
	return err
}

// StepDeps returns the dependencies of a task's steps. The converters of a sink of events keep messages
// as bytes, but its steps need the rows.
func StepDeps(d runner.Deps) runner.Deps {
	withRegistry := []string{convert.Avro, convert.Protobuf, convert.JSONSchema}
	if d.Settings.Events && !slices.Contains(withRegistry, convert.NameOf(d.Converters.Value)) {
		d.Converters = convert.Config{ValueOptions: canalOptions(d.Converters.ValueOptions)}
	}
	return d
}

// loop takes inputs to the target, and decides when each of its parts runs. It owns the batch and the
// target's open transaction.
type loop struct {
	runner.Deps
	traces *tracing.Sink // nil while tracing is off

	task     connectors.SinkTask
	function *pipe.Inline // nil: there is none
	decoder  *rowDecoder
	admin    *kafka.Admin
	backlog  *runner.Backlog
	offsets  *offsetKeeper
	findings *tableFindings
	tables   *catalog
	holder   *holder
	catcher  *catcher
	rejecter *rejecter
	letters  *deadLetters
	check    *targetCheck
	requests requests
	saved    *savedRows // nil: the sink is no pipeline's, or a target of events
	sharing  sharing
	loadAcks loadAcks
	flow     *flow    // nil: the sink makes no calls
	courier  *courier // nil: the sink is no target of events, or runs a function
	// gathered is empty unless the sink is a Gatherer.
	gathered gatheredLoad
	// spreading tells the leader whether the sink needs a single task.
	spreading *spreading
	// transactions takes the place of flow if the function gets whole transactions.
	transactions *transactionFlow

	// within is true if the messages that the sink gets, or has got last, end inside a transaction of the source.
	within bool
	open   uncommitted
	// commitPoints are the offsets of the messages that the sink gets, after which it may commit.
	commitPoints map[connectors.TopicPartition][]int64

	reader   reader
	ahead    chan *input // the next input, while lookAhead reads it; nil: nothing is read ahead
	reading  sync.WaitGroup
	decoding atomic.Bool
	now      rows    // of messages that were not decoded ahead
	later    [2]rows // one that the target works on, and one that lookAhead fills

	batch
	changed chan struct{} // closed when the task is to begin anew with another input
}

// place is where a message stands.
type place struct {
	topic     string
	partition int32
	offset    int64
}

func placeOf(m kafka.Fetched) place { return place{m.Topic, m.Partition, m.Offset} }

// recordPlace is where a record stands.
type recordPlace struct {
	place
	nth int32
}

// connectParts creates the parts that build on the catalog and the offsets.
func (l *loop) connectParts(dec Decoder) {
	d, task := l.Deps, l.task
	l.decoder = newRowDecoder(d, task, dec, l.tables.selectsMessage)
	l.decoder.partitionsOf = l.countPartitions
	_, marks := task.(offsetMarker)
	l.holder = &holder{
		Deps: d, tables: l.tables, requests: &l.requests, durable: l.offsets.durable,
		hasSteps: l.function != nil, hasVirtualPartitions: l.offsets.own != nil || marks,
	}
	l.rejecter = &rejecter{
		Deps: d, admin: l.admin, tables: l.tables, holder: l.holder, letters: l.letters, batch: &l.batch,
		isInTransaction: func() bool { return l.within || l.open.staged },
		rejected:        map[recordPlace]bool{}, failed: map[place]bool{},
	}
	_, gathers := task.(connectors.Gatherer)
	l.catcher = &catcher{
		Deps: d, admin: l.admin, tables: l.tables, holder: l.holder, offsets: l.offsets, writer: l, now: &l.now,
		gathers: gathers,
	}
	l.check = &targetCheck{Deps: d, task: task, tables: l.tables, offsets: l.offsets, requested: &l.requests.check}
	l.sharing = sharing{Deps: d, tables: l.tables}
}

func (l *loop) close() {
	l.reader.close()
	l.tables.notes.Close()
	if l.catcher.behind != nil {
		l.catcher.behind.close()
	}
	l.letters.close()
}

func (l *loop) run(ctx context.Context) error {
	if l.offsets.own != nil { // before the first put; see runner.Deps.Lost
		if err := l.offsets.commit(ctx); err != nil {
			return err
		}
	}
	reading, stop := context.WithCancel(ctx)
	defer l.reading.Wait()
	defer stop()
	defer l.noteStored()
	for {
		l.noteStored()
		for !l.Gate.Enter() && ctx.Err() == nil && !l.ends() {
			if l.open.staged { // the target's transaction must not keep its locks during a pause
				return runner.ErrAgain
			}
			if err := l.idle(ctx); err != nil {
				return err
			}
			if err := l.offsets.commit(ctx); err != nil {
				return err
			}
			most := renewEvery
			if len(l.offsets.held) > 0 { // what is gathered is finished when it is due, also now
				most = min(most, time.Second)
			}
			wait, cancel := context.WithTimeout(ctx, most)
			l.Gate.Wait(wait.Done())
			cancel()
		}
		if l.ends() {
			return l.end(ctx)
		}
		// After a start or a pause, writes could hide a loss.
		if err := l.check.confirmTarget(ctx, l.open.staged); err != nil {
			return err
		}
		for busy := true; busy; {
			in, err := l.turn(ctx, reading)
			if err != nil {
				return err
			}
			busy = l.hasOpenCalls()
			if time.Since(l.offsets.last) >= l.commitAfter(in) || l.Gate.Paused() && !busy {
				if err := l.offsets.commit(ctx); err != nil {
					return err
				}
			}
		}
		l.Gate.Done(1)
	}
}

// noteStored lets the steps forget their results, if the target has committed them all.
func (l *loop) noteStored() {
	if !l.open.staged && len(l.offsets.held) == 0 && l.outbox().len() == 0 {
		l.function.NoteStored()
	}
}

// turn takes the next messages of the normal reading to the target. reading ends lookAhead.
func (l *loop) turn(ctx, reading context.Context) (*input, error) {
	if l.transactions != nil {
		return l.transactions.turn(ctx)
	}
	isShared := l.sharing.sharesLoad() && l.flow.isEmpty()
	if l.flow != nil && !isShared {
		return l.flow.turn(ctx)
	}
	if l.catcher.heldFlow.isBusy() && l.mayCatchUp() && l.windsDown() {
		return &input{}, cmp.Or(l.catcher.catchUp(ctx, false), backoff.Sleep(ctx, flowTick))
	}
	in, err := l.next(ctx)
	if err != nil {
		return nil, err
	}
	if l.flow != nil {
		l.flow.read = input{}
	}
	if len(in.msgs) > 0 {
		l.lookAhead(reading, in)
	} else if err := l.idle(ctx); err != nil {
		return nil, err
	}
	return in, l.process(ctx, in)
}

// observe shows an input of the normal reading to the catalog.
func (l *loop) observe(ctx context.Context, in *input) error {
	l.loadAcks.observe(in)
	if in.seams != nil {
		return l.tables.observe(ctx, in)
	}
	if len(in.msgs) > 0 && len(l.tables.paused) > 0 {
		return fmt.Errorf("%s works only with a stream topic, which %s is not: remove the key",
			connectors.PausedTablesKey, in.msgs[0].Topic)
	}
	return nil
}

// process takes a whole input to the target.
func (l *loop) process(ctx context.Context, in *input) error {
	if err := l.observe(ctx, in); err != nil {
		return err
	}
	if err := l.putAll(ctx, in); errors.Is(err, errRewind) {
		return l.rewind(ctx)
	} else if err != nil {
		return err
	}
	l.settled(in)
	return l.tendTables(ctx, in)
}

// commitAfter is how old the group's offsets may be after an input. A target with offsets of its own does not depend
// on them, so it waits for the broker less often while records flow.
func (l *loop) commitAfter(in *input) time.Duration {
	if after, isLoading := l.loadAcks.after(in, l.offsets.last); isLoading {
		return after
	}
	if l.offsets.own != nil && (len(in.msgs) > 0 || runner.Lag(in.passed) > 0) {
		return time.Second
	}
	return commitEvery
}

// endWithin is how long a task may take to finish what it does when its input has changed; then it is cut off, as at any other end.
const endWithin = time.Minute

// ends reports whether the task is to begin anew.
func (l *loop) ends() bool {
	select {
	case <-l.changed:
		return true
	default:
		return false
	}
}

// end makes durable what was gathered. Else a sink that gets new topics often enough would begin its files again and again, and finish none.
func (l *loop) end(ctx context.Context) error {
	if g, ok := l.task.(connectors.Gatherer); ok {
		g.Finish()
	}
	err := l.idle(ctx)
	if err == nil {
		err = l.offsets.commit(ctx)
	}
	return cmp.Or(err, runner.ErrAgain)
}

// gather waits for messages, and then for as long as linger.ms says for more to go with them, within what may go together (I8).
func (l *loop) gather(ctx context.Context) ([]kafka.Fetched, error) {
	leave := l.Live.Enter(runner.WaitInput)
	msgs, err := l.poll(ctx)
	leave()
	if err != nil || len(msgs) == 0 || l.Settings.Linger == 0 {
		return msgs, err
	}
	defer l.Live.Enter(runner.WaitLimit)() // slow because it is told to be
	until := time.Now().Add(l.Settings.Linger)
	bytes, room := 0, l.Settings.MaxBytes-int(l.Settings.FetchBytes(fetchBytes))
	for fresh := msgs; ; {
		for _, m := range fresh {
			bytes += len(m.Key) + len(m.Value)
		}
		left := time.Until(until)
		if left <= 0 || len(msgs) >= l.Settings.MaxRecords || bytes > room || l.Gate.Paused() || l.ends() {
			return msgs, nil
		}
		leave := l.Live.Enter(runner.WaitInput)
		fresh, err = l.reader.poll(ctx, left)
		leave()
		if err != nil {
			return nil, err
		}
		msgs = append(msgs, fresh...)
	}
}

// settled is called when an input is flushed. It lets go of the memory. What the consumer has passed with the answer,
// control records, is done with its last input.
func (l *loop) settled(in *input) {
	clear(in.msgs)
	if in.rows != nil {
		in.rows.reset()
	}
	l.now.reset()
	if in.passed == nil {
		return
	}
	for tp, p := range in.passed {
		if o, ok := l.offsets.done[tp]; ok && in.more == 0 && !l.open.staged {
			l.offsets.done[tp] = max(o, p.Next)
		}
	}
	if in.awaitsWriter { // the sink has lag, but nothing to do
		l.Live.Moved()
	}
	l.backlog.WaitsSince(l.open.oldest)
	l.backlog.Holds(in.passed, in.more+l.open.msgs)
}

// idle lets a Gatherer finish what is due, though nothing comes.
func (l *loop) idle(ctx context.Context) error {
	if _, ok := l.task.(connectors.Gatherer); !ok || l.open.staged {
		return nil
	}
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	return l.Settings.Retry.Do(ctx, func() error {
		defer l.Live.Call(runner.WaitFlush)()
		return l.flush(ctx)
	})
}
