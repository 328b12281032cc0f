package pipe

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// A target of whole transactions needs its tables in the source's order. So these tables share one
// queue, and all other tables continue. While the queue exists, the commit marks in the output are
// overtaking ones, and the final marks wait in the queue. A change that still leaves its place, by a
// skip or in a queue from before the target, is marked by a tableevent.Omission.

// The causes of omissions.
const (
	omittedBySkip  = "was skipped at a step"
	omittedByQueue = "has waited for a step, apart from its transaction"
)

func isWhole(s *runner.Settings, table string) bool {
	return s.WholeTables != nil && table != "" && s.WholeTables.MatchString(table)
}

func isWholeChange(s *runner.Settings, m *kafka.Fetched) bool {
	return isWhole(s, tableOf(m)) && !tableevent.Is(m) && tableevent.OriginOf(m.Headers) == tableevent.OriginLog
}

// Omissions returns the mark for a message that a task leaves out of a stream, if a target needs one.
// cause is as in tableevent.Omission.
func Omissions(s *runner.Settings, stream string, m *kafka.Fetched, cause string) []kafka.Message {
	if !isWholeChange(s, m) {
		return nil
	}
	o := tableevent.Omission{Transaction: tableevent.TransactionOf(m.Headers), Table: tableOf(m), Cause: cause}
	return []kafka.Message{o.Message(stream)}
}

// sharedQueue returns nil if there is none.
func (p *Parking) sharedQueue() *parked.Queue {
	if p == nil || p.shared == nil || p.shared.Waiting == 0 {
		return nil
	}
	return p.shared
}

// joinsSharedQueue reports whether a message must follow the changes in the shared queue.
func (p *Parking) joinsSharedQueue(m *kafka.Fetched) bool {
	q := p.sharedQueue()
	if q == nil {
		return false
	}
	if _, isOmission := tableevent.OmissionOf(m); isOmission {
		return true
	}
	shares := func(table string) bool {
		own := p.tableQueue(table)
		hasOwnQueue := own != nil && own != q || p.parkedKeys(table) > 0
		return slices.Contains(q.Shared, table) || isWhole(&p.Settings, table) && !hasOwnQueue
	}
	e := eventOf(m)
	return shares(tableOf(m)) || e != nil && shares(formerName(e))
}

// noteShared makes a new queue the shared one if its table needs that, and notes the tables in the
// shared queue. It reports whether the queue's status has changed.
func (p *Parking) noteShared(q *parked.Queue, m *kafka.Fetched, isNew bool) bool {
	mayShare := isNew && isWhole(&p.Settings, q.Table) && p.parkedKeys(q.Table) == 0
	if mayShare && p.sharedQueue() == nil {
		p.shared = q
	}
	if q != p.shared {
		return false
	}
	p.isSharedEnded = tableevent.IsCommit(m)
	table := tableOf(m)
	if table == "" || slices.Contains(q.Shared, table) {
		return false
	}
	q.Shared = append(q.Shared, table)
	return true
}

// CommitMarks returns the messages that stand for a final commit mark. p may be nil.
func (p *Parking) CommitMarks(ctx context.Context, stream string) ([]kafka.Message, error) {
	q, final := p.sharedQueue(), tableevent.Commit(stream)
	if q == nil {
		return []kafka.Message{final}, nil
	}
	marks := []kafka.Message{tableevent.OvertakingCommit(stream)}
	if p.isSharedEnded {
		return marks, nil
	}
	entries, err := p.divert(ctx, q.QueueID, &kafka.Fetched{Topic: stream, Offset: -1, Headers: final.Headers}, arrival{})
	return append(marks, entries...), err
}

// markStray returns the messages that mark a change which enters a queue of its own.
func (p *Parking) markStray(ctx context.Context, q *parked.Queue, m *kafka.Fetched) ([]kafka.Message, error) {
	if q == p.shared {
		return nil, nil
	}
	marks, shared := Omissions(&p.Settings, p.output, m, omittedByQueue), p.sharedQueue()
	if marks == nil || shared == nil {
		return marks, nil
	}
	return p.divert(ctx, shared.QueueID, &kafka.Fetched{Topic: p.output, Offset: -1, Headers: marks[0].Headers}, arrival{})
}

// markLate takes the results of a change that leaves a queue of its own out of the transactions
// around them.
func (p *Parking) markLate(q *parked.Queue, m *kafka.Fetched, made []kafka.Message) {
	if q == p.shared || !isWholeChange(&p.Settings, m) {
		return
	}
	for i := range made {
		made[i].Headers = append([]kafka.Header{{Key: deadletter.ReplayedHeader}}, made[i].Headers...)
	}
}

// drainMark returns the commit mark after the results of queues. It cannot vouch for whole
// transactions.
func (p *Parking) drainMark() kafka.Message {
	if p.Settings.WholeTables != nil {
		return tableevent.OvertakingCommit(p.output)
	}
	return tableevent.Commit(p.output)
}
