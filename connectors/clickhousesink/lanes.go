package clickhousesink

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
)

// lanesMax bounds the tables that a flush writes at the same time. Each needs its own requests.
const lanesMax = 32

// laneLimit adapts the number of lanes to the server, which may limit a user's queries or memory.
// The zero value allows lanesMax.
type laneLimit struct{ closed int }

func (l *laneLimit) lanes() int { return lanesMax - l.closed }

// note halves the lanes after a flush that has overloaded the server, and otherwise opens one more
// if the flush has used all.
func (l *laneLimit) note(used int, overloaded bool) {
	switch {
	case overloaded && used > 1:
		l.closed = lanesMax - used/2
	case !overloaded && used == l.lanes():
		l.closed = max(0, l.closed-1)
	}
}

// tableResult is the outcome of writeTable.
type tableResult struct {
	guilty []error
	err    error
}

// writeTables writes the tables of the batch concurrently, and returns their results in the batch's
// order. After an error, it starts no further table.
func (bw *batchWriter) writeTables(ctx context.Context) []tableResult {
	results := make([]tableResult, len(bw.batch.order))
	var next atomic.Int64
	var ended atomic.Bool
	work := func(lane *batchWriter) {
		for !ended.Load() {
			at := int(next.Add(1)) - 1
			if at >= len(results) {
				return
			}
			r := &results[at]
			r.guilty, r.err = lane.writeTable(ctx, bw.batch.pending[bw.batch.order[at]])
			if r.err != nil || bw.stops && len(r.guilty) > 0 {
				ended.Store(true)
			}
		}
	}
	used := min(bw.limit.lanes(), len(results))
	if bw.stops { // no table after a refused record may get its rows
		used = 1
	}
	bw.runLanes(used, work)
	bw.limit.note(used, slices.ContainsFunc(results, func(r tableResult) bool { return connectors.IsRetriable(r.err) }))
	return results
}

// runLanes calls work for the writer itself and for n-1 copies, and adds their counts and inserts
// to the writer's.
func (bw *batchWriter) runLanes(n int, work func(lane *batchWriter)) {
	var lanes []*batchWriter
	var running sync.WaitGroup
	panics := make(chan string, n)
	for range n - 1 {
		lane := *bw
		lane.encoder = &blockEncoder{connector: bw.encoder.connector, cfg: bw.cfg}
		lane.counts, lane.block, lane.written.inserts = &follow.Counts{}, nil, nil
		lanes = append(lanes, &lane)
		running.Go(func() {
			defer func() {
				if cause := recover(); cause != nil {
					panics <- fmt.Sprintf("%v\n%s", cause, debug.Stack())
				}
			}()
			work(&lane)
		})
	}
	work(bw)
	running.Wait()
	if len(panics) > 0 {
		panic(<-panics) // the task's goroutine has the guard
	}
	for _, lane := range lanes {
		bw.counts.Add(*lane.counts)
		bw.written.inserts = append(bw.written.inserts, lane.written.inserts...)
	}
}
