// Package pipe is the loop of transform tasks: read committed records, run them through a function, and commit output and input
// offsets in one Kafka transaction (I3).
//
//	Consumer ──► dispatcher, by key ──► instances of the function ──► transaction: output + input offsets
//	reader goroutine                    a goroutine each               writer goroutine
//
// Batches reach the writer in the order in which they were read, however their parts were done, so each key keeps its order (I4), and a
// transaction ends where the oldest unfinished batch begins.
package pipe

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// Action is what a function decided for a record.
type Action uint8

// The actions.
const (
	Keep Action = iota + 1
	Replace
	Drop
	Fail
)

// Outcome is a function's answer for one record.
type Outcome struct {
	Action Action
	// Records of a Replace; their Topic is empty for the pipe's output topic.
	Records []kafka.Message
	// Reason of a Fail; Retriable when the same record may well pass later.
	Reason    string
	Retriable bool
	// Busy is true if the function itself has asked for the retry, so the row is not at fault.
	Busy bool
	// RetryAfter is the shortest wait before a retry, if the function has named one.
	RetryAfter time.Duration
	// Key names the row of a Fail as the function got it, as in "id=4711". It is empty without a key.
	Key string
	// MessageKey is the key that the failed row's message would have had, if the step knows it.
	MessageKey []byte
	// Group is set for a Fail of a message with several rows; see Inline.TrackRows.
	Group *FailedGroup
	// Trace is the function's stack trace of a Fail, or empty.
	Trace string
	// Skipped marks a Fail with ErrSkipped.
	Skipped bool
	// Bypassed is true if the message had no row for the user's code, and so says nothing about it.
	Bypassed bool
	// HasLostResult is true if a step has dropped a result with tableevent.StaleUnknown.
	HasLostResult bool
	// State has the writes to the keyed state, whatever the action.
	State []keyed.Entry

	// step and table locate a Fail in a pipeline.
	step, table string
	// code is set if the message breaks a contract.
	code connectors.Code
}

// Err is why a record failed. A task that fails with what may pass later begins anew by itself.
func (o *Outcome) Err() error {
	err := runner.WithStack(o.Cause(), o.Trace)
	if o.Retriable {
		return connectors.Retriable(err)
	}
	return err
}

// Function is one instance of a user's function. worker/transform has it. It gets one call at a
// time, unless its Profile says otherwise.
type Function interface {
	// Apply returns one outcome for each record, in order. It retries crashes and hangs itself; an error is final for this
	// attempt of the task.
	Apply(ctx context.Context, records []kafka.Fetched) ([]Outcome, error)
	Close() error
}

// Options are the transform connector's own settings.
type Options struct {
	// Output is the topic for what a function keeps or replaces; Routes are further ones that it may name.
	Output string
	Routes []string
	// Plan is what to begin with, and Fallback what to begin with where that does not start; without Open there is none.
	Plan, Fallback Plan
	// Now, if set, is what the plan is by now, and Deployed says when to ask, and is told what works. With an error from Now the old one stays.
	Now      func() (Plan, error)
	Deployed *runner.Deployed
	// Shadow, beside Now, is the version that is to run beside it, and since when it is to; without a Digest there is none.
	Shadow func() (plan Plan, began int64, err error)
	// Canary, beside Now, is the version that a share of the keys is to go through; without a Share there is none.
	Canary func() Canary
	// State is nil for a task without state.
	State *StateOptions
	// Usage meters the step. If it is nil, the task's usage does.
	Usage *runner.Usage
	// Destination is true if the function runs for its side effects.
	Destination bool
	// Transactions is nil unless the function takes whole transactions, inside a sink.
	Transactions *TransactionLimits
	// Program is true for a user's function, and false for a built-in step such as a mapping.
	Program bool
	// Tables matches the topics of the tables that the step gets. It is nil for all tables.
	Tables *regexp.Regexp
	// OrderBy names columns. The changes of a table that have equal values in them keep their order.
	OrderBy []string
	// OnSlow says where the changes of a slow step wait. If it is empty, Scale.Auto selects SlowQueue.
	OnSlow SlowPolicy
	// Name and Then are for steps inside a source or sink: the transform's alias, and the next step.
	Name string
	Then *Options
}

