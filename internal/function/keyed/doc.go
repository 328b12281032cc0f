// Package keyed holds the keyed state of a transform task on the worker's disk.
//
// The durable copy is a compacted changelog topic, which the task writes in the transaction of its output. A Store is
// only a cache: each start of the task builds a new one from the changelog. So it may hold uncommitted writes, and it
// never syncs.
package keyed
