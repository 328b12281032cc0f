package pipelinecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	// firstDifferences ends a routine comparison. If a repair may follow, a comparison finds up to
	// roundDifferences, whose keys stay in memory.
	firstDifferences = 1000
	roundDifferences = 100_000
	// marksForRepair replaces marksNeeded before a repair, to which a false alarm does no harm.
	marksForRepair = 1
	// batchTime bounds the age of the survey when a table's comparison starts.
	batchTime = 2 * time.Minute
	// tablePause spreads the catalog queries for many small tables.
	tablePause = 20 * time.Millisecond
)

// jobRun carries out the controller's orders for comparisons and repairs. It decides nothing.
type jobRun struct {
	*session
	service *Service
	job     controller
	// keep takes each result before the controller gets it.
	keep func(result)
	// narrowed is control.Outcome.Narrowed.
	narrowed bool
	// failure is the error of the latest repair that has failed.
	failure error
}

// work runs on a worker. It carries out a batch, and the repairs that the controller orders after it.
func (s *Service) work(ctx context.Context, open *session, batch control.Batch) {
	if batch.Lane.Class == control.ChangedKeys {
		s.checkChangedKeys(ctx, open, batch)
		return
	}
	p, isUrgent := open.pipeline, batch.Lane.Class == control.Urgent
	r := &jobRun{session: open, service: s, job: open.controller(), keep: func(x result) { s.record(p.Spec.Name, x) }}
	r.background = true
	if isUrgent { // the comparison replaces a reload, so only the user's own rate applies
		r.rowsPerSecond = p.Verify().RowsPerSecond
		r.recoverCopies(ctx, batch.Tasks, nil)
		return
	}
	r.rowsPerSecond, r.sweep = batch.RowsPerSecond, &sweep{pipeline: p, pace: r.job.Pace}
	r.compareRoutinely(ctx, batch)
}

// withTargets returns a pipeline with only the targets of some tasks.
func withTargets(p *stored.Pipeline, tasks []control.Task) *stored.Pipeline {
	narrow := *p
	narrow.Members = slices.DeleteFunc(slices.Clone(p.Members), func(m stored.Member) bool {
		isFor := func(t control.Task) bool { return t.ID.Target == m.Part }
		return m.Role == api.RoleTarget && !slices.ContainsFunc(tasks, isFor)
	})
	return &narrow
}

// findPairs returns the pairs of some tasks, in their order. It reports the tasks without one.
func (r *jobRun) findPairs(ctx context.Context, list []control.Task) (pairs []*pair, tasks map[tableID]control.Task) {
	surveyed, unreadable := map[tableID]*pair{}, map[tableID]bool{}
	for _, p := range r.survey(ctx) {
		surveyed[p.id] = p
		if p.err != nil && !errors.Is(p.err, errNoTables) {
			unreadable[tableID{source: p.id.source, sink: p.id.sink}] = true
		}
	}
	tasks = map[tableID]control.Task{}
	for _, task := range list {
		id := tableID{task.Connectors.Source, task.Connectors.Sink, task.ID.Table}
		switch p := surveyed[id]; {
		case ctx.Err() != nil:
			return nil, nil
		case p != nil:
			pairs, tasks[id] = append(pairs, p), task
		case unreadable[tableID{source: id.source, sink: id.sink}] || r.ends[id.source] == nil || r.ends[id.sink] == nil:
			r.job.Report(task, control.Outcome{Verdict: control.Failed})
		default:
			r.service.remove(id)
			r.job.Report(task, control.Outcome{Verdict: control.Dropped})
		}
	}
	return pairs, tasks
}

