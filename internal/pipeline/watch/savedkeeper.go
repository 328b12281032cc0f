package watch

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

const (
	// discardRetry is the pause after a sink has failed to drop saved rows.
	discardRetry = time.Minute
	// discardTime limits the wait for a sink that drops saved rows.
	discardTime = 30 * time.Second
	// provenEvery repeats the list of proven copies, which a restarted sink has lost.
	provenEvery = 5 * time.Second
)

// savedKeeper is the chore that records, announces and expires a pipeline's saved rows.
type savedKeeper struct {
	*watcher
	// checked is the Index of the pipeline whose masks the history has.
	checked uint64
	// told is the time of the last list of proven copies.
	told time.Time
	// failed has the time of each target's latest failure.
	failed map[string]time.Time
}

func (k *savedKeeper) run(ctx context.Context, sup *supervisor.Supervisor, o status.Observation) {
	now := time.Now()
	k.followReports(o)
	k.noteMasks(o, now)
	k.noteUnmasked(sup, now)
	k.announce(o.Pipeline, now)
	tells := now.Sub(k.told) >= provenEvery
	if tells {
		k.told = now
	}
	var problems []api.PipelineProblem
	for _, sink := range o.With(api.RoleTarget) {
		if can := sink.AsTarget(); can.Events || can.Log || !o.Runs(sink) || o.CutOver {
			continue
		}
		if tells {
			k.tellProven(ctx, sup, o, sink)
			k.handOver(ctx, o, sink)
		}
		if now.Sub(k.failed[sink.Part]) >= discardRetry {
			k.discardDue(ctx, o, sink)
		}
		if _, hasFailed := k.failed[sink.Part]; hasFailed {
			problems = append(problems, k.exposedRows(sink)...)
		}
	}
	k.board.SetWarnings(live.SavedChore, problems)
}

// followReports copies the sinks' reports to the book.
func (w *watcher) followReports(o status.Observation) {
	for _, sink := range o.With(api.RoleTarget) {
		report, isComplete := o.SavedReport(sink)
		w.saved.Follow(sink, report.Tables, isComplete)
	}
}

// noteMasks marks the entries from before a new mask.
func (k *savedKeeper) noteMasks(o status.Observation, now time.Time) {
	var h incidents.History
	k.board.ReadHistory(func(stored *incidents.History) { h.Masks = stored.Masks })
	isRecent := func(m stored.MaskStep) bool { return m.AddedUnixMS > 0 }
	hasRecent := slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(h.Masks))...), isRecent)
	if !hasRecent && k.checked == o.Index {
		return
	}
	k.checked = o.Index
	before := h.Masks
	h.FollowMasks(o, now)
	k.board.ChangeHistory(func(stored *incidents.History) { stored.Masks = h.Masks })
	isOlder := func(e live.SavedEntry) bool {
		former, isKnown := before[e.Target]
		return isKnown && live.HidesMore(former, h.Masks[e.Target], e.SavedTable) ||
			h.IsMaskedSince(e.Target, e.SavedTable, e.BeganUnixMS)
	}
	k.saved.Change(isOlder, func(e *live.SavedEntry) { e.Masked = true })
	// Nothing can drop the tables in a target that has left the pipeline.
	k.saved.Remove(func(e live.SavedEntry) bool { return o.End(e.Target).Name == "" })
}

