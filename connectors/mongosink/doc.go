// Package mongosink loads change events and plain rows into MongoDB: each record is written by its key, so that a repetition changes nothing.
//
// Within a batch only the last change of each document is kept, but for partial updates, which follow each other; what is left is written by
// ordered bulk writes, one for each collection.
//
// Exactly once is by idempotence: whole documents are replaced by their key, deletes may come twice, and a partial update sets the same again. It
// needs no transactions, so that it works on a single server too. After a crash the documents may go back in time for a moment, until the
// repeated records have been written. A write that arrives late is rejected (see fence).
//
// With schema.evolution=evolve, as in a pipeline, the task is a mirror (mirror.go). Package follow
// decides what happens to its collections. A catalog holds their columns (catalog.go), from which
// plans and comparisons read them as tables (mirror_read.go). In a pipeline, documents that a unique
// index refuses wait in a side collection (queue.go), and copies for an application get the source's
// indexes, options and views (designer.go).
//
// A task belongs to one goroutine; the driver's end with Close.
package mongosink
