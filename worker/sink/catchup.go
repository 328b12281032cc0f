package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// retryDelay is the time between two catch-ups. Tests shorten it.
var retryDelay = parked.RetryDelay()

const (
	// catchUpTurn is how long a catch-up and the normal reading each use the sink before the other gets it.
	catchUpTurn = time.Second
	// gathererTurn is the same for a Gatherer, which finishes its files after each turn of the catch-up.
	gathererTurn = 10 * time.Second
	// endless is the stop of a hold that has not failed in the current catch-up.
	endless = math.MaxInt64
)

// catchUpWriter takes the messages of a catch-up to the target. The catcher calls it between two
// inputs of the normal reading.
type catchUpWriter interface {
	putAll(ctx context.Context, in *input) error
	finishGathered(ctx context.Context) error
}

// catcher reads the records of held tables again, with a second consumer. One catch-up serves all held tables, so
// their records keep their order, which foreign keys may need.
type catcher struct {
	runner.Deps
	admin   *kafka.Admin
	tables  *catalog
	holder  *holder
	offsets *offsetKeeper
	writer  catchUpWriter
	// now has the rows that the writer has decoded last.
	now *rows
	// gathers is true if the sink is a Gatherer, and usesPortions if it is a sender with a courier.
	gathers, usesPortions bool

	// behind is the reader of the current catch-up; nil: there is none.
	behind *reader
	// heldFlow is nil unless the sink runs a user's function.
	heldFlow *heldFlow
	// caught is true if the sink has got records of the catch-up in this turn.
	caught bool
	turnAt time.Time
	// portion limits the inputs of a sender's catch-up.
	portion portion
}

// catchUp gives the held tables their turn if it is due. busy says that the normal reading has more input.
func (c *catcher) catchUp(ctx context.Context, busy bool) error {
	if c.behind == nil && len(c.tables.holding) > 0 && time.Now().After(c.holder.retryAt) {
		c.holder.retryAt = time.Now().Add(retryDelay.Delay(c.holder.retries))
		if err := c.beginCatchUp(ctx); err != nil {
			return err
		}
	}
	if c.behind == nil || busy && time.Now().Before(c.turnAt) {
		return nil
	}
	began, turn := time.Now(), catchUpTurn
	if c.gathers {
		turn = gathererTurn
	}
	// catching stays set after an error: the holds may be ahead of the target then.
	c.holder.catching, c.caught = true, false
	more := true
	for yields := c.Gate.Paused() && !c.heldFlow.isBusy(); more && !yields; {
		var err error
		if c.heldFlow != nil {
			more, yields, err = c.heldFlow.advance(ctx, turn)
		} else {
			more, err = c.readBehind(ctx)
		}
		if err != nil {
			return err
		}
		yields = yields || time.Since(began) >= turn || c.Gate.Paused()
	}
	if c.caught {
		if err := c.writer.finishGathered(ctx); err != nil {
			return err
		}
		c.holder.retries = 0
	}
	c.holder.catching, c.turnAt = false, time.Now().Add(time.Since(began))
	if !more {
		c.heldFlow.reset(nil)
		c.behind.close()
		c.behind, c.holder.retryAt = nil, time.Now().Add(retryDelay.Delay(c.holder.retries))
		c.holder.retries++
	}
	return c.tables.save(ctx)
}

// beginCatchUp opens a reader for the tables that can continue, if there are any.
func (c *catcher) beginCatchUp(ctx context.Context) error {
	var held []*table
	for t := range c.tables.holding {
		if h := t.openHold(); h != nil {
			if h.stop = 0; h.From < c.offsets.done[t.tp] {
				held = append(held, t)
			}
		}
	}
	if err := c.locateHolds(ctx, held); err != nil {
		return err
	}
	from, gathered := map[kafka.TopicPartition]int64{}, false
	for _, t := range held {
		if h := t.openHold(); !c.tables.mustWait(t) {
			h.stop, gathered = endless, gathered || c.offsets.durable(t.tp) < h.From
			if at, ok := from[t.tp]; !ok || h.Next < at {
				from[t.tp] = h.Next
			}
		}
	}
	if len(from) == 0 {
		c.holder.retries++
		return nil
	}
	// The records before a hold must never come again after those of its catch-up (I4).
	if gathered {
		if err := c.writer.finishGathered(ctx); err != nil {
			return err
		}
	}
	if err := c.offsets.commit(ctx); err != nil {
		return err
	}
	c.heldFlow.reset(from)
	c.behind = &reader{deps: c.Deps}
	if c.usesPortions {
		c.portion, c.behind.cut = portion{}, c.cutPortion
	}
	return c.behind.seek(ctx, from)
}

