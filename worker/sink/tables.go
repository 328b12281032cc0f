package sink

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// tableEvent is a table event among the messages of rows. Its message has no records.
type tableEvent struct {
	event  *tableevent.Event
	sample record.Record
	// problem is the error of a converter or a transform with the sample row.
	problem error
	// refusal is the error of a step whose contract the event's table breaks.
	refusal error
	// hasMessage is true if the steps have made a message of a truncation.
	hasMessage bool
}

// passAll is passRows for messages that may contain table events. An event follows the flush of the earlier records of
// its partition. The records of different partitions stay together, because a foreign key may need that.
func (l *loop) passAll(ctx context.Context, msgs []kafka.Fetched, r *rows, first int) error {
	if len(r.events) == 0 {
		return l.passRows(ctx, msgs, r, first)
	}
	todo := make([]int, len(msgs))
	for i := range todo {
		todo[i] = i
	}
	for len(todo) > 0 {
		var part rows
		var now []kafka.Fetched
		var later []int
		unflushed, waits := map[kafka.TopicPartition]bool{}, map[kafka.TopicPartition]bool{}
		for _, i := range todo {
			tp := kafka.TopicPartition{Topic: msgs[i].Topic, Partition: msgs[i].Partition}
			switch e := r.events[first+i]; {
			case waits[tp] || e != nil && unflushed[tp]:
				waits[tp], later = true, append(later, i)
				continue
			case e != nil:
				if err := l.passEvent(ctx, &msgs[i], e); err != nil {
					return err
				}
			default:
				unflushed[tp] = true
			}
			part.copyMessage(r, first+i) // also an event's, so that it counts as done
			now = append(now, msgs[i])
		}
		if err := l.passRows(ctx, now, &part, 0); err != nil {
			return err
		}
		todo = later
	}
	return nil
}

// copyMessage appends the records or the error of a message of other rows.
func (r *rows) copyMessage(other *rows, at int) {
	byIndex := func(u unread, at int) int { return u.at - at }
	if i, failed := slices.BinarySearchFunc(other.unread, at, byIndex); failed {
		u := other.unread[i]
		u.at = len(r.ends)
		r.unread = append(r.unread, u)
	}
	if first, end := other.span(at, 1); len(other.states) > 0 {
		r.states = append(r.states, other.states[first:end]...)
	}
	records, from := other.of(at, 1)
	r.records, r.from = append(r.records, records...), append(r.from, from...)
	r.ends = append(r.ends, len(r.records))
}

// passEvent applies an event unless its table is held. A lasting error suspends the table.
func (l *loop) passEvent(ctx context.Context, m *kafka.Fetched, e *tableEvent) error {
	t := l.tables.tableOf(m)
	if t == nil {
		return nil
	}
	err := l.applyOrHold(ctx, t, m, e)
	if l.holder.catching {
		return err
	}
	return cmp.Or(l.tables.noteHeldLimit(ctx, t, &e.event.TableEvent), err)
}

func (l *loop) applyOrHold(ctx context.Context, t *table, m *kafka.Fetched, e *tableEvent) error {
	if err := l.holder.holdRename(ctx, t, m); err != nil || l.holder.skips(t, m.Offset) {
		return err
	}
	// A copy must not follow the shape that a step refuses. A target of events waits at the table's next row.
	err := e.refusal
	if code, _ := connectors.CodeOf(err); l.Settings.Events || !contracts.IsHold(code) {
		if err = l.followTable(ctx, t, m, e); err == nil {
			return nil
		}
		err = fmt.Errorf("cannot apply the event %s of table %s: %w", e.event.Kind, e.event.Name, err)
	}
	if ctx.Err() != nil || connectors.IsRetriable(err) || connectors.WantsRestart(err) || !l.holder.canSuspend(m) {
		return err
	}
	if err := l.holder.suspend(ctx, t, m, err); err != nil {
		return err
	}
	if err := l.holder.holdRename(ctx, t, m); err != nil || !l.open.staged {
		return err
	}
	return errRewind
}

func (l *loop) followTable(ctx context.Context, t *table, m *kafka.Fetched, e *tableEvent) error {
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	if err := l.spreading.requireSingleTask(ctx); err != nil {
		return err
	}
	tp, event := t.tp, new(l.tables.ownEvent(*e.event).TableEvent)
	if h := t.openHold(); h != nil && h.LimitsAt == m.Offset+1 && !e.event.Empties() {
		event.Limited, event.Exempt = l.Connector, ""
	}
	task, follows := l.task.(connectors.TableFollower)
	switch {
	case l.Settings.Events:
		return l.noteMissed(ctx, tp, m, e)
	case !follows:
		return l.findings.set(ctx, tp, event, event.Unapplied("this sink does not apply table events"))
	}
	t.abandonIfIncomplete(event, &e.sample, m.Offset)
	_, stages := l.task.(connectors.Stager)
	l.open.staged = stages && l.within
	event.Stream, event.Within, e.sample.Partition = isStream(m), l.open.staged, l.holder.partitionFor(m)
	var found *connectors.Finding
	if err := l.retry(ctx, func() (err error) {
		defer l.Live.Call(runner.WaitFlush)()
		found, err = task.FollowTable(ctx, *event, &e.sample)
		return err
	}); err != nil {
		return err
	}
	l.taken([]kafka.Fetched{*m})
	if event.Stream && e.sample.Value != nil {
		t.Topic = e.sample.Topic
	}
	if found == nil && t.Scattered {
		found = event.Unapplied("a step sends its rows to other tables than its events")
	}
	if e.problem != nil {
		found = &connectors.Finding{
			Code: connectors.CodeEventNotApplied, Table: event.Name,
			Message: fmt.Sprintf("The sink cannot apply the event %s of table %s, because its sample row fails: %v",
				event.Kind, event.Name, e.problem),
			Fix: "correct the converters and transforms",
		}
	}
	return l.findings.set(ctx, tp, event, found)
}
