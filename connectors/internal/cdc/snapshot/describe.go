package snapshot

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// Description is a table at one position of the log.
type Description struct {
	// Handle identifies the table at the source. A source that uses names as handles must call Rehandle.
	Handle string
	// Topic and Shape are those of the table's records.
	Topic string
	Shape *record.Table
	// Definition has the columns of Shape. Columns without an ID are identified by name; see RenameColumns.
	Definition *connectors.TableDefinition
	// Storage changes when the source forgets the values that existing rows got for added columns.
	Storage  string
	Cascades []Cascade
	// Logged means that the description comes from the log, and has only columns and key. The rest stays as it was.
	Logged bool
}

// The methods in this file are called on the stream's goroutine, and only with table events.

// layout returns a digest of the columns and key of a table.
func (a *announcer[K]) layout(t *record.Table) string {
	parts := []string{t.Database, t.Name, fmt.Sprint(t.RecordKey())}
	for i := range t.Columns {
		if parts = append(parts, t.Columns[i].Name); !a.LogsDDL { // statements and catalog may spell a type differently
			parts = append(parts, t.Columns[i].Type)
		}
		// A copy's key must become strict before the first row that differs only in case. The log of MySQL
		// has that statement, and other collations of PostgreSQL change only the order.
		if collation := t.Columns[i].Collation; strings.HasPrefix(collation, "nondeterministic:") {
			parts = append(parts, collation)
		}
	}
	return digest(parts, a.Options.Extension.Shard, a.Options.Extension.Numbered(t))
}

// describes reports whether the last description of a table fits records of the given shape.
func (a *announcer[K]) describes(handle string, t *record.Table) bool {
	e := a.told.byHandle[handle]
	if e != nil && e.admitted != t && !e.Unread && e.Layout == a.layout(t) {
		e.admitted = t
	}
	return e != nil && e.admitted == t
}

// tableDescriber compares descriptions with the directory, updates it, and emits the events and
// requests the reloads that the differences need.
type tableDescriber[K Name, P Place[P]] struct {
	at        *Stored
	announcer *announcer[K]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
	stale     *staleTables[K]
	owed      *owedDescriptions[K]
	reloads   *reloadEvents[K, P]
	requests  *readRequests[K, P]
	cascades  *cascadeFollower[K, P]
}

// NeedsDescription implements Snapshot.NeedsDescription.
func (n *tableDescriber[K, P]) NeedsDescription(id K, handle string, t *record.Table) bool {
	a := n.announcer
	return (!a.describes(handle, t) || n.owed.isUnseen(id)) && (a.told.byHandle[handle] != nil ||
		!n.loads.awaitsLoad(id))
}

// Omits implements Snapshot.Omits.
func (n *tableDescriber[K, P]) Omits(id K, handle string, t *record.Table) bool {
	if len(t.RecordKey()) > 0 && n.announcer.told.byHandle[handle] != nil || !n.loads.awaitsLoad(id) {
		return false
	}
	if n.announcer.told.byHandle[handle] != nil && n.reloads.streamsUntilRead(id) {
		return false
	}
	if r := n.at.Requests[id.String()]; r != nil { // a stopped snapshot must become a finding
		r.Cause = cmp.Or(r.Cause, "has changes that only its snapshot contains")
	}
	return true
}

// DescribeNow implements Snapshot.DescribeNow.
func (n *tableDescriber[K, P]) DescribeNow(id K, d Description) {
	d.Logged = true
	if n.owed.isUnseen(id) && n.announcer.describes(d.Handle, d.Shape) {
		n.tell(id, &d, false, true) // the stored definition is more complete than that of the log
		return
	}
	n.describe(id, &d, false)
	n.owed.Altered(id)
}

