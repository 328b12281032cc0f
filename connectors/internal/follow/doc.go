// Package follow is the driver that decides what happens to the copy of a table: its name, columns
// and key, its reloads, its shape and its shards. A sink implements the steps as a Target.
//
// # Rules
//
//   - A copy keeps its identity, and so the views, grants and indexes that users have put on it.
//     If its rows must make way, they are copied to a table NAME__old_HASH, and the table stays.
//   - A table that a user has designed is never rebuilt.
//   - Data that no reload brings back is never destroyed unasked. A column that a step removes
//     leaves a mirror. In other shapes, a finding names it.
//
// # Crashes
//
// The follower stores the state of each table before and after each step, and a step can be
// repeated. A transactional target has its own Store, and commits the states with its rows and
// offsets. Other targets keep them in the connector's notes. There the state has the offset of the
// last event, and the follower skips the table's older records: they are durable, and they may have
// columns that no longer exist.
//
// # Reloads
//
// During a reload, each row gets the reload's stamp in the column StampColumn. At the end, the
// target removes the rows with an older stamp or none. A target with SideTables notes the rows there
// instead. Readers never miss a row, an abandoned reload removes nothing, and no partition waits for
// another. A load into an empty table needs neither, if the topic has one partition.
//
// # The gate
//
// In a pipeline, each batch passes Follower.Admit, and each event the saver. Unless an unbroken log
// or the plan of an edit has ordered a change, they first copy the former rows to a table
// NAME__saved_HASH. Rows that turn out equal leave that table again. If saving fails, the former
// rows stay in the copy, and a finding asks the user. The keys in a table NAME__kept_HASH are those
// of the rows that a user has kept or put back. Only the log changes such rows. The deletes of a
// complete delivery wait in a table NAME__work_HASH until the gate has counted them. Two more such
// tables beside each saved one show an undo which rows have had a newer change; see guard.UndoRule.
//
// # The guard
//
// A limited event comes from work that neither the source's log nor a user has asked for. Its reload
// counts the rows at its beginning, and the stale ones at its end. If these are too many, they all
// stay, and a finding asks the user. The state's Guard then protects them from later reloads and
// drops, until a confirmation or a truncation. Protected rows that do not fit a new key or type go
// to a table NAME__old_HASH.
//
// # Owners
//
// A pipeline's sink writes only to tables whose record in the target admits it; see Ledger and
// guard.Decide.
//
// # Peers
//
// Shards, and the partitions of one topic, reach a schema change at different times. They are peers.
// The first peer adds a column, and the last one drops it or changes the key. A shard's event
// changes only that shard's rows, so a renamed column has both names until the last shard has
// renamed it. Key columns, and the columns of partitions, are renamed by the first peer. The
// follower then renames them in the records of the others.
package follow
