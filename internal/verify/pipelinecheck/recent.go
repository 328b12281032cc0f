package pipelinecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify"
)

const (
	// newKeysMax bounds the newest keys of a round, which stay in memory.
	newKeysMax = 100_000
	// keyDifferencesMax ends a check. So many wrong rows are worth a sweep.
	keyDifferencesMax = 5000
	// roundTime is the time after which a round starts no further table. These come first in the next.
	roundTime = 20 * time.Second
	// stepTimeout keeps a locked table or a target that hangs from holding up the others.
	stepTimeout = 30 * time.Second
	// checkedLagMax is the lag from which a copy's changes are left to the sweep. A check waits that much longer.
	checkedLagMax = 2 * time.Minute
	// readsPerKeyMax estimates how often a comparison reads a differing row.
	readsPerKeyMax = 25
	// barriersMax counts the barriers for a differing row: one for each look, and one to confirm it.
	barriersMax = looksMax + 1
)

// keyRound checks the recently changed keys of one source in all its targets.
type keyRound struct {
	run    *jobRun
	source stored.Member
	tasks  map[tableID]control.Task
	reader recentReader
	// keysMax is that of control.Batch.
	keysMax int
	// barrierTime has the duration of the round's first barrier, by sink.
	barrierTime map[string]time.Duration
	// outcomes waits for the release of the cursor, because the job ends with its last report.
	outcomes map[tableID]control.Outcome
}

// withEndsOf returns a pipeline without the sources and targets that no task needs.
func withEndsOf(p *stored.Pipeline, tasks []control.Task) *stored.Pipeline {
	narrow := *p
	narrow.Members = slices.DeleteFunc(slices.Clone(p.Members), func(m stored.Member) bool {
		return m.Role != api.RoleStep && !slices.ContainsFunc(tasks, func(t control.Task) bool {
			return m.Part == t.ID.Source || m.Part == t.ID.Target
		})
	})
	return &narrow
}

// checkChangedKeys carries out orders with the action Check, and their repairs.
func (s *Service) checkChangedKeys(ctx context.Context, open *session, b control.Batch) {
	p, err := s.cluster.Pipeline(open.pipeline.Spec.Name) // the cursor also needs the targets without a task
	if err != nil {
		return
	}
	r := &jobRun{session: open, service: s, job: open.controller()}
	r.background, r.rowsPerSecond = true, b.RowsPerSecond
	r.keysOnly, r.engine.KeysOnly, r.differencesMax = true, true, keyDifferencesMax
	pairs := r.survey(ctx)
	for _, source := range r.pipeline.With(api.RoleSource) {
		k := keyRound{run: r, source: source, tasks: map[tableID]control.Task{}, outcomes: map[tableID]control.Outcome{}}
		k.keysMax = b.KeysMax
		for _, task := range b.Tasks {
			if task.ID.Source == source.Part {
				id := tableID{task.Connectors.Source, task.Connectors.Sink, task.ID.Table}
				k.tasks[id] = task
				k.recordUnchecked(id, control.Failed, "the source does not list the table")
			}
		}
		chosen := k.choose(pairs)
		if err := k.readAndCheck(ctx, chosen, p.With(api.RoleTarget)); err != nil {
			for _, p := range chosen {
				k.recordUnchecked(p.id, control.Failed, "cannot read the changes: "+r.explain(err))
			}
		}
		k.finish(ctx)
	}
}

// recordUnchecked notes that a copy has got no result.
func (k *keyRound) recordUnchecked(id tableID, verdict control.Verdict, reason string) {
	check := &control.KeyCheck{LeftToSweep: reason, HasBacklog: verdict == control.Unknown && k.backlogOf(id).exists()}
	k.outcomes[id] = control.Outcome{Verdict: verdict, Check: check}
}

// backlogOf returns the changes of a copy that remain after the round.
func (k *keyRound) backlogOf(id tableID) backlog {
	if t := k.reader.tables[id.table]; t != nil && k.outcomes[id].Verdict != control.Omitted {
		return t.backlog
	}
	return backlog{}
}