// Plan is how a function is started and scaled.
type Plan struct {
	Scale Scale
	// Open starts an instance.
	Open func(context.Context) (Function, error)
	// OpenExtra, if set, starts the instances beyond the first, on any worker. It may return ErrNoCapacity.
	OpenExtra func(context.Context) (Function, error)
	// Function, Version and Digest say which it is, if it is a deployed one. Two of one Digest are the same.
	Function, Version, Digest string
	// Prove has one instance started at the beginning, whatever Scale says, so that it shows whether it starts.
	Prove bool
	// Contract is nil if the step neither reads nor changes a column.
	Contract *Contract
}

// batchesMax bounds the batches between reader and writer; max.bytes.in.flight bounds their size.
const batchesMax = 4

// fetchBytes is how much is read at a time when max.bytes.in.flight leaves room for it.
const fetchBytes = 2 << 20

// renewEvery is how often the group's offsets are stored again, and passEvery how often those that moved without a record. Tests set them.
var renewEvery, passEvery = runner.RenewOffsets, 5 * time.Second

// Run runs the task until ctx ends or it fails.
func Run(ctx context.Context, d runner.Deps, o Options) (err error) {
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
	topics := runner.NewTopics(admin, d.Settings.Creation)
	if d.Pipeline != "" {
		if err := topics.EnsureTrimmed(ctx, o.Output); err != nil {
			return err
		}
	}
	for _, t := range append([]string{o.Output}, o.Routes...) {
		if err := topics.Ensure(ctx, t); err != nil {
			return err
		}
	}
	if t := d.Settings.Dead.Topic; t != "" {
		if err := admin.EnsureTopic(ctx, t, d.Settings.DeadTopic); err != nil {
			return fmt.Errorf("cannot use the dead letter queue: %w", err)
		}
	}
	mine, err := d.Input(ctx, admin)
	if err != nil {
		return err
	}
	// I1, I3: first the older owner is fenced and its open transaction decided, then the offsets are read.
	producer, end, err := d.Producer(ctx, d.TransactionalID(), kafka.ProducerOptions{})
	if err != nil {
		return err
	}
	defer end()
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	committed, err := admin.GroupCommitted(wait, d.Settings.Group)
	cancel()
	if err != nil {
		return err
	}
	stored, hasRead := map[kafka.TopicPartition]int64{}, false
	for tp, c := range committed {
		stored[tp], hasRead = c.Offset, hasRead || c.Note != kafka.NoteUnread
	}
	defer func() { err = d.NoteGap(ctx, admin, err) }()
	if err := checkGap(ctx, d, admin, o.Output, runner.Input{Partitions: mine, Stored: stored}); err != nil {
		return err
	}
	if err := d.WatchEnds(ctx, admin, producer, o.Output); err != nil {
		return err
	}
	var state *taskState
	if o.State != nil {
		connected() // other tasks must not wait for a long restore
		if state, err = openState(ctx, d, o.State, admin, producer, hasRead); err != nil {
			return err
		}
		defer state.Close()
	}
	from, err := d.StartOffsets(ctx, admin, mine, stored, func(begun map[kafka.TopicPartition]int64) error {
		if err := state.noteStart(ctx, producer, begun); err != nil {
			return err
		}
		producer.AddOffsets(d.Settings.Group, begun) // others may be in the group, and an older owner is fenced
		return producer.Commit(ctx)
	})
	if err == nil {
		err = d.CheckRange(ctx, admin, from)
	}
	if err != nil {
		return err
	}
	if err := d.Behind(ctx, admin, mine); err != nil {
		return err
	}
	var parking *Parking
	if state == nil { // state would have the effects of changes that wait
		if parking, err = OpenParking(ctx, &d, admin, topics, o.Output); err != nil {
			return err
		}
		defer parking.Close()
		if parking != nil && d.Pipeline != "" {
			parking.ownStep = config.StepAlias(d.Connector, d.Config)
		}
	}
	contracts, err := newContractBook(d)
	if err != nil {
		return err
	}
	defer contracts.close()
	hands, err := newCrew(ctx, d, o, state, contracts)
	if err != nil {
		return err
	}
	defer hands.close()
	defer hands.finished.noteStored()
	if parking != nil {
		parking.Steps, hands.routes[parking.log.Topic] = inlineOf(nil, hands), true
		d.Signals.Set(parking.Signals(nil))
		defer d.Signals.Set(nil)
	}
	fetch := kafka.ConsumerOptions{MaxBytes: d.Settings.FetchBytes(fetchBytes), AssignsOnce: true}
	if o.State != nil && o.State.Operator != nil {
		fetch.MaxBytes = d.Settings.FetchBytes(stateFetchBytes)
	}
	consumer, err := kafka.NewConsumer(ctx, d.Kafka, fetch)
	if err != nil {
		return err
	}
	defer consumer.Close()
	consumer.Assign(from)
	connected()
	d.Live.Started()

	l := &loop{Deps: d, opts: o, producer: producer, consumer: consumer, topics: topics, crew: hands, room: semaphore.NewWeighted(int64(d.Settings.MaxBytes)), at: maps.Clone(from), renewed: time.Now()}
	l.backlog, l.state, l.parking = runner.NewBacklog(d.Progress), state, parking
	l.stored.at = map[kafka.TopicPartition]int64{}
	if l.book, err = d.Book(ctx, admin, ""); err != nil {
		return err
	}
	if l.book != nil {
		l.from = maps.Clone(from)
	}
	if o.State != nil && o.State.Operator != nil {
		if l.operated, err = newTransaction(l); err != nil {
			return err
		}
	}
	g, run := errgroup.WithContext(ctx)
	batches := make(chan *batch, min(o.Plan.Scale.Max, batchesMax))
	g.Go(runner.Guard(d.Logger, func() error { return d.WatchInput(run, admin, mine) }))
	g.Go(runner.Guard(d.Logger, func() error {
		return d.WatchOutside(run, outsideEvery, func(ctx context.Context) ([]string, error) {
			return l.changedOutside(ctx, admin)
		})
	}))
	g.Go(runner.Guard(d.Logger, func() error { return d.WatchLag(run, admin, mine, l.backlog) }))
	g.Go(runner.Guard(d.Logger, func() error { return l.read(run, batches) }))
	g.Go(runner.Guard(d.Logger, func() error { return l.write(run, batches) }))
	hands.run(run, g)
	return g.Wait()
}

