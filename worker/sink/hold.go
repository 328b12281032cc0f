package sink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/kafka"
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
	// Mentions has the keys that Cause names.
	Mentions configdef.Mentions `json:"mentions,omitzero"`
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

// clearCause also drops the mentions, which contain the error's text.
func (h *hold) clearCause() { h.Cause, h.Mentions = "", configdef.Mentions{} }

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
