package sink

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// table is a table of a stream topic, and is stored as a note. A partition of a plain topic counts as one table
// without a name, and is not stored.
//
// The note is written before the target gets an event, so it has offsets and no states. Each is the offset after an
// event; 0 means that there was none.
type table struct {
	tp     kafka.TopicPartition
	Name   string `json:"table"`
	Source string `json:"source,omitempty"`
	ID     string `json:"id,omitempty"`
	// Seen follows the last event, and Described the first one.
	Seen      int64 `json:"seen,omitempty"`
	Described int64 `json:"described,omitempty"`
	// Begun and Ended follow the last events of reloads. Loaded follows the end of the first one, and Reloaded the
	// beginning of the last complete one.
	Begun    int64 `json:"begun,omitempty"`
	Ended    int64 `json:"ended,omitempty"`
	Loaded   int64 `json:"loaded,omitempty"`
	Reloaded int64 `json:"reloaded,omitempty"`
	// ReloadedMS is when the sink has read the end of the last reload that was no first load or truncation.
	ReloadedMS int64 `json:"reloaded_ms,omitempty"`
	// SkippedRow follows the last row of a reload that a user has skipped.
	SkippedRow int64 `json:"skipped_row,omitempty"`
	// ToleratedRow is the same for errors.tolerance.
	ToleratedRow int64 `json:"tolerated_row,omitempty"`
	// Destination is the last config.StreamDestination. LoadDue means that its load has not begun.
	Destination string `json:"destination,omitempty"`
	LoadDue     bool   `json:"load_due,omitempty"`
	// Joined follows the first event that the sink has read. Foreign are the reloads for other sinks.
	Joined  int64  `json:"joined,omitempty"`
	Foreign []span `json:"foreign,omitempty"`
	// Covered has the changes that the first load contains; see noteCovered.
	Covered *span `json:"covered,omitempty"`
	// Emptied is the ID of the last reload that stands for a truncation.
	Emptied string `json:"emptied,omitempty"`
	// Gone follows the event that has dropped the table, or renamed it to Successor.
	Gone      int64  `json:"gone,omitempty"`
	Successor string `json:"successor,omitempty"`
	// Formers has the earlier name for the offset of each event that has renamed a table to this one.
	Formers map[int64]string `json:"formers,omitempty"`
	// Parents are the tables that its unlogged foreign keys refer to.
	Parents []string `json:"parents,omitempty"`
	// Topic is that of the sample row. Scattered is true if real rows have had another one.
	Topic     string `json:"topic,omitempty"`
	Scattered bool   `json:"scattered,omitempty"`
	// Rows and Changes count the records before the offset Counted.
	Rows    int64 `json:"rows,omitempty"`
	Changes int64 `json:"changes,omitempty"`
	Counted int64 `json:"counted,omitempty"`
	// Holds are in the order of their offsets. Only the last one can be open.
	Holds []*hold `json:"holds,omitempty"`
	// Epoch is that of the task that has written the note.
	Epoch uint64 `json:"epoch"`
}

// lastingName identifies a table across the reloads of a pipeline, which change the last part of
// its source connector's name.
func (t *table) lastingName() [2]string {
	return [2]string{t.Source[:strings.LastIndexByte(t.Source, '.')+1], t.Name}
}

type tableKey struct {
	tp   kafka.TopicPartition
	name string
}