// choose returns the ordered pairs that keys can serve. The table with the oldest change comes first.
func (k *keyRound) choose(pairs []*pair) (chosen []*pair) {
	oldest := map[string]time.Time{}
	for _, p := range pairs {
		task, isOrdered := k.tasks[p.id]
		if !isOrdered {
			continue
		}
		if why, err := k.run.obstacle(p); err != nil {
			k.recordUnchecked(p.id, verdicts[why], k.run.explain(err))
		} else if reason := whyUncheckable(p); reason != "" {
			k.recordUnchecked(p.id, control.Omitted, reason)
		} else if task.Lag > checkedLagMax {
			k.recordUnchecked(p.id, control.Unknown, "the target lags by more than two minutes")
		} else {
			k.recordUnchecked(p.id, control.Busy, "")
			chosen = append(chosen, p)
			if known, ok := oldest[p.id.table]; !ok || task.Recent.Waiting.Before(known) {
				oldest[p.id.table] = task.Recent.Waiting
			}
		}
	}
	slices.SortStableFunc(chosen, func(a, b *pair) int {
		return cmp.Or(oldest[a.id.table].Compare(oldest[b.id.table]), cmp.Compare(a.id.table, b.id.table))
	})
	return chosen
}

// whyUncheckable returns a lasting reason that is known without a read of rows, or "".
func whyUncheckable(p *pair) string {
	switch {
	case !slices.Contains(p.inputs(), p.id.table):
		return "a sum needs all rows of its input"
	case len(p.Key()) == 0:
		return "the table has no key"
	case p.Copy.Scan != nil && p.Copy.Lookup == nil:
		return "the copy can only be read as a whole"
	case !p.From.WritesPlainCanal():
		return "the source has another format than the default"
	}
	return ""
}

// readAndCheck checks the copies whose targets have all changes up to the topic's present end. In
// the others, a row whose insert and delete are both on their way would look right.
func (k *keyRound) readAndCheck(ctx context.Context, chosen []*pair, targets []stored.Member) error {
	if len(chosen) == 0 {
		return nil
	}
	first, end, err := topicBounds(ctx, k.run.cluster.Kafka(), k.source.Topic())
	if err != nil {
		return err
	}
	hasArrived := map[string]bool{}
	k.barrierTime = map[string]time.Duration{}
	for _, p := range chosen {
		if _, known := hasArrived[p.id.sink]; !known {
			began := time.Now()
			bounded, cancel := context.WithTimeout(ctx, stepTimeout+k.tasks[p.id].Lag)
			hasArrived[p.id.sink] = k.run.wait(bounded, []*pair{p}) == nil
			k.barrierTime[p.id.sink] = time.Since(began)
			cancel()
		}
	}
	if chosen = where(chosen, func(p *pair) bool { return hasArrived[p.id.sink] }); len(chosen) == 0 {
		return nil
	}
	if err := k.readKeys(ctx, chosen, targets, first, end); err != nil {
		return err
	}
	isShort := func(p *pair) bool { return !k.backlogOf(p.id).exists() }
	k.checkAll(ctx, where(chosen, isShort))
	k.checkAll(ctx, slices.DeleteFunc(chosen, isShort))
	return nil
}

// readKeys reads the source's topic within its bounds, and advances its cursor.
func (k *keyRound) readKeys(ctx context.Context, chosen []*pair, targets []stored.Member, first, end int64) error {
	r, id := k.run, cursorID(k.source.Name)
	position := cmp.Or(r.service.entry(id).Cursor, &cursor{})
	k.reader = recentReader{
		brokers: r.cluster.Kafka(), topic: k.source.Topic(), first: first, end: end, position: *position,
		keysMax: int64(min(max(1, k.keysMax/(1+backlogShare)), newKeysMax)),
	}
	counted := func(id tableID) int64 { return k.tasks[id].Recent.Changes() }
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := k.reader.read(ctx, chosen, counted, r.cluster.now()); err != nil {
		return err
	}
	var sinks, tables []string
	for _, t := range chosen[0].route.Tables() {
		tables = append(tables, nameOf(t))
	}
	for _, target := range targets {
		if !target.AsTarget().Events {
			sinks = append(sinks, target.Name)
		}
	}
	next := k.reader.nextCursor(sinks, tables)
	r.service.update(r.pipeline.Spec.Name, id, func(e *entry) { e.Cursor, e.Visited = next, r.cluster.now() })
	return nil
}

