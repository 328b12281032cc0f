package clickhousesink

import "testing"

func TestEvolverNeverNarrowsOrDropsColumns(t *testing.T) {
	b := newBench(t, false)
	b.add(shop("t", "id int", "small int", "large bigint", "gone int"), 1, 2, 1<<40, 3)
	tgt, err := b.editor.catalog.target(t.Context(), "t", nil, false)
	must(t, err)
	_, err = b.editor.evolver.fit(t.Context(), tgt, shop("t", "id int", "small bigint", "large int", "added int"))
	must(t, err)
	b.expect("SELECT toTypeName(small), small, large, gone, added FROM t", "Nullable(Int64)\t2\t1099511627776\t3\t\\N")
}
