// Package mongocdc captures MongoDB: a snapshot of the collections, and every change from a change stream or from the oplog, exactly once per
// place in either.
//
//	server ──change stream or oplog──► feed (changes, places) ──► stream ──► batches ──► Poll
//	       ──find by _id or record id► snapshot readers (chunks) ────▲
//
// Goroutines: one that reads the feed; one stream, which owns the place, the shapes and all of the snapshot's state; and the snapshot's
// readers, which talk to the stream by functions that it runs (stream.do). One more repeats the checks.
// All end with Close.
//
// The offset is the resume token of the last event, or the oplog's time of the last entry and, within a transaction, how many of its changes
// were delivered (I2, I3). It also has how far the snapshot is.
//
// The snapshot takes no lock. A chunk is a range of _id: it is registered with the stream, read after that, and emitted when the stream has
// passed the server's time of after the read, with the changes that have come meanwhile (I4).
// If _id is random, a chunk is a range of record ids instead (recordorder.go).
//
// A document's fields are columns of a table, whose shape is that of the document (see bson.go for the types), or the whole document is one.
//
// What can't be understood stops the task (I5): oplog entries of a form that is not known, updates that can't be told without the document.
//
// Not done: one stream for each shard.
package mongocdc
