package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// runRecords is the size of a run in these tests.
const runRecords = 500

// fixedPlanner plans the same number of runs, whatever their benefit.
type fixedPlanner struct {
	width, runs int
	patience    time.Duration
}

// useRuns gives a task so many connections and runs for each batch. They do not give up on a busy machine.
func useRuns(k *task, width, runs int) {
	k.topics.parallel.planner = &fixedPlanner{width: width, runs: runs, patience: time.Minute}
}

func (p *fixedPlanner) MayUseRuns(records int, _ time.Time) bool { return records >= 2*runRecords }

func (*fixedPlanner) IsFast(time.Time) bool { return false }

func (p *fixedPlanner) Plan(b *schedule.Batch, from int, _ time.Time) schedule.Plan {
	return schedule.Plan{Runs: b.Cut(from, b.End-from, p.runs), Width: p.width, Patience: p.patience}
}

func (*fixedPlanner) Observe(schedule.Plan, schedule.Effort, time.Duration, time.Time) {}

func (*fixedPlanner) ObserveMerged(int, int, time.Duration, time.Time) {}

func (*fixedPlanner) Fail(schedule.Plan, time.Time) {}

func (*fixedPlanner) Collide(schedule.Plan, int, time.Time) schedule.Remedy {
	return schedule.KeepOrder
}

// parallelSink returns a task that writes each large batch with so many connections.
func (s server) parallelSink(t *testing.T, epoch uint64, width int, config ...string) *task {
	k := s.sink(t, epoch, append(config, ConnectionsMax, fmt.Sprint(width))...)
	useRuns(k, width, width)
	return k
}

// wrapSecond replaces the task's second connection.
func wrapSecond(t *testing.T, k *task, wrap func(sqldb.Database) sqldb.Database) {
	c := k.topics.parallel.connections
	all, err := c.acquire(t.Context(), 2)
	defer c.release(len(all))
	if err != nil {
		t.Fatal(err)
	}
	c.further[0].Database = wrap(all[1])
}

func furtherConnections(k *task) int {
	c := k.topics.parallel.connections
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.further)
}

func putAll(t *testing.T, k *task, records []record.Record) error {
	t.Helper()
	if err := k.Put(t.Context(), records); err != nil {
		return err
	}
	return k.Flush(t.Context())
}

func mustPutAll(t *testing.T, k *task, records []record.Record) {
	t.Helper()
	if err := putAll(t, k, records); err != nil {
		t.Fatal(err)
	}
}

// backlog returns records for so many runs. Each updates the row whose id is its offset.
func backlog(table *record.Table, first, count int, v string) (out []record.Record) {
	for id := first; id < first+count*runRecords; id++ {
		out = append(out, record.Record{Topic: "t", Offset: int64(id), Value: ev(table, record.OpUpdate, int64(id), v)})
	}
	return out
}

func (s server) shows(t *testing.T, query string, want any) {
	t.Helper()
	if got := s.value(t, query); got != fmt.Sprint(want) {
		t.Fatalf("%s: %s, want %v", query, got, want)
	}
}

const storedOffset = "SELECT next_offset FROM millrace_offsets"

