package sqlsink

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

const (
	// streamConnections is the default of connections.max on a stream topic.
	streamConnections = 4
	// connectionsLimit is its largest value, and its default in a new pipeline.
	connectionsLimit = 16
)

var errBlocked = errors.New("a transaction of the batch was slow, or waited for the locks of a later one")

// runPlanner is a schedule.Tuner. Tests use fixed plans instead.
type runPlanner interface {
	MayUseRuns(records int, now time.Time) bool
	IsFast(now time.Time) bool
	Plan(b *schedule.Batch, from int, now time.Time) schedule.Plan
	Observe(plan schedule.Plan, effort schedule.Effort, took time.Duration, now time.Time)
	ObserveMerged(writes, tables int, took time.Duration, now time.Time)
	Fail(plan schedule.Plan, now time.Time)
	Collide(plan schedule.Plan, failed int, now time.Time) schedule.Remedy
}

// parallel writes pending changes over several connections, as package schedule orders them.
type parallel struct {
	*session
	changes     *changeSet
	offsets     *offsetTable
	writer      *writer
	planner     runPlanner
	connections *connections
	clashes     clashes
	// reported is the last reason for fewer connections in the log.
	reported string
}

func newParallel(changes *changeSet, offsets *offsetTable, w *writer) *parallel {
	s := changes.session
	return &parallel{
		session: s, changes: changes, offsets: offsets, writer: w, connections: &connections{session: s},
		planner: schedule.NewTuner(int(s.v.Int(ConnectionsMax))), clashes: clashes{},
	}
}

// useForStream prepares for a stream topic, where connections.max has another default.
func (p *parallel) useForStream() {
	_ = p.connections.closeAll()
	p.connections.onStream = true
	switch {
	case p.v.IsSet(ConnectionsMax):
	case p.tc.Config[connectors.StreamParallelKey] == "true":
		p.planner = schedule.NewTuner(connectionsLimit)
	default:
		p.planner = schedule.NewTuner(streamConnections)
	}
}

// progress says how far runs have come in a batch.
type progress struct {
	// next is the position of the first record that is not committed.
	next int
	// hasFailed means that a plan has ended early. The records before failedEnd need the task's own
	// transaction, which finds the cause.
	hasFailed bool
	failedEnd int
}

// commitRuns commits the pending changes from a position on, until a plan fails or one transaction
// suits the rest better. After an error, it is unknown whether the last run has committed.
func (p *parallel) commitRuns(ctx context.Context, work *pendingBatch, from int) (progress, error) {
	done := progress{next: from}
	for done.next < work.End && !done.hasFailed {
		plan := p.planner.Plan(&work.Batch, done.next, time.Now())
		if len(plan.Runs) == 0 {
			break
		}
		// The appliers copy the writer, so each would read the foreign keys again.
		if err := p.writer.look(ctx); err != nil {
			p.planner.Fail(plan, time.Now())
			break // the task's own transaction meets a lasting error again
		}
		var err error
		if done, err = p.commitPlan(ctx, work, plan); err != nil {
			return done, err
		}
	}
	return done, nil
}

func (p *parallel) commitPlan(ctx context.Context, work *pendingBatch, plan schedule.Plan) (progress, error) {
	databases, err := p.connections.acquire(ctx, min(plan.Width, len(plan.Runs)))
	if err != nil {
		p.fewer(err.Error())
	}
	window, began := schedule.NewWindow(plan, len(databases)), time.Now()
	appliers := p.newAppliers(work, plan.Runs, databases)
	p.execute(ctx, window, appliers)
	p.connections.release(len(databases))
	p.noteCommits(work, appliers[:window.Committed()])
	p.tc.Logger.Debug("runs have ended", "connections", len(databases), "runs", len(appliers),
		"committed", window.Committed(), "records", plan.End()-plan.Runs[0].From, "took", time.Since(began))
	if window.Committed() == len(appliers) {
		p.planner.Observe(plan, window.Effort(), time.Since(began), time.Now())
		return progress{next: plan.End()}, nil
	}
	return p.resume(ctx, plan, window, appliers[window.Committed()])
}

