// Package snapshot reads tables while their changes are streamed, and weaves their rows into the stream: the initial snapshot, and tables that are read on demand. It is the same
// for every database with a log; Conn is what a database has of its own.
//
//	readers:  Bound ──► spans of the key ──► See, Rows ──► chunk ──┐ End: the log's end after it was read
//	stream:   changes ──► Touch ──► batches ──────────────────────┴─► Emit: behind that end (I4)
//
// A chunk is registered before it is read, when the reader can see all that the stream has emitted.
// From then on it collects the table's changes, which package window applies to its rows. So each
// row is loaded, no row goes back to an older state, and nothing is locked. A restart continues
// behind the last emitted chunk (Stored). The rows of a table without a key cannot be told apart:
// the stream drops the table's changes up to the place of its read, stops there, and passes the
// rows (at least once).
//
// With table events, directory.go stores what the sinks know of each table. Descriptions come from
// the log, before a row of another shape (describe.go), or from the catalog (announceloop.go). IDs
// let sinks keep their structure, but rows never depend on them: each rename and each doubt also
// reloads the table (reload.go, cascade.go).
//
// Snapshot only passes calls to its parts, one type for each job. Its fields list them, and each
// part uses only parts that come earlier in that list (wiring.go).
//
// A table whose key is random is read in the order of its storage instead (storageorder.go).
//
// With several tasks, helpers read and write chunks too; helpernotes.go has the protocol.
//
// Goroutines: Run is one, with Options.Threads readers below it. All state is owned by the stream's goroutine, which takes functions from Calls and calls the methods that say so.
package snapshot