// I3: what each transaction commits is the source's state at the offset that it stores. A trigger on the offsets notes
// what the server holds at that moment.
func TestRunsCommitStatesOfTheSource(t *testing.T) {
	const batches, connections = 2, 3
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE states (next_offset bigint, n bigint, total bigint)")
		source := newRandomSource()
		// To delete many rows of a small table, MariaDB reads all, and meets the locks of the other runs.
		k := s.parallelSink(t, 1, connections, BatchSize, "1")
		for _, table := range source.tables {
			s.exec(t, "CREATE TABLE "+table.Name+" (id int PRIMARY KEY, a int, b int)")
		}
		const note = "INSERT INTO states SELECT NEW.next_offset, COUNT(*), SUM(id*(a+3*b)) " +
			"FROM (SELECT * FROM t0 UNION ALL SELECT id+10000, a, b FROM t1) x"
		const trigger = "CREATE TRIGGER note AFTER UPDATE ON millrace_offsets FOR EACH ROW "
		if s.kind == "postgres" {
			s.exec(t, "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN "+note+"; RETURN NEW; END$$",
				trigger+"EXECUTE FUNCTION note()")
		} else {
			s.exec(t, trigger+note)
		}
		for range batches {
			mustPutAll(t, k, source.next(connections*4*runRecords))
		}
		rows, err := s.db.QueryContext(t.Context(), "SELECT * FROM states")
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		for rows.Next() {
			var next int
			var got digest
			if err := rows.Scan(&next, &got.rows, &got.total); err != nil {
				t.Fatal(err)
			}
			if want := source.states[next-1]; got != want {
				t.Errorf("at offset %d the target had %+v, and the source %+v", next, got, want)
			}
		}
		if err := rows.Err(); err != nil || k.topics.parallel.reported != "" {
			t.Fatal(err, k.topics.parallel.reported)
		}
		s.shows(t, "SELECT COUNT(*) FROM states", batches*connections)
		s.shows(t, storedOffset, len(source.states))
	})
}

type digest struct{ rows, total int64 }

// randomSource changes two tables. Its ids are those of t0, and from 10000 on those of t1.
type randomSource struct {
	*rand.Rand
	tables [2]*record.Table
	rows   map[int64][2]int64
	now    digest
	states []digest // after each message
}

func newRandomSource() *randomSource {
	s := &randomSource{Rand: rand.New(rand.NewPCG(1, 2)), rows: map[int64][2]int64{}}
	for i := range s.tables {
		s.tables[i] = &record.Table{Database: "d", Name: fmt.Sprint("t", i), Key: []int{0}, Columns: []record.Column{
			col("id", "int"), col("a", "int"), col("b", "int"),
		}}
	}
	return s
}

// next returns messages of up to four rows.
func (s *randomSource) next(n int) (out []record.Record) {
	for len(out) < n {
		for nth := range 1 + s.Int32N(4) {
			out = append(out, record.Record{Topic: "t", Offset: int64(len(s.states)), Nth: nth, Value: s.change()})
		}
		s.states = append(s.states, s.now)
	}
	return out
}

func (s *randomSource) change() *record.ChangeEvent {
	base := 10000 * s.Int64N(2)
	id, other := base+1+s.Int64N(2000), base+1+s.Int64N(2000)
	values := [2]int64{s.Int64N(100), s.Int64N(100)}
	e := &record.ChangeEvent{Table: s.tables[base/10000], Op: record.OpUpdate}
	old, there := s.rows[id]
	if !there {
		e.Op, e.After = record.OpCreate, s.count(id, values, 1)
		return e
	}
	e.Before = s.count(id, old, -1)
	_, taken := s.rows[other]
	switch n := s.IntN(100); {
	case n < 20:
		e.Op = record.OpDelete
	case n < 25 && !taken:
		e.After = s.count(other, values, 1)
	case n == 99: // without the column that stays
		e.After = s.count(id, [2]int64{values[0], old[1]}, 1)
		e.After[2] = record.Datum{}
	default:
		e.After = s.count(id, values, 1)
	}
	return e
}

// count adds a row, or removes it with the sign -1.
func (s *randomSource) count(id int64, v [2]int64, sign int64) record.Row {
	if s.rows[id] = v; sign < 0 {
		delete(s.rows, id)
	}
	s.now = digest{s.now.rows + sign, s.now.total + sign*id*(v[0]+3*v[1])}
	return record.Row{record.Int(id % 10000), record.Int(v[0]), record.Int(v[1])}
}