// compareRoutinely compares many tables with few surveys, and then repairs them.
func (r *jobRun) compareRoutinely(ctx context.Context, batch control.Batch) {
	pairs, tasks := r.findPairs(ctx, batch.Tasks)
	// The sweep of a large table delays its next attempt by up to days. Other work must not wait for
	// an index build or a cut-over.
	mustWait := batch.Lane.Class == control.LargeTables && !batch.Lane.HasSuspects
	r.service.createIndexes(ctx, r.session, pairs, mustWait)
	var compared []*pair
	for _, p := range pairs {
		switch task := tasks[p.id]; {
		case task.Order.Action == control.Survey:
			r.job.Report(task, control.Outcome{Verdict: control.Omitted, Separate: p.reloadsSeparately()})
		case task.Cause != "" && !task.AwaitsUser():
			r.complete(ctx, task, r.count(ctx, p, marksNeeded))
		default:
			compared = append(compared, p)
		}
	}
	r.service.probeUnknown(ctx, r.pipeline.Spec.Name, compared)
	r.sweep.identify(ctx, compared)
	var followUps []func()
	r.checkpoints = r.service
	r.prove(ctx, compared, time.Now().Add(batchTime), func(found result) {
		outcome := control.Outcome{Preliminary: found.found.Truncated}
		if repair, follows := r.report(ctx, tasks[found.id()], found, outcome); follows {
			followUps = append(followUps, func() { r.repairRounds(ctx, repair, found) })
		}
		_ = backoff.Sleep(ctx, tablePause) // prove checks ctx
	})
	r.checkpoints = nil
	for _, run := range followUps {
		run()
	}
}

// recoverCopies compares and repairs one table after the other. known may have their recent results.
func (r *jobRun) recoverCopies(ctx context.Context, list []control.Task, known map[tableID]result) {
	pairs, tasks := r.findPairs(ctx, list)
	behind := r.wait(ctx, pairs)
	for _, p := range pairs {
		task, recent := tasks[p.id], known[p.id]
		isFirst := !task.Reloaded && task.Repaired == control.Counts{}
		mayBeEmpty := isFirst && task.Cause == control.LostRecords && p.err == nil
		isKnown := recent.Result == api.ProofDifferent && !recent.found.Truncated && !task.InGap()
		switch {
		case ctx.Err() != nil || !r.job.IsOpen(task):
		case behind != nil:
			r.job.Report(task, control.Outcome{Verdict: control.Busy})
		case mayBeEmpty && p.Copy.IsEmpty(ctx):
			r.job.Report(task, control.Outcome{Verdict: control.Empty, Separate: p.reloadsSeparately()})
		case isFirst && isKnown:
			r.complete(ctx, task, recent)
		case isFirst:
			r.complete(ctx, task, r.count(ctx, p, marksForRepair))
		default:
			r.complete(ctx, task, r.count(ctx, p, marksNeeded))
		}
	}
}

// count compares one pair up to roundDifferences. The result is empty if the table was dropped.
func (r *jobRun) count(ctx context.Context, p *pair, marks int) (found result) {
	r.differencesMax, r.marks = roundDifferences, marks
	defer func() { r.differencesMax, r.marks = 0, 0 }()
	r.prove(ctx, []*pair{p}, time.Time{}, func(x result) { found = x })
	return found
}

// complete reports a result, and runs the repairs that follow.
func (r *jobRun) complete(ctx context.Context, task control.Task, found result) {
	if repair, follows := r.report(ctx, task, found, control.Outcome{}); follows {
		r.repairRounds(ctx, repair, found)
	}
}

// repairRounds runs repairs for as long as the controller orders them. Each round checks the repaired
// rows, and continues the comparison where the last one has stopped.
func (r *jobRun) repairRounds(ctx context.Context, task control.Task, found result) {
	for follows := true; follows && r.job.Clear(ctx, task); {
		if task.KeepsKeys && found.found.Extra+found.found.Changed > 0 {
			found, task, follows = r.keepRound(ctx, task, found)
			continue
		}
		done, err := r.repair(ctx, found, task.RepairMark())
		if err != nil {
			r.cluster.Log.Warn("cannot repair a copy", "connector", found.Sink, "table", found.Table, "err", r.explain(err))
			r.failure = fmt.Errorf("cannot repair table %s: %w", found.Table, err)
			verdict := control.RepairFailed
			if ctx.Err() != nil || errors.As(err, new(haltedError)) {
				verdict = control.Busy
			}
			r.job.Report(task, control.Outcome{Verdict: verdict})
			return
		}
		outcome, asOf := control.Outcome{Repaired: done, NeedsReload: found.report == nil}, found.AsOfUnixMS
		r.repaired = found.report
		found = r.count(ctx, found.pair, marksNeeded)
		r.repaired = nil
		found.EqualUnixMS = min(found.EqualUnixMS, asOf)
		task, follows = r.report(ctx, task, found, outcome)
	}
}

