package connectors

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// TableEventsKey is the config key with which a source is asked for table events.
const TableEventsKey = "table.events.enabled"

// TableEventKind is the type of a table event.
type TableEventKind string

// The kinds of table events. Their values are stored in topics.
const (
	// TableDescribed gives the table's present columns and key. The table may be new, and may have no rows.
	TableDescribed TableEventKind = "described"
	// TableReloadBegun describes the table, and says that a snapshot of all its rows follows.
	TableReloadBegun TableEventKind = "reload-begun"
	// TableReloadEnded says that each row of the table has had a record since TableReloadBegun. A copy should remove
	// its other rows.
	TableReloadEnded TableEventKind = "reload-ended"
	// TableDropped says that the table was dropped. With a Cause it was renamed, and its rows are loaded again
	// under the new name.
	TableDropped TableEventKind = "dropped"
	// StreamSynced answers a SyncSignal. It follows all changes that the source had committed before the signal,
	// and the reloads that they need. It has no table, and only the workers read it.
	StreamSynced TableEventKind = "synced"
	// SavedRowsRequest is in no topic. It passes a Request to a pipeline's sink that saves rows. Its sample has
	// only the topic, the partition and the offset of the next record, which must not count as applied.
	SavedRowsRequest TableEventKind = "saved-rows"
)

// TableEvent is a step in the life of a source's table. A source returns a *TableEvent as the Value of a record with
// the table's topic. The worker writes it to every partition of that topic, in order with the other records.
type TableEvent struct {
	Kind TableEventKind `json:"kind"`
	// Reload identifies the snapshot that begins, ends, or is in progress at a TableDescribed. An earlier snapshot
	// that has not ended is abandoned.
	Reload string `json:"reload,omitempty"`
	// Cause, of a TableReloadEnded, says why copies may have extra rows. It completes the sentence "table t …". It is
	// empty if the source knows of no extra rows. A TableReloadBegun has a Cause only if the table is empty there,
	// a TableDropped only if it was renamed, and a StreamSynced only if rows wait for a step.
	Cause string `json:"cause,omitempty"`
	// For lists, separated by commas, the only sinks that need the reload. Others skip its events and
	// rows. It is empty if all need it. All events with a Reload have it.
	For string `json:"for,omitempty"`
	// Limited lists the sinks that end the reload with RemoveFew, and Keeping those with RemoveNone.
	// Confirmed lists those for which a user has asked for RemoveAll. Each is a list as in For, or * for
	// all sinks. RemovalFor reads them. All events with a Reload have them.
	Limited   string `json:"limited,omitempty"`
	Keeping   string `json:"keeping,omitempty"`
	Confirmed string `json:"confirmed,omitempty"`
	// Exempt lists the sinks to which Limited does not apply.
	Exempt string `json:"exempt,omitempty"`
	// Wanted is that of the reload's ReloadRequest.
	Wanted string `json:"wanted,omitempty"`
	// Automatic means that neither the source's log nor the plan of an edit has ordered the event.
	Automatic bool `json:"automatic,omitempty"`
	// Doubted means that the source may have missed changes of the table, until its next reload has ended.
	Doubted bool `json:"doubted,omitempty"`
	// Shortfall, of a TableDescribed, says that the deletes up to the table's next event are those of the
	// rows that a complete delivery lacks. It is nil otherwise.
	Shortfall *Shortfall `json:"shortfall,omitempty"`
	// New marks the first event of a table that has appeared after the source's start. With
	// TableDescribed, the log has all its rows.
	New bool `json:"new,omitempty"`
	// Appeared marks the first event under a name that the source's first list of tables has lacked. Unlike
	// New, it is also set if the table is loaded, as after a rename or a lost log.
	Appeared bool `json:"appeared,omitempty"`
	// Definition is the table's declaration. It is nil if the source has none. With TableDropped it has only the ID.
	Definition *TableDefinition `json:"definition,omitempty"`
	// Token, of a StreamSynced, is that of the signal.
	Token int64 `json:"token,omitempty"`
	// Order, of a StreamSynced, is the highest ID of the leader's orders whose reloads have ended.
	Order uint64 `json:"order,omitempty"`
	// Gap is the ID of the source's open gap. A table's event has it only if the gap has broken the log.
	Gap string `json:"gap,omitempty"`
	// Truncates marks a TableDropped whose rows are gone, unlike those of a renamed table. Targets
	// of events get a truncation for it, so its Table has the columns.
	Truncates bool `json:"truncates,omitempty"`
	// Transaction and Context are as in record.Source. Only an event that Truncates and the
	// TableReloadBegun of a truncation have them.
	Transaction string `json:"transaction,omitempty"`
	Context     string `json:"context,omitempty"`
	// Table is set by the source, and is nil for sinks. With TableDropped it needs no columns.
	Table *record.Table `json:"-"`

	// The worker sets the remaining fields.

	// Name is the table's name at the source, as schema.name.
	Name string `json:"table"`
	// Connector is the name of the source.
	Connector string `json:"connector"`
	// Origin is the table's topic before any router. Origin and Name together identify the table.
	Origin string `json:"origin"`
	// Partitions is the number of partitions that have received the event.
	Partitions int32 `json:"partitions"`
	// Approximate is set if a function has not returned the sample row. The sample then lacks the effect
	// of that step, so it is no reason to change the type of a column, or to drop one.
	Approximate bool `json:"approximate,omitempty"`
	// Ordered is set unless the event is Automatic or limited, or has a Gap. Without it, a pipeline's sink saves
	// the rows that the event replaces.
	Ordered bool `json:"ordered,omitempty"`
	// EndsHiddenReload marks a TableDescribed that stands for the end of a reload. A function with state
	// may drop the rows that it has seen before, so no sink behind it may remove rows after a reload.
	// Unswept means that the copy may then keep rows which the source no longer has.
	EndsHiddenReload bool `json:"ends_hidden_reload,omitempty"`
	Unswept          bool `json:"unswept,omitempty"`
	// Request, of a SavedRowsRequest, is JSON that only Millrace's own sinks read.
	Request string `json:"request,omitempty"`
	// Stream is set if the event comes from a stream topic. There is then only one copy of it.
	Stream bool `json:"-"`
	// Within is set if a Stager has staged records. It applies the event in that transaction, which Flush commits.
	// If the target cannot do that, it commits the staged records with the event.
	Within bool `json:"-"`
}

