package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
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
		err = fmt.Errorf("consumer group %s has members elsewhere (%d)", group, n)
		err = connectors.Retriable(configdef.WithAdvice(err, configdef.Advice{
			Connector: ": stop the connector with this name in the other cluster, or set consumer.override.group.id",
			Pipeline:  ": stop the pipeline with this name in the other cluster",
		}))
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

// offsetKeeper knows how far the target is, and stores that in the consumer group. It belongs to the
// loop's goroutine; only keep and changedOutside run beside it.
type offsetKeeper struct {
	runner.Deps
	task   connectors.SinkTask
	admin  *kafka.Admin
	tables *catalog
	joins  bool // the task is a connectors.Member and stores the group's offsets itself
	// addNotes, if set, completes the offsets that a commit is about to store.
	addNotes func(fresh map[kafka.TopicPartition]kafka.Committed)

	held   map[connectors.TopicPartition]int64 // what a Gatherer has put and not made durable
	own    map[kafka.TopicPartition]int64      // the offsets that the target itself keeps; nil: none
	noted  map[kafka.TopicPartition]int64      // those that the group's notes have
	first  map[kafka.TopicPartition]int64      // what held had at the last commit
	done   map[kafka.TopicPartition]int64
	stored map[kafka.TopicPartition]int64
	last   time.Time

	storing sync.Mutex // guards: renewed, and the group's offsets from their reading to their writing
	renewed time.Time
}

// newOffsetKeeper starts at the offsets from. own has the target's offsets, or is nil.
func newOffsetKeeper(
	d runner.Deps, task connectors.SinkTask, admin *kafka.Admin, tables *catalog,
	from, own map[kafka.TopicPartition]int64,
) *offsetKeeper {
	return &offsetKeeper{
		Deps: d, task: task, admin: admin, tables: tables, own: own, noted: maps.Clone(own), done: from,
		first: map[kafka.TopicPartition]int64{}, stored: map[kafka.TopicPartition]int64{}, renewed: time.Now(),
	}
}

// commit stores the group's offsets of what was flushed (I2), also in the middle of what was polled.
func (k *offsetKeeper) commit(ctx context.Context) error {
	k.last = time.Now()
	if k.joins {
		return nil
	}
	k.storing.Lock()
	defer k.storing.Unlock()
	fresh := map[kafka.TopicPartition]kafka.Committed{}
	renew := time.Since(k.renewed) >= renewEvery
	for tp := range k.done {
		o := k.durable(tp)
		if t := k.tables.byName[tableKey{tp: tp}]; t != nil && t.openHold() != nil { // a suspended plain partition
			o = min(o, t.openHold().Next)
		}
		if was, ok := k.stored[tp]; renew || was != o || !ok && k.own != nil {
			c := kafka.Committed{Offset: o}
			first, gathered := k.held[connectors.TopicPartition(tp)]
			own, ok := k.own[tp]
			switch was, before := k.first[tp]; {
			case gathered && before && was != first:
				delete(k.noted, tp) // some of it is durable, and what the target says by now is its matter
			case !gathered && ok:
				k.noted[tp] = own
			}
			if delete(k.first, tp); gathered {
				k.first[tp] = first
			}
			if own, ok := k.noted[tp]; ok {
				c.Note = strconv.FormatInt(own, 10)
			}
			fresh[tp] = c
		}
	}
	if k.addNotes != nil {
		k.addNotes(fresh)
	}
	if len(fresh) == 0 {
		return nil
	}
	if err := k.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	defer k.Live.Enter(runner.WaitBroker)()
	bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := k.admin.CommitGroup(bounded, k.Settings.Group, fresh); err != nil {
		return err
	}
	for tp, c := range fresh {
		k.stored[tp] = c.Offset
	}
	if renew {
		k.renewed = time.Now()
	}
	return nil
}

// keep renews the group's offsets while run is busy: retries in place can take longer than Kafka keeps the offsets.
func (k *offsetKeeper) keep(ctx context.Context, mine []kafka.TopicPartition) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(renewEvery):
		}
		if err := k.renew(ctx, mine); err != nil && ctx.Err() == nil {
			k.Logger.Warn("cannot renew the group's offsets; Kafka deletes them after offsets.retention.minutes",
				"err", err)
		}
	}
}

func (k *offsetKeeper) renew(ctx context.Context, mine []kafka.TopicPartition) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	if time.Since(k.renewed) < 2*renewEvery {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err := k.RenewOf(ctx, k.admin, mine)
	if err == nil {
		k.renewed = time.Now()
	}
	return err
}

// durable returns the offset before which the target has committed all records that are not held back.
func (k *offsetKeeper) durable(tp kafka.TopicPartition) int64 {
	if first, ok := k.held[connectors.TopicPartition(tp)]; ok {
		return min(first, k.done[tp])
	}
	return k.done[tp]
}

// restartOffset returns the lowest offset at which the next task can start.
func (k *offsetKeeper) restartOffset(tp kafka.TopicPartition) int64 {
	k.storing.Lock()
	defer k.storing.Unlock()
	if own, ok := k.own[tp]; ok {
		return min(own, k.stored[tp])
	}
	return k.stored[tp]
}

// targetOffsets returns the offsets that a Durable sink has stored. Other sinks have none.
func (k *offsetKeeper) targetOffsets(
	ctx context.Context, of []kafka.TopicPartition,
) (map[kafka.TopicPartition]int64, error) {
	out := map[kafka.TopicPartition]int64{}
	durable, ok := k.task.(connectors.Durable)
	if !ok || len(of) == 0 {
		return out, nil
	}
	ask := make([]connectors.TopicPartition, len(of))
	for i, tp := range of {
		ask[i] = connectors.TopicPartition(tp)
	}
	defer k.Live.Call(runner.WaitFlush)()
	kept, err := durable.Offsets(ctx, ask)
	if code, _ := connectors.CodeOf(err); code == connectors.CodeRecordsLost {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("cannot read the offsets stored in the target: %w", err)
	}
	for _, tp := range of {
		if o, ok := kept[connectors.TopicPartition(tp)]; ok {
			out[tp] = o
		}
	}
	return out, nil
}
