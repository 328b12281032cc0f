package clickhousesink

import "testing"

func TestReaderReturnsOnlyTheNewestLiveRows(t *testing.T) {
	b := newBench(t, false)
	// This engine keeps all versions, as the sink's own does until a merge.
	b.sql("CREATE TABLE t (id UInt8, val String, _version UInt64, _deleted UInt8) ENGINE = MergeTree ORDER BY id")
	b.sql("INSERT INTO t VALUES (1,'old',9,0), (1,'new',10,0), (2,'old',3,0), (2,'',4,1), (3,'other',5,0)")
	tgt, err := b.editor.catalog.target(t.Context(), "t", nil, false)
	must(t, err)
	const updated, deleted = "\x01", "\x02"
	rows, versions, err := b.writer.stored.storedRows(t.Context(), tgt, map[string]string{updated: "(1)", deleted: "(2)"})
	must(t, err)
	if _, found := rows[updated]; !found || len(rows) != 1 || versions[updated] != 10 || versions[deleted] != 4 {
		t.Errorf("rows %v, versions %v", rows, versions)
	}
}
