package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

func TestWatcherReportsADetachedViewAfterARestart(t *testing.T) {
	b, ctx := newBench(t, false), t.Context()
	b.add(shop("t", "id int", "val int"), 1, 10)
	b.addView()
	tc := b.tc
	tc.Notes = memory{}
	watcher := b.admin.sink(t, tc, tables.RenameEnabled, "true").views
	must(t, watcher.watchViews(ctx, "t", "moved", func() error { return b.db.run(ctx, "RENAME TABLE t TO moved") }))

	b.task = b.admin.sink(t, tc, tables.RenameEnabled, "true")
	b.expectFindings(connectors.CodeViewDetached)
	b.sql("DROP VIEW seen")
	b.expectFindings()
}
