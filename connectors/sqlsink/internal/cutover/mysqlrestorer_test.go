package cutover

import "testing"

func TestMySQLRestorerChangesNoValue(t *testing.T) {
	f := onMariaDB(t, "CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, s varchar(2))",
		"CREATE TABLE t (id int PRIMARY KEY, s text); INSERT INTO t VALUES (0, 'long')")
	if done, err := f.newMySQLRestorer().restoreTable(t.Context(), f.copies[0]); done || err != nil {
		t.Errorf("with a value that is too long: restored %t, %v", done, err)
	}
	f.expect("SELECT * FROM t", "0 long")
	f.expectDifferences(f.copies[0].sourceName())

	must(t, f.session.exec(t.Context(), "UPDATE t SET s='ok'"))
	must(t, f.newMySQLRestorer().restoreMySQL(t.Context()))
	must(t, f.session.exec(t.Context(), "INSERT INTO t (s) VALUES ('x')"))
	f.expect("SELECT * FROM t ORDER BY id", "0 ok 1 x")
}