// describe emits a description if it has news, or with force. It requests the reloads that the news need.
func (n *tableDescriber[K, P]) describe(id K, d *Description, force bool) {
	a := n.announcer
	names, appears := a.formerNames(d), a.told.byName[id.String()] == nil && a.first.lacks(id.String())
	e, cause := n.claimName(id, d)
	addLostColumns(&names, a.occupy(id.String()), columnNames(d.Definition.Columns))
	former := a.formerHeaders(names, d)
	known, last := e.Definition.Dialect != "", e.LastColumn
	if !known && n.at.Events.gap.requested && len(d.Shape.RecordKey()) == 0 && !n.loads.Reading(id) {
		cause = cmp.Or(cause, causeUnequal) // see serveRepair
		n.at.Events.terms.markGap(id.String(), true)
	}
	if !known {
		e.Unloaded = cause == "" && n.loads.awaitsFirstLoad(id)
	}
	if a.Options.Shape.Stream {
		a.told.keepShape(e, d.Shape)
	}
	next, layout := e.define(d), a.layout(d.Shape)
	key := a.Options.Extension.KeyIDs(d.Shape, &next)
	if known {
		cause = cmp.Or(cause, e.reloadCause(d, &next, key))
	}
	if known && !a.LogsDDL {
		cause = cmp.Or(cause, e.doubtColumns(d, &next, last))
	}
	if known {
		cause = cmp.Or(cause, e.alteredRows(d, &next, a.Options))
	}
	if known && layout != e.Layout {
		n.inFlight.raiseEpoch(id) // chunks of the old shape must not follow
	}
	if !d.Logged && !reflect.DeepEqual(e.Cascades, d.Cascades) {
		continues := slices.EqualFunc(e.Cascades, d.Cascades, Cascade.continues)
		// A connector that had no table events before has not followed the cascades of a loaded
		// table.
		wasUntold := !known && !a.inPipeline && !n.at.Events.listed && !n.loads.Reading(id) && a.Options.ReadsNew()
		e.Cascades = d.Cascades
		if known && !continues || wasUntold {
			n.cascades.CascadesChanged(id)
		}
		a.told.changed(e)
	}
	news := layout != e.Layout || !reflect.DeepEqual(next, e.Definition)
	if news || e.Unread || e.Storage != d.Storage {
		e.Definition, e.Layout, e.Key, e.Storage, e.Renamed, e.Unread = next, layout, key, d.Storage, nil, false
		e.Keyless = len(d.Shape.RecordKey()) == 0
		a.told.changed(e)
	}
	if cause != "" {
		n.requests.Reload(id, cause)
	}
	n.tell(id, d, cause != "" || !known, news || force || former != nil || appears)
	e.Former = nil
	if isNew := !known && news && cause == "" && !n.loads.planned(id); isNew || appears || former != nil {
		records := a.Batch().Records
		last := &records[len(records)-1]
		last.Headers = former
		if event, ok := last.Value.(*connectors.TableEvent); ok {
			event.New, event.Appeared = isNew, appears
		}
	}
}

// tell begins the reload that a table awaits; with anew, also if one has begun. Otherwise it emits
// the table's description, if that is needed.
func (n *tableDescriber[K, P]) tell(id K, d *Description, anew, needed bool) {
	switch reload, sinks := n.reloads.reloadOf(id.String()); {
	case n.loads.awaitsLoad(id) && (reload == "" || anew):
		n.reloads.announceReload(id, d)
	case needed || n.owed.isUnseen(id):
		n.reloads.addEvent(id, d, connectors.TableEvent{Kind: connectors.TableDescribed, Reload: reload, For: sinks})
	}
	n.owed.markSeen(id)
}

// claimName returns the entry of a table, under the table's present name. Another table of that name loses it. cause
// is set if the table must be reloaded.
func (n *tableDescriber[K, P]) claimName(id K, d *Description) (e *entry, cause string) {
	a := n.announcer
	e, holder := a.told.byHandle[d.Handle], a.told.byName[id.String()]
	if e != nil && e == holder {
		return e, ""
	}
	followsRenames := a.Options.Shape.Stream && a.Options.Extension.Shard == ""
	if holder != nil {
		cause = "was replaced by another table"
		switch {
		case holder.Missing:
			n.replaceMissing(holder)
		case followsRenames:
			n.displace(holder)
		default:
			n.dropEntry(holder, "")
		}
	}
	if e != nil {
		n.at.Events.terms.rename(e.table(), id.String())
	}
	// Receivers know the rows of a renamed table under its earlier name, so targets of events must
	// ask. An earlier mark would not do, because the release of a name withdraws it.
	if e != nil && a.Options.Shape.Stream && a.succeedsAnother(e, id.String()) {
		n.stale.Leftovers(id, "was replaced by another table")
	}
	switch {
	case e == nil && a.told.byHandle[missingPrefix+d.Handle] != nil:
		e = a.told.add(d.Handle)
	case e == nil:
		// A new connector for the same source must find the existing copies, so the first ID of a table is not random.
		if e = a.told.add(d.Handle); !a.LogsDDL {
			e.Definition.ID = digest(d.Handle)
		} else if n.loads.planned(id) && !n.at.Events.listed && holder == nil {
			e.Definition.ID = digest(d.Handle, a.layout(d.Shape)) // the columns' IDs depend on their order
		}
	case e.Name == "":
		cause = "was renamed"
	case followsRenames:
		cause = "was renamed from " + e.table()
		n.releaseName(e)
	default: // two topics have no common order, and the rows of a shard contain its name
		cause = "was renamed from " + e.table()
		n.dropEntry(e, "was renamed to "+id.String())
	}
	e.Definition.ID = cmp.Or(e.Definition.ID, digest(rand.Text()))
	e.Schema, e.Name, a.told.byName[id.String()] = d.Shape.Database, d.Shape.Name, e
	return e, cause
}

