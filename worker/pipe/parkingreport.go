package pipe

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// report shows one finding for each waiting table, and one for its parked keys. A slow table is no
// problem, so it has only a lag.
func (p *Parking) report() {
	p.busy.Store(len(p.log.Tables) > 0)
	var found []connectors.Finding
	listed, catchingUp := map[string]bool{}, map[string]bool{}
	queues := p.log.Queues()
	for _, q := range queues {
		f := connectors.Finding{
			Code: connectors.CodeStepFails, Table: q.Table, Message: p.describe(q),
		}
		switch {
		case q.Cause == "" && (q.Slow || catchingUp[q.Table]):
			continue
		case q.Cause == "":
			catchingUp[q.Table] = true
			f.Message = fmt.Sprintf("Changes of table %s have waited for a step, and are catching up", q.Table)
		case q.Key == "" && q.Busy:
			f.Fix = FixForBusyFunction
		case q.Key == "":
			f.Code = cmp.Or(q.Code, f.Code)
			f.Fix = FixFor(f.Code, p.Pipeline, cmp.Or(q.FailedTable, q.Table))
		case listed[q.Table]:
			continue
		default:
			listed[q.Table] = true
			rows := parked.SuspendedRows{Table: q.Table, Count: p.parkedKeys(q.Table), Row: q.Row, Cause: f.Message}
			f = rows.Finding(p.Pipeline)
		}
		found = append(append(found, f), describeRenamed(q, f.Fix)...)
		for _, table := range q.Shared {
			if table != q.Table {
				f.Table = table
				f.Message = fmt.Sprintf("Table %s waits with table %s, to keep their transactions whole", table, q.Table)
				found = append(found, f)
			}
		}
	}
	p.SetFindings("parked changes", found...)
	p.Progress.Load.SetQueued(waitingTables(queues))
	p.reportBacklog()
	if p.Steps != nil {
		p.Steps.main.stopped.Store(countStopped(queues))
	}
}

// describeRenamed returns a finding for each other name whose changes wait in a failed queue.
func describeRenamed(q *parked.Queue, fix string) (found []connectors.Finding) {
	for _, table := range q.Renamed {
		if table == q.Table || q.Cause == "" || slices.Contains(q.Shared, table) {
			continue
		}
		found = append(found, connectors.Finding{
			Code: cmp.Or(q.Code, connectors.CodeStepFails), Table: table, Fix: fix,
			Message: fmt.Sprintf("Table %s waits with table %s, because a rename links their names", table, q.Table),
		})
	}
	return found
}

func (p *Parking) describe(q *parked.Queue) string {
	return describeFailure(&Outcome{
		step: cmp.Or(q.Step, p.ownStep), table: cmp.Or(q.FailedTable, q.Table),
		Key: q.Row, Reason: q.Cause, code: q.Code, Busy: q.Busy,
	})
}

func countStopped(queues []*parked.Queue) (changes int64) {
	for _, q := range queues {
		if q.Cause != "" {
			changes += q.Waiting
		}
	}
	return changes
}

// waitingTables sums up queues that are sorted by table.
func waitingTables(queues []*parked.Queue) (tables []*clusterv1.WaitingTable) {
	var sharing []*clusterv1.WaitingTable
	for _, q := range queues {
		oldest := cmp.Or(q.OldestMS, q.SinceMS)
		if len(tables) == 0 || tables[len(tables)-1].Table != q.Table {
			tables = append(tables, &clusterv1.WaitingTable{Table: q.Table, OldestUnixMs: oldest})
		}
		t := tables[len(tables)-1]
		t.Changes, t.OldestUnixMs = t.Changes+q.Waiting, min(t.OldestUnixMs, oldest)
		t.Slow = t.Slow || q.Slow && q.Cause == ""
		for _, table := range q.Shared {
			if table != q.Table { // the queue's own table counts all changes
				sharing = append(sharing, &clusterv1.WaitingTable{Table: table, Changes: 1, OldestUnixMs: oldest, Slow: t.Slow})
			}
		}
	}
	return append(tables, sharing...)
}

// reportBacklog tells the step how many queued changes it is yet to get. Failed queues need no instances.
func (p *Parking) reportBacklog() {
	var backlog int64
	for _, d := range p.drains {
		if d.queue.Cause == "" {
			backlog += d.queue.Waiting - int64(d.started)
		}
	}
	if p.Steps != nil {
		p.Steps.main.queued.Store(backlog)
	}
}

// Backlog returns the number of queued changes that wait only for the step's speed.
func (p *Parking) Backlog() int64 {
	if !p.Busy() || p.Steps == nil {
		return 0
	}
	return p.Steps.main.queued.Load()
}

// ReportHeld tells the status that the task waits for its steps with some messages, until the result
// is called.
func ReportHeld(progress *runner.Progress, changes int, oldestMS int64) (done func()) {
	progress.Load.SetInHand(&clusterv1.WaitingTable{Changes: int64(changes), OldestUnixMs: oldestMS})
	return func() { progress.Load.SetInHand(nil) }
}
