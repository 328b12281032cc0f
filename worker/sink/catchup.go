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

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/runner"
)

// retryDelay is the time between two catch-ups. Tests shorten it.
var retryDelay = backoff.Policy{Min: time.Second, Max: 15 * time.Second}

const (
	// catchUpTurn is how long a catch-up and the normal reading each use the sink before the other gets it.
	catchUpTurn = time.Second
	// gathererTurn is the same for a Gatherer, which finishes its files after each turn of the catch-up.
	gathererTurn = 10 * time.Second
	// endless is the stop of a hold that has not failed in the current catch-up.
	endless = math.MaxInt64
)

// catcher reads the records of held tables again, with a second consumer. One catch-up serves all held tables, so
// their records keep their order, which foreign keys may need.
type catcher struct {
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
func (l *loop) catchUp(ctx context.Context, busy bool) error {
	if l.behind == nil && len(l.tables.holding) > 0 && time.Now().After(l.holder.retryAt) {
		l.holder.retryAt = time.Now().Add(retryDelay.Delay(l.holder.retries))
		if err := l.beginCatchUp(ctx); err != nil {
			return err
		}
	}
	if l.behind == nil || busy && time.Now().Before(l.turnAt) {
		return nil
	}
	began, turn := time.Now(), catchUpTurn
	if _, gathers := l.task.(connectors.Gatherer); gathers {
		turn = gathererTurn
	}
	// catching stays set after an error: the holds may be ahead of the target then.
	l.holder.catching, l.caught = true, false
	more := true
	for yields := l.Gate.Paused() && !l.heldFlow.isBusy(); more && !yields; {
		var err error
		if l.heldFlow != nil {
			more, yields, err = l.heldFlow.advance(ctx, turn)
		} else {
			more, err = l.readBehind(ctx)
		}
		if err != nil {
			return err
		}
		yields = yields || time.Since(began) >= turn || l.Gate.Paused()
	}
	if l.caught {
		if err := l.finishGathered(ctx); err != nil {
			return err
		}
		l.holder.retries = 0
	}
	l.holder.catching, l.turnAt = false, time.Now().Add(time.Since(began))
	if !more {
		l.heldFlow.reset(nil)
		l.behind.close()
		l.behind, l.holder.retryAt = nil, time.Now().Add(retryDelay.Delay(l.holder.retries))
		l.holder.retries++
	}
	return l.tables.save(ctx)
}

// beginCatchUp opens a reader for the tables that can continue, if there are any.
func (l *loop) beginCatchUp(ctx context.Context) error {
	var held []*table
	for t := range l.tables.holding {
		if h := t.openHold(); h != nil {
			if h.stop = 0; h.From < l.offsets.done[t.tp] {
				held = append(held, t)
			}
		}
	}
	if err := l.locateHolds(ctx, held); err != nil {
		return err
	}
	from, gathered := map[kafka.TopicPartition]int64{}, false
	for _, t := range held {
		if h := t.openHold(); !l.tables.mustWait(t) {
			h.stop, gathered = endless, gathered || l.offsets.durable(t.tp) < h.From
			if at, ok := from[t.tp]; !ok || h.Next < at {
				from[t.tp] = h.Next
			}
		}
	}
	if len(from) == 0 {
		l.holder.retries++
		return nil
	}
	// The records before a hold must never come again after those of its catch-up (I4).
	if gathered {
		if err := l.finishGathered(ctx); err != nil {
			return err
		}
	}
	if err := l.offsets.commit(ctx); err != nil {
		return err
	}
	l.heldFlow.reset(from)
	l.behind = &reader{deps: l.Deps}
	if l.courier != nil && l.outbox() != nil {
		l.portion, l.behind.cut = portion{}, l.cutPortion
	}
	return l.behind.seek(ctx, from)
}

// locateHolds asks the target how far each catch-up is, and Kafka whether it still has the records from there on.
func (l *loop) locateHolds(ctx context.Context, held []*table) error {
	virtual := func(t *table) kafka.TopicPartition {
		return kafka.TopicPartition{Topic: t.tp.Topic, Partition: t.openHold().Partition}
	}
	var ask []kafka.TopicPartition
	earliest := map[kafka.TopicPartition]int64{}
	for _, t := range held {
		if t.Name != "" && !l.tables.isPaused(t) {
			ask = append(ask, virtual(t))
		}
		if _, known := earliest[t.tp]; !known {
			bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
			first, err := l.admin.ListOffsets(bounded, t.tp.Topic, kafka.Earliest)
			if cancel(); err != nil {
				return fmt.Errorf("cannot read the start of topic %s: %w", t.tp.Topic, err)
			}
			maps.Copy(earliest, first)
		}
	}
	written, err := l.offsets.targetOffsets(ctx, ask)
	if err != nil {
		return err
	}
	_, gathers := l.task.(connectors.Gatherer) // it stores no offset for records that leave nothing in its files
	exact := l.offsets.own != nil && !gathers
	for _, t := range held {
		h := t.openHold()
		if at := written[virtual(t)]; at > h.Next || at < h.Written && exact && slices.Contains(ask, virtual(t)) {
			h.Next, h.Written = max(h.From, at), at
		}
		l.heal(t, earliest[t.tp])
	}
	return nil
}

// heal moves a hold that cannot continue to a reload or drop that replaces its records. Without one, it marks a hold
// whose records Kafka has deleted.
func (l *loop) heal(t *table, earliest int64) {
	h, healed := t.openHold(), l.tables.supersededBefore(t)
	for _, member := range l.tables.family(t) {
		healed = min(healed, l.tables.supersededBefore(member))
	}
	stuck := h.Next < earliest || h.obsolete && h.Next < healed
	if stuck && (healed >= earliest || t.Gone > 0 && healed == t.Gone-1) {
		l.Logger.Warn("the sink skips the held records of a table that was reloaded or dropped",
			"table", t.Name, "cause", cmp.Or(h.Cause, causeLost))
		h.Next, h.obsolete = max(healed, earliest), false
		if h.Limited {
			h.LimitsAt = healed + 1
		}
	}
	if lost := h.Next < earliest; lost != h.lost {
		h.lost, l.tables.urgent = lost, true
	}
}

// readBehind delivers one input of the catch-up. It reports whether a table needs more.
func (l *loop) readBehind(ctx context.Context) (more bool, err error) {
	wanted, reached, err := l.readHeld(ctx)
	if errors.Is(err, kafka.ErrOutOfRange) {
		return false, nil // the next catch-up finds the tables that have lost records
	} else if err != nil {
		return false, err
	}
	wanted.msgs = slices.DeleteFunc(wanted.msgs, func(m kafka.Fetched) bool {
		return m.Offset >= l.offsets.done[partitionOf(&m)]
	})
	began := time.Now()
	if err := l.putAll(ctx, wanted); err != nil {
		return false, err
	}
	if l.behind.cut != nil {
		l.portion.note(countRows(wanted.msgs), time.Since(began))
	}
	l.now.reset()
	return l.advanceHolds(reached), nil
}

// readHeld returns the messages of held tables in the catch-up's next input, and the offsets after it.
func (l *loop) readHeld(ctx context.Context) (wanted *input, reached map[kafka.TopicPartition]int64, err error) {
	in, err := l.behind.next(ctx, func() ([]kafka.Fetched, error) { return l.behind.poll(ctx, commitEvery) })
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
		t := l.tables.tableOf(m)
		isRename := t != nil && tableevent.Is(m) && t.Formers[m.Offset] != ""
		if isRename || !l.holder.skips(t, m.Offset) {
			wanted.msgs = append(wanted.msgs, *m)
		}
	}
	if len(in.msgs) > 0 {
		l.Live.Moved()
	}
	return wanted, reached, nil
}

// advanceHolds notes that the catch-up has passed offsets. It closes the holds that have reached the normal reading,
// and reports whether others are still on their way.
func (l *loop) advanceHolds(reached map[kafka.TopicPartition]int64) (more bool) {
	for t := range l.tables.holding {
		h := t.openHold()
		if h == nil || h.stop == 0 {
			continue
		}
		if next := min(reached[t.tp], l.offsets.done[t.tp], h.stop); next > h.Next {
			h.Next = next
			l.tables.touch(t)
		}
		if h.Next > h.Failed {
			h.Cause = ""
		}
		h.Settled.keepRange(h.Next, endless)
		if h.Next >= l.offsets.done[t.tp] && h.Next < h.leftOutEnd {
			h.stop = min(h.stop, h.Next) // the next catch-up continues
		}
		if h.stop == endless && h.Next >= l.offsets.done[t.tp] {
			h.Closed, l.tables.urgent = true, true
			l.tables.holdChanges++
			l.tables.touch(t)
			l.Logger.Info("a held table has caught up", "topic", t.tp.Topic, "table", t.Name)
		}
		more = more || h.stop == endless && !h.Closed
	}
	return more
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
