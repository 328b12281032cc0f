package source

import (
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// marker tells a pipeline's sinks who has ordered each change and event (I10). Except for watch, its
// methods belong to the poller's goroutine.
type marker struct {
	// gap is the ID of the open gap that has broken the log, or nil.
	gap atomic.Pointer[string]
	// reloads has the marks of the running reloads, by table.
	reloads map[string]guard.Mark
}

// watch returns a TaskContext.Gaps that also notes the gap. A gap for only some sinks is their own
// loss, and leaves the log unbroken.
func (m *marker) watch(report func(connectors.Gap)) func(connectors.Gap) {
	return func(g connectors.Gap) {
		if g.ID != "" && (g.LostLog || g.For == "") {
			m.gap.Store(&g.ID)
		} else {
			m.gap.Store(nil)
		}
		report(g)
	}
}

func (m *marker) openGap() string {
	if id := m.gap.Load(); id != nil {
		return *id
	}
	return ""
}

// markEvent completes a table's event. m is nil outside a pipeline.
func (m *marker) markEvent(e *connectors.TableEvent) {
	if m == nil {
		return
	}
	tableevent.MarkEvent(e, m.openGap())
	if e.Reload == "" || e.Kind == connectors.TableReloadEnded {
		delete(m.reloads, e.Name)
	} else {
		m.reloads[e.Name] = tableevent.MarkOfReload(e)
	}
}

// headerOf returns the value of the guard.MarkHeader for some changes of a table. It is empty if the
// other headers say the same. m may be nil.
func (m *marker) headerOf(table string, o *origin) string {
	switch {
	case m == nil, o.snapshot && !o.reload:
		return ""
	case o.snapshot:
		return m.reloads[table].String()
	}
	mark := guard.Mark{By: guard.ByLog, Incident: m.openGap()}
	if mark.IsUnbrokenLog() && (o.xid != 0 || o.transaction != "") {
		return ""
	}
	return mark.String()
}
