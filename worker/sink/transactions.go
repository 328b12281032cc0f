package sink

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/whole"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
)

// lookBack is the number of offsets before its start in which a task looks for an open transaction.
const lookBack = 1024

// transactionFlow is the reading of a sink whose function takes whole transactions. It uses no holds,
// because they divide a stream by table. A nil transactionFlow is idle.
//
//	reader ──► steps and condition ──► whole.Assembler ──► whole.Queue ──► function
type transactionFlow struct {
	l          *loop
	steps      *pipe.TransactionSteps
	assemblers map[kafka.TopicPartition]*whole.Assembler
	queue      whole.Queue
	problems   transactionProblems
	// called has the transactions in the window.
	called []*whole.Transaction
	// read is the consumer's place after the last input. It has no messages.
	read input
	// storedNotes are the notes of the group's offsets.
	storedNotes map[kafka.TopicPartition]string
}

func takesTransactions(steps *pipe.Options) bool {
	return steps != nil && (steps.Transactions != nil || takesTransactions(steps.Then))
}

// useTransactions prepares a sink whose function takes transactions. group has the stored offsets.
func (l *loop) useTransactions(ctx context.Context, group map[kafka.TopicPartition]kafka.Committed) error {
	steps := l.function.TransactionSteps()
	if steps == nil {
		return nil
	}
	if !l.Settings.Events {
		return fmt.Errorf("connector %s is no pipeline's target, so its function cannot get transactions", l.Connector)
	}
	f := &transactionFlow{
		l: l, steps: steps, queue: whole.Queue{Parks: l.Settings.ParkRows},
		assemblers: map[kafka.TopicPartition]*whole.Assembler{}, storedNotes: map[kafka.TopicPartition]string{},
	}
	f.problems = transactionProblems{Deps: l.Deps, queue: &f.queue, limits: steps.Limits}
	for tp, from := range l.offsets.done {
		earlier, err := f.readBefore(ctx, tp, from)
		if err != nil {
			return connectors.Retriable(fmt.Errorf("cannot find the first transaction in topic %s: %w", tp.Topic, err))
		}
		f.assemblers[tp] = whole.NewAssembler(tp.Topic, whole.Limits(steps.Limits), from, earlier)
		f.queue.AddStream(f.assemblers[tp], whole.ParseProgress(from, group[tp].Note))
	}
	l.transactions, l.reader.sequencer, l.requests.keepsActions = f, nil, true
	l.offsets.addNotes = f.addNotes
	return nil
}

func (f *transactionFlow) readBefore(ctx context.Context, tp kafka.TopicPartition, end int64) ([]whole.Message, error) {
	first, err := f.l.admin.ListOffsets(ctx, tp.Topic, kafka.Earliest)
	if err != nil {
		return nil, err
	}
	type offsets = map[kafka.TopicPartition]int64
	var earlier []whole.Message
	from := offsets{tp: max(first[tp], end-lookBack)}
	err = kafka.ReadRange(ctx, f.l.Kafka, kafka.ConsumerOptions{}, from, offsets{tp: end}, func(m kafka.Fetched) error {
		if m.Offset < end {
			earlier = append(earlier, f.classify(&m))
		}
		return nil
	})
	return earlier, err
}

func (f *transactionFlow) classify(m *kafka.Fetched) whole.Message {
	label, _ := tableevent.StreamOf(m)
	out := whole.Message{
		Offset: m.Offset, TimeMS: m.TimestampMS, Table: label.Table, Transaction: tableevent.TransactionOf(m.Headers),
	}
	switch omission, isOmission := tableevent.OmissionOf(m); {
	case tableevent.IsFinalCommit(m):
		out.Kind = whole.Commit
	case tableevent.IsCommit(m):
		out.Kind = whole.OvertakingCommit
	case isOmission && omission.IsOfReload():
	case isOmission && omission.Table == "":
		out.Kind = whole.LostLog
	case isOmission && omission.Cause == contract.OmittedForLoad:
		out.Kind, out.Table, out.AwaitsLoad = whole.Change, omission.Table, true
	case isOmission:
		out.Kind, out.Table = whole.Change, omission.Table
		out.Defect = fmt.Sprintf("is incomplete: a change of table %s %s", omission.Table, omission.Cause)
	case m.Value != nil && pipe.OpensTransaction(m): // a tombstone only repeats its delete
		out.Kind = whole.Change
	}
	if out.Kind == whole.Change && !f.l.tables.selects(out.Table) {
		out.Kind = whole.Foreign
	}
	return out
}

