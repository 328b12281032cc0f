package sink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/worker/runner"
)

// errRewind says that the target has discarded staged records, and that the cause has been dealt with.
var errRewind = errors.New("the staged records must be read again")

// uncommitted is the progress that the target's next commit makes durable.
type uncommitted struct {
	// staged is true if the target has an open transaction.
	staged      bool
	done, own   map[kafka.TopicPartition]int64
	msgs, bytes int
	// oldest and newest are times of messages, in Unix ms.
	oldest, newest int64
	changes        delay.Changes
}

func (u *uncommitted) reset() {
	*u = uncommitted{done: map[kafka.TopicPartition]int64{}, own: map[kafka.TopicPartition]int64{}}
}

// advance raises the offsets of partitions to those after the messages.
func advance(offsets map[kafka.TopicPartition]int64, msgs []kafka.Fetched) {
	for i := range msgs {
		if tp := partitionOf(&msgs[i]); i+1 == len(msgs) || partitionOf(&msgs[i+1]) != tp {
			offsets[tp] = max(offsets[tp], msgs[i].Offset+1)
		}
	}
}

// passStream is passRows for messages of stream topics, whose events keep their place among the records. seams is nil
// if the sink may commit anywhere.
func (l *loop) passStream(ctx context.Context, msgs []kafka.Fetched, seams []seam, r *rows, first int) error {
	_, commitsParts := l.task.(partCommitter)
	if commitsParts {
		seams = withTransactionEnds(msgs, seams)
	}
	from := 0
	passBatch := func(to int) error {
		l.within = seams != nil && seams[to-1] != between
		if commitsParts {
			l.commitPoints = commitPoints(msgs[from:to], seamsOf(seams, from, to-from))
			defer func() { l.commitPoints = nil }()
		}
		return l.passRows(ctx, msgs[from:to], r, first+from)
	}
	passUntil := func(end int) error {
		for from < end {
			to := end
			if l.saved != nil {
				to = from + untilIncident(msgs[from:end])
			}
			if commitsParts && seams != nil {
				to = from + untilCommit(seams[from:to], l.open.staged)
			}
			if err := passBatch(to); err != nil {
				return err
			}
			from = to
		}
		return nil
	}
	for _, at := range slices.Sorted(maps.Keys(r.events)) {
		i, e := at-first, r.events[at]
		if i < 0 || i >= len(msgs) {
			continue
		}
		if e.event.Kind == connectors.StreamSynced {
			l.findings.restore(ctx) // the findings of earlier tasks precede the token too
			l.tables.expectSync(&msgs[i], e.event)
			continue
		}
		if err := passUntil(i); err != nil {
			return err
		}
		l.within = seams != nil && seams[i] != between
		if err := l.passEvent(ctx, &msgs[i], e); err != nil {
			return err
		}
		from = i // the event's message counts as done with the next records
	}
	return passUntil(len(msgs))
}

// rewind continues at the last commit of the target. That can be a table event within the discarded transaction.
func (l *loop) rewind(ctx context.Context) error {
	if l.ahead != nil {
		<-l.ahead
		l.ahead = nil
	}
	l.open.reset()
	l.within = false
	kept, err := l.offsets.targetOffsets(ctx, slices.Collect(maps.Keys(l.offsets.done)))
	if err != nil {
		return err
	}
	for tp, o := range kept {
		if o < l.offsets.own[tp] {
			return runner.ErrAgain // the target has lost commits
		}
		l.offsets.own[tp], l.offsets.done[tp] = o, max(l.offsets.done[tp], o)
	}
	return l.reader.seek(ctx, l.offsets.done)
}

// mayCatchUp reports whether the normal reading can be interrupted here. A target of events has no
// transactions, and may wait for a call in the middle of one of the source.
func (l *loop) mayCatchUp() bool {
	hasNoTransactions := l.courier != nil || l.Settings.Events && l.catcher.heldFlow != nil
	return !l.within || hasNoTransactions
}

// tendTables runs between two inputs. It answers sync events, retries held tables, and reports the states.
func (l *loop) tendTables(ctx context.Context, in *input) error {
	t := l.tables
	if err := t.restoreIfLoaded(ctx); err != nil {
		return err
	}
	if err := l.spreading.tend(ctx, t, l.function, l.saved, l.open.staged); err != nil {
		return err
	}
	if l.mayCatchUp() {
		g, gathers := l.task.(connectors.Gatherer)
		isAwaited := l.holder.requests.finish.Swap(false) || len(t.syncs) > 0
		if gathers && len(l.offsets.held) > 0 && (isAwaited || l.gathered.isDue(t, time.Now())) {
			l.gathered = gatheredLoad{}
			g.Finish()
			if err := l.idle(ctx); err != nil {
				return err
			}
		}
		retry := l.catcher.catchUp
		if l.courier != nil {
			retry = l.courier.retrier.turn
		}
		if err := retry(ctx, in.hasBacklog()); err != nil {
			return err
		}
		if err := l.sharing.offerLoad(ctx, l.offsets.done, l.open.staged, !l.flow.isEmpty()); err != nil {
			return err
		}
	}
	if err := l.check.confirmTarget(ctx, l.open.staged); err != nil {
		return err
	}
	if err := l.tendSavedRows(ctx); err != nil {
		return err
	}
	t.report(l.offsets.durable)
	return t.tidy(ctx, l.offsets.restartOffset)
}
