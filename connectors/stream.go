package connectors

import "context"

// StreamTopicKey is the config key of a source's stream topic. That topic has one partition, which holds the records
// and events of all tables in commit order. A sink gets these records with the table's topic in Topic, and the stream
// topic in Origin.
const StreamTopicKey = "stream.topic"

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
const SyncSignal = "sync"

// Stager is a sink task that can keep a transaction of its target open. On a stream topic, the worker calls its Flush
// only between two transactions of the source.
type Stager interface {
	// Stage writes the records that were put, without committing them, and keeps no reference to them. The next Flush
	// commits them. An error of any method discards all staged records. The worker then asks a Durable sink for its
	// offsets, and reads again from there.
	Stage(ctx context.Context) error
}
