package sink

import (
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// A source stops its load when a sink's offset is too far behind, and a Gatherer's offset stays at its
// oldest open file. So the sink finishes its files before the default limit, and when a load has stopped.
const (
	gatheredBytesMax = 1 << 30
	gatheredQuietMax = 10 * time.Second
)

// gatheredLoad counts the loaded rows that a pipeline's Gatherer has not made durable.
type gatheredLoad struct {
	bytes  int64
	lastAt time.Time
}

func (g *gatheredLoad) add(msgs []kafka.Fetched, now time.Time) {
	for i := range msgs {
		if m := &msgs[i]; tableevent.Has(m.Headers, tableevent.SnapshotHeader) {
			g.bytes, g.lastAt = g.bytes+int64(len(m.Value)), now
		}
	}
}

// isDue reports whether the sink must finish its files now.
func (g *gatheredLoad) isDue(tables *catalog, now time.Time) bool {
	hasStopped := g.bytes > 0 && now.Sub(g.lastAt) >= gatheredQuietMax && tables.isLoading()
	return g.bytes >= gatheredBytesMax || hasStopped
}

func (c *catalog) isLoading() bool {
	for _, t := range c.byName {
		if t.Begun > t.Ended {
			return true
		}
	}
	return false
}