// checkAll checks one table after the other.
func (k *keyRound) checkAll(ctx context.Context, chosen []*pair) {
	r := k.run
	began, reads := time.Now(), map[string]verify.SourceReads{}
	defer forgetGlances(chosen)
	changed := map[tableID]*changes{}
	for _, p := range chosen {
		if keys := k.reader.tables[p.id.table]; len(keys.keys) > 0 {
			changed[p.id] = &keys.changes
		}
	}
	for i, p := range chosen {
		isLate := i > 0 && p.id.table != chosen[i-1].id.table && time.Since(began) > roundTime
		if isLate || backoff.Sleep(ctx, tablePause) != nil {
			return
		}
		var steps []map[string]string
		for _, step := range r.pipeline.Route(p.source.Part, p.sink.Part) {
			steps = append(steps, step.Keys)
		}
		way := fmt.Sprintf("%s %q", p.id.table, steps)
		if reads[way] == nil {
			reads[way] = verify.SourceReads{}
		}
		r.changes = changed
		r.glanceAhead(ctx, chosen[i:])
		k.check(ctx, p, reads[way])
	}
}

// check compares the changed keys of one copy.
func (k *keyRound) check(ctx context.Context, p *pair, reads verify.SourceReads) {
	task, keys := k.tasks[p.id], k.reader.tables[p.id.table]
	reason := cmp.Or(keys.whole, keys.lacks)
	if len(p.sources) > 1 {
		reason = cmp.Or(reason, "the check does not follow the changes of joined tables")
	}
	if len(keys.keys) == 0 {
		k.recordUnchecked(p.id, control.Unknown, reason)
		return
	}
	found, o := k.compare(ctx, p, reads)
	o.Check.LeftToSweep = cmp.Or(o.Check.LeftToSweep, reason)
	switch {
	case o.Verdict != control.Different:
		k.outcomes[p.id] = o
		// An interrupted attempt may have stored a difference that no longer exists.
		isEqual := o.Verdict == control.Equal && !keys.backlog.exists()
		if isEqual && k.run.service.entry(p.id).Swept != nil && k.run.job.IsOpen(task) {
			k.restoreSweep(p.id, nil)
		}
	case task.Recent.SpansVersions():
		k.recordUnchecked(p.id, control.Unknown, "a former version of a function may have written the rows")
	case k.run.job.IsOpen(task):
		delete(k.outcomes, p.id)
		k.reportDifference(ctx, found, o)
	}
}

// compare reads the changed rows of a copy, and translates the result for the controller.
func (k *keyRound) compare(ctx context.Context, p *pair, reads verify.SourceReads) (found result, o control.Outcome) {
	r, keys := k.run, k.reader.tables[p.id.table]
	readTime := time.Duration(readsPerKeyMax*len(keys.keys)) * time.Second / time.Duration(r.rowsPerSecond)
	ctx, cancel := context.WithTimeout(ctx, stepTimeout+readTime+barriersMax*k.barrierTime[p.id.sink])
	defer cancel()
	r.changes, r.sourceReads = map[tableID]*changes{p.id: &keys.changes}, reads
	r.prove(ctx, []*pair{p}, time.Time{}, func(x result) { found = x })
	o.Check = &control.KeyCheck{Keys: int64(len(keys.keys)), HasBacklog: keys.backlog.exists()}
	if found.Result == "" {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			r.cluster.Log.Warn("a check of changed keys has timed out", "connector", p.id.sink, "table", p.id.table)
		}
		o.Verdict, o.Check.LeftToSweep = control.Failed, "the check has not ended in time"
		return found, o
	}
	r.describe(ctx, found, &o)
	var plan columnPlan
	if o.Verdict == control.Unknown {
		plan = r.planColumns(ctx, p, p.id.table)
	}
	switch {
	case plan.limits.StartFailed: // control.Omitted would pause the checks for minutes, even after a rollback
		o.Verdict, o.Check.LeftToSweep = control.Failed, found.Reason
	case plan.doubt != "":
		o.Verdict, o.Check.LeftToSweep = control.Omitted, found.Reason
	case o.Verdict != control.Different:
		o.Check.LeftToSweep = found.Reason
	default:
		k.completeDifference(ctx, &found, &o.Found)
	}
	if len(p.route.Created(p.id.table)) > 0 {
		o.Check.LeftToSweep = cmp.Or(o.Check.LeftToSweep, reasonScattered)
	}
	return found, o
}

