// Package postgrescdc captures PostgreSQL, and what speaks its replication protocol with pgoutput: a snapshot of the tables and every
// change from a logical replication slot, exactly once per place in the log.
//
//	server ──replication──► receiver ──► mailbox, bounded by bytes ──► stream ──► batches ──► Poll
//	       ◄──confirmed─────   (only what Committed named)                ▲
//	       ──SELECT───────► snapshot readers (chunks) ────────────────────┘
//
// Goroutines: one stream, which owns the position, the shapes of tables and the snapshot's state; up to snapshot.max.threads readers, which
// talk to it by functions that it runs (snapshot.Do); one that reads the connection, and one that writes status to it. All end with Close.
//
// The log comes as whole transactions in the order of their commits, so a place is the end of the last commit and, within the
// transaction that follows, the LSN of the last change that was delivered and how many changes of that LSN were: rows of one COPY share
// theirs. Offsets have Debezium's names. The slot is told of a commit when the offset behind it is durable, and not before: within a
// transaction the server keeps all of it. (I2, I3)
//
// The snapshot (connectors/internal/cdc/snapshot) takes no lock. A chunk (rows by key, or by ctid:
// storage.go) is registered with the stream, read once all transactions that the stream has
// emitted are visible to its snapshot, and emitted when the stream has passed the log's end of
// after the read, with the changes that have come meanwhile (I4). Each chunk carries its progress.
// A table without a key is read as of the consistent point of a temporary slot, while the stream
// stands still there; killed in the middle, it is read again.
//
// A transaction is decoded by the server and handed on row by row: nothing but one row has to fit into memory (I8).
//
// An UPDATE that changes the key is emitted as a delete of the old key and a create of the new one. A big value that did not change is not
// in the log (TOAST): its column is absent, unless REPLICA IDENTITY FULL has the old row logged. While the table is being read it is taken from there (fill.go), since
// a target may not have the row yet. With slot.copy the stream reads a temporary copy of the slot,
// for comparisons (migrate --shadow).
//
// The log has no DDL. Two more goroutines survey the catalog (watch.go). compare.go decides what has changed since the
// stored state (known.go), apply.go acts on it, and checks.go reports what cannot be repaired.
// With table events, announce.go describes tables before their rows, align.go identifies the log's columns, and
// poll.go follows the tables that cannot be published.
//
// An offset also names the timeline of its place. After a failover the connector goes on where a promoted standby has its slot and all that was delivered; the task
// begins anew then, since offsets that are still under way have places of the old timeline.
//
// standby.go moves the slot and the chunks to a standby.
//
// Not done: two-phase decoding (PREPARE is seen when it commits), sequences, large objects. Where a synchronous standby
// holds commits up at the very moment of a restart within a snapshot, a row that such a commit changed may be emitted with its older state.
package postgrescdc