// locateHolds asks the target how far each catch-up is, and Kafka whether it still has the records from there on.
func (c *catcher) locateHolds(ctx context.Context, held []*table) error {
	virtual := func(t *table) kafka.TopicPartition {
		return kafka.TopicPartition{Topic: t.tp.Topic, Partition: t.openHold().Partition}
	}
	var ask []kafka.TopicPartition
	earliest := map[kafka.TopicPartition]int64{}
	for _, t := range held {
		if t.Name != "" && !c.tables.isPaused(t) {
			ask = append(ask, virtual(t))
		}
		if _, known := earliest[t.tp]; !known {
			bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
			first, err := c.admin.ListOffsets(bounded, t.tp.Topic, kafka.Earliest)
			if cancel(); err != nil {
				return fmt.Errorf("cannot read the start of topic %s: %w", t.tp.Topic, err)
			}
			maps.Copy(earliest, first)
		}
	}
	written, err := c.offsets.targetOffsets(ctx, ask)
	if err != nil {
		return err
	}
	// A Gatherer stores no offset for records that leave nothing in its files.
	exact := c.offsets.own != nil && !c.gathers
	for _, t := range held {
		h := t.openHold()
		if at := written[virtual(t)]; at > h.Next || at < h.Written && exact && slices.Contains(ask, virtual(t)) {
			h.Next, h.Written = max(h.From, at), at
		}
		c.heal(t, earliest[t.tp])
	}
	return nil
}

// heal moves a hold that cannot continue to a reload or drop that replaces its records. Without one, it marks a hold
// whose records Kafka has deleted.
func (c *catcher) heal(t *table, earliest int64) {
	h, healed := t.openHold(), c.tables.supersededBefore(t)
	for _, member := range c.tables.family(t) {
		healed = min(healed, c.tables.supersededBefore(member))
	}
	stuck := h.Next < earliest || h.obsolete && h.Next < healed
	if stuck && (healed >= earliest || t.Gone > 0 && healed == t.Gone-1) {
		c.Logger.Warn("the sink skips the waiting records of a table that was reloaded or dropped",
			"table", t.Name, "cause", cmp.Or(h.Cause, causeLost))
		h.Next, h.obsolete = max(healed, earliest), false
		if h.Limited {
			h.LimitsAt = healed + 1
		}
	}
	if lost := h.Next < earliest; lost != h.lost {
		h.lost, c.tables.urgent = lost, true
	}
}

// readBehind delivers one input of the catch-up. It reports whether a table needs more.
func (c *catcher) readBehind(ctx context.Context) (more bool, err error) {
	wanted, reached, err := c.readHeld(ctx)
	if errors.Is(err, kafka.ErrOutOfRange) {
		return false, nil // the next catch-up finds the tables that have lost records
	} else if err != nil {
		return false, err
	}
	wanted.msgs = slices.DeleteFunc(wanted.msgs, func(m kafka.Fetched) bool {
		return m.Offset >= c.offsets.done[partitionOf(&m)]
	})
	began := time.Now()
	if err := c.writer.putAll(ctx, wanted); err != nil {
		return false, err
	}
	if c.behind.cut != nil {
		c.portion.note(countRows(wanted.msgs), time.Since(began))
	}
	c.now.reset()
	return c.advanceHolds(reached), nil
}

// readHeld returns the messages of held tables in the catch-up's next input, and the offsets after it.
func (c *catcher) readHeld(
	ctx context.Context,
) (wanted *input, reached map[kafka.TopicPartition]int64, err error) {
	in, err := c.behind.next(ctx, func() ([]kafka.Fetched, error) { return c.behind.poll(ctx, commitEvery) })
	if err != nil {
		return nil, nil, err
	}
	wanted, reached = &input{}, map[kafka.TopicPartition]int64{}
	advance(reached, in.msgs)
	if in.more == 0 {
		for tp, p := range in.passed {
			reached[tp] = p.Next
		}
	}
	for i := range in.msgs {
		m := &in.msgs[i]
		t := c.tables.tableOf(m)
		isRename := t != nil && tableevent.Is(m) && t.Formers[m.Offset] != ""
		if isRename || !c.holder.skips(t, m.Offset) {
			wanted.msgs = append(wanted.msgs, *m)
		}
	}
	if len(in.msgs) > 0 {
		c.Live.Moved()
	}
	return wanted, reached, nil
}

// advanceHolds notes that the catch-up has passed offsets. It closes the holds that have reached the normal reading,
// and reports whether others are still on their way.
func (c *catcher) advanceHolds(reached map[kafka.TopicPartition]int64) (more bool) {
	for t := range c.tables.holding {
		h := t.openHold()
		if h == nil || h.stop == 0 {
			continue
		}
		if next := min(reached[t.tp], c.offsets.done[t.tp], h.stop); next > h.Next {
			h.Next = next
			c.tables.touch(t)
		}
		if h.Next > h.Failed {
			h.clearCause()
		}
		h.Settled.keepRange(h.Next, endless)
		if h.Next >= c.offsets.done[t.tp] && h.Next < h.leftOutEnd {
			h.stop = min(h.stop, h.Next) // the next catch-up continues
		}
		if h.stop == endless && h.Next >= c.offsets.done[t.tp] {
			h.Closed, c.tables.urgent = true, true
			c.tables.holdChanges++
			c.tables.touch(t)
			c.Logger.Info("a table has caught up", "topic", t.tp.Topic, "table", t.Name)
		}
		more = more || h.stop == endless && !h.Closed
	}
	return more
}

// cutPortion returns how many of a catch-up's messages contain one portion of held rows.
func (c *catcher) cutPortion(msgs []kafka.Fetched) int {
	rows := c.portion.rows()
	for i := range msgs {
		if m := &msgs[i]; !c.holder.skips(c.tables.tableOf(m), m.Offset) {
			rows -= rowsIn(m)
		}
		if rows <= 0 {
			return i + 1
		}
	}
	return len(msgs)
}
