package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

// emptySession has a database of its own on the current server.
func emptySession(t *testing.T) *session {
	t.Helper()
	return currentKitchen(t).sink(t, connectors.TaskContext{}).db
}

func TestRestrictedSessionOnlyReads(t *testing.T) {
	db, ctx := emptySession(t), t.Context()
	must(t, db.run(ctx, "CREATE TABLE t (id Int8) ENGINE = MergeTree ORDER BY id", "INSERT INTO t VALUES (1)"))
	db.restrictToSelects(db.server.(*client))
	if db.mutate(ctx, "t", "DELETE WHERE 1") == nil || db.dropCopy(ctx, "t") == nil {
		t.Error("the session has changed the table")
	}
	if has, err := db.hasRows(ctx, "t"); !has || err != nil {
		t.Errorf("has rows: %t, %v", has, err)
	}
}
