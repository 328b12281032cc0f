package sqlsink

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// own runs statements as the sink's user.
func (f *feed) own(statements ...string) {
	f.t.Helper()
	for _, statement := range statements {
		f.must(f.task.db.Define(f.t.Context(), statement))
	}
}

// A view and an index stay with a table's name when the source builds a new table, and swaps it in.
func streamSwap(t *testing.T, s server) {
	f := newFeed(t, s)
	live := declare("a", "live", "1 *id int", "2 v int")
	next := declare("b", "live_next", "1 *id int", "2 v int", "3 w int")
	f.load(live, live.insert(1, 1), live.insert(2, 2))
	f.load(next, next.insert(1, 10, 0))
	f.own("CREATE VIEW live_report AS SELECT v FROM live", "CREATE INDEX live_by_v ON live (v)")
	f.crashes = s.kind == "mariadb"
	live.Name, next.Name = "live_former", "live"
	f.describe(live, next)
	f.crashes = false
	f.write(next.insert(2, 20, 0), live.insert(3, 3))
	f.want("SELECT v FROM live_report", "10 20")
	f.want("SELECT v FROM live_former", "1 2 3")
	if indexed, err := f.task.db.Indexed(t.Context(), "live", "v"); !indexed || err != nil {
		t.Errorf("the index has left the table: %v", err)
	}
	f.wantFindings(0)
}

// The sink keeps a key that a user has chosen. The plan says if that key cannot work.
func streamDesigned(t *testing.T, s server) {
	f, a := newFeed(t, s), declare("a", "designed", "1 *id int", "2 tenant int")
	f.own("CREATE TABLE designed (id int NOT NULL, tenant int NOT NULL, PRIMARY KEY (tenant, id))")
	plans, err := (&task{}).PlanTargets(t.Context(), f.config, []connectors.SurveyedTable{{Table: a.Table}})
	if err != nil || len(plans[0].Findings) != 1 || plans[0].Findings[0].Code != connectors.CodeTableUnsuitable {
		t.Errorf("the plan is %+v: %v", plans, err)
	}
	if err := f.tryEvent(connectors.TableDescribed, a, ""); !strings.Contains(fmt.Sprint(err), "unique index") {
		t.Fatalf("got %v, want the advice to add an index", err)
	}
	f.own("CREATE UNIQUE INDEX designed_by_id ON designed (id)")
	f.own("ALTER TABLE designed ADD own int NOT NULL")
	plans, err = (&task{}).PlanTargets(t.Context(), f.config, []connectors.SurveyedTable{{Table: a.Table}})
	if err != nil || !strings.Contains(fmt.Sprint(plans[0].Findings), "requires column own") {
		t.Errorf("with a required column, the plan is %+v: %v", plans, err)
	}
	f.own("ALTER TABLE designed DROP own")
	f.load(a, a.insert(1, 1), a.update(1, 1, 1, 2))
	f.want("SELECT * FROM designed", "1:2")
	f.want("SELECT COUNT(*) FROM information_schema.key_column_usage WHERE table_name='designed' AND "+
		"column_name='tenant' AND table_schema="+f.schema(), "1")
}

// An earlier release has crashed after it has swapped the names of two columns.
func streamEarlierJournal(t *testing.T, s server) {
	f, a := newFeed(t, s), declare("a", "journal", "1 *id int", "2 x int", "3 y int")
	f.load(a, a.insert(1, 2, 3))
	for _, move := range []string{"x TO z", "y TO x", "z TO y"} {
		f.own("ALTER TABLE journal RENAME COLUMN " + move)
	}
	layout := func(second, third string) string {
		return fmt.Sprintf(`{"columns":[{"id":1,"name":"id","type":"int"},{"id":2,"name":%q,"type":"int"},`+
			`{"id":3,"name":%q,"type":"int"}],"key":["id"]}`, second, third)
	}
	s.exec(t, `UPDATE millrace_tables SET state='{"connector":"source","id":"a","source":"d.journal","target":"journal",`+
		`"layout":`+layout("x", "y")+`,"dialect":"mysql","renaming":{"before":["id","x","y"],"layout":`+layout("y", "x")+
		`,"todo":{}}}' WHERE target='journal'`)
	f.restart()
	f.describe(declare("a", "journal", "1 *id int", "2 y int", "3 x int"))
	f.want("SELECT x, y FROM journal", "3:2")
}

