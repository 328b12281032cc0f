package sink

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// putAll takes the messages of an input through to the target, as fast as the throttle and the function allow.
func (l *loop) putAll(ctx context.Context, in *input) error {
	for at := 0; at < len(in.msgs); {
		rest := len(in.msgs) - at
		if !l.holder.catching {
			l.backlog.WaitsSince(cmp.Or(l.open.oldest, oldestTime(in.msgs[at:])))
			l.backlog.Holds(in.passed, in.more+rest+l.open.msgs)
		}
		n := l.Throttle.Cut(l.function.Cut(l.holder.untilFailed(in.msgs[at:])))
		if err := l.Throttle.Wait(ctx, l.Live, n); err != nil {
			return err
		}
		if err := l.put(ctx, in, at, n); err != nil {
			return err
		}
		at += n
		if at < len(in.msgs) && !l.holder.catching && time.Since(l.offsets.last) >= time.Second {
			if err := l.offsets.commit(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// put takes n messages of the input, from the first on, through to the target.
func (l *loop) put(ctx context.Context, in *input, first, n int) error {
	msgs := in.msgs[first : first+n]
	helped, err := l.sharing.takeBlocks(ctx, msgs, l.holder.catching)
	switch {
	case err != nil:
		return err
	case in.rows != nil:
		return l.passDecoded(ctx, msgs, seamsOf(in.seams, first, n), in.rows, first)
	case l.function == nil:
		l.decoder.decodeOutcomes(&l.now, msgs, nil, helped)
		return l.passDecoded(ctx, msgs, seamsOf(in.seams, first, n), &l.now, 0)
	}
	// A skipped message gets another call after the decision about the failure before it.
	outcomes := slices.Repeat([]pipe.Outcome{{Skipped: true}}, n)
	for len(msgs) > 0 {
		if err := l.applyToSkipped(ctx, msgs, outcomes, helped); err != nil {
			return err
		}
		n = 0
		for n < len(msgs) && !outcomes[n].Skipped {
			n++
		}
		if n == 0 {
			continue
		}
		l.noteLostValues(ctx, msgs[:n], outcomes)
		l.decoder.decodeOutcomes(&l.now, msgs[:n], outcomes, helped)
		if err := l.passDecoded(ctx, msgs[:n], seamsOf(in.seams, first, n), &l.now, 0); err != nil {
			return err
		}
		msgs, outcomes, first = msgs[n:], outcomes[n:], first+n
	}
	return nil
}

// applyToSkipped replaces the skipped outcomes before the first failure by those of the function.
func (l *loop) applyToSkipped(
	ctx context.Context, msgs []kafka.Fetched, outcomes []pipe.Outcome, helped *helpedBlocks,
) error {
	given := make([]kafka.Fetched, 0, len(msgs))
	for i := 0; i < len(msgs) && (outcomes[i].Skipped || outcomes[i].Action != pipe.Fail); i++ {
		switch {
		case !outcomes[i].Skipped:
		case l.holder.leavesOut(&msgs[i]) || helped.has(&msgs[i]):
			outcomes[i] = pipe.Outcome{Action: pipe.Replace}
		default:
			given = append(given, l.tables.asFirstLoad(msgs[i]))
		}
	}
	got, err := l.function.Apply(ctx, given)
	for i := 0; len(got) > 0 && err == nil; i++ {
		if outcomes[i].Skipped {
			outcomes[i], got = got[0], got[1:]
		}
	}
	return err
}

// passOutcomes takes messages that have passed the steps to the target.
func (l *loop) passOutcomes(ctx context.Context, msgs []kafka.Fetched, seams []seam, outcomes []pipe.Outcome) error {
	l.noteLostValues(ctx, msgs, outcomes)
	l.decoder.decodeOutcomes(&l.now, msgs, outcomes, nil)
	return l.passDecoded(ctx, msgs, seams, &l.now, 0)
}

// passDecoded takes messages to the target. Their rows are in r, from the message first on.
func (l *loop) passDecoded(ctx context.Context, msgs []kafka.Fetched, seams []seam, r *rows, first int) error {
	switch {
	case len(r.ends) < first+len(msgs): // decode has ended at an error that is not the message's fault
		return r.unread[len(r.unread)-1].err
	case seams != nil || l.holder.catching && isStream(&msgs[0]):
		return l.passStream(ctx, msgs, seams, r, first)
	}
	return l.passAll(ctx, msgs, r, first)
}

// oldestTime returns the time of the first change among messages in Unix ms, or 0.
func oldestTime(msgs []kafka.Fetched) int64 {
	for i := range msgs {
		if !tableevent.IsCommit(&msgs[i]) {
			return sourceTime(&msgs[i])
		}
	}
	return 0
}

// passRows is pass, and also writes the records before one that ends the task.
func (l *loop) passRows(ctx context.Context, msgs []kafka.Fetched, r *rows, first int) error {
	l.noteLostValues(ctx, msgs, nil)
	err := l.pass(ctx, msgs, r, first)
	// Whoever skips a record that ends the task goes on behind it, so what is before it must have been done.
	_, stages := l.task.(connectors.Stager)
	for err != nil && l.rejecter.refused != nil && (!stages || len(l.tables.streams) == 0) {
		at := *l.rejecter.refused
		l.rejecter.refused = nil
		n := slices.IndexFunc(msgs, func(m kafka.Fetched) bool { return placeOf(m) == at })
		if n <= 0 {
			break
		}
		msgs = msgs[:n]
		if before := l.pass(ctx, msgs, r, first); before != nil {
			err = before
		}
	}
	return err
}

// pass takes messages to the target. Their rows are in r, from the message first on.
func (l *loop) pass(ctx context.Context, msgs []kafka.Fetched, r *rows, first int) error {
	defer l.Live.Enter(runner.WaitPut)()
	if len(l.rejecter.rejected) == 0 {
		clear(l.rejecter.failed)
	}
	for _, u := range r.unread {
		if u.at < first || u.at >= first+len(msgs) {
			continue
		}
		if connectors.IsRetriable(u.err) {
			return u.err // not the record's fault
		}
		if u.passing {
			u.err = connectors.Retriable(u.err) // not before: errors.tolerance=all passes over it
		}
		if err := l.rejecter.reject(ctx, &msgs[u.at-first], 0, u.stage, u.err); err != nil {
			return err
		}
	}
	l.records, l.from = r.of(first, len(msgs))
	if !l.holder.catching {
		n, bytes := measure(msgs)
		l.Progress.In(n)
		l.Progress.BytesIn(bytes)
		l.Progress.Delay.Observe(delay.Fetched, changesOf(msgs), time.Now())
	}
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	if err := l.write(ctx, r, first, len(msgs)); err != nil {
		return err
	}
	if err := l.letters.buried(ctx); err != nil {
		return err
	}
	l.passed(msgs)
	return nil
}

// measure counts messages without commit marks, and their bytes.
func measure(msgs []kafka.Fetched) (n, bytes int) {
	for i := range msgs {
		if m := &msgs[i]; !tableevent.IsCommit(m) {
			n, bytes = n+1, bytes+len(m.Key)+len(m.Value)
		}
	}
	return n, bytes
}

// write delivers n messages, without the records that are held back or tolerated as errors.
func (l *loop) write(ctx context.Context, r *rows, first, n int) error {
	if l.courier != nil {
		from, to := r.span(first, n)
		return l.courier.write(ctx, r, from, to)
	}
	for l.rejecter.withhold(); len(l.records) > 0 || l.open.staged && !l.within; l.rejecter.withhold() {
		if err := l.letters.buried(ctx); err != nil { // first: a target that keeps offsets moves on with what it gets
			return err
		}
		err := l.retry(ctx, func() error { return l.deliver(ctx) })
		if err == nil {
			l.tables.count(l.records, l.from)
			l.taken(l.from)
			return nil
		}
		if l.open.staged && errors.As(err, new(avoidableError)) {
			return errRewind
		}
		if guilty := connectors.Blamed(err); len(guilty) > 0 {
			err = l.rejecter.condemn(ctx, guilty)
		} else {
			err = l.holder.suspendBlocked(ctx, l.from, err)
		}
		if err != nil || l.open.staged {
			return cmp.Or(err, errRewind)
		}
	}
	return nil
}

// avoidableError is the error of a sink that has switched to another way of writing. The same task
// must get the staged records again, because a new one would not know of the switch.
type avoidableError interface {
	error
	AvoidsCause()
}

// retry applies errors.retry.timeout to a call of the sink, unless an error discards staged records.
func (l *loop) retry(ctx context.Context, call func() error) error {
	if l.open.staged {
		return call()
	}
	return l.Settings.Retry.Do(ctx, call)
}

// taken notes that the target has got messages, whose offsets a Durable one stores.
func (l *loop) taken(msgs []kafka.Fetched) {
	if !l.holder.catching {
		if advance(l.open.own, msgs); !l.open.staged && l.offsets.own != nil {
			for tp, o := range l.open.own {
				l.offsets.own[tp] = max(l.offsets.own[tp], o)
			}
		}
		return
	}
	for i := range msgs {
		m, t := &msgs[i], l.tables.tableOf(&msgs[i])
		h := t.openHold()
		h.Next, h.Written, h.SinceMS, l.catcher.caught = m.Offset+1, m.Offset+1, m.TimestampMS, true
		if l.tables.touch(t); t.Name == "" && l.offsets.own != nil {
			l.offsets.own[t.tp] = h.Next
		}
	}
}

// passed notes that messages are done as soon as the target has no open transaction.
func (l *loop) passed(msgs []kafka.Fetched) {
	l.holder.countHeld(msgs)
	if l.holder.catching {
		return
	}
	if len(l.offsets.held) > 0 {
		l.gathered.add(msgs, time.Now())
	} else {
		l.gathered = gatheredLoad{}
	}
	n, bytes := measure(msgs)
	l.open.msgs, l.open.bytes = l.open.msgs+n, l.open.bytes+bytes
	for i := range msgs {
		if !tableevent.IsCommit(&msgs[i]) { // its time is not the source's
			l.open.newest = max(l.open.newest, msgs[i].TimestampMS)
		}
	}
	l.open.changes.Merge(changesOf(msgs))
	if advance(l.open.done, msgs); l.open.staged {
		l.open.oldest = cmp.Or(l.open.oldest, oldestTime(msgs))
		l.Live.Moved()
		return
	}
	for tp, o := range l.open.done {
		l.offsets.done[tp] = max(l.offsets.done[tp], o)
		l.Progress.Used(tp.Topic)
	}
	l.Progress.Delay.Observe(delay.Written, l.open.changes, time.Now())
	l.Progress.Newest(l.open.newest)
	l.Progress.Committed(l.open.msgs, l.open.bytes)
	l.open.reset()
	maps.DeleteFunc(l.rejecter.rejected, func(at recordPlace, _ bool) bool {
		return at.offset < l.offsets.done[kafka.TopicPartition{Topic: at.topic, Partition: at.partition}]
	})
}

// partCommitter is a sink that can commit a stream's batch in several transactions.
type partCommitter interface {
	// AllowCommits lists the offsets of the messages after which the next Flush may also commit.
	AllowCommits(after map[connectors.TopicPartition][]int64)
}

// putAndFlush writes the batch to the target. If ctx has ended meanwhile, another worker may own the task, so it does
// no more.
func (l *loop) putAndFlush(ctx context.Context) error {
	if len(l.records) > 0 {
		l.unmarkProven()
		leave := l.Live.Call(runner.WaitPut)
		err := l.task.Put(ctx, l.records)
		leave()
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
	}
	defer l.Live.Call(runner.WaitFlush)()
	if s, ok := l.task.(partCommitter); ok {
		s.AllowCommits(l.commitPoints)
	}
	end := l.flush
	stager, stages := l.task.(connectors.Stager)
	if stages = stages && l.within; stages {
		end = stager.Stage
	}
	if err := end(ctx); err != nil {
		return err
	}
	l.open.staged = stages
	return nil
}

// flush notes what a Gatherer holds back: after a call that has failed, it may not know.
func (l *loop) flush(ctx context.Context) error {
	if err := l.task.Flush(ctx); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if h, ok := l.task.(connectors.Gatherer); ok {
		l.offsets.held = h.Held()
	}
	return nil
}

// finishGathered waits until all records that the sink has got are durable.
func (l *loop) finishGathered(ctx context.Context) error {
	g, gathers := l.task.(connectors.Gatherer)
	if !gathers {
		return nil
	}
	defer l.Live.Call(runner.WaitFlush)()
	for {
		g.Finish()
		if err := l.idle(ctx); err != nil || len(l.offsets.held) == 0 {
			return err
		}
		if err := backoff.Sleep(ctx, commitEvery); err != nil {
			return err
		}
	}
}