// The runs before a refused row stay. They are not written again, whatever the worker puts next.
func TestRunWithRefusedRow(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k, table := s.parallelSink(t, 1, 3), simple()
		records := backlog(table, 0, 3, "v")
		const bad = runRecords + 7
		records[bad].Value = ev(table, record.OpUpdate, bad, strings.Repeat("long", 10))
		err := putAll(t, k, records)
		if guilty := connectors.Blamed(err); len(guilty) != 1 || guilty[0].Index != bad {
			t.Fatalf("%v, want the blame of record %d", err, bad)
		}
		s.shows(t, storedOffset, runRecords)
		s.shows(t, "SELECT COUNT(*) FROM orders", runRecords)
		s.exec(t, "UPDATE orders SET v='seen'")
		mustPutAll(t, k, records[:10])
		s.shows(t, storedOffset, runRecords)
		mustPutAll(t, k, slices.Delete(records, bad, bad+1))
		s.shows(t, storedOffset, 3*runRecords)
		s.shows(t, "SELECT COUNT(*) FROM orders WHERE v='seen'", runRecords)
		s.shows(t, "SELECT COUNT(*) FROM orders WHERE v='v'", 2*runRecords-1)
	})
}

// I1: an older owner commits no run.
func TestRunsAreFenced(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		old := s.parallelSink(t, 1, 2)
		s.sink(t, 2)
		if err := putAll(t, old, backlog(simple(), 0, 2, "v")); !errors.Is(err, ErrFenced) {
			t.Fatal(err)
		}
		s.shows(t, "SELECT COUNT(*) FROM orders", 0)
	})
}

// hooked runs functions before the transaction of a run, and after its commit.
type hooked struct {
	sqldb.Database
	begins    func()
	committed func() error
}

type hookedTransaction struct {
	sqldb.Transaction
	committed func() error
}

func (h hooked) BeginConcurrent(ctx context.Context) (sqldb.Transaction, error) {
	if h.begins != nil {
		h.begins()
	}
	tx, err := h.Database.BeginConcurrent(ctx)
	if h.committed == nil {
		return tx, err
	}
	return hookedTransaction{tx, h.committed}, err
}

func (h hookedTransaction) Commit(ctx context.Context) error {
	return errors.Join(h.Transaction.Commit(ctx), h.committed())
}

func TestRunCommitWithoutAnswer(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.parallelSink(t, 1, 3)
		reset := func() error { return errors.New("connection reset") }
		wrapSecond(t, k, func(db sqldb.Database) sqldb.Database { return hooked{Database: db, committed: reset} })
		records := backlog(simple(), 0, 3, "v")
		if err := putAll(t, k, records); !connectors.IsRetriable(err) {
			t.Fatalf("%v, want an error that may pass", err)
		}
		s.shows(t, storedOffset, 2*runRecords)
		s.exec(t, "UPDATE orders SET v='seen'")
		useRuns(k, 1, 1)
		mustPutAll(t, k, records)
		s.shows(t, storedOffset, 3*runRecords)
		s.shows(t, "SELECT COUNT(*) FROM orders WHERE v='v'", runRecords)
	})
}

// If the server loses a run's commit, as in a failover, the next run must not store an offset beyond it.
func TestRunLostByTheServer(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.parallelSink(t, 1, 2)
		k.db = hooked{Database: k.db, committed: func() error {
			_, err := s.db.ExecContext(t.Context(), "UPDATE millrace_offsets SET next_offset=-1")
			return err
		}}
		if err := putAll(t, k, backlog(simple(), 0, 2, "v")); err == nil || !strings.Contains(err.Error(), "has lost") {
			t.Fatal(err)
		}
		s.shows(t, storedOffset, -1)
	})
}

// spelled is a table whose keys the server takes for one where the sink does not: 1.0 and 1.00.
func spelled() (*record.Table, func(op record.Op, key, v string) *record.ChangeEvent) {
	table := simple()
	table.Columns[0] = col("id", "decimal(10,2)")
	return table, func(op record.Op, key, v string) *record.ChangeEvent {
		row := record.Row{text(key), text(v)}
		if op == record.OpDelete {
			return &record.ChangeEvent{Table: table, Op: op, Before: row}
		}
		return &record.ChangeEvent{Table: table, Op: op, After: row}
	}
}

