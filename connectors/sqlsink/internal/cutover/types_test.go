package cutover

import "testing"

func TestTypeMoverCutsNoValue(t *testing.T) {
	const domain = "CREATE DOMAIN short AS varchar(2); "
	f := onPostgres(t, domain+"CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE t (m mood, s short)",
		domain+"CREATE TABLE t (m text, s text); INSERT INTO t VALUES ('glad', 'long')")
	must(t, f.newTypeMover().restoreTypes(t.Context(), f.copies[0]))
	f.expect("SELECT m, enum_range(m), s FROM t", "glad {sad,glad} long")
	if err := f.copies[0].target.find("s").unconverted; !hasState(err, "22001") {
		t.Errorf("got %v, want the error of a value that is too long", err)
	}
}