// Shortfall describes deletes that come from no log, and whose share of a copy only its sink can judge.
type Shortfall struct {
	// Of is the number of rows that the source had before the deletes, or 0 if that is unknown.
	Of int64 `json:"of,omitempty"`
}

// RemovalFor returns how a sink must end the event's reload, and whether a user has asked for that.
func (e *TableEvent) RemovalFor(sink string) (removal Removal, byUser bool) {
	names := func(list string) bool {
		return list == "*" || list != "" && slices.Contains(strings.Split(list, ","), sink)
	}
	switch {
	case names(e.Keeping):
		return RemoveNone, true
	case names(e.Confirmed):
		return RemoveAll, true
	case names(e.Limited) && !names(e.Exempt):
		return RemoveFew, false
	}
	return RemoveAll, false
}

// Unapplied returns the finding of a task that does not apply the event, or nil if nothing is known to be wrong. why
// completes the sentence "… because".
func (e *TableEvent) Unapplied(why string) *Finding {
	if e.Kind != TableReloadEnded || e.Cause == "" {
		return nil
	}
	return &Finding{
		Code: CodeStaleRows, Table: e.Name,
		Message: fmt.Sprintf("Table %s %s. Its copy may keep rows that the source no longer has, because %s",
			e.Name, e.Cause, why),
		Fix: "empty the copy, or repair it with millrace verify table --repair",
	}
}

// TableFollower is a sink task that applies table events. Other sinks never see them.
type TableFollower interface {
	// FollowTable applies the event of one partition, durably. A Durable sink also stores the event's offset.
	// The worker calls it after it has flushed all earlier records, and before it puts later ones. Other partitions
	// may be ahead or behind.
	//
	// sample has the event's topic, partition and offset. Its key and value are those of an invented row of the table,
	// after all converters and transforms. The sink must not write that row. Value is nil with TableDropped, and
	// if a transform has dropped the row.
	//
	// A finding says that the target still differs from the source; the task continues. Errors are as those of Flush,
	// and are never tolerated. A lasting one may suspend the table, and the event then comes again.
	FollowTable(ctx context.Context, e TableEvent, sample *record.Record) (*Finding, error)
}
