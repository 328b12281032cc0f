package sink

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// noteMissed applies a table event in a sink of events. It stores a finding if the event stands for
// changes that the receiver has not got. Only the table's drop withdraws it, because no reload
// brings these changes back.
func (l *loop) noteMissed(ctx context.Context, tp kafka.TopicPartition, m *kafka.Fetched, e *tableEvent) error {
	event := l.tables.ownEvent(*e.event)
	if event.Truncates {
		event.Cause = "was dropped"
	}
	found := &connectors.Finding{
		Code: connectors.CodeChangesMissed, Table: event.Name,
		Message: fmt.Sprintf("Before %s, table %s %s. The target has got no changes for that",
			time.UnixMilli(m.TimestampMS).UTC().Format(time.DateTime+" MST"), event.Name, event.Cause),
	}
	if l.transactions != nil {
		found.Message += ", so the function may have got incomplete transactions"
		if event.New && event.Kind == connectors.TableReloadBegun {
			l.Progress.Notice("The transactions from before the first read of table " + event.Name +
				" have lacked its changes")
		}
	}
	if event.Truncates {
		if err := l.findings.set(ctx, tp, &event.TableEvent, nil); err != nil {
			return err
		}
	}
	switch {
	case event.RemovesRows() && !e.hasMessage:
		found.Code = connectors.CodeTruncationOmitted
		return l.findings.noteTruncation(ctx, tp, &event.TableEvent, found)
	case event.RemovesRows() && l.Settings.TruncationsUnhandled:
		found.Fix = "let the function handle the operation truncate, and give its target truncations: send. " +
			"If it needs no truncations, set truncations: omit"
		return l.findings.noteTruncation(ctx, tp, &event.TableEvent, found)
	case event.Kind != connectors.TableReloadEnded:
		return l.findings.set(ctx, tp, &event.TableEvent, nil)
	case event.Cause == "" || event.EndsTruncation() || event.Cause == connectors.CauseLostValues:
		return nil
	case event.Cause == connectors.CauseNewCascades || event.Cause == connectors.CauseCreatedAgain:
		return nil
	case event.Cause == connectors.CauseLostPartition && !l.Settings.Truncations: // its readers keep such rows
		found.Code = connectors.CodeTruncationOmitted
		return l.findings.noteTruncation(ctx, tp, &event.TableEvent, found)
	}
	return l.findings.set(ctx, tp, &event.TableEvent, found)
}

// noteLostValues stores a finding for each table of which an archive or a target of events skips a
// change. A mirror loses nothing, because the row's delete or a reload follows. outcomes are those of
// the sink's own steps, or nil.
func (l *loop) noteLostValues(ctx context.Context, msgs []kafka.Fetched, outcomes []pipe.Outcome) {
	if !l.Settings.Events && !l.tables.keepsPast {
		return
	}
	isUnknown := func(x kafka.Message) bool { return tableevent.IsUnknownResult(x.Headers) }
	skips := func(i int) bool {
		switch m := &msgs[i]; {
		case !tableevent.Has(m.Headers, connectors.EventsOnlyHeader):
			return false
		case outcomes != nil && (outcomes[i].HasLostResult || slices.ContainsFunc(outcomes[i].Records, isUnknown)):
			return true
		case l.Settings.Events:
			return tableevent.IsUnknownResult(m.Headers)
		default:
			return l.tables.skipsLostValues(m)
		}
	}
	last := map[*table]*kafka.Fetched{}
	for i := range msgs {
		if m := &msgs[i]; skips(i) && l.tables.selectsMessage(m) {
			if t := l.tables.tableOf(m); t != nil && t.isDescribedAt(m.Offset) {
				last[t] = m
			}
		}
	}
	for t, m := range last {
		l.findings.noteLostValues(ctx, t.tp, &connectors.Finding{
			Code: connectors.CodeChangesMissed, Table: t.Name, Source: t.Source,
			Message: fmt.Sprintf("At %s, Millrace could no longer read values of table %s that the log lacks, so the "+
				"target lacks a change. REPLICA IDENTITY FULL avoids this for PostgreSQL's large values, and "+
				"capture.mode.full.update.type=post_image for MongoDB's documents",
				time.UnixMilli(m.TimestampMS).UTC().Format(time.DateTime+" MST"), t.Name),
		})
	}
}
