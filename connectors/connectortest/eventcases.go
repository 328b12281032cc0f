package connectortest

import (
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

const twoColumns = "1 id* int; 2 val int"

func cells(values ...any) []any { return values }

// eventCases are the lives of tables. The sink has the keys of a pipeline, and ends without findings.
var eventCases = []struct {
	name string
	run  func(r *eventRun)
}{
	{"empty_table", func(r *eventRun) {
		r.create("t", twoColumns).alter(twoColumns + "; 3 more text")
		r.expectColumns("t", "id", "val", "more")
	}},
	{"chinese_names", func(r *eventRun) {
		r.create("订单", "1 编号* int; 2 数量 int", cells(1, 5)).alter("1 编号* int; 2 金额 int")
		r.create("客户", "1 编号* int; 2 数量 int", cells(1, 6))
		r.expect("订单", "金额", "5")
		r.expect("客户", "数量", "6")
	}},
	{"added_default", func(r *eventRun) {
		t := r.create("t", twoColumns, cells(1, 1))
		t.alter(twoColumns + "; 3 n int=7; 4 day date=2024-02-29")
		t.put(2, 2, nil, nil)
		r.expect("t", "n", "7", "NULL")
		r.expect("t", "day", "2024-02-29", "NULL")
	}},
	{"lost_column", func(r *eventRun) { r.loseByHand("val") }},
	{"lost_table", func(r *eventRun) { r.loseByHand("") }},
	{"zero_date", func(r *eventRun) {
		r.create("t", "1 id* int; 2 day date", cells(1, "0000-00-00"))
		r.expect("t", "day", "NULL")
	}},
	{"enum", func(r *eventRun) { // MySQL's error value, and members that its catalog prints as "?"
		t := r.create("t", "1 id* int; 2 val enum('a','b')", cells(1, "a"), cells(2, ""))
		t.alter("1 id* int; 2 val enum('a','b','c')")
		t.alter("1 id* int; 2 val enum('a','b','c','😀','🙂')")
		t.put(2, "🙂")
		r.expect("t", "val", "a", "🙂")
	}},
	{"reload", func(r *eventRun) {
		t := r.create("t", twoColumns, cells(1, 1), cells(2, 2), cells(3, 3))
		t.begin()
		t.put(2, 2)
		t.begin() // abandons the first
		t.put(1, 1)
		r.expect("t", "val", "1", "2", "3")
		t.end()
		t.put(3, 4)
		r.expect("t", "val", "1", "4")
		t.load()
		r.expect("t", "val")
	}},
	{"reload_of_renamed_rows", (*eventRun).reloadRenamedRows},
	{"reload_of_routed_rows", func(r *eventRun) {
		r.topicPrefix = "routed."
		r.reloadRenamedRows()
	}},
	{"reload_forbidden", func(r *eventRun) {
		r.config["truncate.enabled"] = "false"
		r.create("t", twoColumns, cells(1, 1)).load()
		r.expect("t", "val", "1")
		r.expectFinding("t", "truncate.enabled")
	}},
	{"swapped_columns", func(r *eventRun) {
		t := r.create("t", "1 id* int; 2 a int; 3 b text", cells(1, 5, "x"), cells(2, 6, "y"))
		t.alter("1 no* int; 2 b int; 3 a text")
		t.put(2, 7, "z")
		r.expect("t", "a", "x", "z")
		r.expect("t", "b", "5", "7")
		r.expectColumns("t", "no", "a", "b")
	}},
	{"rename_forbidden", func(r *eventRun) {
		r.config["rename.enabled"] = "false"
		r.create("t", twoColumns, cells(1, 1)).alter("1 id* int; 2 other int")
		r.expect("t", "val", "1")
		r.expectFinding("t", "rename.enabled")
	}},
	{"reused_column", func(r *eventRun) {
		t := r.create("t", twoColumns, cells(1, 1))
		t.alter("1 id* int")
		r.expect("t", "val", "1")
		t.alter("1 id* int; 3 val text")
		t.put(2, "new")
		r.expect("t", "val", "NULL", "new")
		r.expectColumns("t", "id", "val", "val__old")
	}},
	{"retyped", func(r *eventRun) {
		t := r.create("t", "1 id* int; 2 a int; 3 b text", cells(1, 5, "x"), cells(2, 6, "8"))
		t.alter("1 id* bigint; 2 a varchar(20); 3 b text")
		t.put(1<<40, "abc", "9")
		r.expect("t", "a", "5", "6", "abc")
		t.define("1 id* varchar(20); 2 a varchar(20); 3 b decimal(6,2)").load(cells("1", "5", "0.50"), cells("k", "", nil))
		r.expect("t", "b", "0.5", "NULL")
	}},
	{"rekeyed", func(r *eventRun) {
		t := r.create("t", twoColumns, cells(1, 5), cells(2, 6))
		t.define("1 id int; 2 val* int").begin()
		r.expect("t", "val", "5", "6")
		t.put(1, 5)
		t.put(nil, 7)
		t.end()
		r.expect("t", "id", "1", "NULL")
		t.define("3 fresh* int; 1 id int").load(cells(8, 1), cells(9, 1))
		t.remove(8)
		r.expect("t", "fresh", "9")
	}},
	{"renamed_table", func(r *eventRun) {
		old, next := r.create("t", twoColumns, cells(1, 1)), r.create("next", twoColumns, cells(2, 2), cells(3, 3))
		old.event(connectors.TableDropped)
		r.expect("t", "val", "1")
		next.rename("t")
		next.put(3, 4)
		r.expect("t", "val", "2", "4")
		r.expectColumns("next")
	}},
	{"dropped", func(r *eventRun) {
		r.config["drop.enabled"] = "true"
		t := r.create("t", twoColumns+"; 3 more int", cells(1, 1, 1))
		t.alter("1 id* int; 4 more int")
		r.expectColumns("t", "id", "more")
		r.expect("t", "more", "NULL")
		t.event(connectors.TableDropped)
		r.expectColumns("t")
		r.create("t", "1 id* varchar(9)", cells("a"))
		r.expect("t", "id", "a")
	}},
	{"adopted", func(r *eventRun) {
		r.config["table.replace.enabled"] = "false" // an earlier copy needs no consent
		r.create("t", twoColumns, cells(1, 1), cells(2, 2))
		r.newConnector()
		r.create("t", "2 id* int; 1 val text", cells(1, "a"))
		r.expect("t", "val", "a")
	}},
	{"restored", restoredCase},
	{"swapped_tables", swappedTablesCase},
	{"changed_shape", changedShapeCase},
	{"removed_column", removedColumnCase},
	{"removed_column_of_history", removedColumnOfHistoryCase},
	{"replaced_with_index", replacedWithIndexCase},
	{"soft_delete", softDeleteCase},
	{"history", historyCase},
	{"shards", shardsCase},
	{"shards_rename", shardsRenameCase},
	{"shards_defaults", shardsDefaultsCase},
	{"shards_swap", shardsSwapCase},
	{"shards_retype", shardsRetypeCase},
	{"shards_spelling", shardsSpellingCase},
	{"shards_key", shardsKeyCase},
	{"shards_renamed_rows", shardsRenamedRowsCase},
	{"padded_keys", paddedKeysCase},
	{"guard", guardCase},
	{"guard_kept", guardKeptCase},
	{"guard_delivery", deliveryCase},
	{"guard_delivery_hidden", hiddenAnswerCase},
	{"guard_restored", guardRestoredCase},
	{"guard_saves_repair", savesRepairCase},
	{"guard_saves_reload", savesReloadCase},
	{"guard_saves_broken_log", savesBrokenLogCase},
	{"guard_saves_column", savesColumnCase},
	{"guard_saves_shard", savesShardCase},
	{"guard_saves_renamed", savesRenamedCase},
	{"guard_saves_newer", savesNewerCase},
	{"guard_saves_migrated", savesMigratedCase},
	{"guard_saves_renamed_table", savesRenamedTableCase},
	{"guard_saves_swapped", savesSwappedCase},
	{"guard_saves_returned", savesReturnedCase},
	{"guard_saves_twice", savesTwiceCase},
	{"guard_saves_keyless", savesKeylessCase},
	{"guard_saves_soft_delete", savesSoftDeleteCase},
	{"guard_saves_nothing", savesNothingCase},
	{"guard_keeps_keys", keepsKeysCase},
	{"guard_removes_keys", removesKeysCase},
	{"guard_shards", guardShardsCase},
	{"guard_soft_delete", func(r *eventRun) { r.guardShape("soft-delete") }},
	{"guard_history", func(r *eventRun) { r.guardShape("history") }},
	{"guard_keyless", guardKeylessCase},
	{"guard_rownum", guardNumberedCase},
	{"held_table", heldCase},
	{"partitions", partitionsCase},
}

// heldCase has an error of one table, which catches up after the fix.
func heldCase(r *eventRun) {
	t, other := r.create("t", twoColumns, cells(1, 1)), r.create("other", twoColumns)
	keyless := r.hold(func() { r.declare("t", "1 id int; 2 val int").remove(1, 1) })[0]
	err := r.try(keyless)
	if b, ok := errors.AsType[*connectors.BlockedError](err); !ok || b.Offset != keyless.Offset ||
		!strings.Contains(err.Error(), "key") {
		r.t.Fatalf("got %v, want the error of a table at offset %d", err, keyless.Offset)
	}
	held := r.hold(func() { t.put(2, 2); t.alter("1 id* int; 2 amount int"); t.remove(1) })
	other.put(1, 1)
	r.expect("other", "val", "1")
	r.catchUp(held)
	t.put(3, 3)
	r.expect("t", "amount", "2", "3")
}

// partitionsCase reloads a plain topic, whose first partition is a whole reload ahead.
func partitionsCase(r *eventRun) {
	r.partitions, r.config["drop.enabled"] = 2, "true"
	ahead, behind := r.declare("t", twoColumns+"; 3 gone int"), r.declare("t", twoColumns+"; 3 gone int")
	ahead.load(cells(1, 1, 0), cells(3, 3, 0))
	r.partition = 1
	behind.load(cells(2, 2, 0))
	r.partition = 0
	ahead.define(twoColumns).load(cells(1, 1))
	ahead.put(5, 5)
	r.partition = 1
	behind.put(4, 4, 0)
	r.expect("t", "val", "1", "2", "3", "4", "5")
	behind.define(twoColumns).load(cells(2, 2))
	r.expect("t", "val", "1", "2", "5")
	r.expectColumns("t", "id", "val")
}

// expectDistinct checks how many different values a column has, and returns them.
func (r *eventRun) expectDistinct(column string, want int) []string {
	r.t.Helper()
	values := slices.Compact(normalized(r.Column(r.t, r.prefix+"t", column)))
	if len(values) != want {
		r.t.Fatalf("column %s has %q, want %d different values", column, values, want)
	}
	return values
}

func softDeleteCase(r *eventRun) {
	r.config["table.shape"] = "soft-delete"
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2), cells(3, 3))
	t.remove(1)
	t.remove(9)
	t.load(cells(3, 3))
	r.expect("t", "val", "1", "2", "3")
	r.expectDistinct("_millrace_deleted_at", 3) // the delete, the reload, and null
	t.put(1, 4)
	t.put(2, 5)
	r.expect("t", "_millrace_deleted_at", "NULL", "NULL", "NULL")
}