func (f *transactionFlow) isBusy() bool { return f != nil && len(f.called) > 0 }

// turn runs one round of reads and calls. It returns the consumer's place.
func (f *transactionFlow) turn(ctx context.Context) (*input, error) {
	l, wait := f.l, flowTick
	if !l.windsDown() && f.queue.Unstarted() == 0 && f.queue.HasRoom(l.Settings.MaxBytes) {
		if err := f.readInput(ctx); err != nil {
			return nil, err
		}
		wait = 0
	}
	if err := f.checkHolds(ctx); err != nil {
		return nil, err
	}
	f.problems.serveRequests(l.requests.takeActions())
	if err := f.startCalls(ctx); err != nil {
		return nil, err
	}
	if err := f.collect(ctx, wait); err != nil {
		return nil, err
	}
	changes, oldestMS := f.queue.Sweep()
	for tp := range f.assemblers {
		l.offsets.done[tp] = f.queue.Progress(tp.Topic).Offset
	}
	if f.read.passed != nil {
		l.backlog.WaitsSince(oldestMS)
		l.backlog.Holds(f.read.passed, f.read.more+changes)
	}
	if err := f.problems.report(ctx, l.tables.notes); err != nil {
		return nil, err
	}
	return &f.read, l.tendTables(ctx, &f.read)
}

// checkHolds refuses changes that were held back while the function took single changes.
func (f *transactionFlow) checkHolds(ctx context.Context) error {
	if err := f.l.tables.restoreIfLoaded(ctx); err != nil {
		return err
	}
	for t := range f.l.tables.holding {
		if t.openHold() != nil {
			return fmt.Errorf("single changes of table %s still wait, apart from their transactions: apply the target "+
				"without per: transaction until they have passed", t.Name)
		}
	}
	return nil
}

func (f *transactionFlow) readInput(ctx context.Context) error {
	l := f.l
	in, err := l.reader.next(ctx, func() ([]kafka.Fetched, error) {
		if f.isBusy() {
			return l.reader.poll(ctx, flowTick)
		}
		return l.gather(ctx)
	})
	if err != nil {
		return err
	}
	defer clear(in.msgs)
	if err := l.tables.observe(ctx, in); err != nil {
		return err
	}
	if err := f.assemble(ctx, in.msgs); err != nil {
		return err
	}
	f.read = input{passed: in.passed, more: in.more}
	for tp, p := range in.passed {
		if in.more == 0 {
			f.assemblers[tp].Pass(p.Next)
		}
	}
	if n, bytes := measure(in.msgs); n > 0 {
		l.Progress.In(n)
		l.Progress.BytesIn(bytes)
		l.Live.Moved()
	}
	return nil
}

// assemble runs messages through the steps, and queues the transactions that they end.
func (f *transactionFlow) assemble(ctx context.Context, msgs []kafka.Fetched) error {
	var wanted []kafka.Fetched
	var places []int
	parts := make([]whole.Message, len(msgs))
	for i := range msgs {
		parts[i] = f.classify(&msgs[i])
		if m := &msgs[i]; (parts[i].Kind == whole.Change || tableevent.Is(m)) && !f.l.tables.ignores(m) {
			wanted, places = append(wanted, *m), append(places, i)
		}
	}
	selected, err := f.steps.Select(ctx, wanted)
	if err != nil {
		return err
	}
	for n, i := range places {
		parts[i].Changes, parts[i].Order = selected[n].Changes, selected[n].Order
		if tableevent.Is(&msgs[i]) && len(parts[i].Changes) > 0 && !f.l.Settings.TruncationsUnhandled {
			parts[i].Kind, parts[i].Transaction = whole.Change, tableevent.TransactionOf(parts[i].Changes[0].Headers)
		}
		if err := selected[n].Err; err != nil {
			parts[i].Defect = "is incomplete. " + err.Error()
		}
	}
	withheld := map[[2]string]*whole.Transaction{} // the latest one of each stream and table
	for i := range msgs {
		if err := f.noteMessage(ctx, &msgs[i], len(parts[i].Changes)); err != nil {
			return err
		}
		switch t := f.assemblers[partitionOf(&msgs[i])].Add(&parts[i]); {
		case t == nil:
		case t.Unloaded != "":
			withheld[[2]string{t.Stream, t.Unloaded}] = t
		case t.IsCut:
			f.l.Progress.Notice("The function has not got transaction " + t.ID + ", which began before the target's start")
		default:
			f.queue.Add(t)
		}
	}
	for _, t := range withheld {
		f.l.findings.noteWithheld(ctx, kafka.TopicPartition{Topic: t.Stream}, withheldFinding(t))
	}
	return ctx.Err()
}

