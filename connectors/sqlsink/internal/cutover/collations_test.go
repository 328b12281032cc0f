package cutover

import "testing"

func TestCollationMoverSetsDefaultsWithoutConvertingRows(t *testing.T) {
	f := onMariaDB(t, "ALTER DATABASE COLLATE ascii_bin; CREATE TABLE t (s text CHARSET utf8mb4) COLLATE latin1_bin",
		"CREATE TABLE t (s text) CHARSET utf8mb4; INSERT INTO t VALUES ('列')")
	must(t, f.newCollationMover().moveCollations(t.Context()))
	f.expectDifferences()
	f.expect("SELECT default_collation_name FROM information_schema.schemata WHERE schema_name=DATABASE()", "ascii_bin")
	f.expect("SELECT table_collation FROM information_schema.tables WHERE table_schema=DATABASE()", "latin1_bin")
	f.expect("SELECT s FROM t", "列")
}