func historyCase(r *eventRun) {
	r.config["table.shape"] = "history"
	t := r.create("t", twoColumns+"; 3 price decimal(6,2)", cells(1, 1, "1.50"))
	t.put(1, 2, "1.50")
	t.load(cells(1, 2, "1.50"))
	r.expect("t", "val", "1", "2")
	begins, ends := r.expectDistinct("_millrace_valid_from", 2), r.expectDistinct("_millrace_valid_to", 2)
	if !slices.Contains(ends, begins[0]) && !slices.Contains(ends, begins[1]) {
		r.t.Errorf("no version ends where the other begins: from %q to %q", begins, ends)
	}
	t.remove(1)
	t.put(1, 2, "1.50")
	t.load()
	t.put(1, 2, "1.50")
	r.expect("t", "val", "1", "2", "2", "2")
	r.expectDistinct("_millrace_valid_to", 4)
	t.define("1 id int; 2 val* int").load(cells(1, 7))
	if r.RekeysHistory {
		r.expect("t", "val", "1", "2", "2", "2", "7")
		r.expectDistinct("_millrace_valid_to", 5) // only the new version is open
	} else {
		r.expect("t", "val", "7")
	}
}

// loseByHand drops a column or the table in the target. Neither a row nor an event may restore it silently.
func (r *eventRun) loseByHand(column string) {
	if r.Drop == nil {
		r.t.Skip("the target has no columns to drop, and creates its tables by itself")
	}
	t := r.create("t", twoColumns, cells(1, 1))
	r.settle()
	r.stop()
	r.log = nil // the consumer group's offset is behind these messages
	r.Drop(r.t, r.prefix+"t", column)
	err := r.try(r.hold(func() { t.put(2, 2) })[0])
	if err == nil || !strings.Contains(err.Error(), "reload") {
		r.t.Fatalf("got %v, want the advice to reload", err)
	}
	r.stop()
	t.alter(twoColumns + "; 3 more int")
	r.expectFinding("t", "reload")
	t.load(cells(1, 1, 1), cells(2, 2, 2))
	r.expect("t", "val", "1", "2")
}

// reloadRenamedRows reloads a table behind a function that renames the rows' table, but takes no samples.
func (r *eventRun) reloadRenamedRows() {
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2))
	t.begin()
	row := r.hold(func() { r.declare("other.t", twoColumns).put(1, 1) })[0]
	row.Topic = r.topicPrefix + t.topic()
	r.must(r.try(row))
	t.end()
	r.expect("t", "val", "1")
}
