package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// hold takes a table out of the task's normal reading, from one offset on. A catch-up delivers these records instead.
type hold struct {
	From int64 `json:"from"`
	// Next is the offset at which the catch-up continues.
	Next int64 `json:"next"`
	// Closed is true if the normal reading has the table again, from Next on.
	Closed bool `json:"closed,omitempty"`
	// Partition is the virtual partition of the catch-up. Written is the last offset that the target has stored there.
	Partition int32 `json:"partition"`
	Written   int64 `json:"written,omitempty"`
	// Cause is the error of the message at offset Failed. It is empty if the table is paused or catching up.
	Cause  string `json:"cause,omitempty"`
	Failed int64  `json:"failed,omitempty"`
	// Code is that of the error, if it has one.
	Code connectors.Code `json:"code,omitempty"`
	// Busy is true if the error may be no fault of the row.
	Busy bool `json:"busy,omitempty"`
	// Row is the key of the row that has failed, if it is known. parked.HeldRow reads it.
	Row string `json:"row,omitempty"`
	// Settled is only for a target of events.
	Settled settledRows `json:"settled,omitempty"`
	// SinceMS is the time of the message at Next, in Unix ms.
	SinceMS int64 `json:"since_ms"`
	// Limited is true if a held event restricts the removal of rows. If the catch-up then skips
	// records, LimitsAt follows the event that replaces them, and that inherits the restriction (I10).
	Limited  bool  `json:"limited,omitempty"`
	LimitsAt int64 `json:"limits_at,omitempty"`

	// target is the table's name in the target, if the sink has reported it.
	target string
	// lost is true if Kafka has deleted the message at Next.
	lost bool
	// obsolete is true if the catch-up has failed at a message that a mirror of the table no longer needs.
	obsolete bool
	// stop is the offset before which the current catch-up delivers records.
	stop int64
	// leftOutEnd follows the last message that a sender's normal reading can no longer deliver.
	leftOutEnd int64
	count      heldCount
}

// causeMax bounds a cause, in bytes. Errors may quote large values.
const causeMax = 1000

// openHold returns nil unless the table is paused, suspended or catching up.
func (t *table) openHold() *hold {
	if n := len(t.Holds); n > 0 && !t.Holds[n-1].Closed {
		return t.Holds[n-1]
	}
	return nil
}

// withholds reports whether the normal reading must skip the table's message at an offset.
func (t *table) withholds(offset int64) bool {
	return slices.ContainsFunc(t.Holds, func(h *hold) bool { return offset >= h.From && !h.Closed }) || t.caughtUp(offset)
}

// caughtUp reports whether a finished catch-up has delivered the message. It began after all earlier ones were durable.
func (t *table) caughtUp(offset int64) bool {
	return slices.ContainsFunc(t.Holds, func(h *hold) bool { return offset < h.Next && (h.Closed || h.Next > h.From) })
}

// hold takes a table out of the normal reading, from message m on.
func (c *catalog) hold(t *table, m *kafka.Fetched) *hold {
	h := t.openHold()
	if h == nil {
		h = &hold{Partition: c.freePartition()}
		t.Holds, c.holding[t] = append(t.Holds, h), true
	}
	h.From, h.Next, h.SinceMS, h.stop = m.Offset, m.Offset, m.TimestampMS, 0
	c.touch(t)
	c.urgent = true
	c.holdChanges++
	return h
}

// noteHeldLimit stores that a table's hold has an event which restricts the removal of rows.
func (c *catalog) noteHeldLimit(ctx context.Context, t *table, e *connectors.TableEvent) error {
	h := t.openHold()
	removal, _ := e.RemovalFor(c.Connector)
	restricts := removal != connectors.RemoveAll && !c.isForOthers(e.For)
	if h == nil || h.Limited || !restricts {
		return nil
	}
	h.Limited = true
	c.touch(t)
	return c.save(ctx)
}

// freePartition returns an unused virtual partition. The target may have an offset there, which is before any new hold.
func (c *catalog) freePartition() int32 {
	free := int32(connectors.CatchUpPartitions)
	for t := range c.holding {
		for _, h := range t.Holds {
			free = max(free, h.Partition+1)
		}
	}
	return free
}

// skips reports whether the present reading, the normal one or a catch-up, leaves out a table's message. t may be nil.
func (l *loop) skips(t *table, offset int64) bool {
	if t == nil {
		return l.catching
	}
	if !l.catching {
		return t.withholds(offset)
	}
	h := t.openHold()
	return h == nil || offset < h.Next || offset >= h.stop
}

func (l *loop) skipsMessage(m *kafka.Fetched) bool {
	return l.tables.ignores(m) || len(l.tables.holding) > 0 && l.skips(l.tables.tableOf(m), m.Offset)
}

// skipsAny reports whether the sink may have to leave out some messages, which can be repeated.
func (l *loop) skipsAny(msgs []kafka.Fetched) bool {
	for i := 0; i < len(msgs) && len(l.tables.holding) == 0; i++ {
		if (i == 0 || placeOf(msgs[i]) != placeOf(msgs[i-1])) && l.tables.ignores(&msgs[i]) {
			return true
		}
	}
	return len(l.tables.holding) > 0
}

// untilFailed returns the number of messages up to one at which a held table has failed before. If a
// step fails there again, it does not get the table's later messages.
func (l *loop) untilFailed(msgs []kafka.Fetched) int {
	for i := 0; i < len(msgs) && l.catching && l.function != nil; i++ {
		if l.hasFailedAt(&msgs[i]) {
			return i + 1
		}
	}
	return len(msgs)
}