// The second run waits for its turn with a lock that the first one needs. No server sees that deadlock.
func TestRunGivesWay(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		table, change := spelled()
		k := s.parallelSink(t, 1, 2)
		records := backlog(table, 1, 2, "v")
		records[0].Value = change(record.OpUpdate, "0.5", "first")
		records[runRecords].Value = change(record.OpUpdate, "0.50", "last")
		k.topics.parallel.planner = &fixedPlanner{width: 2, runs: 2}
		written := make(chan struct{})
		wrapSecond(t, k, func(db sqldb.Database) sqldb.Database { return telling{db, written} })
		k.db = hooked{Database: k.db, begins: func() { <-written }}
		mustPutAll(t, k, records)
		if k.topics.parallel.reported != errBlocked.Error() {
			t.Errorf("the reason is %q", k.topics.parallel.reported)
		}
		s.shows(t, "SELECT v FROM orders WHERE id=0.5", "last")
		s.shows(t, "SELECT COUNT(*) FROM orders", 2*runRecords-1)
	})
}

// telling closes a channel after the one statement of its run.
type telling struct {
	sqldb.Database
	written chan struct{}
}

type tellingTransaction struct {
	sqldb.Transaction
	written chan struct{}
}

func (d telling) BeginConcurrent(ctx context.Context) (sqldb.Transaction, error) {
	tx, err := d.Database.BeginConcurrent(ctx)
	return tellingTransaction{tx, d.written}, err
}

func (d tellingTransaction) Apply(
	ctx context.Context, do sqldb.Action, to *sqldb.Table, s *sqldb.Shape, l []sqldb.Change,
) (int64, error) {
	defer close(d.written)
	return d.Transaction.Apply(ctx, do, to, s, l)
}

// A key changes its spelling, like 'a' to 'A', right after its row was made.
func TestRunsKeepDeleteBeforeInsert(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		table, change := spelled()
		k := s.parallelSink(t, 1, 2)
		records := backlog(table, 1, 2, "v")
		records[0].Value = change(record.OpCreate, "0.5", "first")
		records[runRecords].Value = change(record.OpDelete, "0.5", "first")
		records[runRecords+1].Value = change(record.OpCreate, "0.50", "last")
		first := make(chan struct{})
		k.db = hooked{Database: k.db, committed: func() error { close(first); return nil }}
		wrapSecond(t, k, func(db sqldb.Database) sqldb.Database { return hooked{Database: db, begins: func() { <-first }} })
		mustPutAll(t, k, records)
		s.shows(t, "SELECT MAX(v) FROM orders WHERE id=0.5", "last")
	})
}

