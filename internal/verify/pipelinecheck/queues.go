package pipelinecheck

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// queuePoll is the pause between two looks at the queues of slow steps.
const queuePoll = 500 * time.Millisecond

var errQueued = errors.New("changes of the table queue for a slow step")

// isOvertaking reports whether the latest marker of a stream has passed changes that wait for a step.
func (s *session) isOvertaking(id tableID) bool {
	marker, _ := s.cluster.synced(id)
	return control.Barrier{Token: marker.Passed}.Check([]control.Stream{{Marker: marker}}, nil).Overtaken
}

// waitingTables returns the tables whose changes wait for a failed or slow step of a stream. The
// reports can be behind the marker, and then name no table yet.
func (s *session) waitingTables(id tableID) (names []string) {
	for _, q := range s.queuesOf(s.cluster, id) {
		names = append(names, q.Table)
	}
	status, err := s.cluster.Status(s.pipeline.Spec.Name)
	if err != nil {
		return nil
	}
	for _, problem := range status.Problems {
		if code := connectors.Code(problem.Code); contracts.WaitsForStep(code) || code == connectors.CodeRowsParked {
			names = append(names, problem.Table)
		}
	}
	return names
}

// waitsForStep reports whether the latest marker may have overtaken changes of a pair's tables.
func (s *session) waitsForStep(p *pair) bool {
	if !s.isOvertaking(p.id) {
		return false
	}
	waiting := s.waitingTables(p.id)
	return len(waiting) == 0 || slices.ContainsFunc(waiting, p.dependsOn)
}

func (p *pair) dependsOn(table string) bool {
	return table == p.id.table || slices.Contains(p.inputs(), table)
}

// queuesOf returns the tables of a stream that queue for a slow step.
func (s *session) queuesOf(c *Cluster, id tableID) (queues []api.WaitingTable) {
	for _, m := range s.path(id) {
		for _, task := range c.tasks(m.Name) {
			queues = append(queues, task.WaitingTables...)
		}
	}
	return slices.DeleteFunc(queues, func(q api.WaitingTable) bool { return !q.Slow || q.Table == "" })
}

// isQueued reports whether changes of a pair's tables queue for a slow step.
func (s *session) isQueued(p *pair) bool {
	return slices.ContainsFunc(s.queuesOf(s.recent, p.id), func(q api.WaitingTable) bool { return p.dependsOn(q.Table) })
}

// awaitQueues continues a wait whose marker has just passed. A marker overtakes the queue of a slow
// step, so another marker follows when those changes have left it.
// Background work does not wait for queues, because it would hold up the other tables.
func (s *session) awaitQueues(ctx context.Context, stream tableID, pairs []*pair) error {
	if s.background {
		return nil
	}
	passed := time.Now()
	hasEarlierChanges := func(q api.WaitingTable) bool {
		isNeeded := slices.ContainsFunc(pairs, func(p *pair) bool { return p.err == nil && p.dependsOn(q.Table) })
		return isNeeded && q.LagMS >= time.Since(passed).Milliseconds()
	}
	for isLast := false; !isLast && s.isOvertaking(stream); {
		if err := backoff.Sleep(ctx, queuePoll); err != nil {
			return err
		}
		isLast = len(s.waitingTables(stream)) > 0 && !slices.ContainsFunc(s.queuesOf(s.cluster, stream), hasEarlierChanges)
		if err := poll(ctx, s.mark(stream)); err != nil {
			return err
		}
	}
	return nil
}
