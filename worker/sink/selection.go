package sink

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/deadletter"
)

// The sinks of a pipeline share a stream, but each gets only its own tables, and only the reloads
// that are meant for it. The decision depends on a message's offset alone, so a catch-up repeats it.

// span is a range of offsets. To is 0 while it is open.
type span struct {
	From int64 `json:"from"`
	To   int64 `json:"to,omitempty"`
}

func (s span) contains(offset int64) bool { return offset >= s.From && (s.To == 0 || offset < s.To) }

// selects reports whether the sink gets a table. It is safe for concurrent use.
func (c *catalog) selects(name string) bool {
	if c.Settings.Tables == nil {
		return true
	}
	selected, known := c.selected.Load(name)
	if !known {
		selected = c.Settings.Tables.MatchString(name)
		c.selected.Store(name, selected)
	}
	return selected == true
}

// selectsMessage is selects for a message. It is true for a message without a table.
func (c *catalog) selectsMessage(m *kafka.Fetched) bool {
	if c.Settings.Tables == nil {
		return true
	}
	label, _ := tableevent.StreamOf(m)
	return label.Table == "" || c.selects(label.Table)
}

// isForOthers reports whether a list of sinks, as in TableEvent.For, leaves out this one.
func (c *catalog) isForOthers(list string) bool {
	return list != "" && !slices.Contains(strings.Split(list, ","), c.Connector)
}

// ownEvent returns an event as this sink applies it. Another sink's reload only describes the table.
func (c *catalog) ownEvent(e tableevent.Event) tableevent.Event {
	if c.isForOthers(e.For) {
		e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
		e.EndsHiddenReload, e.Unswept = false, false
	}
	return e
}

// noteForeignReload begins or ends another sink's reload of a table. next follows the event.
func (c *catalog) noteForeignReload(t *table, e *tableevent.Event, next int64) {
	foreign := c.isForOthers(e.For) && e.Kind != connectors.TableReloadEnded
	switch n := len(t.Foreign); {
	case n > 0 && t.Foreign[n-1].To == 0 && !foreign:
		t.Foreign[n-1].To = next
	case (n == 0 || t.Foreign[n-1].To > 0) && foreign:
		t.Foreign = append(t.Foreign, span{From: next})
	}
}

// joinsLate reports whether the sink skips a table's rows until the table's first event. A sink of
// events that continues after an edit needs them all, and may get no event.
func (c *catalog) joinsLate() bool { return c.Settings.Late && !c.needsAllChanges }

// joinedNote says that a sink of events has run without loads, and so without the tables' first events.
const joinedNote = "joined"

// restoreJoined reads the joinedNote, and returns it if the task must store it.
func (c *catalog) restoreJoined(notes map[string]json.RawMessage) []connectors.Note {
	if notes[joinedNote] != nil {
		c.needsAllChanges = true
	} else if c.Settings.Events && !c.Settings.Late {
		return []connectors.Note{{Name: joinedNote, Value: []byte(`{"joined":true}`)}}
	}
	return nil
}

func (t *table) isDescribedAt(offset int64) bool { return t.Described > 0 && offset >= t.Joined }

// noteCovered begins or ends the first load of a table with numbered rows in a late sink. That load
// has the rows of earlier changes under other numbers. next follows the event, which t already has.
func (c *catalog) noteCovered(t *table, e *tableevent.Event, next int64) {
	isLoading := t.Begun > t.Ended && t.Loaded == 0 && t.Gone == 0
	if t.Covered != nil && t.Covered.To == 0 && !isLoading {
		t.Covered.To = next
	}
	if !c.joinsLate() || !isLoading || t.Joined != next || e.Definition == nil {
		return
	}
	if e.New { // the source leaves out its earlier changes, and may send its first rows as inserts
		return
	}
	isNumber := func(column connectors.ColumnDefinition) bool { return column.Name == contract.RowColumn }
	if slices.ContainsFunc(e.Definition.Columns, isNumber) {
		t.Covered = &span{From: next}
	}
}

// ignores reports whether a message of a stream is not meant for this sink.
func (c *catalog) ignores(m *kafka.Fetched) bool {
	if c.Pipeline == "" && c.Settings.Tables == nil {
		return c.isCopy && c.skipsLostValues(m)
	}
	t := c.tableOf(m)
	switch {
	case t == nil || t.Name == "":
		return false
	case !c.selects(t.Name):
		return true
	case tableevent.Is(m):
		return false
	case c.joinsLate() && !t.isDescribedAt(m.Offset):
		return true
	case tableevent.Has(m.Headers, connectors.EventsOnlyHeader):
		return !c.takesEventsOnly(t, m)
	case tableevent.OriginOf(m.Headers) == tableevent.OriginLog:
		return t.Covered != nil && t.Covered.contains(m.Offset)
	}
	if sinks, ok := tableevent.Value(m.Headers, connectors.ForHeader); ok {
		return c.isForOthers(string(sinks))
	}
	within := func(s span) bool { return s.contains(m.Offset) }
	return slices.ContainsFunc(t.Foreign, within) && !tableevent.Has(m.Headers, deadletter.ReplayedHeader)
}

// takesEventsOnly reports whether the sink needs a change with connectors.EventsOnlyHeader.
func (c *catalog) takesEventsOnly(t *table, m *kafka.Fetched) bool {
	if tableevent.IsUnknownResult(m.Headers) {
		return false
	}
	switch mark, _ := tableevent.Value(m.Headers, connectors.EventsOnlyHeader); string(mark) {
	case connectors.EventsOnlyRead: // only late sinks of events get loads
		isInLoad := c.Settings.Late && (t.Loaded == 0 || m.Offset < t.Loaded)
		return c.Settings.Events && !isInLoad
	case connectors.EventsOnlyPartial:
		return c.Settings.Events || c.takesPartialUpdates
	}
	return c.Settings.Events
}

// skipsLostValues reports whether a change lacks values, and the sink's copy cannot do without them.
func (c *catalog) skipsLostValues(m *kafka.Fetched) bool {
	mark, _ := tableevent.Value(m.Headers, connectors.EventsOnlyHeader)
	return string(mark) == connectors.EventsOnlyLost ||
		string(mark) == connectors.EventsOnlyPartial && (!c.takesPartialUpdates || tableevent.IsUnknownResult(m.Headers))
}

// asFirstLoad gives the rows of a late sink's first reload the origin load.
func (c *catalog) asFirstLoad(m kafka.Fetched) kafka.Fetched {
	if !c.Settings.Late || tableevent.OriginOf(m.Headers) != tableevent.OriginReload {
		return m
	}
	if t := c.tableOf(&m); t != nil && t.isDescribedAt(m.Offset) && (t.Loaded == 0 || m.Offset < t.Loaded) {
		origin := kafka.Header{Key: tableevent.OriginHeader, Value: []byte(tableevent.OriginLoad)}
		rest := tableevent.Without(tableevent.Without(m.Headers, tableevent.ReloadHeader), tableevent.OriginHeader)
		m.Headers = append([]kafka.Header{origin}, rest...)
	}
	return m
}