// withheldFinding rounds its time up to a minute, because each new text is a write to Kafka.
func withheldFinding(t *whole.Transaction) *connectors.Finding {
	before := time.UnixMilli(t.TimeMS).UTC().Truncate(time.Minute).Add(time.Minute)
	return &connectors.Finding{
		Code: connectors.CodeChangesMissed, Table: t.Unloaded,
		Message: fmt.Sprintf("The function has not got some transactions from before %s, because they may lack "+
			"changes of table %s. The table awaited its load, or was changed by a cascade",
			before.Format(time.DateTime+" MST"), t.Unloaded),
	}
}

// noteMessage applies a table event, or counts a row's selected changes.
func (f *transactionFlow) noteMessage(ctx context.Context, m *kafka.Fetched, changes int) error {
	l := f.l
	switch t := l.tables.tableOf(m); {
	case tableevent.IsCommit(m), !l.tables.selectsMessage(m):
	case tableevent.Is(m):
		e, err := tableevent.Decode(m)
		if err != nil {
			return err
		}
		if e.Kind != connectors.StreamSynced {
			return l.passEvent(ctx, m, &tableEvent{event: e, hasMessage: changes > 0})
		}
		l.findings.restore(ctx)
		l.tables.expectSync(m, e)
	case t == nil:
	case tableevent.Has(m.Headers, deadletter.ReplayedHeader):
		l.Progress.Notice("The function has not got changes of table " + t.Name + " that came after their transactions")
	case changes > 0 && m.Offset >= t.Counted:
		t.Changes, t.Counted = t.Changes+int64(changes), m.Offset+1
		l.tables.touch(t)
	}
	return nil
}

func (f *transactionFlow) startCalls(ctx context.Context) error {
	l, window := f.l, f.steps.Window
	if l.windsDown() {
		window.WithdrawTail()
		return nil
	}
	next := f.queue.Next(time.Now(), l.Throttle.Cut(window.Room()))
	if len(next) == 0 {
		l.function.Expect(int64(f.queue.Unstarted()))
		return nil
	}
	l.function.Expect(int64(f.queue.Unstarted()+f.read.more) + l.backlog.Unfetched(f.read.passed))
	if err := l.Throttle.Wait(ctx, l.Live, len(next)); err != nil {
		return err
	}
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	msgs := make([]kafka.Fetched, len(next))
	for i, t := range next {
		msgs[i] = (&pipe.SourceTransaction{Table: t.Tables[0], Changes: t.Changes, Order: t.Order}).Message(t.Stream)
	}
	f.called = append(f.called, next...)
	return window.Add(ctx, msgs)
}

// collect takes the results of finished calls, after waiting for at most so long.
func (f *transactionFlow) collect(ctx context.Context, wait time.Duration) error {
	if !f.isBusy() {
		return backoff.Sleep(ctx, 10*wait) // only a retry or a user can end this wait
	}
	if err := f.steps.Window.Wait(ctx, wait); err != nil {
		return err
	}
	outcomes, err := f.steps.Window.Take(ctx, len(f.called))
	for i, t := range f.called[:len(outcomes)] {
		switch o := &outcomes[i]; {
		case o.Skipped:
			f.queue.PutBack(t)
		case o.Action == pipe.Fail:
			f.problems.fail(t, o)
		default:
			f.queue.Succeed(t)
			f.l.Progress.Used(t.Stream)
			f.l.Progress.Newest(t.TimeMS)
			f.l.Progress.Committed(t.Size.Changes, t.Size.Bytes)
		}
	}
	f.called = f.called[len(outcomes):]
	return err
}

// addNotes completes the offsets that the task is about to store. A failure to store them ends
// the task.
func (f *transactionFlow) addNotes(fresh map[kafka.TopicPartition]kafka.Committed) {
	for tp := range f.assemblers {
		p := f.queue.Progress(tp.Topic)
		_, hasMoved := fresh[tp]
		if note := p.Note(); hasMoved || note != f.storedNotes[tp] {
			fresh[tp], f.storedNotes[tp] = kafka.Committed{Offset: p.Offset, Note: note}, note
		}
	}
}
