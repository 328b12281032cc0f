package snapshot

import (
	"context"
	"fmt"
	"iter"
	"log/slog"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// Name names a table. String is what offsets and signals have.
type Name interface {
	comparable
	fmt.Stringer
}

// Place is a place of the log.
type Place[P any] interface{ Compare(other P) int }

// Log is who follows the log. Its methods are called on its own goroutine.
type Log[K Name, P Place[P]] interface {
	// InTxn reports whether a transaction has begun and not ended.
	InTxn() bool
	// Reached is the furthest place up to which all is handled.
	Reached() P
	// Emitted describes the transactions that the stream has emitted, and Reached, for Conn.See.
	Emitted() string
	// Epoch grows with each change of a table's shape.
	Epoch(table K) uint64
	// Named is the table whose String is name.
	Named(name string) K
	// Captured are the tables that signals may name.
	Captured() iter.Seq[K]
	// Flush hands on what was gathered; idle: also a new position without records.
	Flush(ctx context.Context, idle bool) error
	// Send hands on a batch by itself, with the position that is now.
	Send(ctx context.Context, b *cdc.Batch) error
}

// tableNames is the part of a Log that names tables.
type tableNames[K Name] interface {
	Named(name string) K
	Captured() iter.Seq[K]
}

// Options of a Snapshot.
type Options struct {
	// Threads is how many tables, and parts of one, are read at a time; ChunkRows how many rows a part has at the most.
	Threads, ChunkRows int
	// RowsPerSecond limits all readers together. 0 means no limit.
	RowsPerSecond int
	// Only: nothing comes behind the initial snapshot.
	Only   bool
	Logger *slog.Logger
	// Findings is TaskContext.SetFindings. Without it, stale tables are logged.
	Findings func(check string, findings ...connectors.Finding)
	Mark     cdc.Marker
}

// Snapshot reads tables. K names them, P is a place of the log, T what a connection knows of a table that it reads.
type Snapshot[K Name, P Place[P], T any] struct {
	Options
	// Calls are for the stream's goroutine, which must run each, and Emit after it.
	Calls chan func()
	log   Log[K, P]
	pace  cdc.Pace
	// at is the state for the next offset. The parts share it on the stream's goroutine. Its Tables
	// also has the tables of Through and Runs.
	at        *Stored
	announcer *announcer[K]

	// These parts connect the goroutines.
	stream *streamCalls[K, P]  // runs functions on the stream's goroutine
	holder *streamHold[K, P]   // stops the stream for a reader
	conns  *connPools[K, P, T] // keeps the readers' connections

	// The stream's goroutine owns the state of these parts.
	loads      *loadProgress[K]       // knows how far each table is read
	empties    *emptyTables[K]        // remembers tables without rows
	inFlight   *openChunks[K, P]      // applies changes to unsent chunks
	stale      *staleTables[K]        // reports copies that may differ
	owed       *owedDescriptions[K]   // lists the tables to describe
	reloads    *reloadEvents[K, P]    // begins and ends reloads
	requests   *readRequests[K, P]    // decides which tables are read again
	references *referenceKeeper[K, P] // stores the foreign keys of rows
	omissions  *omissionMarks[K]      // marks incomplete transactions
	extender   *rowExtender[K, P]     // adds row numbers and shards
	cascades   *cascadeFollower[K, P] // follows foreign key cascades
	describer  *tableDescriber[K, P]  // emits descriptions and drops
	gaps       *gapTracker[K, P]      // tracks a lost part of the log
	grants     *helperGrants[K, P]    // orders the writes of helpers
	emitter    *chunkEmitter[K, P]    // emits chunks in order

	// These parts work on other goroutines, and use the parts above through stream.
	catalog       *catalogReader[K, P, T] // looks tables up
	announcements *announceLoop[K, P, T]  // describes the owed tables
	repairer      *rowRepairer[K, P, T]   // reads rows by their keys
	syncer        *syncResponder[K, P, T] // answers the signal sync
	signals       *signalHandler[K, P, T] // takes signals and orders
	keyed         *spanReader[K, P, T]    // reads a table with a key
	unkeyed       *keylessReader[K, P, T] // reads a table without a key
	reader        *tableReader[K, P, T]   // prepares and retries a table's read

	// first means that the task has started during the initial snapshot.
	first bool
}

// Report adds what people want to know.
func (n *Snapshot[K, P, T]) Report(out map[string]string) {
	if n == nil {
		return
	}
	n.requests.reportRequests(out)
	n.empties.reportEmpty(out)
	n.requests.reportRepeats(out)
	n.loads.reportProgress(out)
}
