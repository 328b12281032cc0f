package sink

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

const (
	tableNote = parked.TableNote
	// tidyEvery is how often the catalog stores its counters, and removes finished entries.
	tidyEvery = 30 * time.Second
)

// startNotes reads the notes that earlier tasks have left, once. It is safe for concurrent use.
type startNotes struct {
	once   sync.Once
	found  map[string]json.RawMessage
	err    error
	loaded atomic.Bool
}

func (s *startNotes) load(ctx context.Context, n *runner.Notes) (map[string]json.RawMessage, error) {
	s.once.Do(func() {
		s.found, s.err = n.Load(ctx)
		s.loaded.Store(s.err == nil)
	})
	return s.found, s.err
}

// store is the part of a catalog that reads and writes its notes.
type store struct {
	admin   *kafka.Admin
	notes   *runner.Notes
	earlier *startNotes
	// start has the offsets at which the task has started. fresh are the partitions that no task has read before.
	start map[kafka.TopicPartition]int64
	fresh map[kafka.TopicPartition]bool
	// confirmed has the target's own offsets as the group has noted them. A lower start means that it has lost commits.
	confirmed map[kafka.TopicPartition]int64

	restored bool
	unsaved  map[*table]bool
	tidied   time.Time
}

// newStore shares the reading of the notes with the findings. group has the consumer group's offsets.
func newStore(
	f *tableFindings, start map[kafka.TopicPartition]int64, group map[kafka.TopicPartition]kafka.Committed,
) store {
	s := store{
		notes: runner.NewNotes(f.Deps, f.admin), admin: f.admin, earlier: f.earlier, start: maps.Clone(start),
		fresh: map[kafka.TopicPartition]bool{}, confirmed: map[kafka.TopicPartition]int64{}, unsaved: map[*table]bool{},
	}
	for tp, offset := range start {
		s.fresh[tp] = offset == 0 || strings.HasPrefix(group[tp].Note, runner.Untouched)
		s.confirmed[tp], _ = strconv.ParseInt(group[tp].Note, 10, 64) // 0 for other notes
	}
	return s
}

func noteOf(t *table) string { return tableNote + t.tp.Topic + "/" + t.Name }

// checkGap fails if a pipeline's sink has missed records. Notes of tables prove an earlier read.
func checkGap(ctx context.Context, f *tableFindings) (err error) {
	if f.Pipeline == "" {
		return nil
	}
	in := runner.Input{Partitions: f.mine}
	if in.Notes, err = f.earlier.load(ctx, f.notes); err != nil {
		return err
	}
	if in.Stored, err = f.Stored(ctx, f.admin); err != nil {
		return err
	}
	in.WasRead = func(tp kafka.TopicPartition, since uint64) (bool, error) {
		for name, value := range in.Notes {
			var t table
			if strings.HasPrefix(name, noteOf(&table{tp: tp})) && json.Unmarshal(value, &t) == nil && t.Epoch >= since {
				return true, nil
			}
		}
		return false, nil
	}
	return f.CheckGap(ctx, f.admin, in)
}

// admit prepares the catalog for the messages of a stream topic.
func (c *catalog) admit(ctx context.Context, topic string) error {
	if c.streams[topic] {
		return nil
	}
	if len(c.paused) > 0 && !c.canHold {
		return fmt.Errorf("this sink cannot pause single tables: remove %s", connectors.PausedTablesKey)
	}
	if err := runner.CheckStream(ctx, c.admin, topic); err != nil {
		return err
	}
	c.streams[topic] = true
	return c.restore(ctx)
}

// restoreIfLoaded restores the tables of idle streams. It never waits, because plain topics do not need the notes.
func (c *catalog) restoreIfLoaded(ctx context.Context) error {
	if !c.earlier.loaded.Load() {
		return nil
	}
	return c.restore(ctx)
}

func (c *catalog) restore(ctx context.Context) error {
	if c.restored {
		return nil
	}
	found, err := c.earlier.load(ctx, c.notes)
	if err != nil {
		return err
	}
	c.restored, c.urgent = true, true
	var obsolete []connectors.Note
	for name, value := range found {
		rest, ours := strings.CutPrefix(name, tableNote)
		t := &table{}
		t.tp.Topic, _, _ = strings.Cut(rest, "/")
		if !ours {
			continue
		}
		damaged := json.Unmarshal(value, t) != nil || slices.Contains(t.Holds, nil)
		if _, mine := c.start[t.tp]; !mine {
			if c.IsSpread && slices.Contains(c.Settings.Topics, t.tp.Topic) { // another task reads it now
				continue
			}
			c.needsAllChanges = c.Settings.Events
			if c.Settings.Events && c.hasLoadOf(t) {
				c.loadedElsewhere[t.lastingName()] = true
			}
			continue
		}
		switch {
		case !c.fresh[t.tp] && damaged:
			return c.damagedNote(name)
		case !c.fresh[t.tp]:
			c.adopt(t)
		case !damaged && t.Gone == 0 && t.Loaded > 0 && t.Epoch < c.VoidBelow(connectors.TopicPartition(t.tp)):
			// After a reset, the table's events may have expired. Comparisons still need its source.
			kept := c.named(t.tp, t.Name)
			kept.Source = t.Source
			c.touch(kept)
		default: // the offsets were reset, or the topic was created again
			obsolete = append(obsolete, connectors.Note{Name: name})
		}
		c.Progress.NoteSource(t.Name, t.Source)
	}
	keys, err := c.restoreParked(found)
	if err != nil {
		return err
	}
	return c.save(ctx, slices.Concat(obsolete, keys, c.restoreJoined(found))...)
}

