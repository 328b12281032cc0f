package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestNoticeLastsUntilRepair(t *testing.T) {
	db, ctx := emptySession(t), t.Context()
	var found []connectors.Finding
	board := &noticeBoard{cfg: db.cfg, db: db}
	board.tc.Findings = func(_ string, f []connectors.Finding) { found = f }
	must(t, db.run(ctx, "CREATE TABLE t (id Int8) ENGINE = MergeTree ORDER BY id"))
	board.add("t", "SELECT ''"+fromTables("t"), connectors.Finding{Code: connectors.CodeLeftover})
	board.check(ctx)
	if len(found) != 1 {
		t.Errorf("before the repair: %v", found)
	}
	must(t, db.dropCopy(ctx, "t"))
	board.checkSoon()
	board.check(ctx)
	if len(found)+len(board.open) > 0 {
		t.Errorf("after the repair: %v, %v", found, board.open)
	}
}
