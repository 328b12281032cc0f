package snapshot

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"regexp"
	"slices"

	"golang.org/x/sync/semaphore"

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

	// ready are the chunks that were read, and wait for the stream.
	ready []*chunk[K, P]
	// repairs wait for the goroutine that answers syncs.
	repairs chan *connectors.RepairRequest
	syncs   *cdc.Syncs
	// ahead bounds the chunks that are being read or wait to be emitted.
	ahead *semaphore.Weighted
	// literal matches the keys that helpers report. Share sets it.
	literal *regexp.Regexp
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

// Emit emits the chunks that the stream has caught up with. The stream calls it whenever it has moved; it acts between transactions only.
func (n *Snapshot[K, P, T]) Emit(ctx context.Context) error {
	if n == nil || n.log.InTxn() {
		return nil
	}
	if err := n.stream.emitDue(ctx); err != nil {
		return err
	}
	n.grants.reap()
	for again := true; again; { // one chunk may make way for another that is earlier in the list
		again = false
		for i := 0; i < len(n.ready); i++ {
			c := n.ready[i]
			if n.log.Reached().Compare(c.at) < 0 || !n.inFlight.isCurrentPass(c.id, c.pass) || c.seq != c.pass.next ||
				c.ends() && n.grants.hasGrants(c.id) {
				continue
			}
			n.ready = slices.Delete(n.ready, i, i+1)
			i--
			again = true
			if err := n.emit(ctx, c); err != nil {
				return err
			}
		}
	}
	if n.grants.roster.isDue() {
		if err := n.log.Flush(ctx, false); err != nil { // the post has the position after these records
			return err
		}
		if err := n.log.Send(ctx, cdc.NewBatch()); err != nil {
			return err
		}
	}
	at := n.log.Reached()
	holds := n.holder.holdsAt(at)
	if err := n.holder.HoldFor(ctx, at); err != nil || !holds {
		return err
	}
	return n.Emit(ctx) // what was read meanwhile
}

// Waits reports whether something waits for the stream to get further.
func (n *Snapshot[K, P, T]) Waits() bool {
	if n == nil {
		return false
	}
	if n.stream.hasDue() {
		return true
	}
	at := n.log.Reached()
	return n.holder.holdsAfter(at) || slices.ContainsFunc(n.ready, func(c *chunk[K, P]) bool { return at.Compare(c.at) < 0 })
}

func (n *Snapshot[K, P, T]) emit(ctx context.Context, c *chunk[K, P]) error {
	n.inFlight.closeWindow(c)
	if err := n.log.Flush(ctx, false); err != nil { // it can request a reload
		c.result <- false
		return err
	}
	c.spoiled = c.spoiled || c.hasOrphans()
	was := n.loads.of(c.id)
	if c.epoch != n.inFlight.epoch(c.id) || c.spoiled || c.onDemand && n.loads.request(c.id) == nil ||
		c.ends() && len(was.Gaps) > 0 || c.gap && len(was.Gaps) == 0 || c.remote != nil && !n.grants.grant(c) {
		c.batch.Release()
		c.result <- false
		return nil
	}
	if c.ends() && c.pass.topic != "" && len(c.batch.Records) == c.extra && len(c.touched) == 0 && len(was.After) == 0 {
		n.empties.noteEmpty(c.id, c.pass.topic)
	} else {
		n.empties.forgetEmpty(c.id)
	}
	c.dropTouched()
	n.loads.countChunk(len(c.batch.Records) - c.extra)
	n.loads.noteOrigin(c.id, c.batch, c.ends() && c.pass.topic != "")
	n.loads.advance(c.id, c.progress(was))
	if !c.cut {
		c.pass.next++
	}
	if c.ends() {
		n.reloads.endPass(c.id, c.pass, c.batch)
	}
	if c.silent {
		n.references.absorbKeys(c)
	}
	if err := n.grants.sendChunk(ctx, c.batch); err != nil {
		return err
	}
	c.result <- true
	return nil
}