// keepRound carries out the answer keep for the found rows, and compares again.
func (r *jobRun) keepRound(ctx context.Context, task control.Task, found result) (result, control.Task, bool) {
	r.announce("keeping rows of " + found.Table)
	if err := r.keepRows(ctx, found); err != nil {
		r.cluster.Log.Warn("cannot keep rows by their keys", "connector", found.Sink, "table", found.Table,
			"err", r.explain(err))
		if task.FailedRepairs == 0 { // the sink may only be restarting
			task, follows := r.job.Report(task, control.Outcome{Verdict: control.RepairFailed})
			return found, task, follows
		}
	}
	r.repaired = found.report
	next := r.count(ctx, found.pair, marksNeeded)
	r.repaired = nil
	task, follows := r.report(ctx, task, next, control.Outcome{Unkept: next.KeptRows <= found.KeptRows})
	return next, task, follows
}

// report adds a result to an outcome, and passes that to the controller.
func (r *jobRun) report(ctx context.Context, task control.Task, found result, o control.Outcome) (control.Task, bool) {
	switch {
	case ctx.Err() != nil || !r.job.IsOpen(task):
		return task, false
	case found.Result == "": // the next attempt finds out whether the table was dropped
		o.Verdict = control.Busy
		return r.job.Report(task, o)
	}
	rows := task.Repaired.Total() + o.Repaired.Total()
	found.afterReload, found.Repaired = task.Reloaded, found.Result == api.ProofEqual && (rows > 0 || task.Reloaded)
	if !task.Reloaded {
		found.RepairedRows = rows
	}
	o.Narrowed = r.narrowed
	r.describe(ctx, found, &o)
	if task.Cause == control.LostLog && o.Found.ByKeys && found.report != nil {
		keys, extra := found.report.RepairKeys(found.pair.Key())
		o.Keys = &connectors.RepairRequest{Columns: found.pair.Key(), Keys: keys, Deletes: extra}
	}
	r.service.probeCompared(ctx, r.pipeline.Spec.Name, found.pair, task.Cause == "" && o.Verdict != control.Different)
	r.keep(found)
	return r.job.Report(task, o)
}

var verdicts = map[cause]control.Verdict{
	"": control.Unknown, causeOmitted: control.Omitted, causeBusy: control.Busy, causeError: control.Failed,
}

// describe translates a result for the controller.
func (s *session) describe(ctx context.Context, r result, o *control.Outcome) {
	o.Began, o.Kept, o.Separate = time.UnixMilli(r.AsOfUnixMS), r.kept, r.pair.reloadsSeparately()
	o.Renumbers = r.pair.err == nil && len(r.pair.Key()) == 0 && r.pair.source.CompletesChanges()
	switch r.Result {
	case api.ProofUnknown:
		o.Verdict, o.Found = verdicts[r.cause], r.found
	case api.ProofDifferent:
		o.Verdict, o.Found = control.Different, r.found
		o.Found.Summary, o.Found.ByKeys = r.Reason, canRepair(r.pair, r)
		o.Found.Direct, o.Found.Named = o.Found.ByKeys && r.report == nil, len(r.named) > 0
	default:
		o.Verdict, o.Complete = control.Equal, r.Result == api.ProofEqual && s.covers(ctx, r)
		o.Excused = r.excused
	}
}

// covers reports whether a result has run all steps, and has checked all columns that the pipeline
// writes. Columns that only the copy has do not count.
func (s *session) covers(ctx context.Context, r result) bool {
	plan := s.planColumns(ctx, r.pair, r.Table)
	unchecked := func(column string) bool { return plan.skip(column) && r.pair.Copied(column) || len(r.Created) > 0 }
	return plan.doubt == "" && plan.limits.Function == "" && !slices.ContainsFunc(r.Excluded, unchecked)
}

// reloadsSeparately returns control.Outcome.Separate. Sources read a table for all sinks if it has no
// key, or if they capture only a part of its rows or changes.
func (p *pair) reloadsSeparately() bool {
	if p.err != nil {
		return false
	}
	skips := p.From.Source.SkipsInserts || p.From.Source.SkipsUpdates || p.From.Source.SkipsDeletes
	return len(p.Key()) > 0 && !skips && p.source.Config["snapshot.select.statement.overrides"] == ""
}
