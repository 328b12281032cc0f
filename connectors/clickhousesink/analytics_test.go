package clickhousesink

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// currentKitchen is a current server, to which the sink has only the guide's privileges.
func currentKitchen(t *testing.T) kitchen {
	db := testkit.ClickHouseCurrent(t).Database(t)
	rows := func(t testing.TB, q string) []string { return db.Query(t, q) }
	return kitchen{config: configOf(db.Loader(), db.Addr), rows: rows}
}

func (k kitchen) answers(t *testing.T, q string, want ...string) {
	t.Helper()
	if got := k.rows(t, q); !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", q, got, want)
	}
}

// A delete lies in its row's partition, and lives as long as the row, also if it has only a key.
func TestDeleteKeepsItsPlace(t *testing.T) {
	for _, design := range []string{
		"TTL created + INTERVAL 2 YEAR", "TTL day + INTERVAL 2 YEAR", "PARTITION BY toYear(created)",
	} {
		k := currentKitchen(t)
		k.rows(t, "CREATE TABLE t (id Int32, created DateTime, note String, day Date MATERIALIZED toDate(created), "+
			"_version UInt64, _deleted UInt8) ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY id "+design)
		s, src := k.sink(t, connectors.TaskContext{}), shop("t", "id int", "created datetime", "note text")
		now, absent := text(time.Now().UTC().Format(time.DateTime)), record.Datum{Kind: record.KindAbsent}
		create := func(id int64) *record.ChangeEvent { return event(src, record.OpCreate, record.Int(id), now, text("a")) }
		byKey := func(id int64) *record.ChangeEvent { return event(src, record.OpDelete, record.Int(id), absent, absent) }
		must(t, put(t, s, 0, 0, create(1), create(2), create(3), create(4)))
		must(t, put(t, s, 0, 4, event(src, record.OpDelete, record.Int(1), now, text("a"))))
		must(t, put(t, s, 0, 5, byKey(2), create(5), byKey(5), byKey(3), create(3), byKey(6)))
		const left = "SELECT id FROM t FINAL ORDER BY id SETTINGS do_not_merge_across_partitions_select_final = 1"
		k.rows(t, "OPTIMIZE TABLE t FINAL")
		k.answers(t, left, "3", "4")
		must(t, s.editor.Sweep(t.Context(), "t", follow.Stale{}))
		k.rows(t, "OPTIMIZE TABLE t FINAL")
		k.answers(t, left)
	}
}

func TestCurrentView(t *testing.T) {
	for _, shape := range []tables.Shape{tables.Mirror, tables.SoftDelete, tables.History} {
		k, ctx := currentKitchen(t), t.Context()
		s := k.sink(t, connectors.TaskContext{}, tables.Purpose, "analytics", tables.TableShape, string(shape))
		src := shop("t", "id int", "n int", "gone int")
		row := func(op record.Op, id, n int64) *record.ChangeEvent {
			return event(src, op, record.Int(id), record.Int(n), record.Int(0))
		}
		described := connectors.TableEvent{Kind: connectors.TableDescribed, Name: "shop.t", Stream: true}
		_, err := s.FollowTable(ctx, described, &record.Record{Topic: "t", Value: row(record.OpCreate, 0, 0)})
		must(t, err)
		k.answers(t, "SELECT count() FROM t__current", "0")
		must(t, put(t, s, 0, 1, row(record.OpCreate, 1, 1), row(record.OpCreate, 2, 2)))
		must(t, put(t, s, 0, 3, row(record.OpUpdate, 1, 3), row(record.OpDelete, 2, 2)))
		k.answers(t, "SELECT * FROM t__current", "1\t3\t0")
		k.answers(t, "SELECT count(b.id) FROM t__current a LEFT JOIN t__current b ON b.id = a.n", "0")
		k.answers(t, "SELECT isNull(max(id)) FROM t__current WHERE id = 9 SETTINGS force_primary_key = 1", "1")

		src = shop("t", "id int", "n bigint", "gone int")
		must(t, put(t, s, 0, 5, row(record.OpUpdate, 1, 1<<40)))
		must(t, s.editor.DropColumn(ctx, "t", "gone"))
		k.answers(t, "SELECT * FROM t__current", "1\t1099511627776")
		if len(s.notices.open) > 0 {
			t.Errorf("the sink reports its own view: %v", s.notices.open)
		}

		must(t, s.editor.RenameTable(ctx, "t", "u"))
		k.rows(t, "CREATE VIEW u__current AS SELECT 1")
		renamed := &record.ChangeEvent{Table: shape.Table(shop("u", "id int", "n bigint"))}
		if err := s.editor.Ensure(ctx, "u", renamed); err == nil || !strings.Contains(err.Error(), "is taken") {
			t.Errorf("with a user's view of that name: %v", err)
		}
		k.rows(t, "DROP VIEW u__current")
		must(t, s.editor.Ensure(ctx, "u", renamed))
		k.answers(t, "SELECT * FROM u__current", "1\t1099511627776")
		must(t, s.editor.DropTable(ctx, "u"))
		k.answers(t, "SHOW TABLES", "millrace_versions")
	}
}
