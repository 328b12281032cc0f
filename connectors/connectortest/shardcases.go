package connectortest

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// The cases in this file merge several shards into one table.

const shardKey = "0 shard* varchar(255); 1 id* int; "

// createShards creates two shards of table t with one row each.
func (r *eventRun) createShards(columns string, rowA, rowB []any) (a, b *sourceTable) {
	r.config["shard.column"], r.config["table.merge.enabled"] = "shard", "true"
	return r.create("a.t", shardKey+columns, rowA), r.create("b.t", shardKey+columns, rowB)
}

func shardsCase(r *eventRun) {
	r.config["drop.enabled"] = "true"
	const after = shardKey + "2 amount int; 4 n int=7"
	a, b := r.createShards("2 val int; 3 gone int", cells(2, 2, 0), cells(1, 3, 0))
	a.alter(after)
	held := r.hold(func() { b.put(2, 4, 0); b.alter(after) })
	a.load(cells(1, 1, nil))
	r.catchUp(held)
	r.expect("t", "amount", "1", "3", "4")
	r.expect("t", "n", "NULL", "7", "7")
	r.expectColumns("t", "shard", "id", "amount", "n")
	b.event(connectors.TableDropped)
	r.expect("t", "amount", "1")
}

// shardsRenameCase also has a shard that joins with the old name during the rollout.
func shardsRenameCase(r *eventRun) {
	a, b := r.createShards("2 val int", cells(1, 1), cells(1, 2))
	a.alter(shardKey + "2 amount int")
	r.expect("t", "amount", "1", "NULL")
	a.put(1, 3)
	late := r.create("c.t", shardKey+"2 val int", cells(1, 4))
	r.expect("t", "val", "NULL", "2", "4")
	b.alter(shardKey + "2 amount int")
	late.alter(shardKey + "2 amount int")
	r.expect("t", "amount", "3", "2", "4")
	r.expectColumns("t", "shard", "id", "amount")
}

// shardsDefaultsCase gives each shard its own defaults. One shard drops a column and adds it again.
func shardsDefaultsCase(r *eventRun) {
	a, b := r.createShards("2 val int", cells(1, 1), cells(1, 2))
	a.alter(shardKey + "3 n int=7; 4 day date=2024-02-29; 5 val int")
	r.expect("t", "n", "7", "NULL")
	b.alter(shardKey + "2 val int; 3 n int=8; 4 day date")
	r.expect("t", "n", "7", "8")
	r.expect("t", "day", "2024-02-29", "NULL")
	r.expect("t", "val", "NULL", "2")
}

func shardsSwapCase(r *eventRun) {
	a, _ := r.createShards("2 x int; 3 y int", cells(1, 1, 2), cells(1, 3, 4))
	a.define(shardKey + "2 y int; 3 x int").load(cells(1, 1, 2))
	r.expect("t", "x", "2", "3")
	r.expect("t", "y", "1", "4")
}

func shardsRetypeCase(r *eventRun) {
	a, b := r.createShards("2 x int; 3 y int", cells(1, 1, 2), cells(1, 3, 4))
	a.define(shardKey + "2 x bigint; 3 y varchar(9)").load(cells(1, 1<<40, "a"))
	b.put(2, 5, 6)
	r.expect("t", "x", "1099511627776", "3", "5")
	r.expect("t", "y", "a", "4", "6")
}

// shardsSpellingCase widens the key of two shards whose servers spell the new type differently.
func shardsSpellingCase(r *eventRun) {
	a, b := r.createShards("2 val int", cells(1, 1), cells(2, 2))
	held := r.hold(func() { a.alter("0 shard* varchar(255); 1 id* bigint; 2 val int") })
	if r.try(held[0]) == nil {
		held = held[1:]
	}
	b.alter("0 shard* varchar(255); 1 id* bigint(11); 2 val int")
	r.catchUp(held)
	a.put(1<<40, 3)
	r.expect("t", "id", "1", "1099511627776", "2")
}

// shardsKeyCase renames a key column, and then replaces it. A sink may suspend a shard until the other has followed.
func shardsKeyCase(r *eventRun) {
	a, b := r.createShards("2 val int", cells(1, 1), cells(2, 2))
	for _, columns := range []string{"1 num* int; 2 val int", "1 num int; 2 val* int"} {
		columns = "0 shard* varchar(255); " + columns
		held := r.hold(func() { a.define(columns).load(cells(1, 3)) })
		if r.try(held[0]) == nil {
			held = held[1:]
		}
		b.put(2, 4)
		b.define(columns).load(cells(2, 4))
		r.catchUp(held)
		r.expect("t", "val", "3", "4")
	}
	a.put(nil, 3)
	r.expect("t", "num", "NULL", "2")
}

// shardsRenamedRowsCase reloads two shards at once, behind a function that renames tables but takes no samples.
func shardsRenamedRowsCase(r *eventRun) {
	a, b := r.createShards("2 val int", cells(1, 1), cells(1, 2))
	putRenamed := func(t *sourceTable, values ...any) {
		row := r.hold(func() { t.put(values...) })[0]
		row.Value.(*record.ChangeEvent).Table = r.declare("other.t", shardKey+"2 val int").table
		r.must(r.try(row))
	}
	a.begin()
	b.begin()
	putRenamed(a, 2, 3)
	putRenamed(b, 2, 4)
	a.end()
	b.end()
	r.expect("t", "val", "3", "4")
}
