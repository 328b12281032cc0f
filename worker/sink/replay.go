package sink

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// replayOffsets returns a function for the lowest offset at which a replay can start. A replay must
// still know the dropped tables and the reloads of other sinks. After an error the offset is 0.
func (c *catalog) replayOffsets(ctx context.Context) func(kafka.TopicPartition) int64 {
	known := map[kafka.TopicPartition]int64{}
	return func(tp kafka.TopicPartition) int64 {
		if _, asked := known[tp]; !asked {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			first, _ := c.admin.ListOffsets(ctx, tp.Topic, kafka.Earliest)
			known[tp] = first[tp]
		}
		return known[tp]
	}
}

// Selector makes a sink's choice of tables and reloads outside its task.
type Selector struct{ tables *catalog }

// NewSelector returns the Selector of a sink. It reads and stores no notes.
func NewSelector(d runner.Deps) *Selector {
	d.Settings.Late = false // the tables' first events may be gone
	return &Selector{newCatalog(d, nil, store{})}
}

// Selects reports whether the sink's steps get a message. It must see a topic's table events in
// order.
func (s *Selector) Selects(m *kafka.Fetched) bool {
	if t := s.tables.tableOf(m); t != nil && tableevent.Is(m) {
		if e, err := tableevent.Decode(m); err == nil {
			s.tables.noteForeignReload(t, e, m.Offset+1)
		}
	}
	return !s.tables.ignores(m)
}