func (c *catalog) damagedNote(name string) error {
	err := fmt.Errorf("note %s in topic %s is damaged", name, c.OffsetsTopic)
	return connectors.WithCode(err, connectors.CodeStateDamaged, connectors.ActionReset)
}

// adopt adds a stored table. If a user has moved the offset back before a hold, the task reads its records anyway.
func (c *catalog) adopt(t *table) {
	c.followDestination(t)
	if t.Epoch < c.VoidBelow(connectors.TopicPartition(t.tp)) {
		t.Holds = slices.DeleteFunc(t.Holds, func(h *hold) bool { return h.Closed || c.start[t.tp] <= h.Next })
		for _, h := range t.Holds {
			h.Written = 0 // the target's offset is void
			h.Settled.keepRange(0, c.start[t.tp])
		}
		c.touch(t)
	} else if c.start[t.tp] < c.confirmed[t.tp] {
		c.reopen(t)
	}
	c.byName[tableKey{t.tp, t.Name}] = t
	if t.ID != "" {
		c.byID[tableKey{t.tp, t.ID}] = t
	}
	if len(t.Holds) > 0 {
		c.holding[t] = true
	}
}

// reopen repeats a catch-up that the target may have lost. The target's offset then says where it continues.
func (c *catalog) reopen(t *table) {
	for i, h := range t.Holds {
		if !h.Closed || h.Next > c.start[t.tp] {
			h.Closed, h.Next, h.Written, t.Holds = false, h.From, 0, t.Holds[:i+1]
			c.touch(t)
			return
		}
	}
}

// touch notes that a table has changed.
func (c *catalog) touch(t *table) {
	if c.stale = true; t.Name != "" {
		c.unsaved[t] = true
	}
}

// save stores the changed tables, after the given notes.
func (c *catalog) save(ctx context.Context, list ...connectors.Note) error {
	if len(c.parked.unsaved) > 0 { // first, because a hold may move past their changes
		list, c.urgent = append(list, c.parked.unsavedNotes()...), true
	}
	for t := range c.unsaved {
		t.Epoch = c.Epoch
		value, err := json.Marshal(t)
		if err != nil {
			return err
		}
		list = append(list, connectors.Note{Name: noteOf(t), Value: value})
	}
	if len(list) == 0 {
		return nil
	}
	if err := c.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	defer c.Live.Enter(runner.WaitBroker)()
	if err := c.notes.Save(ctx, list...); err != nil {
		return err
	}
	clear(c.unsaved)
	clear(c.parked.unsaved)
	return nil
}

// tidy stores the counters now and then. It forgets closed holds and dropped tables that no task can meet again.
func (c *catalog) tidy(ctx context.Context, restartOffset func(kafka.TopicPartition) int64) error {
	if time.Since(c.tidied) < tidyEvery {
		return nil
	}
	c.tidied = time.Now()
	for t := range c.holding {
		for len(t.Holds) > 0 && t.Holds[0].Closed && t.Holds[0].Next <= restartOffset(t.tp) {
			t.Holds = t.Holds[1:]
			c.touch(t)
		}
		if len(t.Holds) == 0 {
			delete(c.holding, t)
		}
	}
	var obsolete []connectors.Note
	if c.Settings.Events {
		restartOffset = c.replayOffsets(ctx)
	}
	for key, t := range c.byName {
		if c.parked.of(t) != nil {
			continue
		}
		for len(t.Foreign) > 0 && len(t.Holds) == 0 && t.Foreign[0].To > 0 && t.Foreign[0].To <= restartOffset(t.tp) {
			t.Foreign = t.Foreign[1:]
		}
		isPast := t.Gone > 0 && len(t.Holds) == 0 && t.Gone <= restartOffset(t.tp)
		if isPast && !c.holdsBefore(t.tp, t.Gone) {
			delete(c.byName, key)
			delete(c.unsaved, t)
			c.last, c.families, obsolete = nil, nil, append(obsolete, connectors.Note{Name: noteOf(t)})
		}
	}
	for key, t := range c.byID {
		if c.byName[tableKey{t.tp, t.Name}] != t {
			delete(c.byID, key)
		}
	}
	return c.save(ctx, obsolete...)
}

// holdsBefore reports whether a catch-up may read messages before an offset. It meets the rows of
// all tables there, and would add a forgotten table again.
func (c *catalog) holdsBefore(tp kafka.TopicPartition, offset int64) bool {
	for t := range c.holding {
		if h := t.openHold(); h != nil && t.tp == tp && h.Next < offset {
			return true
		}
	}
	return false
}
