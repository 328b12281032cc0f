package sqlsink

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A row leaves its parent, which is then deleted, all in one flush. Were the delete carried out first, the server would take the row along, and its own children for good, or refuse the
// delete where the foreign key does not cascade.
func TestDeletesThatCascade(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1)
		for _, table := range []string{"cascades", "nulls", "plain", "later"} {
			rule := map[string]string{"cascades": "ON DELETE CASCADE", "nulls": "ON DELETE SET NULL"}[table]
			x := tableOf(table, "id", "int", "up", "int")
			row := func(op record.Op, id int64, up record.Datum) *record.ChangeEvent {
				return event(op, x, record.Int(id), up)
			}
			key := "FOREIGN KEY (up) REFERENCES " + table + " (id) " + rule
			if table == "later" {
				s.exec(t, "CREATE TABLE later (id int PRIMARY KEY, up int)")
			} else {
				s.exec(t, "CREATE TABLE "+table+" (id int PRIMARY KEY, up int, "+key+")")
			}
			rows := []*record.ChangeEvent{row(record.OpCreate, 9, record.Null())}
			for id, up := range []record.Datum{record.Null(), record.Null(), record.Int(1), record.Int(3)} {
				rows = append(rows, row(record.OpCreate, int64(id+1), up))
			}
			if err := put(t, k, append(rows, row(record.OpDelete, 9, record.Null()))...); err != nil {
				t.Fatalf("%s: %v", table, err)
			}
			if table == "later" { // as many are made, once the first load is done
				s.exec(t, "ALTER TABLE later ADD "+key+" ON DELETE CASCADE")
				k.topics.writer.looked = k.topics.writer.looked.Add(-lookAge)
			}
			if err := put(t, k, row(record.OpUpdate, 3, record.Int(2)), row(record.OpDelete, 1, record.Null())); err != nil {
				t.Errorf("%s: %v", table, err)
			}
			if got := s.value(t, "SELECT count(*) FROM "+table+" WHERE id=2 OR id=3 AND up=2 OR id=4 AND up=3"); got != "3" {
				t.Errorf("%s: %s of 3 rows are there", table, got)
			}
		}
	})
}

// The source's order costs a step only where deletes that cascade begin or end. Tombstones behind them do nothing.
func TestCuts(t *testing.T) {
	s := pgServer(t)
	s.exec(t, "CREATE SCHEMA other", "CREATE TABLE other.x (id int PRIMARY KEY, v text)", "CREATE TABLE y (id int PRIMARY KEY, v text)", "CREATE TABLE c (x int REFERENCES other.x ON DELETE SET NULL)")
	k := s.sink(t, 1, TableFormat, "${database}.${table}")
	x, y := tableOf("x", "id", "int", "v", "text"), tableOf("y", "id", "int", "v", "text")
	x.Database, y.Database = "other", "public"
	var list []record.Record
	for i, e := range []*record.ChangeEvent{
		ev(x, record.OpUpdate, 1, "a"), ev(y, record.OpDelete, 2, "a"), // 0
		ev(x, record.OpDelete, 3, "a"), nil, ev(x, record.OpDelete, 4, "a"), nil, // 2
		ev(y, record.OpUpdate, 5, "a"), ev(y, record.OpDelete, 6, "a"), // 6
		ev(x, record.OpDelete, 7, "a"), // 8
	} {
		r := record.Record{Topic: "t", Offset: int64(i)}
		if e != nil {
			r.Value = e
		}
		list = append(list, r)
	}
	for _, part := range [][]record.Record{list[:3], list[3:]} {
		if err := k.Put(t.Context(), part); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := k.topics.cuts(t.Context()); err != nil || !slices.Equal(got, []int{2, 6, 8}) {
		t.Errorf("%v, %v", got, err)
	}
	if err := k.Flush(t.Context()); err != nil {
		t.Error(err)
	}
}

// A row whose value another row has in a unique index waits. MySQL would turn the other row into this one.
func TestUniqueBeside(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE u (id int PRIMARY KEY, place int UNIQUE)")
		k := s.sink(t, 1)
		u := tableOf("u", "id", "int", "place", "int")
		row := func(id, place int64) *record.ChangeEvent {
			return event(record.OpCreate, u, record.Int(id), record.Int(place))
		}
		if err := put(t, k, row(2, 5), row(3, 6)); err != nil {
			t.Fatal(err)
		}
		err := put(t, k, row(3, 7), row(1, 5), row(4, 8))
		if connectors.Blamed(err) != nil || !connectors.IsRetriable(err) || !strings.Contains(err.Error(), "t-0@1: ") ||
			!strings.Contains(err.Error(), "another row already has this value") {
			t.Errorf("%v", err)
		}
		if err := put(t, k, row(3, 7), row(4, 8)); err != nil {
			t.Error(err)
		}
		if got := s.value(t, "SELECT count(*) FROM u WHERE (id, place) IN ((2, 5), (3, 7), (4, 8))"); got != "3" {
			t.Errorf("%s of 3 rows are there", got)
		}
	})
	for _, get := range []func(testing.TB) testkit.Server{testkit.MariaDB, testkit.MySQL} {
		s := mysqlServer(t, get)
		s.exec(t, "CREATE TABLE p (n int, id varchar(20) COLLATE utf8mb4_general_ci, v int, PRIMARY KEY (n, id(3)))")
		k := s.sink(t, 1, Evolution, "evolve")
		p := tableOf("p", "id", "varchar(20)", "n", "int", "v", "int")
		p.Key = []int{0, 1}
		row := func(id string, v int64) *record.ChangeEvent {
			return event(record.OpUpdate, p, text(id), record.Int(1), record.Int(v))
		}
		if err := put(t, k, row("abcd", 1)); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, row("ABCD", 2)); err != nil {
			t.Errorf("%s: the same key to the table: %v", s.kind, err)
		}
		if err := put(t, k, row("abce", 3)); !connectors.IsRetriable(err) {
			t.Errorf("%s: a key with the same beginning: %v", s.kind, err)
		}
		if got := s.value(t, "SELECT CONCAT(id, v) FROM p"); got != "ABCD2" {
			t.Errorf("%s: %s", s.kind, got)
		}
		// Tables that the sink makes have no other index, and need no more than the plain statement.
		if err := put(t, k, ev(simple(), record.OpCreate, 1, "a")); err != nil {
			t.Fatal(err)
		}
		if k.topics.schema.tables["orders"].Columns[0].Astray {
			t.Errorf("%s: the sink guards its upserts against another index", s.kind)
		}
	}
}

