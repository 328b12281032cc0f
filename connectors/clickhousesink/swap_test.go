package clickhousesink

import "testing"

func TestSwapperDropsOnlyTheReplacedVersion(t *testing.T) {
	bothServers(t, func(t *testing.T, b *bench) {
		next, other := scratchName("t"), scratchName("other")
		b.add(shop("t", "id int"), 1)
		if b.editor.swapper.swap(t.Context(), "t", next) == nil {
			t.Error("the swap with a missing table has succeeded")
		}
		if b.cfg.serverVersion < tokens { // without EXCHANGE, the first of the two renames stays
			b.sql("RENAME TABLE " + scratchPrefix("old", "t") + " TO t")
		}
		b.expect("SELECT id FROM t", "1")

		b.sql("CREATE TABLE " + other + " AS t")
		b.sql("CREATE TABLE " + next + " AS t")
		b.sql("INSERT INTO " + next + " (id) VALUES (2)")
		must(t, b.editor.swapper.swap(t.Context(), "t", next))
		b.expect("SELECT id FROM t", "2")
		b.expect("SHOW TABLES", other+" millrace_versions t")
	})
}
