package clickhousesink

import "testing"

func TestCatalogForgetsRetypedTable(t *testing.T) {
	db, ctx := emptySession(t), t.Context()
	catalog := &tableCatalog{cfg: db.cfg, db: db, targets: map[string]*target{}}
	expectType := func(want string) {
		t.Helper()
		tgt, err := catalog.target(ctx, "t", nil, false)
		must(t, err)
		if got := tgt.columns[0].text; got != want {
			t.Errorf("type %s, want %s", got, want)
		}
	}
	must(t, db.run(ctx, "CREATE TABLE t (val Int8, _version UInt64) ENGINE = MergeTree ORDER BY tuple()"))
	expectType("Int8")
	must(t, db.run(ctx, "ALTER TABLE t MODIFY COLUMN val Int64"))
	expectType("Int8")
	_, err := catalog.readTypes(ctx, []string{"t"})
	must(t, err)
	expectType("Int64")
}
