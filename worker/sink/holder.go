package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// holder decides which messages the present reading leaves out, and suspends the tables that fail.
// It belongs to the loop's goroutine.
type holder struct {
	runner.Deps
	tables   *catalog
	requests *requests
	// durable is offsetKeeper.durable.
	durable func(kafka.TopicPartition) int64
	// hasSteps is true if messages pass steps before they are decoded.
	hasSteps bool
	// hasVirtualPartitions is true if the sink needs ascending offsets in each partition.
	hasVirtualPartitions bool

	// catching is true while the sink gets the records of a catch-up.
	catching bool
	// retryAt is when the next catch-up is due. retries counts those without progress.
	retryAt time.Time
	retries int
}

// offsetMarker is a sink that is not Durable, but skips the records before its highest offset.
type offsetMarker interface{ MarksOffsets() }

// skips reports whether the present reading, the normal one or a catch-up, leaves out a table's message. t may be nil.
func (hr *holder) skips(t *table, offset int64) bool {
	if t == nil {
		return hr.catching
	}
	if !hr.catching {
		return t.withholds(offset)
	}
	h := t.openHold()
	return h == nil || offset < h.Next || offset >= h.stop
}

func (hr *holder) skipsMessage(m *kafka.Fetched) bool {
	return hr.tables.ignores(m) || len(hr.tables.holding) > 0 && hr.skips(hr.tables.tableOf(m), m.Offset)
}

// skipsAny reports whether the sink may have to leave out some messages, which can be repeated.
func (hr *holder) skipsAny(msgs []kafka.Fetched) bool {
	for i := 0; i < len(msgs) && len(hr.tables.holding) == 0; i++ {
		if (i == 0 || placeOf(msgs[i]) != placeOf(msgs[i-1])) && hr.tables.ignores(&msgs[i]) {
			return true
		}
	}
	return len(hr.tables.holding) > 0
}

// leavesOut reports whether the function must not get a message. It sees the rows of held tables only
// in their catch-up.
func (hr *holder) leavesOut(m *kafka.Fetched) bool {
	return !hr.tables.selectsMessage(m) || !tableevent.Is(m) && hr.skipsMessage(m)
}

// senderLeavesOut is leavesOut for a sender. A held table can catch up while its rows are in the outbox,
// so they pass the steps, unless a step is the cause of the hold.
func (hr *holder) senderLeavesOut(m *kafka.Fetched) bool {
	if !hr.leavesOut(m) {
		return false
	}
	if !hr.tables.selectsMessage(m) || hr.tables.ignores(m) {
		return true
	}
	h := hr.tables.tableOf(m).openHold()
	if h == nil || h.Cause == "" || !contracts.WaitsForStep(h.Code) {
		return false
	}
	h.leftOutEnd = max(h.leftOutEnd, m.Offset+1)
	return true
}

// untilFailed returns the number of messages up to one at which a held table has failed before. If a
// step fails there again, it does not get the table's later messages.
func (hr *holder) untilFailed(msgs []kafka.Fetched) int {
	for i := 0; i < len(msgs) && hr.catching && hr.hasSteps; i++ {
		if hr.hasFailedAt(&msgs[i]) {
			return i + 1
		}
	}
	return len(msgs)
}

// hasFailedAt reports whether a message of a catch-up is the cause of its table's hold.
func (hr *holder) hasFailedAt(m *kafka.Fetched) bool {
	h := hr.tables.tableOf(m).openHold()
	return h != nil && h.Cause != "" && h.Failed == m.Offset
}

// partitionFor returns the partition in which the sink gets a message that is not skipped.
func (hr *holder) partitionFor(m *kafka.Fetched) int32 {
	if hr.catching && hr.hasVirtualPartitions && isStream(m) {
		return hr.tables.tableOf(m).openHold().Partition
	}
	return m.Partition
}

// canSuspend reports whether the other tables may continue after an error of a message's table.
func (hr *holder) canSuspend(m *kafka.Fetched) bool {
	if hr.tables.tableOf(m) == nil {
		return false
	}
	if isStream(m) {
		return hr.tables.canHold
	}
	return hr.Settings.Dead.TolerateAll
}