// catalog has the states of a task's tables. It belongs to the loop's goroutine.
type catalog struct {
	runner.Deps
	store
	// canHold is true if the sink accepts one table's records after later records of other tables.
	canHold bool
	// takesPartialUpdates is the answer of a connectors.PartialUpdater.
	takesPartialUpdates bool
	// isCopy is true if the sink keeps rows, and keepsPast if it also keeps former ones.
	isCopy, keepsPast bool
	paused            map[string]bool
	// selected caches the results of selects.
	selected sync.Map

	// loadedElsewhere has the sources and tables whose load a sink of events has got from an earlier topic.
	loadedElsewhere map[[2]string]bool
	// needsAllChanges is true if a sink of events has read such a topic, or has run without loads.
	needsAllChanges bool

	byName, byID map[tableKey]*table
	last         *table // the last result of tableOf
	// holding are the tables that have holds.
	holding map[*table]bool
	parked  parkedKeys
	// holdChanges grows whenever a hold begins, stops its catch-up, or ends.
	holdChanges int
	// families caches the results of family; nil: outdated.
	families map[*table][]*table
	// streams are the input topics that have passed the check for stream topics.
	streams map[string]bool

	syncs   []pendingSync
	markers map[string]marker
	// checked has the last checked token of each source whose later tokens lack a check of the target.
	checked map[string]int64
	// stale and urgent say that the report is outdated; an urgent report does not wait.
	stale, urgent bool
	reported      time.Time
}

// unescapePaused restores the characters that a name in the list of paused tables cannot contain.
var unescapePaused = strings.NewReplacer(`\x2c`, ",", `\x20`, " ")

func newCatalog(d runner.Deps, task connectors.SinkTask, s store) *catalog {
	c := &catalog{
		Deps: d, store: s, paused: map[string]bool{}, byName: map[tableKey]*table{}, byID: map[tableKey]*table{},
		holding: map[*table]bool{}, streams: map[string]bool{}, markers: map[string]marker{}, urgent: true,
		loadedElsewhere: map[[2]string]bool{}, checked: map[string]int64{},
	}
	c.canHold = canHold(task)
	if updater, ok := task.(connectors.PartialUpdater); ok {
		c.takesPartialUpdates = updater.TakesPartialUpdates(d.Config)
	}
	_, c.isCopy = task.(connectors.TableFollower)
	archiver, isArchiver := task.(connectors.Archiver)
	shape := strings.ToLower(strings.TrimSpace(d.Config["table.shape"]))
	c.keepsPast = shape != "" && shape != "mirror" || isArchiver && archiver.KeepsPast(d.Config)
	for name := range strings.SplitSeq(d.Config[connectors.PausedTablesKey], ",") {
		if name = strings.TrimSpace(name); name != "" {
			c.paused[name], c.paused[unescapePaused.Replace(name)] = true, true
		}
	}
	return c
}

func canHold(task connectors.SinkTask) bool {
	switch task.(type) {
	case connectors.Durable, connectors.TableFollower:
		return true
	}
	return false
}

func (c *catalog) isPaused(t *table) bool {
	return len(c.paused) > 0 && t.Name != "" && (c.paused[t.Name] || c.paused[t.Source+":"+t.Name])
}

// tableOf returns a message's table. It returns nil for the messages of a stream that have none.
func (c *catalog) tableOf(m *kafka.Fetched) *table {
	label, labelled := tableevent.RawLabel(m.Headers)
	name := label[bytes.IndexByte(label, 0)+1:]
	if len(name) == 0 && (labelled || c.streams[m.Topic]) {
		return nil
	}
	if tp := partitionOf(m); c.last == nil || c.last.Name != string(name) || c.last.tp != tp {
		if c.last = c.byName[tableKey{tp, string(name)}]; c.last == nil {
			c.last = c.named(tp, string(name))
		}
	}
	return c.last
}

// named returns a table, and adds it if it is new.
func (c *catalog) named(tp kafka.TopicPartition, name string) *table {
	t := c.byName[tableKey{tp, name}]
	if t == nil {
		t = &table{tp: tp, Name: name, Destination: c.destination()}
		c.byName[tableKey{tp, name}] = t
	}
	return t
}