// Where rows depend on each other, one transaction writes the batch, and the log says why.
func TestRunsNeedIndependentRows(t *testing.T) {
	const plain = "CREATE TABLE orders (id int PRIMARY KEY, v varchar(20))"
	const function = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NEW; END$$"
	const onOrders = "CREATE TRIGGER f BEFORE INSERT ON orders FOR EACH ROW "
	type tied struct {
		reason     string
		statements []string
	}
	servers(t, func(t *testing.T, s server) {
		cases := map[string]tied{
			"index":  {"", []string{plain, "CREATE INDEX i ON orders (v)"}},
			"parent": {"", []string{plain, "CREATE TABLE other (id int, FOREIGN KEY (id) REFERENCES orders (id))"}},
			"unique": {"second unique index", []string{plain, "CREATE UNIQUE INDEX i ON orders (v, id)"}},
			"child": {"foreign key", []string{
				plain, "ALTER TABLE orders ADD boss int", "ALTER TABLE orders ADD FOREIGN KEY (boss) REFERENCES orders (id)",
			}},
			"trigger": {"triggers", []string{plain, onOrders + "SET NEW.v=NEW.v"}},
		}
		if s.kind == "mariadb" { // with GTIDs, MySQL refuses such a table in a transaction
			cases["engine"] = tied{"not a plain", []string{plain + " ENGINE=MyISAM"}}
		}
		if s.kind == "postgres" {
			s.exec(t, function)
			parts := []string{plain + " PARTITION BY RANGE (id)", "CREATE TABLE other PARTITION OF orders DEFAULT"}
			onPart := strings.Replace(onOrders, "orders", "other", 1) + "EXECUTE FUNCTION f()"
			maps.Copy(cases, map[string]tied{
				"trigger":              {"triggers", []string{plain, onOrders + "EXECUTE FUNCTION f()"}},
				"inheritance":          {"not a plain", []string{plain, "CREATE TABLE other () INHERITS (orders)"}},
				"partitions":           {"", parts},
				"trigger of partition": {"triggers", append(slices.Clone(parts), onPart)},
			})
		}
		for name, c := range cases {
			t.Run(name, func(t *testing.T) {
				s.exec(t, "DROP TABLE IF EXISTS other, millrace_offsets", "DROP TABLE IF EXISTS orders")
				s.exec(t, c.statements...)
				k := s.parallelSink(t, 1, 2)
				mustPutAll(t, k, backlog(simple(), 0, 2, "v"))
				s.shows(t, "SELECT COUNT(*) FROM orders", 2*runRecords)
				why, alone := k.topics.parallel.reported, furtherConnections(k) == 0
				if !strings.Contains(why, c.reason) || alone != (c.reason != "") || !alone && why != "" {
					t.Errorf("alone: %t, reason %q, want %q", alone, why, c.reason)
				}
			})
		}
	})
}

// A task leaves half of its user's free logins alone. The server may end a further connection while it is idle.
func TestRunsWithFewConnections(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s, user := s.limited(t)
		if s.kind == "postgres" {
			s.exec(t, "ALTER ROLE "+user+" CONNECTION LIMIT 6")
		} else {
			s.exec(t, "ALTER USER "+user+" WITH MAX_USER_CONNECTIONS 6")
		}
		k, table := s.parallelSink(t, 1, 8), simple()
		mustPutAll(t, k, backlog(table, 0, 3, "v"))
		if why := k.topics.parallel.reported; furtherConnections(k) != 2 || !strings.Contains(why, "free connections") {
			t.Fatalf("%d further connections: %s", furtherConnections(k), why)
		}
		wrapSecond(t, k, func(db sqldb.Database) sqldb.Database {
			if s.kind == "postgres" {
				s.exec(t, "SELECT pg_terminate_backend("+askSession(t, db, "SELECT pg_backend_pid()::text")+", 60000)")
			} else {
				s.exec(t, "KILL "+askSession(t, db, "SELECT CONCAT(CONNECTION_ID())"))
			}
			return db
		})
		mustPutAll(t, k, backlog(table, 3*runRecords, 3, "v"))
		s.shows(t, "SELECT COUNT(*) FROM orders", 6*runRecords)
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	was := connectionIdleMax
	connectionIdleMax = 100 * time.Millisecond
	t.Cleanup(func() { connectionIdleMax = was })
	s := pgServer(t)
	k := s.parallelSink(t, 1, 4)
	mustPutAll(t, k, backlog(simple(), 0, 4, "v"))
	const sessions = "SELECT count(*) FROM pg_stat_activity " +
		"WHERE datname=current_database() AND application_name='millrace'"
	testkit.Eventually(t, time.Minute, "only the task's own session is left", func() error {
		if n := s.value(t, sessions); n != "1" {
			return fmt.Errorf("%s sessions", n)
		}
		return nil
	})
	mustPutAll(t, k, backlog(simple(), 4*runRecords, 4, "v"))
	s.shows(t, "SELECT COUNT(*) FROM orders", 8*runRecords)
}
