package sink

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// reportPerTable spaces the reports of many tables: with 10,000 tables there is one every two seconds.
const reportPerTable = 200 * time.Microsecond

const causeLost = "Kafka has deleted records that the sink had not written yet"

// report publishes the states of the tables together with the sync tokens, and the findings and lag of holds.
func (c *catalog) report(durable func(kafka.TopicPartition) int64) {
	c.passSyncs(durable)
	due := time.Since(c.reported) >= max(commitEvery, time.Duration(len(c.byName))*reportPerTable)
	if !c.urgent && (!c.stale || !due) {
		return
	}
	c.stale, c.urgent, c.reported = false, false, time.Now()
	c.reportHolds(durable)
	out := &clusterv1.StreamProgress{Markers: c.shownMarkers()}
	for _, t := range c.byName {
		at := durable(t.tp)
		c.stale = c.stale || at < t.Seen
		if t.Name != "" && c.selects(t.Name) && (t.Gone == 0 || at < t.Gone || t.openHold() != nil) {
			out.Tables = append(out.Tables, c.progressOf(t, at))
		}
	}
	slices.SortFunc(out.Tables, func(a, b *clusterv1.TableProgress) int {
		return cmp.Or(strings.Compare(a.Source, b.Source), strings.Compare(a.Table, b.Table))
	})
	if len(out.Tables) > 0 || len(c.streams) > 0 {
		c.Progress.Streams(out)
	}
}

// progressOf returns a table's progress when the target has committed the records before an offset.
func (c *catalog) progressOf(t *table, at int64) *clusterv1.TableProgress {
	p := &clusterv1.TableProgress{
		Source: t.Source, Table: strings.ToValidUTF8(t.Name, "\uFFFD"), RowsLoaded: t.Rows, Changes: t.Changes,
		ReloadedUnixMs: t.ReloadedMS,
	}
	h := t.openHold()
	if h != nil {
		p.Cause, p.Mentions, p.HeldSinceUnixMs = h.Cause, health.MentionsMessage(h.Mentions.Within(h.Cause)), h.SinceMS
		if h.lost {
			p.Cause = causeLost
		}
	}
	loading := t.Begun > t.Ended || at < t.Ended
	state := api.TableStreaming
	switch {
	case c.isPaused(t):
		state = api.TablePaused
	case p.Cause != "":
		state = api.TableSuspended
	case h != nil:
		state = api.TableCatchingUp
	case at < t.Described, c.joinsLate() && t.Described == 0, loading && (t.Loaded == 0 || at < t.Loaded):
		state = api.TableLoading
	case loading:
		state = api.TableReloading
	}
	p.State = string(state)
	if k := c.parked.oldest(t); k != nil && h == nil { // the cause keeps the leader from trimming the topic
		p.Cause, p.HeldSinceUnixMs = c.parked.describe(k).String(), k.SinceMS
	}
	return p
}

func (c *catalog) reportHolds(durable func(kafka.TopicPartition) int64) {
	found := c.parked.findings(c.Pipeline)
	var records, stopped int64
	since := time.Now().UnixMilli()
	for t := range c.holding {
		h := t.openHold()
		if h == nil {
			continue
		}
		if t.Name == "" {
			records, since, c.stale = records+max(1, durable(t.tp)-h.Next), min(since, h.SinceMS), true
		}
		if h.lost || h.Cause != "" && !c.isPaused(t) {
			found, stopped = append(found, c.findingOf(t, h)), stopped+max(1, h.count.changes)
		}
	}
	slices.SortFunc(found, func(a, b connectors.Finding) int { return strings.Compare(a.Message, b.Message) })
	c.SetFindings("suspended tables", slices.Compact(found)...)
	c.Progress.Suspended(records, since)
	c.Progress.Stopped.Store(stopped)
}

func (c *catalog) findingOf(t *table, h *hold) connectors.Finding {
	correction := "correct the cause; the sink then continues by itself"
	if c.Pipeline == "" { // only Millrace trims the topics of a pipeline
		correction = "correct the cause before Kafka deletes the records; the sink then continues by itself"
	}
	f := connectors.Finding{
		Code: cmp.Or(h.Code, connectors.CodeTableSuspended), Table: cmp.Or(t.Name, h.target), Source: t.Source,
		Fix: correction, Mentions: h.Mentions,
	}
	what, cause := "topic "+t.tp.Topic, h.Cause
	if h.lost {
		f.Code, cause = connectors.CodeRecordsLost, causeLost
		f.Fix = "stop the connector, delete the topic's offsets (millrace connector offsets set), and load the table again"
	}
	if contracts.WaitsForStep(f.Code) {
		f.Message, f.Fix = cause, pipe.FixFor(f.Code, c.Pipeline, t.Name)
		if h.Busy {
			f.Fix = pipe.FixForBusyFunction
		}
		return f
	}
	if f.Code == connectors.CodeRowRejected {
		f.Message = cause
		f.Fix = "The table's changes wait, and continue by themselves when the target accepts this one. If it never " +
			"will, discard it with " + shell.Command(parked.SkipCommand, c.Pipeline, t.Name)
		return f
	}
	if f.Code == connectors.CodeRowsParked {
		what, f.Fix = "table "+t.Name, "Retry or skip the rows in "+shell.Command(parked.ListCommand, c.Pipeline)
	} else if t.Name != "" && f.Code == connectors.CodeTableLocked {
		what, f.Fix = "table "+t.Name, "end the transaction that holds the lock; the sink then continues by itself"
	} else if t.Name != "" && c.Settings.Events { // a reload would not replace the changes
		what, f.Fix = "table "+t.Name, ""
		if f.Action = connectors.ActionReset; !h.lost {
			f.Action, f.Fix = "", correction
		}
	} else if t.Name != "" {
		what, f.Action = "table "+t.Name, connectors.ActionReload
		if f.Fix += ". If a row is the cause, correct it at the source"; h.lost || f.Code == connectors.CodeCopyDiffers {
			f.Fix = ""
		}
		if !c.truncates() {
			f.Fix = strings.TrimPrefix(f.Fix+"; set truncate.enabled=true", "; ")
		}
	} else if h.lost && c.Pipeline != "" {
		f.Table, f.Fix, f.Action = "", "", connectors.ActionReset
	}
	who := "sink"
	if c.Pipeline != "" {
		who = "target"
	}
	f.Message = fmt.Sprintf("The %s has suspended %s: %s", who, what, cause)
	return f
}