// completeDifference counts as many rows of the copy as the limits of I10 need. An estimate could
// be outdated, and a full count would be a scan.
func (k *keyRound) completeDifference(ctx context.Context, found *result, d *control.Difference) {
	d.ByKeys, d.Truncated = d.ByKeys && !d.Truncated, true
	if d.Total() > 0 {
		found.Reason += " among the recently changed rows"
		d.Summary = found.Reason
	}
	if d.ByKeys {
		var err error
		limit := guard.SafeCopyRows(d.Total() + k.tasks[found.id()].Recent.Repairs.Total())
		d.CopyRows, err = found.work.CountCopy(ctx, limit)
		d.ByKeys = err == nil // otherwise a sweep counts
	}
}

// reportDifference shows a difference in the copy's result, and runs the repair if the controller
// orders one. The result of the latest sweep returns when the keys are equal.
func (k *keyRound) reportDifference(ctx context.Context, found result, o control.Outcome) {
	r, id, name := k.run, found.id(), k.run.pipeline.Spec.Name
	r.service.update(name, id, func(e *entry) {
		e.showKeyDifference(found.TableProof)
		e.Visited = r.cluster.now()
	})
	task, follows := r.job.Report(k.tasks[id], o)
	if !follows || !r.job.Clear(ctx, task) {
		return
	}
	done, err := r.repair(ctx, found, task.RepairMark())
	if err != nil {
		r.cluster.Log.Warn("cannot repair a copy", "connector", found.Sink, "table", found.Table, "err", r.explain(err))
		r.job.Report(task, control.Outcome{Verdict: control.RepairFailed, Check: o.Check})
		return
	}
	after, o := k.compare(ctx, found.pair, nil)
	if o.Verdict == control.Equal && r.job.IsOpen(task) {
		k.restoreSweep(id, &api.TableRepair{AsOfUnixMS: after.AsOfUnixMS, Rows: done.Total()})
		k.release([]tableID{id})
	}
	o.Repaired = done
	r.job.Report(task, o)
}

func (k *keyRound) restoreSweep(id tableID, repair *api.TableRepair) {
	k.run.service.update(k.run.pipeline.Spec.Name, id, func(e *entry) {
		e.restoreSweep(repair)
		e.Visited = k.run.cluster.now()
	})
}

// finish reports the remaining outcomes.
func (k *keyRound) finish(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	var ended []tableID
	for id, o := range k.outcomes {
		if !k.tasks[id].Recent.Retries(o.Verdict) {
			ended = append(ended, id)
		}
	}
	k.release(ended)
	for id, o := range k.outcomes {
		k.run.job.Report(k.tasks[id], o)
	}
}

func (k *keyRound) release(ids []tableID) {
	rest := map[tableID]backlog{}
	for _, id := range ids {
		rest[id] = k.backlogOf(id)
	}
	k.run.service.update(k.run.pipeline.Spec.Name, cursorID(k.source.Name), func(e *entry) {
		e.Cursor, e.Visited = cmp.Or(e.Cursor, &cursor{}).release(rest), k.run.cluster.now()
	})
}