// noteUnmasked follows the copies whose kept rows, or rows in question, have escaped a new mask. The
// work that removes these rows saves them, so those saved rows must go too.
func (k *savedKeeper) noteUnmasked(sup *supervisor.Supervisor, now time.Time) {
	var h incidents.History
	k.board.ReadHistory(func(stored *incidents.History) {
		h.Masks, h.Unmasked, h.Escaped = stored.Masks, stored.Unmasked, stored.Escaped
	})
	isNew := func(m stored.MaskStep) bool { return m.AddedUnixMS == now.UnixMilli() }
	if len(h.Unmasked) == 0 && !slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(h.Masks))...), isNew) {
		return
	}
	var unmasked []control.ID
	sup.Read(func(copies *control.Pipeline) {
		unmasked = copies.Select(func(id control.ID, c control.Copy) bool {
			holdsRows := c.IsWrong() || c.Kept != control.Kept{}
			if slices.Contains(h.Unmasked[id.Target], id.Table) {
				return holdsRows || c.Phase != control.Streaming && c.Phase != control.Gone
			}
			return holdsRows && h.IsMaskedSince(id.Target, guard.SavedTable{Table: id.Table}, now.UnixMilli()-1)
		})
	})
	next := map[string][]string{}
	for _, id := range unmasked {
		next[id.Target] = append(next[id.Target], id.Table)
	}
	escaped := map[string][]stored.MaskStep{}
	for target := range next {
		added := slices.DeleteFunc(slices.Clone(h.Masks[target]), func(m stored.MaskStep) bool { return !isNew(m) })
		escaped[target] = slices.Concat(h.Escaped[target], added)
	}
	isExposed := func(e live.SavedEntry) bool {
		hasEnded := slices.Contains(h.Unmasked[e.Target], e.Table) && !slices.Contains(next[e.Target], e.Table)
		masks := h.Escaped[e.Target] // unknown masks may hide any column
		hides := func(m stored.MaskStep) bool { return m.Hides(e.SavedTable) }
		return hasEnded && (len(masks) == 0 || slices.ContainsFunc(masks, hides))
	}
	k.saved.Change(isExposed, func(e *live.SavedEntry) { e.Masked = true })
	k.board.ChangeHistory(func(stored *incidents.History) { stored.Unmasked, stored.Escaped = next, escaped })
}

// announce adds an incident for each table that has got its first count.
func (k *savedKeeper) announce(p *stored.Pipeline, now time.Time) {
	isNew := func(e live.SavedEntry) bool { return !e.Announced && !e.Masked && e.Rows > 0 }
	for _, e := range k.saved.Change(isNew, func(e *live.SavedEntry) { e.Announced = true }) {
		message := fmt.Sprintf("Millrace has saved former rows of table %s in %s (rows: %d).", e.Table, e.Name, e.Rows)
		if status.NoUndo(p, e.Target, e.Table) == "" && !e.UndoRule().All {
			message += " To put them back, run " + shell.Command("millrace pipeline undo", p.Spec.Name) +
				" --incident " + e.Incident
		}
		total := describeSavedTotal(p, e.Target, k.saved.Show(p))
		k.board.ChangeHistory(func(h *incidents.History) { noteSaved(h, e, message, total, now) })
	}
}

// describeSavedTotal returns the message of an incident that stands for several saved tables.
func describeSavedTotal(p *stored.Pipeline, target string, all []api.SavedRows) string {
	var tables, rows int64
	for _, saved := range all {
		if saved.Target == target {
			tables, rows = tables+1, rows+saved.Rows
		}
	}
	return fmt.Sprintf("Millrace has saved former rows (rows: %d, tables: %d). %s names the tables and their incidents",
		rows, tables, shell.Command("millrace pipeline status", p.Spec.Name))
}

// noteSaved adds the incident of a saved table. If that joins a recent one, it gets the message total.
func noteSaved(h *incidents.History, e live.SavedEntry, message, total string, now time.Time) {
	h.Note(api.IncidentRowsSaved, e.Target, e.Table, message, now)
	for i, x := range h.Incidents {
		if x.Code == api.IncidentRowsSaved && x.Part == e.Target && x.EndedUnixMS == now.UnixMilli() && x.Count > 1 {
			h.Incidents[i].Message = total
		}
	}
}

// tellProven tells a sink which of its copies have left a gap that is still open for others.
func (k *savedKeeper) tellProven(
	ctx context.Context, sup *supervisor.Supervisor, o status.Observation, sink stored.Member,
) {
	gaps := map[string]string{}
	for _, source := range o.With(api.RoleSource) {
		if gap := status.GapOf(o.Reports[source.Name].Tasks, sink.Name); gap.ID != "" {
			gaps[source.Part] = gap.ID
		}
	}
	if len(gaps) == 0 {
		return
	}
	proven := map[string]string{}
	sup.Read(func(copies *control.Pipeline) {
		for _, id := range copies.Select(func(id control.ID, c control.Copy) bool {
			return id.Target == sink.Part && c.Gap != "" && c.Gap == gaps[id.Source] && !c.IsWrong()
		}) {
			proven[id.Table] = gaps[id.Source]
		}
	})
	if len(proven) > 0 { // without the signal, the sink only saves more rows
		_ = k.service.cluster.Signal(ctx, sink.Name, live.SignalOf(guard.RequestSignal, guard.Request{Proven: proven}))
	}
}

