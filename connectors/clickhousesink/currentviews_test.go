package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

func TestCurrentViewsLeaveAUsersViewAlone(t *testing.T) {
	b, ctx := newBench(t, false), t.Context()
	b.add(shop("t", "id int", "val int"), 1, 10)
	b.add(shop("t", "id int", "val int"), 1, 11)
	views := b.admin.sink(t, connectors.TaskContext{}, tables.Purpose, "analytics").current
	must(t, views.update(ctx, "t"))
	b.expect("SELECT * FROM t__current", "1\t11")
	must(t, views.drop(ctx, "t"))

	b.sql("CREATE VIEW t__current AS (SELECT 7) COMMENT 'mine'")
	if views.update(ctx, "t") == nil {
		t.Error("no error for a name that is taken")
	}
	must(t, views.drop(ctx, "t"))
	b.expect("SELECT * FROM t__current", "7")
}