type loop struct {
	runner.Deps
	opts     Options
	crew     *crew
	producer *kafka.Producer
	consumer *kafka.Consumer
	topics   *runner.Topics
	room     *semaphore.Weighted            // max.bytes.in.flight, of input that is read and not committed (I8)
	book     *ledger.Book                   // nil: the task keeps no ledger
	from     map[kafka.TopicPartition]int64 // where the transaction to come begins, for the ledger
	msgs     []kafka.Message                // memory of a transaction's messages
	backlog  *runner.Backlog
	// at is up to where each partition is done, and renewed when all of it was stored last. passed: control records were, since then. Owned by write.
	at      map[kafka.TopicPartition]int64
	renewed time.Time
	passed  bool
	stored  stored
	// streaming is true once the input has turned out to be a stream topic. Owned by write.
	streaming bool
	// state is nil for a task without state.
	state *taskState
	// operated is set if an operator does the work. Owned by write.
	operated *Transaction
	// parking is nil unless a failed change can wait. uncalled counts the batches that the reader has
	// left to it. within is true inside a transaction of the source, and is owned by write.
	parking  *Parking
	uncalled atomic.Int64
	within   bool
	// hasReadWithin is like within, for the reader.
	hasReadWithin bool
}

func (l *loop) read(ctx context.Context, out chan<- *batch) error {
	for {
		if !l.readsDuringPause() {
			l.Gate.Wait(ctx.Done())
		}
		l.crew.finished.noteStored()
		msgs, late, err := l.poll(ctx)
		if err != nil {
			return l.Explain(err)
		}
		positions := l.consumer.Positions()
		l.backlog.Took(positions, len(msgs))
		l.crew.unread.Store(l.backlog.Unfetched(positions) + int64(len(msgs)))
		if late {
			continue
		}
		if len(msgs) == 0 {
			if err := l.pass(ctx, positions, out); err != nil {
				return err
			}
			continue
		}
		if err := l.crew.hideReloads(msgs); err != nil {
			return err
		}
		for len(msgs) > 0 {
			n := l.Throttle.Cut(min(l.Settings.Cut(msgs), l.portion()))
			if err := l.Throttle.Wait(ctx, l.Live, n); err != nil {
				return err
			}
			b := &batch{in: msgs[:n], outcomes: make([]Outcome, n), next: map[kafka.TopicPartition]int64{}, size: kafka.Size(msgs[:n])}
			msgs = msgs[n:]
			for _, m := range b.in {
				b.next[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.Offset + 1
			}
			if len(msgs) == 0 {
				// The last part of an answer also steps over the control records behind it, so that lag reaches zero.
				for tp := range b.next {
					b.next[tp] = max(b.next[tp], positions[tp].Next)
				}
			}
			if err := l.room.Acquire(ctx, l.weight(b)); err != nil {
				return err
			}
			if err := l.enterGate(ctx, b); err != nil {
				return err
			}
			unread := l.backlog.Unfetched(positions) + int64(len(msgs))
			l.crew.unread.Store(unread)
			if err := l.submit(ctx, b, unread); err != nil {
				return err
			}
			select {
			case out <- b:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// poll waits for messages. late: there were none for passEvery, and the lag is to be told anyhow.
func (l *loop) poll(ctx context.Context) (msgs []kafka.Fetched, late bool, err error) {
	defer l.Live.Enter(runner.WaitInput)()
	wait, cancel := context.WithTimeout(ctx, passEvery)
	defer cancel()
	msgs, err = l.consumer.Poll(wait)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, true, nil
	}
	if err == nil {
		err = l.Settings.Masks.Rewrite(ctx, l.Converters, msgs)
	}
	return msgs, false, err
}

// pass has the writer know of control records and aborted ones behind what it got: an offset that stays before them is out of range when retention has
// deleted them.
func (l *loop) pass(ctx context.Context, positions map[kafka.TopicPartition]kafka.Position, out chan<- *batch) error {
	b := &batch{next: make(map[kafka.TopicPartition]int64, len(positions)), done: make(chan struct{})}
	close(b.done)
	for tp, p := range positions {
		b.next[tp] = p.Next
	}
	select {
	case out <- b:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// weight is what a batch takes of the room: all of it, if it is a single record that is larger.
func (l *loop) weight(b *batch) int64 { return int64(min(b.size, l.Settings.MaxBytes)) }

// write commits batches in the order in which they were read, up to the first that is not done.
func (l *loop) write(ctx context.Context, in <-chan *batch) error {
	var next *batch // out of the channel, but not of the last transaction
	renew := time.NewTicker(min(renewEvery, passEvery))
	defer renew.Stop()
	for {
		if err := l.retryParked(ctx); err != nil {
			return err
		}
		var parkingDue <-chan time.Time
		if l.parking.Busy() {
			parkingDue = time.After(AdvanceEvery)
		}
		b := next
		if b == nil {
			select {
			case b = <-in:
			case <-parkingDue:
				continue
			case <-renew.C:
				if err := l.commit(ctx, nil); err != nil {
					return err
				}
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := l.wait(ctx, b); err != nil {
			return err
		}
		var run []*batch
		run, next = l.finished(b, in)
		submitted := slices.DeleteFunc(slices.Clone(run), func(b *batch) bool { return b.outcomes == nil })
		if err := l.park(ctx, run); err != nil {
			return err
		}
		if err := l.commit(ctx, run); err != nil {
			return err
		}
		written := 0
		for _, b := range run {
			l.room.Release(l.weight(b))
			if len(b.in) > 0 {
				written++
			}
		}
		l.Gate.Done(written)
		l.crew.show(submitted) // Inline has shown the others
	}
}

// wait returns when a batch is done. That may take longer than Kafka keeps the group's offsets, where the function's failures are tried again in place.
func (l *loop) wait(ctx context.Context, b *batch) error {
	defer l.Live.Enter(runner.WaitFunction)()
	if len(b.in) > 0 {
		defer ReportHeld(l.Progress, len(b.in), TimeOf(&b.in[0]))()
	}
	for {
		bounded, cancel := context.WithTimeout(ctx, renewEvery)
		err := l.crew.wait(bounded, b)
		over := bounded.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !over {
			return err
		}
		if err := l.commit(ctx, nil); err != nil {
			return err
		}
	}
}

// finished returns the batches from first on that are done and fit into one transaction, and the one after them if it is out of the channel.
func (l *loop) finished(first *batch, in <-chan *batch) (run []*batch, next *batch) {
	run = []*batch{first}
	records, size := len(first.in), first.size
	for {
		select {
		case next = <-in:
		default:
			return run, nil
		}
		if next.outcomes == nil && len(next.in) > 0 { // its calls are still to come
			return run, next
		}
		select {
		case <-next.done:
		default:
			return run, next
		}
		if records, size = records+len(next.in), size+next.size; records > l.Settings.MaxRecords || size > l.Settings.MaxBytes {
			return run, next
		}
		run = append(run, next)
	}
}

// result is what a transaction is to hold.
type result struct {
	msgs    []kafka.Message
	next    map[kafka.TopicPartition]int64
	used    map[string]struct{}
	in      int
	bytesIn int
	dropped int
	newest  int64
	state   []keyed.Entry
	// sent and sentBytes count the messages that the producer has already.
	sent, sentBytes int
}

func newResult(msgs []kafka.Message) result {
	return result{msgs: msgs, next: map[kafka.TopicPartition]int64{}, used: map[string]struct{}{}}
}

// add adds what became of a batch.
func (l *loop) add(ctx context.Context, r *result, b *batch) error {
	for i, m := range b.in {
		made := len(r.msgs)
		r.newest = max(r.newest, m.TimestampMS)
		r.used[m.Topic] = struct{}{}
		o := b.outcomes[i]
		r.state = append(r.state, o.State...)
		if err := l.checkStream(ctx, &m); err != nil {
			return err
		}
		if !l.streaming && tableevent.Is(&m) {
			if err := l.addPlainEvent(ctx, r, &m, &o); err != nil {
				return err
			}
			r.in++
			continue
		}
		switch o.Action {
		case Keep:
			r.msgs = append(r.msgs, kafka.Message{Topic: l.opts.Output, Partition: -1, Key: m.Key, Value: m.Value, Headers: m.Headers, TimestampMS: m.TimestampMS})
		case Replace:
			for _, x := range o.Records {
				if x.Topic == "" {
					x.Topic = l.opts.Output
				}
				if !l.crew.routes[x.Topic] {
					return configdef.Errorf("the function routed record %s-%d@%d to topic %q, which is not in %s", m.Topic,
						m.Partition, m.Offset, x.Topic, configdef.Ref("transform.routes"))
				}
				if x.TimestampMS == 0 {
					x.TimestampMS = m.TimestampMS
				}
				x.Partition = -1
				r.msgs = append(r.msgs, x)
			}
		case Drop:
			r.dropped++
		case Fail:
			dead, fatal := l.Settings.Dead.Handle(m, deadletter.StageTransform, o.Err())
			if fatal != nil {
				return fatal
			}
			r.dropped++
			r.msgs = append(r.msgs, tableevent.ReloadOmissions(&m, l.opts.Output, contract.ToleratedInReload)...)
			if dead != nil {
				if err := l.topics.FitLetter(ctx, dead, l.Settings.Compression); err != nil {
					return err
				}
				r.msgs = append(r.msgs, *dead)
			}
		default:
			return fmt.Errorf("the function returned no action for record %s-%d@%d", m.Topic, m.Partition, m.Offset)
		}
		if err := l.order(ctx, r.msgs[made:], m.Partition); err != nil {
			return err
		}
		if err := l.fit(ctx, r, made, &m); err != nil {
			return err
		}
		r.in++
	}
	maps.Copy(r.next, b.next)
	r.bytesIn += b.size
	return nil
}

// order keeps messages without a key in the order of the partition that they come from.
func (l *loop) order(ctx context.Context, msgs []kafka.Message, from int32) error {
	for i := range msgs {
		if m := &msgs[i]; m.Key == nil {
			var err error
			if m.Partition, err = l.topics.Place(ctx, m.Topic, from); err != nil {
				return err
			}
		}
	}
	return nil
}

// fit hands a record whose messages, those from made on, are too large for their topics to errors.tolerance.
func (l *loop) fit(ctx context.Context, r *result, made int, of *kafka.Fetched) error {
	for i := made; i < len(r.msgs); i++ {
		err := l.topics.Fits(ctx, &r.msgs[i], l.Settings.Compression)
		if err == nil {
			continue
		}
		if !errors.Is(err, kafka.ErrTooLarge) {
			return err
		}
		dead, fatal := l.Settings.Dead.Handle(*of, deadletter.StageProduce, err)
		if fatal != nil {
			return fatal
		}
		r.dropped++
		r.msgs = append(r.msgs[:made], tableevent.ReloadOmissions(of, l.opts.Output, contract.ToleratedInReload)...)
		if dead == nil {
			return nil
		}
		if err := l.topics.FitLetter(ctx, dead, l.Settings.Compression); err != nil { // the record itself may be as large
			return err
		}
		r.msgs = append(r.msgs, *dead)
		return nil
	}
	return nil
}

func (l *loop) commit(ctx context.Context, run []*batch) error {
	if l.operated != nil && slices.ContainsFunc(run, func(b *batch) bool { return len(b.in) > 0 }) {
		return l.operated.run(ctx, run)
	}
	r := newResult(l.msgs)
	for n, b := range run {
		before := r.in
		err := l.add(ctx, &r, b)
		if err == nil {
			continue
		}
		if r.in > 0 {
			// Whoever skips the record that ends the task goes on behind it, so what is before it must have been done.
			if err := l.commit(ctx, append(run[:n:n], b.until(r.in-before))); err != nil {
				return err
			}
		}
		return err
	}
	maps.Copy(l.at, r.next)
	l.passed = l.passed || r.in == 0 && len(run) > 0
	if time.Since(l.renewed) >= renewEvery || l.passed && len(run) == 0 || l.stored.overwritten() {
		r.next, l.renewed, l.passed = l.at, time.Now(), false
	} else if r.in == 0 {
		return nil // nothing new, or what can wait for a moment: it may come with each transaction of the input
	}
	return tooLarge(run, l.publish(ctx, &r))
}

// publish commits output, state and offsets in one transaction (I3).
func (l *loop) publish(ctx context.Context, r *result) error {
	bytes := r.sentBytes
	for _, m := range r.msgs {
		bytes += len(m.Key) + len(m.Value)
		r.used[m.Topic] = struct{}{}
	}
	defer l.Live.Enter(runner.WaitBroker)()
	if err := l.state.log(ctx, l.producer, r.state); err != nil {
		return err
	}
	if err := l.send(ctx, r.msgs, r.next); err != nil {
		return err
	}
	// I1: no side effect without a lease.
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	bounded, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := l.commitOffsets(bounded, r.next); err != nil {
		return err
	}
	if r.in+len(r.msgs) > 0 { // else nothing has got done
		l.Progress.In(r.in)
		l.Progress.BytesIn(r.bytesIn)
		l.Progress.Committed(r.sent+len(r.msgs), bytes)
		l.Progress.Used(slices.Collect(maps.Keys(r.used))...)
		l.Progress.Dropped(r.dropped)
		l.Progress.Newest(r.newest)
		l.backlog.Did(r.in)
	}
	clear(r.msgs) // their bytes are not held until the next transaction
	l.msgs = r.msgs[:0]
	return nil
}

// tooLarge adds to the broker's refusal of a message which record it was most likely made of, and the way out.
func tooLarge(run []*batch, err error) error {
	if !errors.Is(err, kafka.ErrTooLarge) {
		return err
	}
	var of kafka.Fetched
	most := -1
	for _, b := range run {
		for i := range b.in {
			for _, m := range Made(&b.in[i], &b.outcomes[i]) {
				if n := len(m.Key) + len(m.Value); n > most {
					of, most = b.in[i], n
				}
			}
		}
	}
	return fmt.Errorf("%w: the largest message, of %d bytes, comes from record %s-%d@%d. Raise max.message.bytes of its topic, or make the function return smaller messages", err, most, of.Topic, of.Partition, of.Offset)
}

// send sends a transaction's messages, with its entry in the ledger if there is one.
func (l *loop) send(ctx context.Context, msgs []kafka.Message, next map[kafka.TopicPartition]int64) error {
	if l.book == nil {
		return l.producer.Send(ctx, msgs)
	}
	var from, to []ledger.Place
	for tp, at := range next {
		from, to = append(from, ledger.InputPlace(tp, l.from[tp])), append(to, ledger.InputPlace(tp, at))
		l.from[tp] = at
	}
	return l.producer.SendLast(ctx, msgs, func(o kafka.Origin, tallies []kafka.Tally) (*kafka.Message, error) {
		return l.book.Entry(o, tallies, l.producer.Ends(), from, to)
	})
}