// resume decides how the batch continues at the first run that has not committed.
func (p *parallel) resume(
	ctx context.Context, plan schedule.Plan, window *schedule.Window, first *applier,
) (progress, error) {
	done := progress{next: first.run.From, hasFailed: true, failedEnd: first.run.To}
	_, hasError := window.Failed()
	if hasError && (p.db.Clash(first.err) || p.db.Judge(first.err) == sqldb.GaveWay) {
		switch p.planner.Collide(plan, window.Committed(), time.Now()) {
		case schedule.PlanAgain:
			return progress{next: done.next}, nil
		case schedule.KeepOrder:
			p.clashes.note(first.suspects, time.Now())
			p.fewer("rows often exchange the values of a unique index")
		case schedule.WriteAlone:
		}
		return done, nil
	}
	p.planner.Fail(plan, time.Now())
	switch {
	case first.mayHaveCommitted():
		p.offsets.unsure = true
		return done, p.failure("cannot commit", first.err)
	case ctx.Err() != nil:
		return done, ctx.Err()
	case !hasError:
		p.fewer(errBlocked.Error())
		done.failedEnd = done.next
	case p.db.Judge(first.err) == sqldb.Refused: // the error may quote a value
		p.fewer(errRefusedRows.Error())
	default:
		p.fewer(first.err.Error())
	}
	if hasError && first.tx == nil {
		_ = p.connections.closeAll()
	}
	return done, nil
}

// newAppliers returns an applier for each run. Each expects the offsets of the run before it, so it
// cannot commit if the server has lost that one in a failover.
func (p *parallel) newAppliers(work *pendingBatch, runs []schedule.Run, databases []sqldb.Database) []*applier {
	appliers, known := make([]*applier, len(runs)), p.offsets.known
	for i, run := range runs {
		offsets := &offsetTable{known: maps.Clone(known), next: p.offsetsAfter(run)}
		if i == 0 {
			maps.Copy(offsets.next, work.alsoStores)
		}
		known = maps.Clone(known)
		maps.Copy(known, offsets.next)
		appliers[i] = newApplier(databases[i%len(databases)], work, run, *p.writer, offsets)
	}
	return appliers
}

// offsetsAfter returns the next offset of each partition in which a run has uncommitted records.
func (p *parallel) offsetsAfter(run schedule.Run) map[connectors.TopicPartition]int64 {
	records, out := p.changes.batch[run.From:run.To], map[connectors.TopicPartition]int64{}
	for i := range records {
		tp := partitionOf(&records[i])
		isLast := i == len(records)-1 || partitionOf(&records[i+1]) != tp
		if isLast && records[i].Offset >= p.offsets.behind[tp] {
			out[tp] = max(out[tp], records[i].Offset+1)
		}
	}
	return out
}

// execute runs a window's commands until it is over. Then no goroutine and no transaction is left.
func (p *parallel) execute(ctx context.Context, window *schedule.Window, appliers []*applier) {
	type result struct {
		run int
		ok  bool
	}
	results := make(chan result)
	for !window.IsOver() {
		for _, c := range window.Next(time.Now()) {
			go func() { results <- result{c.Run, appliers[c.Run].execute(ctx, c)} }()
		}
		var expired <-chan time.Time
		if deadline, ok := window.Deadline(); ok {
			expired = time.After(time.Until(deadline))
		}
		select {
		case r := <-results:
			window.Finish(r.run, r.ok, time.Now())
			p.moved()
		case <-expired:
		}
	}
}

// noteCommits takes over the results of committed runs. If the batch is put again, the sink skips their records.
func (p *parallel) noteCommits(work *pendingBatch, committed []*applier) {
	for _, a := range committed {
		maps.Copy(p.offsets.known, a.offsets.next)
		maps.Copy(p.offsets.behind, p.offsetsAfter(a.run))
		for table, own := range a.tables {
			work.tables[table].t.Guesses = own.Guesses
		}
		for _, table := range a.missedDeletes {
			p.writer.missedDelete(table)
		}
	}
	if len(committed) > 0 {
		p.changes.counts.report(p.tc)
	}
}

// observeMerged tells the planner how long the task's own transaction has needed for some tables.
func (p *parallel) observeMerged(tables []*pending, began time.Time) {
	writes := 0
	for _, table := range tables {
		if table.replaced {
			writes += len(table.last)
		} else {
			writes += len(table.changes)
		}
	}
	p.planner.ObserveMerged(writes, len(tables), time.Since(began), time.Now())
}

// fewer logs a reason for not using all connections, unless it was the last one too.
func (p *parallel) fewer(why string) {
	if p.reported != why {
		p.reported = why
		p.tc.Logger.Info("writing with fewer connections than "+ConnectionsMax+" allows", "reason", why)
	}
}
