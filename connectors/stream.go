package connectors

import "context"

// StreamTopicKey is the config key of a source's stream topic. That topic has one partition, which holds the records
// and events of all tables in commit order. A sink gets these records with the table's topic in Topic, and the stream
// topic in Origin.
const StreamTopicKey = "stream.topic"

// PipelineKey is the config key that tells a sink the name of its pipeline. Other sinks lack it.
const PipelineKey = "millrace.pipeline"

// StreamParallelKey is the config key with which a pipeline lets a sink use more connections and tasks.
const StreamParallelKey = "stream.parallel"

// PausedTablesKey is the config key of a sink's paused tables.
const PausedTablesKey = "paused.tables"

// CatchUpPartitions is the lowest number of a virtual partition. The worker can hold one table of a stream topic back
// and deliver its records later. A Durable sink gets these records in a virtual partition, whose offset it stores like
// any other. The worker first asks for that offset. Other sinks get them in partition 0, at least once.
const CatchUpPartitions = 1 << 30

// HomePartition returns the partition that really has the records of a partition, which may be virtual.
func HomePartition(partition int32) int32 {
	if partition >= CatchUpPartitions {
		return 0
	}
	return partition
}

// BlockedError is a sink's lasting error that concerns one table. The worker may suspend the table at the given
// record, put the other records again, and retry the table later.
type BlockedError struct {
	// TopicPartition and Offset are those of an uncommitted record of the table.
	TopicPartition
	Offset int64
	// Table is the name in the target.
	Table string
	Err   error
}

// Error returns the text of the cause.
func (e *BlockedError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BlockedError) Unwrap() error { return e.Err }

// SyncSignal is the kind of signal that asks a source for a StreamSynced event. Its data is {"token": NUMBER}.
// It asks a pipeline's sink to check its target.
const SyncSignal = "sync"

// Stager is a sink task that can keep a transaction of its target open. On a stream topic, the worker calls its Flush
// only between two transactions of the source.
type Stager interface {
	// Stage writes the records that were put, without committing them, and keeps no reference to them. The next Flush
	// commits them. An error of any method discards all staged records. The worker then asks a Durable sink for its
	// offsets, and reads again from there.
	Stage(ctx context.Context) error
}

// ReloadRequestsKey is the config key of a source's reload requests: a JSON list of ReloadRequest.
// The source serves each request once, also across crashes. Without a stored offset, its first load
// serves them all.
const ReloadRequestsKey = "reload.requests"

// ReloadRequest asks a source to read tables again.
type ReloadRequest struct {
	// ID grows with each request of a connector.
	ID uint64 `json:"id"`
	// Tables is a regular expression on schema.table. Empty means all.
	Tables string `json:"tables,omitempty"`
	// For becomes TableEvent.For.
	For string `json:"for,omitempty"`
	// Repair means that the sinks have most rows already. A source that can have its copies compared
	// then only describes all tables, and waits for that comparison. A first request with Repair and
	// without For replaces the initial snapshot. Other sources ignore Repair.
	Repair bool `json:"repair,omitempty"`
	// Equal, in a first request with Repair, means that the copies are equal already. The source then
	// starts at the end of its log, without a load and without a comparison. In any other request,
	// it means that only the Rows are needed.
	Equal bool `json:"equal,omitempty"`
	// Removal applies to the sinks of For. If the reload reaches other sinks too, they get RemoveFew.
	Removal Removal `json:"removal,omitempty"`
	// LostLog means that the reload replaces changes which the source has missed.
	LostLog bool `json:"lost_log,omitempty"`
	// Planned means that the plan of an edit has shown a user how the reload changes the rows. The sinks
	// then do not save the former ones.
	Planned bool `json:"planned,omitempty"`
	// Wanted lists, separated by commas, the connectors of a target of events that gets the rows
	// although its origins lack reloads.
	Wanted string `json:"wanted,omitempty"`
	// Rows, in an order of the leader, precede the reload. They may have any number of keys. Only a
	// source that takes a RepairSignal gets them.
	Rows *RepairRequest `json:"rows,omitempty"`
}

// Removal says what a sink does with the rows of a copy that a reload has not found.
type Removal string

const (
	// RemoveAll is for a reload that a user or the source's log has asked for.
	RemoveAll Removal = ""
	// RemoveFew removes the rows if they are a small part of the copy. Otherwise the sink keeps them
	// all, and reports CodeRepairUnconfirmed.
	RemoveFew Removal = "few"
	// RemoveNone is for a copy whose rows a user has chosen to keep.
	RemoveNone Removal = "none"
)

// RepairSignal is the kind of signal that asks a source to read some rows again. Its data is a
// RepairRequest. A later SyncSignal waits for the rows. The source does not store the request.
const RepairSignal = "repair"

// RepairKeysMax is the largest number of keys in a RepairRequest.
const RepairKeysMax = 500

// RepairRequest names rows of a table by their keys. The source writes the rows that it has as rows
// of a snapshot, in order with its log.
type RepairRequest struct {
	// Table is schema.name. Columns are those of its key, in the order of each key's values.
	Table   string   `json:"table"`
	Columns []string `json:"columns"`
	// Keys have each value as the source's database prints it in UTC, or as the bytes of a binary
	// column.
	Keys [][][]byte `json:"keys"`
	// Deletes is the number of keys, from the first, whose rows a copy should not have. The source
	// writes a delete for each before its row, which may be missing or filtered out by a step.
	Deletes int `json:"deletes,omitempty"`
	// For is as in TableEvent. The records have it in the header ForHeader.
	For string `json:"for,omitempty"`
	// Mark tells the sinks who has ordered the repair. The records have it in the header millrace.order.
	Mark string `json:"mark,omitempty"`
}

// ForHeader lists, separated by commas, the only sinks that need a record. Others may skip it.
const ForHeader = "millrace.for"

// EventTablesKey is the config key that tells a source which tables reach a target of events.
const EventTablesKey = "event.tables"

// EventsOnlyHeader marks an insert that only targets of events get. Copies, joins and sums get its row
// from a read of the table. Its value is EventsOnlyRead if a read that is due or running has the row, so
// that a target which takes this read as its load skips the insert.
const (
	EventsOnlyHeader = "millrace.events.only"
	EventsOnlyRead   = "read"
)

// CauseTruncated is the TableEvent.Cause of both events of a truncation. It is stored in topics.
const CauseTruncated = "was truncated"

// CauseNewCascades is the TableEvent.Cause of a reload that is only a precaution: the foreign keys
// of the table have changed, but no cascade is known to have run. It is stored in topics.
const CauseNewCascades = "has other foreign key cascades than before"

// CauseLostValues is the TableEvent.Cause of a reload that only copies need: targets of events have
// got each change, though some without the values that the log lacks. It is stored in topics.
const CauseLostValues = "has changed before Millrace could look up values for its copies"

// CauseCreatedAgain is the TableEvent.Cause of a reload that only copies need: targets of events
// have got a truncation for the drop, and get the new rows as inserts. It is stored in topics.
const CauseCreatedAgain = "was dropped and created again"

// CauseLostPartition is the TableEvent.Cause of a reload after a partition was dropped, detached or
// truncated. No other change is missing. It is stored in topics.
const CauseLostPartition = "has lost the rows of a partition"