// hasFailedAt reports whether a message of a catch-up is the cause of its table's hold.
func (l *loop) hasFailedAt(m *kafka.Fetched) bool {
	h := l.tables.tableOf(m).openHold()
	return h != nil && h.Cause != "" && h.Failed == m.Offset
}

// offsetMarker is a sink that is not Durable, but skips the records before its highest offset.
type offsetMarker interface{ MarksOffsets() }

// hasVirtualPartitions reports whether the sink needs ascending offsets in each partition.
func (l *loop) hasVirtualPartitions() bool {
	_, marks := l.task.(offsetMarker)
	return l.offsets.own != nil || marks
}

// partitionFor returns the partition in which the sink gets a message that is not skipped.
func (l *loop) partitionFor(m *kafka.Fetched) int32 {
	if l.catching && l.hasVirtualPartitions() && isStream(m) {
		return l.tables.tableOf(m).openHold().Partition
	}
	return m.Partition
}

// withhold removes the records that the target must not get from the batch. The rows stay as they are.
func (l *loop) withhold() {
	if len(l.rejected) == 0 && !l.skipsAny(l.from) {
		return
	}
	records, from := make([]record.Record, 0, len(l.records)), make([]kafka.Fetched, 0, len(l.from))
	for i, r := range l.records {
		if m := &l.from[i]; !l.skipsMessage(m) && !l.rejected[recordPlace{placeOf(*m), r.Nth}] {
			r.Partition = l.partitionFor(m)
			records, from = append(records, r), append(from, *m)
		}
	}
	l.records, l.from = records, from
}

// canSuspend reports whether the other tables may continue after an error of a message's table.
func (l *loop) canSuspend(m *kafka.Fetched) bool {
	if l.tables.tableOf(m) == nil {
		return false
	}
	if isStream(m) {
		return l.tables.canHold
	}
	return l.Settings.Dead.TolerateAll
}

// suspend holds a table back from message m on.
func (l *loop) suspend(ctx context.Context, t *table, m *kafka.Fetched, cause error) error {
	if l.skips(t, m.Offset) {
		return nil
	}
	h := t.openHold()
	if l.catching {
		h.stop, h.obsolete = m.Offset, l.superseded(m) && cmp.Or(l.Config["table.shape"], "mirror") == "mirror"
		l.tables.holdChanges++
	} else {
		h = l.tables.hold(t, m)
		l.retries, l.retryAt = 0, time.Now().Add(retryDelay.Min)
	}
	if b, ok := errors.AsType[*connectors.BlockedError](cause); ok {
		h.target = b.Table
	}
	h.Code, _ = connectors.CodeOf(cause)
	h.Busy = pipe.IsBusy(cause) || isSuspect(cause)
	if text := l.causeText(cause); text != h.Cause || m.Offset != h.Failed {
		h.Cause, h.Row, h.Failed, h.SinceMS = text, rowOf(cause), m.Offset, m.TimestampMS
		l.Logger.Info("a table is suspended", "table", t.Name, "topic", m.Topic, "offset", m.Offset)
		l.tables.touch(t)
		l.tables.urgent = true
	}
	l.tables.holdFamily(t, m, l.catching)
	if l.catching { // it stores its holds when its records are durable
		return nil
	}
	l.tables.report(l.offsets.durable) // the rest of the batch may take long
	return l.tables.save(ctx)          // I2: before the offset moves past the message
}

// causeText returns an error's text for notes and the status.
func (l *loop) causeText(cause error) string {
	if hide := l.Settings.Dead.Hide; hide != nil {
		cause = hide(cause)
	}
	return cutText(cause.Error(), causeMax)
}

// suspendBlocked suspends the table that an error of the batch names. It returns other errors.
func (l *loop) suspendBlocked(ctx context.Context, err error) error {
	if b, ok := errors.AsType[*connectors.BlockedError](err); ok {
		at := place{b.Topic, connectors.HomePartition(b.Partition), b.Offset}
		for i := range l.from {
			if m := &l.from[i]; placeOf(*m) == at && l.canSuspend(m) {
				return l.suspend(ctx, l.tables.tableOf(m), m, err)
			}
		}
	}
	return err
}

// suspendsAt reports whether an error of a message itself suspends its table. Otherwise errors.tolerance decides.
func (l *loop) suspendsAt(m *kafka.Fetched) bool {
	return isStream(m) && l.canSuspend(m) && !l.Settings.Dead.Tolerates(*m) && !l.superseded(m)
}

// superseded reports whether a later reload makes a held message unnecessary.
func (l *loop) superseded(m *kafka.Fetched) bool {
	return l.catching && isStream(m) && m.Offset < l.tables.supersededBefore(l.tables.tableOf(m))
}

// holdRename keeps the two names of a rename in order: if one of them is held at the event, so is the other.
func (l *loop) holdRename(ctx context.Context, t *table, m *kafka.Fetched) error {
	former := l.tables.formerOf(t, m)
	if former == nil {
		return nil
	}
	if l.tables.parked.hasBefore(former, m.Offset) {
		if err := l.holdBehindParked(ctx, t, m, "the rename of "+former.Name); err != nil {
			return err
		}
	}
	for _, pair := range [][2]*table{{t, former}, {former, t}} {
		first, second := pair[0], pair[1]
		if h := first.openHold(); h != nil && h.Next <= m.Offset && l.skips(first, m.Offset) {
			cause := fmt.Errorf("table %s was renamed to %s, and %s is not up to date", former.Name, t.Name, first.Name)
			return l.suspend(ctx, second, m, cause)
		}
	}
	return nil
}
