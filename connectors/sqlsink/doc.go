// Package sqlsink loads change events into MySQL, MariaDB and PostgreSQL by primary key. It commits
// the consumer offsets in the transaction of the rows, so that each change counts exactly once.
//
//	Put ──► changeSet, the last change of each key ──► Flush ──► writer: offsets, then rows table by table
//
// A task reads either ordinary topics (topicSink) or stream topics (stream), which hold all tables of
// a source in commit order. The package follow decides what a table event does to a copy, and
// tableEditor does the steps. The packages internal/postgres and internal/mysql are the dialects,
// behind the interfaces of internal/sqldb.
//
// A task belongs to one goroutine; its connections are closed with it.
package sqlsink