// observe notes the events among messages of streams, and holds paused tables. It stores both before the target gets
// the messages, because they do not come again afterwards.
func (c *catalog) observe(ctx context.Context, in *input) error {
	changed := false
	for i := range in.msgs {
		m := &in.msgs[i]
		if !isStream(m) {
			continue
		}
		if err := c.admit(ctx, m.Topic); err != nil {
			return err
		}
		if m.Value != nil && len(c.paused) == 0 {
			continue
		}
		t := c.tableOf(m)
		if t == nil {
			changed = c.noteOmittedRow(m) || changed
			continue
		}
		if tableevent.Is(m) && m.Offset >= t.Seen {
			e, err := in.event(i)
			if err != nil {
				return err
			}
			c.identifyFormer(t, e)
			if !c.selects(t.Name) && (e.Definition == nil || c.byID[tableKey{t.tp, e.Definition.ID}] == nil) {
				continue // but a selected table may have got this name
			}
			c.noteForeignReload(t, e, m.Offset+1)
			c.noteEvent(t, new(c.ownEvent(*e)), m.Offset+1)
			c.joinHeldFamily(t, m)
			// The hold of a paused table begins with its next message, which now has the new name.
			if former := c.formerOf(t, m); former != nil && c.isPaused(former) && !former.withholds(m.Offset) {
				c.hold(former, m)
			}
			changed = true
		}
		if c.isPaused(t) && c.selects(t.Name) && !t.withholds(m.Offset) {
			c.hold(t, m)
			c.holdFamily(t, m, false)
			changed = true
		}
	}
	if !changed {
		return nil
	}
	return c.save(ctx)
}

// noteEvent updates a table. next is the offset after the event.
func (c *catalog) noteEvent(t *table, e *tableevent.Event, next int64) {
	if c.touch(t); t.Described == 0 {
		t.Joined = next
	}
	if e.Empties() {
		t.Emptied = e.Reload
	}
	if t.Described == 0 || t.Gone > 0 {
		t.Described, t.Loaded, t.Gone, t.Successor = next, 0, 0, ""
	}
	t.Seen, t.Source = next, e.Connector
	if e.New && e.Kind == connectors.TableDescribed && t.Loaded == 0 || // it needs no load
		t.Joined == next && c.loadedElsewhere[t.lastingName()] {
		t.Loaded = next
	}
	if e.Definition != nil && e.Definition.ID != "" && e.Kind != connectors.TableDropped {
		c.identify(t, e.Definition.ID, next)
		c.link(t, e.Definition)
	}
	switch e.Kind {
	case connectors.TableReloadBegun:
		t.Begun, t.Rows = next, 0
		c.beginDueLoad(t)
	case connectors.TableReloadEnded:
		if t.Ended, t.Reloaded = next, t.Begun; t.Loaded == 0 {
			t.Loaded = next
		} else if t.Emptied != e.Reload {
			t.ReloadedMS = time.Now().UnixMilli()
		}
	case connectors.TableDropped:
		if e.Definition == nil || t.ID == "" || e.Definition.ID == t.ID { // else another table has taken the name
			t.Gone = next
		}
	case connectors.TableDescribed:
		if e.Reload == "" && t.Begun > t.Ended { // the reload is abandoned
			t.Ended = next
			if t.Loaded == 0 && e.Definition != nil && e.Definition.Irreplaceable { // its loads always end so
				t.Loaded = next
			}
		}
	case connectors.StreamSynced, connectors.SavedRowsRequest:
	}
	c.noteCovered(t, e, next)
}

// formerOf returns the table under its earlier name if a message has renamed it, or else nil.
func (c *catalog) formerOf(t *table, m *kafka.Fetched) *table {
	name, renamed := t.Formers[m.Offset]
	if !renamed {
		return nil
	}
	forgotten := c.byName[tableKey{t.tp, name}] == nil
	former := c.named(t.tp, name)
	if forgotten {
		former.Source, former.Seen, former.Gone, former.Successor = t.Source, m.Offset+1, m.Offset+1, t.Name
	}
	return former
}

// identifyFormer gives the ID of a renamed table to its earlier name, if that name has had no event.
// A sink that was added to a running stream may know the name only from rows.
func (c *catalog) identifyFormer(t *table, e *tableevent.Event) {
	if e.Rename == nil || e.Definition == nil || e.Definition.ID == "" {
		return
	}
	name, id := e.Rename.Former.Schema+"."+e.Rename.Former.Name, tableKey{t.tp, e.Definition.ID}
	if name == t.Name || c.byID[id] != nil || !c.selects(name) {
		return
	}
	if former := c.named(t.tp, name); former.Seen == 0 {
		former.ID, former.Source, c.byID[id] = id.name, e.Connector, former
	}
}