// handOver gives a sink the saved tables of its target's earlier connectors, so that they follow
// its changes too. It waits for the end of a recovery, whose limits would count these rows as its
// own.
func (k *savedKeeper) handOver(ctx context.Context, o status.Observation, sink stored.Member) {
	var request guard.Request
	for _, e := range k.saved.List() {
		if e.Target != sink.Part || e.Sink == sink.Name || e.Masked {
			continue
		}
		isWrong := slices.ContainsFunc(o.CopiesOf(e.Target, e.Table), control.Copy.IsWrong)
		if !isWrong && o.StreamsAll(sink, []string{definition.Literal(e.Table)}) {
			request.Adopt = append(request.Adopt, e.SavedTable)
		}
	}
	if len(request.Adopt) == 0 {
		return
	}
	// The next round sends the request again, unless the sink's report has the tables by then.
	request.ID, request.Check = rand.Text(), true
	_ = k.service.cluster.Signal(ctx, sink.Name, live.SignalOf(guard.RequestSignal, request))
}

// discardDue has a sink drop the tables that have expired or are masked. Those of a copy with an
// open question do not expire, and those that a running reload relies on stay.
func (k *savedKeeper) discardDue(ctx context.Context, o status.Observation, sink stored.Member) {
	request := k.saved.TakeReleased(sink.Part)
	asks := func(c control.Copy) bool { return c.Phase == control.NeedsConfirmation }
	for _, e := range k.saved.List() {
		expires := e.Expires(o.Pipeline)
		isOld := !expires.IsZero() && time.Now().After(expires)
		isUseless := e.Masked || e.Gone
		isDue := isUseless || isOld && !slices.ContainsFunc(o.CopiesOf(e.Target, e.Table), asks)
		if e.Target == sink.Part && isDue && !e.IsInUse(o, sink) {
			request.Discard = append(request.Discard, e.Name)
		}
	}
	delete(k.failed, sink.Part)
	if len(request.Discard)+len(request.Release) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, discardTime)
	defer cancel()
	if err := k.service.operations.AskSinkOf(ctx, o.Pipeline, sink, request); err != nil {
		k.log.Warn("cannot drop saved rows yet", "target", sink.Part, "err", err)
		k.failed[sink.Part] = time.Now()
		return
	}
	k.saved.Remove(func(e live.SavedEntry) bool {
		return e.Target == sink.Part && slices.Contains(request.Discard, e.Name)
	})
}

// exposedRows returns the problems of the masked tables that a sink has not dropped.
func (k *savedKeeper) exposedRows(sink stored.Member) (problems []api.PipelineProblem) {
	for _, e := range k.saved.List() {
		if e.Target == sink.Part && e.Masked && e.Kind != guard.KeptPointer {
			problems = append(problems, api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(connectors.CodeLeftover), Part: sink.Part,
				Message: fmt.Sprintf("Table %s has saved rows with values that a step now hides, and the sink has not "+
					"dropped it.", e.Name),
				Fix: "Drop that table in the target.",
			})
		}
	}
	return problems
}

// noteSavedRows takes the part of some transitions that concerns saved and kept rows. A load
// through a new mask may itself have saved the values that the mask hides.
func (w *watcher) noteSavedRows(changes []control.Transition) {
	for _, t := range changes {
		before, after := t.Before, t.After
		if before.Kept.Keys && !after.Kept.Keys && after.Phase != control.Gone {
			asOf := time.Now()
			if t.Outcome != nil && t.Outcome.Began.UnixMilli() > 0 {
				asOf = t.Outcome.Began
			}
			w.saved.NoteReleased(t.ID, asOf)
		}
		if after.Loads.ReloadedUnixMS <= before.Loads.ReloadedUnixMS {
			continue
		}
		var h incidents.History
		w.board.ReadHistory(func(stored *incidents.History) { h.Masks = stored.Masks })
		isMasked := func(rows guard.SavedTable) bool {
			return rows.Table == t.ID.Table && h.IsMaskedSince(t.ID.Target, rows, before.Loads.ReloadedUnixMS)
		}
		if isMasked(guard.SavedTable{Table: t.ID.Table}) { // for rows with any columns
			w.followReports(w.latest)
			isExposed := func(e live.SavedEntry) bool { return e.Target == t.ID.Target && isMasked(e.SavedTable) }
			w.saved.Change(isExposed, func(e *live.SavedEntry) { e.Masked = true })
		}
	}
}
