// Package follow applies table events to targets that have no transactions over their schema, rows and offsets. The
// Follower decides the steps, and a sink implements them as a Target.
//
// # Crashes
//
// The follower stores the state of each table in the connector's notes, before and after each step. A step can be
// repeated. The state has the offset of the last event, and the follower skips the table's older records: they are
// durable, and they may have columns that no longer exist.
//
// # Reloads
//
// During a reload, each row gets the reload's stamp in the column StampColumn. At the end, the target removes the rows
// with an older stamp or none. Readers never miss a row, an abandoned reload removes nothing, and no partition waits
// for another. A load into an empty table needs no stamp, if the topic has one partition.
//
// # Peers
//
// Shards, and the partitions of one topic, reach a schema change at different times. They are peers. The first peer
// adds a column, and the last one drops it or changes the key. A shard's event changes only that shard's rows, so a
// renamed column has both names until the last shard has renamed it. Key columns, and the columns of partitions, are
// renamed by the first peer. The follower then renames them in the records of the others.
package follow
