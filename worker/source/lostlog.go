package source

import (
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// lostLog tells the targets of whole transactions that the stream's open transaction, if there is one,
// may never get its rest. It is safe for concurrent use.
type lostLog struct {
	mu sync.Mutex // guards: all below
	// reported and marked are IDs of gaps.
	reported, marked string
}

// watch returns a TaskContext.Gaps that also notes lost logs.
func (w *lostLog) watch(report func(connectors.Gap)) func(connectors.Gap) {
	return func(g connectors.Gap) {
		w.mu.Lock()
		if g.LostLog && g.ID != "" {
			w.reported = g.ID
		}
		w.mu.Unlock()
		report(g)
	}
}

// mark begins the first bundle after a loss with an omission. w may be nil.
func (w *lostLog) mark(b *bundle, stream string) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.marked != w.reported {
		w.marked = w.reported
		b.add(tableevent.Omission{}.Message(stream))
	}
}
