package clickhousesink

import "testing"

func TestEditorDoesNotReplaceAUsersTable(t *testing.T) {
	b := newBench(t, false)
	b.sql("CREATE TABLE t (id Int32, val Int32, _version UInt64, _deleted UInt8) " +
		"ENGINE = ReplacingMergeTree(_version) PARTITION BY id % 2 ORDER BY id")
	b.add(shop("t", "id int", "val int"), 1, 10)
	id := b.sql("SELECT uuid" + fromTables("t"))
	must(t, b.editor.RenameColumn(t.Context(), "t", "val", "amount"))
	if b.editor.RenameColumn(t.Context(), "t", "id", "no") == nil {
		t.Error("the editor has renamed the key, which needs a new table")
	}
	b.expect("SELECT id, amount FROM t", "1\t10")
	b.expect("SELECT uuid"+fromTables("t"), id)
}
