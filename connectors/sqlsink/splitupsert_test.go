package sqlsink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// A batch of new and changed rows has the result of an upsert, whatever the table holds.
func TestUpsertApart(t *testing.T) {
	const trigger = "CREATE TRIGGER f BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION f()"
	s := pgServer(t)
	s.exec(t, "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.v = 'f'; RETURN NEW; END$$")
	for _, c := range []struct {
		name, before, value string
		apart               bool
	}{
		{"as the source says", "SELECT", "v", true},
		{"with statistics", "ANALYZE orders", "v", true},
		{"a changed row is missing", "DELETE FROM orders WHERE id = 2", "v", false},
		{"a new row is there", "INSERT INTO orders VALUES (1, 'old')", "v", false},
		{"a trigger", trigger, "f", false},
		{"old statistics", "UPDATE pg_class SET relpages = 1, reltuples = 0 WHERE oid = 'orders'::regclass", "v", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.exec(t, "DROP TABLE IF EXISTS orders, millrace_offsets",
				"CREATE TABLE orders (id int PRIMARY KEY, v varchar(20)) WITH (autovacuum_enabled = off)",
				"INSERT INTO orders SELECT 2*n, 'old' FROM generate_series(0, 1999) n", c.before)
			k := s.sink(t, 1)
			if err := put(t, k, evenChangedOddNew()...); err != nil {
				t.Fatal(err)
			}
			if apart := k.topics.schema.tables["orders"].Apart == (sqldb.Guess{}); apart != c.apart {
				t.Errorf("apart is %t", apart)
			}
			s.shows(t, "SELECT COUNT(*) FROM orders WHERE v = '"+c.value+"'", 2*postgres.ApartLeast)
			s.shows(t, "SELECT COUNT(*) FROM orders", 2000+postgres.ApartLeast)
		})
	}
}

func evenChangedOddNew() (events []*record.ChangeEvent) {
	table := simple()
	for id := range int64(2 * postgres.ApartLeast) {
		events = append(events, ev(table, [...]record.Op{record.OpUpdate, record.OpCreate}[id%2], id, "v"))
	}
	return events
}

// Refused rows of both kinds are found. The planner's settings do not reach the triggers of the next table.
func TestUpsertApartLeavesNothingBehind(t *testing.T) {
	s := pgServer(t)
	s.exec(t, "CREATE TABLE orders (id int PRIMARY KEY, v varchar(20) CHECK (v <> 'bad'))",
		"INSERT INTO orders SELECT 2*n, 'old' FROM generate_series(0, 1999) n",
		"CREATE TABLE next (id int PRIMARY KEY, v varchar(20), hash text DEFAULT current_setting('enable_hashjoin'))")
	k, events := s.sink(t, 1), evenChangedOddNew()
	for _, bad := range []int{8, 9} {
		events := evenChangedOddNew()
		events[bad].After[1] = text("bad")
		err := put(t, k, events...)
		if guilty := connectors.Blamed(err); len(guilty) != 1 || guilty[0].Index != bad {
			t.Fatalf("%v, want the blame of record %d", err, bad)
		}
		k.topics.schema.tables["orders"].Guesses = sqldb.Guesses{}
	}
	next := simple()
	next.Name = "next"
	if err := put(t, k, append(events, ev(next, record.OpCreate, 1, "v"))...); err != nil {
		t.Fatal(err)
	}
	s.shows(t, "SELECT hash FROM next", "on")
	if k.topics.schema.tables["orders"].Apart != (sqldb.Guess{}) {
		t.Error("the rows were not written apart")
	}
}
