package pipelinecheck

import (
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// stallTime is how long a sink's loads may stand still before their tables are compared anyway.
const stallTime = 2 * time.Minute

// stalls notices loads that never end, as after a sink has missed the event of their end.
// Comparisons wait for a load, so nothing else would find that such a copy is wrong.
type stalls struct {
	mu    sync.Mutex // guards: sinks
	sinks map[string]stall
}

// stall is the progress of all loads of a sink, and the time at which it last changed.
type stall struct {
	tables int
	rows   int64
	since  time.Time
}

func loading(t api.TableProgress) bool {
	return t.State == api.TableLoading || t.State == api.TableReloading
}

// tables returns the tables of a sink's tasks. If no load has advanced for stallTime, the loading
// tables count as streaming. One table's own progress would not do, because it may wait for its
// turn.
func (s *stalls) tables(sink string, tasks []api.TaskProgress, now time.Time) (list []api.TableProgress) {
	present, running := stall{since: now}, true
	for _, task := range tasks {
		list, running = append(list, task.Tables...), running && task.State == "RUNNING" && task.Retrying == ""
	}
	for _, t := range list {
		if loading(t) {
			present.tables, present.rows = present.tables+1, present.rows+t.RowsLoaded
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.sinks[sink]
	switch {
	case !running || present.tables == 0:
		delete(s.sinks, sink)
	case present.tables != before.tables || present.rows != before.rows:
		s.sinks[sink] = present
	case now.Sub(before.since) >= stallTime:
		for i, t := range list {
			if loading(t) {
				list[i].State = api.TableStreaming
			}
		}
	}
	return list
}

// keep forgets all sinks but some.
func (s *stalls) keep(sinks map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.sinks, func(sink string, _ stall) bool { return !sinks[sink] })
}
