package snapshot

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"regexp"

	"golang.org/x/sync/errgroup"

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
	// Loads is SourceContext.Loads.
	Loads connectors.LoadPacer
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
	moved      *movedRows[K, P]       // loads the rows that updates move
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
	loop          *readLoop[K, P, T]      // reads planned and requested tables
}

// Share lets the other tasks help with the initial snapshot. literal matches the keys that
// statements may contain. It is called before Plan, also by a single task, whose predecessor may
// have had helpers.
func (n *Snapshot[K, P, T]) Share(ctx context.Context, tc connectors.SourceContext, literal *regexp.Regexp) error {
	if tc.Peers == nil || !n.at.Active {
		return nil
	}
	if tc.Tasks > 1 {
		n.grants.roster, n.keyed.literal = newRoster(tc.Peers, n.Logger, tc.Tasks, helperSlots*n.Threads), literal
		n.conns.growPools(tc.Tasks)
	}
	return n.at.takeOver(ctx, tc.Peers)
}

// Announce turns table events on. It is called before Plan and Run, and before any table is
// requested.
func (n *Snapshot[K, P, T]) Announce(ctx context.Context, tc connectors.SourceContext, a Announcer[K]) error {
	if n.at.Events == nil {
		n.at.Events = newEvents()
	}
	told, err := loadDirectory(ctx, tc, n.at.Events.pages)
	if err != nil {
		return err
	}
	*n.announcer = announcer[K]{
		Announcer: a, isOn: true, told: told, inPipeline: cdc.InPipeline(tc), showGap: tc.ReportGap,
	}
	if n.at.Events.hasFirstNames {
		if err := n.announcer.first.load(ctx, tc); err != nil {
			return err
		}
	}
	n.announcer.restoreVacancies()
	n.stale.staleChanged = true
	n.at.Events.doubted = n.at.Events.doubted && n.announcer.inPipeline
	return n.references.openState(ctx, tc)
}

// Run makes the initial snapshot, or what is left of it, and then reads tables on demand until ctx
// ends. Where it is to be the Only one, it ends with cdc.ErrComplete.
func (n *Snapshot[K, P, T]) Run(ctx context.Context) error {
	if n.announcer.isOn { // all tables are described before the first one is read
		if err := n.announcements.announceOwed(ctx); err != nil {
			return err
		}
	}
	if !n.announcer.isOn || n.Only {
		return n.loop.run(ctx)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error { return n.loop.run(ctx) }))
	g.Go(cdc.Guard(func() error { return n.announcements.keepAnnouncing(ctx) }))
	g.Go(cdc.Guard(func() error { return n.syncer.answerSyncs(ctx) }))
	return g.Wait()
}

// Finish adds the loaded rows that no chunk has, and the connector's own columns, to a batch. It
// returns the notes to store with it. The stream calls it once for each batch, before it encodes
// the offset. Records wait here for the rows that helpers are writing.
func (n *Snapshot[K, P, T]) Finish(ctx context.Context, b *cdc.Batch) (notes []connectors.Offset, err error) {
	if n == nil {
		return nil, nil
	}
	if changed := n.inFlight.endBatch(b); changed != nil {
		n.moved.addTo(b, changed)
	}
	if notes, err = n.grants.meetHelpers(ctx, b); err != nil || !n.Announces() {
		return notes, err
	}
	if err := n.extender.completeBatch(b); err != nil {
		return nil, err
	}
	n.omissions.markJump(b)
	if notes, err = n.announcer.told.appendNotes(notes); err != nil {
		return nil, err
	}
	n.at.Events.pages, n.at.Events.hasFirstNames = len(n.announcer.told.pages), n.announcer.first.names != nil
	return n.announcer.first.appendNote(notes)
}

// Describe returns the snapshot's part of the next offset. Its size does not grow with the number
// of finished tables.
func (n *Snapshot[K, P, T]) Describe() Stored {
	if n == nil {
		return Stored{}
	}
	p := Stored{Requests: n.at.Requests, Completed: n.at.Completed, Stale: n.at.Stale, Empty: n.empties.encodeEmpty()}
	if n.announcer.isOn {
		p.Events = n.at.Events
	}
	if n.at.Active {
		n.loads.describeInitial(&p)
	}
	return p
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