// PostgreSQL refuses to change the type of a column that a view reads.
func TestViewsSurviveNewType(t *testing.T) {
	s, loader := pgServer(t).limited(t)
	_, analyst := s.limited(t)
	_, reader := s.limited(t)
	f, a := newFeed(t, s), declare("a", "it's", "1 *id int", "2 v int")
	f.load(a, a.insert(1, 5))
	s.exec(t, `GRANT SELECT ON "it's" TO `+analyst+"; SET ROLE "+analyst+`;
		CREATE VIEW "my $$ view" WITH (security_barrier) AS SELECT id, v FROM "it's";
		COMMENT ON COLUMN "my $$ view".v IS '100%'; GRANT SELECT (v) ON "my $$ view" TO `+reader+`;
		CREATE MATERIALIZED VIEW total AS SELECT max(id) AS id FROM "my $$ view"; CREATE INDEX total_by_id ON total (id);
		ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO `+reader+"; RESET ROLE")

	a = declare("a", "it's", "1 *id bigint", "2 v int")
	_, advice, _ := strings.Cut(fmt.Sprint(f.tryEvent(connectors.TableDescribed, a, "")), "or run ")
	if want := "GRANT " + analyst + " TO " + loader; !strings.HasPrefix(advice, want) {
		t.Fatalf("the advice is %q, want %s", advice, want)
	}
	s.exec(t, "GRANT "+analyst+" TO "+loader)
	f.describe(a)
	f.write(a.insert(1<<40, 6))
	f.want(`SELECT * FROM "my $$ view"`, "1099511627776:6 1:5")
	f.want("SELECT relowner::regrole::text, reloptions::text FROM pg_class WHERE relname IN ('my $$ view', 'total_by_id')",
		analyst+": "+analyst+":{security_barrier=true}")
	f.want(fmt.Sprintf(`SELECT id, col_description('"my $$ view"'::regclass, 2),
		has_table_privilege('%s', 'total', 'SELECT'),
		has_column_privilege('%[1]s', '"my $$ view"', 'v', 'SELECT') FROM total`, reader), "1:100%:false:true")

	// A column whose values do not convert keeps its views too.
	a = declare("a", "it's", "1 *id bigint", "2 v date")
	f.load(a, a.insert(1, "2024-02-29"))
	f.want(`SELECT v::text FROM "my $$ view"`, "2024-02-29")
	f.wantFindings(0)
}

// A target is read-only for a while in each failover behind one address.
func TestReadOnlyTargetIsRetried(t *testing.T) {
	s := pgServer(t)
	mode := func(value string) {
		s.exec(t, `BEGIN READ WRITE; DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET default_transaction_read_only=`+value+
			`', current_database()); END $$; COMMIT`)
	}
	k := s.sink(t, 1)
	mode("on")
	k.db.Renew()
	err := put(t, k, ev(simple(), record.OpCreate, 1, "a"))
	starting := &task{}
	defer starting.Close()
	atStart := starting.Open(t.Context(), connectors.TaskContext{
		Connector: "other", Config: map[string]string{URL: s.url, tables.Evolution: "evolve"},
		Logger: slog.New(slog.DiscardHandler),
	})
	if mode("off"); !connectors.IsRetriable(err) || !connectors.IsRetriable(atStart) {
		t.Fatalf("got %v and %v, want errors that may pass", err, atStart)
	}
	if err := put(t, k, ev(simple(), record.OpCreate, 1, "a")); err != nil {
		t.Errorf("the sink has kept its read-only session: %v", err)
	}
}