// formersMax bounds the renames that a table remembers while no table is held.
const formersMax = 16

// identify gives a table its ID. If another name has had that ID, the event before next is a rename.
func (c *catalog) identify(t *table, id string, next int64) {
	former := c.byID[tableKey{t.tp, id}]
	t.ID, c.byID[tableKey{t.tp, id}] = id, t
	if former == nil || former == t {
		return
	}
	if t.Formers == nil {
		t.Formers = map[int64]string{}
	} else if len(t.Formers) >= formersMax && len(c.holding) == 0 {
		delete(t.Formers, slices.Min(slices.Collect(maps.Keys(t.Formers))))
	}
	t.Formers[next-1] = former.Name
	c.relink(former, t)
	if former.ID == id {
		t.Begun, t.Ended, t.Loaded, t.Rows, t.Changes = former.Begun, former.Ended, former.Loaded, former.Rows, former.Changes
		t.LoadDue = former.LoadDue
		former.ID, former.Seen, former.Gone, former.Successor = "", next, next, t.Name
		c.touch(former)
	}
}

// isLoadedResult reports whether a result of a join or sum counts as a row of its table's load.
// A first load updates a sum many times, so only the insert counts. A reload repeats each result
// as an update. A join that requires a part inserts results while the part loads, which can be
// after the end of the root's load.
func isLoadedResult(t *table, m *kafka.Fetched, r *record.Record) bool {
	origin := tableevent.OriginOf(m.Headers)
	if origin == tableevent.OriginLog || m.Offset < t.Begun {
		return false
	}
	if e, ok := r.Value.(*record.ChangeEvent); ok {
		if e.Op == record.OpDelete || e.Op == record.OpUpdate && origin == tableevent.OriginLoad {
			return false
		}
	}
	return origin == tableevent.OriginLoad || t.Begun > t.Ended || m.Offset < t.Ended
}

// count adds records that the target has taken to the counters of their tables. from has the message of each.
func (c *catalog) count(records []record.Record, from []kafka.Fetched) {
	var touched *table
	for i := 0; i < len(from) && len(c.streams) > 0; {
		m, first := &from[i], i
		for i < len(from) && from[i].Offset == m.Offset && from[i].Topic == m.Topic {
			i++
		}
		t := c.tableOf(m)
		if t == nil || m.Offset < t.Counted {
			continue
		}
		n := i - first
		if records[first].Topic == m.Topic && records[first].Value == nil { // a helper has written the rows
			n = rowsIn(m)
		} else if t.Topic != "" && (records[first].Topic != t.Topic || records[i-1].Topic != t.Topic) {
			t.Scattered = true
		}
		if !tableevent.Has(m.Headers, tableevent.SnapshotHeader) && !isLoadedResult(t, m, &records[first]) {
			t.Changes += int64(n)
		} else if m.Offset >= t.Begun {
			t.Rows += int64(n)
		}
		t.Counted = m.Offset + 1
		if t != touched {
			c.touch(t)
			touched = t
		}
	}
}

// truncates reports whether a reload removes the rows that it does not find.
func (c *catalog) truncates() bool {
	return strings.EqualFold(strings.TrimSpace(c.Config["truncate.enabled"]), "true")
}

// supersededBefore returns the offset before which the copy needs none of a table's records, because a complete reload
// or a drop follows. It returns 0 if there is no such offset.
func (c *catalog) supersededBefore(t *table) int64 {
	if !c.truncates() {
		return 0 // the reload would leave the rows of skipped deletes
	}
	successor := c.byName[tableKey{t.tp, t.Successor}]
	if t.Gone > 0 && (t.Successor == "" || successor == nil || c.supersededBefore(successor) >= t.Gone-1) {
		return t.Gone - 1
	}
	return max(0, t.Reloaded-1)
}