// suspend holds a table back from message m on.
func (hr *holder) suspend(ctx context.Context, t *table, m *kafka.Fetched, cause error) error {
	if hr.skips(t, m.Offset) {
		return nil
	}
	h := t.openHold()
	if hr.catching {
		h.stop, h.obsolete = m.Offset, hr.superseded(m) && cmp.Or(hr.Config["table.shape"], "mirror") == "mirror"
		hr.tables.holdChanges++
	} else {
		h = hr.tables.hold(t, m)
		hr.retries, hr.retryAt = 0, time.Now().Add(retryDelay.Min)
	}
	if b, ok := errors.AsType[*connectors.BlockedError](cause); ok {
		h.target = b.Table
	}
	h.Code, _ = connectors.CodeOf(cause)
	h.Busy = pipe.IsBusy(cause) || isSuspect(cause)
	text, mentions := hr.causeText(cause)
	h.Mentions = mentions
	if text != h.Cause || m.Offset != h.Failed {
		h.Cause, h.Row, h.Failed, h.SinceMS = text, rowOf(cause), m.Offset, m.TimestampMS
		hr.Logger.Info("a table is suspended", "table", t.Name, "topic", m.Topic, "offset", m.Offset)
		hr.tables.touch(t)
		hr.tables.urgent = true
	}
	hr.tables.holdFamily(t, m, hr.catching)
	if hr.catching { // it stores its holds when its records are durable
		return nil
	}
	hr.tables.report(hr.durable) // the rest of the batch may take long
	return hr.tables.save(ctx)   // I2: before the offset moves past the message
}

// causeText returns an error's text for notes and the status, and the keys that it names.
func (hr *holder) causeText(cause error) (string, configdef.Mentions) {
	if hide := hr.Settings.Dead.Hide; hide != nil {
		cause = hide(cause)
	}
	whole := cause.Error()
	mentions := configdef.MentionsOf(cause).Within(whole)
	return parked.CutCause(whole), mentions.Map(parked.CutCause)
}

// suspendBlocked suspends the table that an error of the batch names. It returns other errors.
// from has the message of each record.
func (hr *holder) suspendBlocked(ctx context.Context, from []kafka.Fetched, err error) error {
	if b, ok := errors.AsType[*connectors.BlockedError](err); ok {
		at := place{b.Topic, connectors.HomePartition(b.Partition), b.Offset}
		for i := range from {
			if m := &from[i]; placeOf(*m) == at && hr.canSuspend(m) {
				return hr.suspend(ctx, hr.tables.tableOf(m), m, err)
			}
		}
	}
	return err
}

// suspendsAt reports whether an error of a message itself suspends its table. Otherwise errors.tolerance decides.
func (hr *holder) suspendsAt(m *kafka.Fetched) bool {
	return isStream(m) && hr.canSuspend(m) && !hr.Settings.Dead.Tolerates(*m) && !hr.superseded(m)
}

// superseded reports whether a later reload makes a held message unnecessary.
func (hr *holder) superseded(m *kafka.Fetched) bool {
	return hr.catching && isStream(m) && m.Offset < hr.tables.supersededBefore(hr.tables.tableOf(m))
}

// holdRename keeps the two names of a rename in order: if one of them is held at the event, so is the other.
func (hr *holder) holdRename(ctx context.Context, t *table, m *kafka.Fetched) error {
	former := hr.tables.formerOf(t, m)
	if former == nil {
		return nil
	}
	if hr.tables.parked.hasBefore(former, m.Offset) {
		if err := hr.holdBehindParked(ctx, t, m, "the rename of "+former.Name); err != nil {
			return err
		}
	}
	for _, pair := range [][2]*table{{t, former}, {former, t}} {
		first, second := pair[0], pair[1]
		if h := first.openHold(); h != nil && h.Next <= m.Offset && hr.skips(first, m.Offset) {
			cause := fmt.Errorf("table %s was renamed to %s, and %s is not up to date", former.Name, t.Name, first.Name)
			return hr.suspend(ctx, second, m, cause)
		}
	}
	return nil
}

// holdBehindParked holds a table at a message that must not overtake its parked changes.
func (hr *holder) holdBehindParked(ctx context.Context, t *table, m *kafka.Fetched, what string) error {
	cause := fmt.Errorf("%s waits for the table's suspended rows", what)
	return hr.suspend(ctx, t, m, connectors.WithCode(cause, connectors.CodeRowsParked, ""))
}
