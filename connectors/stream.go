package connectors

import "context"

// StreamTopicKey is the config key of a source's stream topic. That topic has one partition, which holds the records
// and events of all tables in commit order. A sink gets these records with the table's topic in Topic, and the stream
// topic in Origin.
const StreamTopicKey = "stream.topic"

// SyncSignal is the kind of signal that asks a source for a StreamSynced event. Its data is {"token": NUMBER}.
const SyncSignal = "sync"

// Stager is a sink task that can keep a transaction of its target open. On a stream topic, the worker calls its Flush
// only between two transactions of the source.
type Stager interface {
	// Stage writes the records that were put, without committing them, and keeps no reference to them. The next Flush
	// commits them. An error discards all staged records, and the worker reads again from the last Flush.
	Stage(ctx context.Context) error
}
