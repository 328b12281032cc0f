package clickhousesink

import (
	"context"
	"fmt"
	"maps"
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

// bench is a sink with the guide's privileges, and an administrator's access to its database.
type bench struct {
	*task
	t        *testing.T
	admin    kitchen
	offset   int64
	findings map[string][]connectors.Finding
}

func newBench(t *testing.T, old bool) *bench {
	t.Helper()
	start := testkit.ClickHouseCurrent
	if old {
		start = testkit.ClickHouseServer
	}
	db := start(t).Database(t)
	user := db
	if !old {
		user = db.Loader()
	}
	b := &bench{t: t, findings: map[string][]connectors.Finding{}}
	b.admin = kitchen{config: configOf(user, db.Addr)}
	b.admin.rows = func(t testing.TB, q string) []string { return db.Query(t, q) }
	tc := connectors.TaskContext{Findings: func(check string, f []connectors.Finding) { b.findings[check] = f }}
	b.task = b.admin.sink(t, tc, tables.RenameEnabled, "true", tables.RetypeEnabled, "true")
	return b
}

func bothServers(t *testing.T, f func(t *testing.T, b *bench)) {
	t.Helper()
	t.Run("old", func(t *testing.T) { f(t, newBench(t, true)) })
	t.Run("current", func(t *testing.T) { f(t, newBench(t, false)) })
}

func (b *bench) sql(q string) string { return strings.Join(b.admin.rows(b.t, q), " ") }

func (b *bench) expect(q, want string) {
	b.t.Helper()
	if got := b.sql(q); got != want {
		b.t.Errorf("%s: got %q, want %q", q, got, want)
	}
}

func (b *bench) add(src *record.Table, values ...int64) {
	b.t.Helper()
	var row []record.Datum
	for _, v := range values {
		row = append(row, record.Int(v))
	}
	b.offset++
	must(b.t, put(b.t, b.task, 0, b.offset, event(src, record.OpCreate, row...)))
}

func (b *bench) addView() {
	b.sql("CREATE MATERIALIZED VIEW seen ENGINE = MergeTree ORDER BY v AS SELECT assumeNotNull(val) AS v FROM t")
}

func (b *bench) convert(change follow.Conversion) {
	b.t.Helper()
	if lost, err := b.editor.Convert(b.t.Context(), "t", change); lost || err != nil {
		b.t.Fatalf("lost %t, error %v", lost, err)
	}
	b.inspect("t")
}

func (b *bench) inspect(table string) follow.Copy {
	b.t.Helper()
	found, err := b.editor.Inspect(b.t.Context(), table)
	must(b.t, err)
	return found
}

func (b *bench) expectFindings(want ...connectors.Code) {
	b.t.Helper()
	b.notices.checked = b.notices.checked.AddDate(0, 0, -1)
	b.notices.check(b.t.Context())
	var got []connectors.Code
	for _, f := range slices.Concat(slices.Collect(maps.Values(b.findings))...) {
		got = append(got, f.Code)
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("findings %+v, want %v", b.findings, want)
	}
}

// A user's view, index, comment and setting survive each kind of rebuild, and Clear.
func TestRebuildKeepsIdentity(t *testing.T) {
	bothServers(t, func(t *testing.T, b *bench) {
		ctx, current := t.Context(), b.cfg.serverVersion >= tokens
		b.add(shop("t", "id int", "val int", "x int"), 1, 10, 0)
		b.addView()
		if current {
			b.sql("ALTER TABLE t ADD INDEX `a, b` (id + val) TYPE minmax, ADD INDEX gone x TYPE set(0), " +
				"COMMENT COLUMN val 'it''s TTL (x'")
			b.sql("ALTER TABLE t MODIFY SETTING merge_with_ttl_timeout = 7")
		}
		b.convert(follow.Conversion{Table: shop("t", "id bigint", "val int"), Columns: []int{0}})
		must(t, b.editor.RenameColumn(ctx, "t", "id", "no"))
		must(t, b.editor.DropColumn(ctx, "t", "x"))
		b.inspect("t")
		src := shop("t", "no bigint", "val int")
		b.add(src, 2, 20)

		must(t, b.editor.CopyRows(ctx, "t", "aside", follow.Shard{}))
		must(t, b.editor.Clear(ctx, "t"))
		b.convert(follow.Conversion{Table: tables.History.Table(src), Rekey: true})
		b.convert(follow.Conversion{Table: src, Rekey: true})
		must(t, b.editor.DropColumn(ctx, "t", tables.ValidTo))
		if found := b.inspect("t"); found.HasRows || found.Designed || b.inspect("aside").Designed {
			t.Errorf("the table after all changes: %+v", found)
		}
		b.add(src, 1, 30)
		b.expect("SELECT val FROM t FINAL", "30")
		b.expect("SELECT val FROM aside FINAL ORDER BY no", "10 20")
		b.expect("SELECT v FROM seen ORDER BY v", "20 30")
		b.expect("SELECT name FROM system.tables WHERE database=currentDatabase() AND name LIKE 'millrace%'",
			"millrace_versions")
		b.expectFindings()
		for _, part := range []string{"INDEX `a, b` no + val", "TTL (x", "merge_with_ttl_timeout = 7"} {
			got := strings.ReplaceAll(b.sql("SHOW CREATE t"), "(no + val)", "no + val")
			if current && !strings.Contains(got, part) {
				t.Errorf("%s lacks %s", got, part)
			}
		}
	})
}

// The server casts values to the types that a view had at its creation.
func TestViewWithOldTypes(t *testing.T) {
	b := newBench(t, false)
	b.add(shop("t", "id int", "val int", "x int"), 1, 10, 0)
	b.sql("CREATE VIEW keys AS SELECT id AS number FROM t FINAL")
	b.sql("CREATE VIEW top AS SELECT max(val) FROM t FINAL")
	b.sql("CREATE VIEW others AS SELECT x FROM t FINAL")
	b.convert(follow.Conversion{Table: shop("t", "id bigint", "val int", "x int"), Columns: []int{0}})
	b.expectFindings(connectors.CodeViewDetached)
	b.add(shop("t", "id bigint", "val bigint", "x int"), 1<<40, 1<<41, 0)
	b.expectFindings(connectors.CodeViewDetached, connectors.CodeViewDetached)
	b.sql("DROP VIEW top")
	time.Sleep(time.Second) // the server notes the time of a definition in seconds
	b.sql("CREATE OR REPLACE VIEW keys AS SELECT id AS number FROM t FINAL")
	b.expectFindings()
	b.expect("SELECT toString(max(number)) FROM keys", "1099511627776")
}

// A view gets the rows of the table that has the name in its query. A finding shows if none has.
func TestViewOfRenamedTable(t *testing.T) {
	bothServers(t, func(t *testing.T, b *bench) {
		src := shop("t", "id int", "val int")
		b.add(src, 1, 10)
		b.add(shop("t_new", "id int", "val int"), 2, 20)
		b.addView()
		must(t, b.editor.RenameTable(t.Context(), "t", "t_old"))
		b.expectFindings(connectors.CodeViewDetached)
		must(t, b.editor.RenameTable(t.Context(), "t_new", "t"))
		b.expectFindings()
		b.add(src, 3, 30)
		b.expect("SELECT v FROM seen", "30")
		b.expect("SELECT val FROM t_old", "10")
	})
}

// Moved rows lose against later changes, whatever their own versions, and can be moved twice.
func TestMoveRows(t *testing.T) {
	bothServers(t, func(t *testing.T, b *bench) {
		ctx, src := t.Context(), shop("t", "id bigint", "val int")
		b.add(src, 1, 10)
		b.offset = 100
		for id := range int64(2) {
			b.add(shop("next", "id int", "val int"), id, 20)
		}
		for _, want := range []bool{false, true} {
			if has, err := b.editor.HasDependents(ctx, "t"); has != want || err != nil {
				t.Errorf("dependents: %t, %v", has, err)
			} else if !want {
				b.addView()
			}
		}
		b.offset, b.editor.event = 5, &record.Record{Topic: "t", Offset: 5}
		for range 2 {
			must(t, b.editor.Clear(ctx, "t"))
			must(t, b.editor.MoveRows(ctx, "next", "t"))
		}
		b.add(src, 1, 30)
		b.expect("SELECT val FROM t FINAL ORDER BY id", "20 30")
		must(t, b.editor.Fill(ctx, "t", &record.Column{Name: "val"}, follow.Shard{}))
		b.expect("SELECT count() FROM t WHERE isNotNull(val)", "0")

		b.add(src, 1<<40, 1)
		code, _ := connectors.CodeOf(b.editor.MoveRows(ctx, "t", "next"))
		if code != connectors.CodeTableUnsuitable && b.cfg.serverVersion >= tokens {
			t.Errorf("a key that does not fit gives the code %q", code)
		}
	})
}

// unsteady lets a test repeat or lose statements on their way to the server.
type unsteady struct {
	server
	times func(q string) int
}

func (u unsteady) query(ctx context.Context, q string) (rows [][]string, err error) {
	err = connectors.Retriable(context.DeadlineExceeded)
	for range u.times(q) {
		rows, err = u.server.query(ctx, q)
	}
	return rows, err
}

// No rows are lost if an EXCHANGE arrives twice, or if the task ends before or after it.
func TestUnsteadyExchange(t *testing.T) {
	b := newBench(t, false)
	b.add(shop("t", "id int", "val int"), 1, 10)
	b.addView()
	steady, key, table := b.db.server, "id", "t"
	for i, fault := range []struct {
		statement string
		times     int
	}{{"EXCHANGE", 2}, {"EXCHANGE", 0}, {"DROP", 0}} {
		next := fmt.Sprint("id", i)
		for _, step := range []struct {
			do   func() error
			done func() bool
		}{
			{
				func() error { return b.editor.RenameColumn(t.Context(), "t", key, next) },
				func() bool { return slices.Contains(b.inspect("t").Columns, next) },
			},
			{
				func() error { return b.editor.RenameTable(t.Context(), table, "u") },
				func() bool { return !b.inspect("t").Exists },
			},
		} {
			b.db.server = unsteady{steady, func(q string) int {
				if strings.HasPrefix(q, fault.statement) {
					return fault.times
				}
				return 1
			}}
			if err := step.do(); !connectors.IsRetriable(err) {
				t.Fatalf("%+v: got %v", fault, err)
			}
			b.db.server = steady
			if !step.done() {
				must(t, step.do())
			}
		}
		must(t, b.editor.RenameTable(t.Context(), "u", "t"))
		key = next
		b.expect("SELECT "+key+", val FROM t", "1\t10")
		b.expect("SELECT name FROM system.tables WHERE database=currentDatabase() AND engine LIKE '%Tree' AND "+
			"name NOT LIKE '.inner%' ORDER BY name", "millrace_versions t")
	}
}

// The server's limit for drops leaves no working copy behind.
func TestRebuildOfLargeTable(t *testing.T) {
	b := newBench(t, false)
	b.task = b.admin.sink(t, b.tc, keySettings, "max_table_size_to_drop=1")
	b.add(shop("t", "id int"), 1)
	must(t, b.editor.RenameColumn(t.Context(), "t", "id", "no"))
	b.expect("SHOW TABLES", "millrace_versions t")
}

// An index that does not suit the new type does not block the change.
func TestUnsuitableIndex(t *testing.T) {
	b := newBench(t, false)
	b.add(shop("t", "id varchar(9)"), 1)
	b.sql("ALTER TABLE t ADD INDEX words id TYPE tokenbf_v1(256, 2, 0)")
	b.convert(follow.Conversion{Table: shop("t", "id int"), Columns: []int{0}})
	b.expect("SELECT id + 1 FROM t", "2")
	b.expectFindings(connectors.CodeViewDetached)
	b.sql("ALTER TABLE t ADD INDEX words id TYPE minmax")
	b.expectFindings()
}

func TestWhoHasDesignedATable(t *testing.T) {
	b := newBench(t, false)
	src := shop("t", "id int", "tenant int", "val int")
	own, err := b.editor.designer.createSQL("t", src)
	must(t, err)
	// This is the statement of the earlier releases.
	const released = "CREATE TABLE t (id Int32, tenant Nullable(Int32), val Nullable(Int32), _version UInt64, " +
		"_deleted UInt8) ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY (id) " +
		"SETTINGS non_replicated_deduplication_window = 1000"
	for statement, designed := range map[string]bool{
		own: false, released: false,
		released[:strings.Index(released, " SETTINGS")]:                                                           true,
		strings.Replace(released, "val Nullable(Int32)", "val Int32", 1):                                          true,
		strings.Replace(released, "val Nullable(Int32)", "val Array(String)", 1):                                  true,
		strings.Replace(released, "ORDER BY", "PARTITION BY id % 2 ORDER BY", 1):                                  true,
		strings.NewReplacer("` Nullable(Int32),\n  `val", "` Int32, `val", "(`id`)", "(tenant, id)").Replace(own): true,
	} {
		b.sql(statement)
		before := b.sql("SHOW CREATE t")
		b.convert(follow.Conversion{Table: shop("t", "id bigint"), Columns: []int{0}, Rekey: true, Adopted: true})
		if b.inspect("t").Designed != designed || (b.sql("SHOW CREATE t") == before) != designed {
			t.Errorf("%s: want designed = %t", statement, designed)
		}
		must(t, b.editor.CopyRows(t.Context(), "t", "aside", follow.Shard{}))
		b.sql("DROP TABLE t")
	}
}

// The plan shows the types after the load, and refuses a design that cannot work.
func TestPlanOfExistingTable(t *testing.T) {
	b := newBench(t, false)
	const own = ", _version UInt64, _deleted UInt8) ENGINE = "
	b.add(shop("converted", "id int", "tenant int"), 1, 1)
	b.sql("CREATE TABLE sorted (id Int32, tenant Int32" + own + "ReplacingMergeTree(_version) ORDER BY (tenant, id)")
	b.sql("CREATE TABLE narrow (id Int32, tenant Int32" + own + "ReplacingMergeTree(_version) ORDER BY tenant")
	b.sql("CREATE TABLE extra (id Int32, day Date" + own + "ReplacingMergeTree(_version) ORDER BY (day, id)")
	b.sql("CREATE TABLE plain (id Int32" + own + "MergeTree ORDER BY id")
	for _, c := range []struct {
		table   string
		partial bool
		want    string
	}{
		{"converted", true, "Int64 Nullable(String) []"},
		{"sorted", false, "Int32 Int32 []"},
		{"sorted", true, "REPLICA IDENTITY FULL"},
		{"narrow", false, `does not have "id" in ORDER BY`},
		{"extra", false, "which the source's deletes lack"},
		{"plain", false, "keeps all versions"},
	} {
		plans, err := b.PlanTargets(t.Context(), b.tc.Config, []connectors.SurveyedTable{
			{Table: shop(c.table, "id bigint", "tenant text"), PartialOldRows: c.partial},
		})
		must(t, err)
		p := plans[0]
		got := fmt.Sprint(p.Columns[0].TargetType, " ", p.Columns[1].TargetType, " ", p.Findings)
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// The guard for replicas is valid SQL. No test server has replicas.
func TestReplicatedTable(t *testing.T) {
	b := newBench(t, false)
	b.add(shop("t", "id int"), 1)
	b.db.engines["t"] = "ReplicatedReplacingMergeTree"
	if _, err := b.db.hasRows(t.Context(), "t"); err == nil || !strings.Contains(err.Error(), "ON system.replicas TO") {
		t.Errorf("without the privilege: %v", err)
	}
	for _, engine := range []string{"ReplicatedReplacingMergeTree", "SharedReplacingMergeTree"} {
		b.db.engines["t"] = engine
		guard, err := b.db.staleGuard(t.Context(), "t")
		must(t, err)
		b.expect("SELECT id FROM t FINAL WHERE 1"+guard, "1")
	}
}

func FuzzDeclaration(f *testing.F) {
	f.Add("CREATE TABLE d.t (`a` Int8 COMMENT 'x\\'', INDEX i a + f(`a`) TYPE minmax) ENGINE = Log SETTINGS a = 1", "a")
	f.Fuzz(func(t *testing.T, sql, column string) {
		if len(maskQuotes(sql)) != len(sql) {
			t.Fatal("the mask has moved positions")
		}
		d := parseDeclaration(sql)
		if d.indexesOn(column); !strings.HasSuffix(sql, d.settings) {
			t.Fatalf("the settings %q are not the end", d.settings)
		}
	})
}
