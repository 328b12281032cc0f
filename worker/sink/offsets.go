package sink

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// begin stores the task's start offsets if the group has none (I5). It runs before the target is asked, because that
// can take long. It fails unless the task is alone.
func begin(ctx context.Context, d runner.Deps, admin *kafka.Admin, mine []kafka.TopicPartition) error {
	if err := alone(ctx, admin, d.Settings.Group); err != nil {
		return err
	}
	stored, err := d.Stored(ctx, admin)
	if err == nil {
		_, err = d.StartOffsets(ctx, admin, mine, stored, nil)
	}
	return err
}

// alone fails while other members consume in the group: the task could not commit its offsets, and their records would
// be written twice.
func alone(ctx context.Context, admin *kafka.Admin, group string) error {
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	n, err := admin.GroupMembers(wait, group)
	if err == nil && n > 0 {
		err = connectors.Retriable(fmt.Errorf("consumer group %s has members elsewhere (%d): stop the connector with this name in the other cluster, or set consumer.override.group.id", group, n))
	}
	return err
}

func groupOffsets(
	ctx context.Context, d runner.Deps, admin *kafka.Admin,
) (map[kafka.TopicPartition]kafka.Committed, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return admin.GroupCommitted(ctx, d.Settings.Group)
}

// storedOffsets returns the offsets to continue from: the target's own if it stores any, otherwise the group's. own has
// only the target's.
//
// The target knows only records that it has received. It does not know that the task has passed control records and
// skipped records after them. When retention has deleted these, the target's offset is out of range. So the group's
// offset has a note of the target's offset at that time. If the target still has that offset, the group's offset
// counts. Otherwise the target was reset, for example from a backup, and its own offset counts.
func storedOffsets(
	ctx context.Context, d runner.Deps, task connectors.SinkTask, group map[kafka.TopicPartition]kafka.Committed,
	mine []kafka.TopicPartition,
) (stored, own map[kafka.TopicPartition]int64, err error) {
	stored = map[kafka.TopicPartition]int64{}
	for tp, c := range group {
		stored[tp] = c.Offset
	}
	durable, ok := task.(connectors.Durable)
	if !ok {
		return stored, nil, nil
	}
	ask := make([]connectors.TopicPartition, len(mine))
	for i, tp := range mine {
		ask[i] = connectors.TopicPartition(tp)
	}
	defer d.Live.Call(runner.WaitOpen)()
	kept, err := durable.Offsets(ctx, ask)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the offsets stored in the target: %w", err)
	}
	own = map[kafka.TopicPartition]int64{}
	lost := map[kafka.TopicPartition]int64{}
	for at, o := range kept {
		tp := kafka.TopicPartition(at)
		own[tp] = o
		c, ok := group[tp]
		if (!ok || strings.HasPrefix(c.Note, runner.Untouched)) && o > 0 {
			lost[tp] = o
		}
		// A pipeline that leads a sink back to an earlier topic places it there with the note NoteUnread.
		if c.Note != strconv.FormatInt(o, 10) && c.Note != kafka.NoteUnread || c.Offset < o {
			stored[tp] = o
		}
	}
	if len(lost) > 0 {
		return nil, nil, d.Lost(lost)
	}
	if _, gathers := task.(connectors.Gatherer); gathers { // of records that leave nothing in its files it keeps no offset
		return stored, own, nil
	}
	forgotten := map[kafka.TopicPartition]int64{}
	for _, tp := range mine {
		_, has := own[tp]
		if had, err := strconv.ParseInt(group[tp].Note, 10, 64); !has && err == nil && had > 0 && group[tp].Offset >= had {
			forgotten[tp] = had
		}
	}
	switch {
	case len(forgotten) == 0:
	case len(own) > 0:
		return nil, nil, d.Forgotten(forgotten)
	case d.Pipeline != "":
		emptied := errors.New("the target no longer has the sink's offsets, so it lacks the earlier rows: most likely it " +
			"was emptied or created again")
		return nil, nil, d.Stranded(emptied, connectors.CodeRecordsLost, "")
	default: // it is another one now, or was made anew
		d.Logger.Warn("the target has no offsets of this task; the task continues from the consumer group's offsets. To start again, reset the connector's offsets", "partitions", len(forgotten))
	}
	return stored, own, nil
}

// commit stores the group's offsets of what was flushed (I2), also in the middle of what was polled.
func (l *loop) commit(ctx context.Context) error {
	if l.last = time.Now(); l.joins {
		return nil
	}
	l.storing.Lock()
	defer l.storing.Unlock()
	fresh := map[kafka.TopicPartition]kafka.Committed{}
	renew := time.Since(l.renewed) >= renewEvery
	for tp := range l.done {
		o := l.durable(tp)
		if t := l.tables.byName[tableKey{tp: tp}]; t != nil && t.openHold() != nil { // a suspended plain partition
			o = min(o, t.openHold().Next)
		}
		if was, ok := l.stored[tp]; renew || was != o || !ok && l.own != nil {
			c := kafka.Committed{Offset: o}
			first, gathered := l.held[connectors.TopicPartition(tp)]
			own, ok := l.own[tp]
			switch was, before := l.first[tp]; {
			case gathered && before && was != first:
				delete(l.noted, tp) // some of it is durable, and what the target says by now is its matter
			case !gathered && ok:
				l.noted[tp] = own
			}
			if delete(l.first, tp); gathered {
				l.first[tp] = first
			}
			if own, ok := l.noted[tp]; ok {
				c.Note = strconv.FormatInt(own, 10)
			}
			fresh[tp] = c
		}
	}
	l.transactions.addNotes(fresh)
	if len(fresh) == 0 {
		return nil
	}
	if err := l.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	defer l.Live.Enter(runner.WaitBroker)()
	bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := l.admin.CommitGroup(bounded, l.Settings.Group, fresh); err != nil {
		return err
	}
	for tp, c := range fresh {
		l.stored[tp] = c.Offset
	}
	if renew {
		l.renewed = time.Now()
	}
	return nil
}

// keep renews the group's offsets while run is busy: retries in place can take longer than Kafka keeps the offsets.
func (l *loop) keep(ctx context.Context, mine []kafka.TopicPartition) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(renewEvery):
		}
		if err := l.renew(ctx, mine); err != nil && ctx.Err() == nil {
			l.Logger.Warn("cannot renew the group's offsets; Kafka deletes them after offsets.retention.minutes", "err", err)
		}
	}
}

func (l *loop) renew(ctx context.Context, mine []kafka.TopicPartition) error {
	l.storing.Lock()
	defer l.storing.Unlock()
	if time.Since(l.renewed) < 2*renewEvery {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err := l.RenewOf(ctx, l.admin, mine)
	if err == nil {
		l.renewed = time.Now()
	}
	return err
}