// releaseName ends the reload that runs under an entry's name.
func (n *tableDescriber[K, P]) releaseName(e *entry) {
	a, name := n.announcer, e.table()
	id := a.ID(e.Schema, e.Name)
	n.inFlight.raiseEpoch(id)
	delete(a.told.byName, name)
	a.vacate(e)
	n.reloads.forgetName(name)
	if n.stale.clearStale(name); n.loads.Reading(id) { // another table may get the name
		n.requests.Anew(id)
	}
}

// displace takes an entry's name without an event. The table may have a new name that is not known yet, as in a swap.
// It keeps its ID, so sinks set its rows aside, and find them again under that name.
func (n *tableDescriber[K, P]) displace(e *entry) {
	n.releaseName(e)
	e.Former = new(*e)
	e.Schema, e.Name, e.Layout, e.Cascades = "", "", "", nil
	n.announcer.told.changed(e)
}

// dropEntry tells the sinks that a table is gone, and leaves an entry without a name. cause is set only if its rows
// are loaded again under another name.
func (n *tableDescriber[K, P]) dropEntry(e *entry, cause string) {
	if e.Name == "" {
		return
	}
	a := n.announcer
	n.releaseName(e)
	b, t := a.Batch(), &record.Table{Catalog: a.Catalog, Database: e.Schema, Name: e.Name, Envelope: a.Envelope}
	drop := connectors.TableEvent{
		Kind: connectors.TableDropped, Table: t, Definition: &connectors.TableDefinition{ID: e.Definition.ID}, Cause: cause,
	}
	if e.Missing { // only a user drops it
		drop.Confirmed = "*"
	}
	b.Records = append(b.Records, cdc.EventRecord(a.Options.Shape.Topic(a.Options.Prefix, e.Schema, e.Name), drop))
	*e = entry{Handle: e.Handle, Missing: e.Missing, Former: new(*e), page: e.page}
	a.told.changed(e)
}

// Drop implements Snapshot.Drop.
func (n *tableDescriber[K, P]) Drop(handle string) {
	if e := n.announcer.told.byHandle[handle]; e != nil {
		n.dropEntry(e, "")
		n.announcer.told.remove(e)
	}
}

// DropRows implements Snapshot.DropRows.
func (n *tableDescriber[K, P]) DropRows(id K, handle, transaction string) {
	a := n.announcer
	// Under an earlier name, the rows may be those of the table that has taken it, as in a swap.
	e := a.told.byHandle[handle]
	if e == nil || e.Name == "" || e.table() != id.String() || e.Shape == nil {
		n.Drop(handle)
		return
	}
	shape := *e.Shape
	shape.Envelope = a.Envelope
	n.Drop(handle)
	records := a.Batch().Records
	if drop, ok := records[len(records)-1].Value.(*connectors.TableEvent); ok {
		drop.Table, drop.Truncates, drop.Transaction = &shape, true, transaction
		a.told.byHandle[vacantPrefix+id.String()].Truncated = true
	}
}

// Described implements Snapshot.Described.
func (n *tableDescriber[K, P]) Described(version uint64) map[string]K {
	out := make(map[string]K, len(n.announcer.told.byHandle))
	for handle, e := range n.announcer.told.byHandle {
		if e.version <= version && !e.Missing {
			out[handle] = n.announcer.ID(e.Schema, e.Name)
		}
	}
	return out
}

// Knows implements Snapshot.Knows.
func (n *tableDescriber[K, P]) Knows(id K, handle string) bool {
	e := n.announcer.told.byHandle[handle]
	return e != nil && !e.Unread && n.announcer.ID(e.Schema, e.Name) == id
}

// Columns implements Snapshot.Columns.
func (n *tableDescriber[K, P]) Columns(handle string) (columns []connectors.ColumnDefinition, last int) {
	if e := n.announcer.told.byHandle[handle]; e != nil {
		return e.Definition.Columns, e.LastColumn
	}
	return nil, 0
}

// Rehandle implements Snapshot.Rehandle.
func (n *tableDescriber[K, P]) Rehandle(from, to string) {
	n.Drop(to)
	d := n.announcer.told
	if e := d.byHandle[from]; e != nil {
		delete(d.byHandle, from)
		e.Handle, d.byHandle[to] = to, e
		d.changed(e)
	}
}

// RenameColumns implements Snapshot.RenameColumns.
func (n *tableDescriber[K, P]) RenameColumns(handle string, rename func(string) string) {
	e := n.announcer.told.byHandle[handle]
	if e == nil {
		return
	}
	renamed := map[int]string{}
	for _, c := range e.Definition.Columns {
		if name := rename(e.presentName(c)); name != c.Name {
			renamed[c.ID] = name
		}
	}
	e.Renamed, e.Layout = renamed, ""
	n.announcer.told.changed(e)
}