// A delete by a key of several columns locks its own row, and finds no neighbour, though to a double they are one.
func TestDeletesByKey(t *testing.T) {
	for _, get := range []func(testing.TB) testkit.Server{testkit.MariaDB, testkit.MySQL} {
		s := mysqlServer(t, get)
		s.exec(t, "CREATE TABLE one (id decimal(30,2) PRIMARY KEY, k int)", "CREATE TABLE two (id decimal(30,2), k int, PRIMARY KEY (id, k))")
		k := s.sink(t, 1)
		for _, name := range []string{"one", "two"} {
			x := tableOf(name, "id", "decimal(30,2)", "k", "int")
			if name == "two" {
				x.Key = []int{0, 1}
			}
			row := func(op record.Op, n int) *record.ChangeEvent {
				return event(op, x, text(fmt.Sprintf("9007199254740992000%d.00", n)), record.Int(1))
			}
			var all []*record.ChangeEvent
			for n := range 9 {
				all = append(all, row(record.OpCreate, n))
			}
			if err := put(t, k, all...); err != nil {
				t.Fatal(err)
			}
			if err := put(t, k, row(record.OpDelete, 1), row(record.OpDelete, 2)); err != nil {
				t.Error(err)
			}
			other, err := s.db.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := other.ExecContext(t.Context(), "SELECT * FROM "+name+" WHERE id=90071992547409920008 FOR UPDATE"); err != nil {
				t.Fatal(err)
			}
			if err := put(t, k, row(record.OpDelete, 3)); err != nil {
				t.Errorf("%s, %s: a delete beside a row that is locked: %v", s.kind, name, err)
			}
			if err := other.Rollback(); err != nil {
				t.Fatal(err)
			}
			if got := s.value(t, "SELECT GROUP_CONCAT(id-90071992547409920000 ORDER BY id) FROM "+name); got != "0.00,4.00,5.00,6.00,7.00,8.00" {
				t.Errorf("%s, %s: %s", s.kind, name, got)
			}
		}
		// Without an index each row is compared.
		s.exec(t, "CREATE TABLE bare (id decimal(30,2), k int)", "INSERT INTO bare SELECT * FROM two")
		bare := tableOf("bare", "id", "decimal(30,2)", "k", "int")
		bare.Key = []int{0, 1}
		gone := func(id string) *record.ChangeEvent { return event(record.OpDelete, bare, text(id), record.Int(1)) }
		if err := put(t, s.sink(t, 2, InsertMode, "insert"), gone("90071992547409920004"), gone("90071992547409920005")); err != nil {
			t.Error(err)
		}
		if got := s.value(t, "SELECT count(*) FROM bare"); got != "4" {
			t.Errorf("%s: %s rows are left, want 4", s.kind, got)
		}
	}
}

// A sink whose machine vanishes within a transaction leaves its locks to a session that ends soon: the next owner waits no longer.
func TestSilentSession(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1)
		tx, err := k.db.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer tx.Rollback()
		if mine, err := tx.Store(t.Context(), k.topics.offsets.claim(tp0, 0), 7); !mine || err != nil {
			t.Fatal(mine, err)
		}
		query, want, shorten := "SELECT @@wait_timeout", "60", "SET wait_timeout=1"
		if s.kind == "postgres" {
			query = "SELECT concat_ws(' ', current_setting('idle_in_transaction_session_timeout'), " +
				"current_setting('tcp_keepalives_idle'), current_setting('tcp_keepalives_interval'), " +
				"current_setting('tcp_keepalives_count'))"
			want, shorten = "1min 15 5 6", "SET idle_in_transaction_session_timeout='1s'"
		}
		limits, err := tx.Query(t.Context(), query)
		if err = errors.Join(err, tx.Exec(t.Context(), shorten)); err != nil || limits[0][0] != want {
			t.Fatalf("the session's limits are %s, want %s: %v", limits, want, err)
		}
		s.sink(t, 2) // waits for the lock
		_, err = tx.Store(t.Context(), k.topics.offsets.claim(tp0, 0), 8)
		if err == nil || k.db.Judge(err) != sqldb.Passing {
			t.Errorf("what the sink hears if it was only slow: %v, want an error that may pass", err)
		}
	})
}
