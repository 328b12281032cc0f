package sqlsink

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit/distance"
)

func (s server) addr(t testing.TB) string {
	u, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	return u.Host
}

// behindProxy returns the server with the URL of a proxy.
func (s server) behindProxy(t *testing.T) (server, *distance.Proxy) {
	proxy, err := distance.Listen(s.addr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(proxy.Close)
	s.url = strings.Replace(s.url, s.addr(t), proxy.Addr(), 1)
	return s, proxy
}

func requireAtMost(t *testing.T, most int, got distance.Count) {
	t.Helper()
	if got.Serial > most {
		t.Errorf("%d round trips, want at most %d:\n%s", got.Serial, most, strings.Join(got.Samples, "\n"))
	}
}

func TestRoundTrips(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		connectortest.RoundTrips{
			Server: s.addr(t), Column: s.column,
			Tables: map[string]int{"postgres": 1000, "mariadb": 1000, "mysql": 100}[s.kind],
			Open: func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask {
				tc.Config[URL] = strings.Replace(s.url, s.addr(t), addr, 1)
				k := &task{}
				if err := k.Open(t.Context(), tc); err != nil {
					t.Fatal(err)
				}
				return k
			},
		}.Run(t)
	})
}

// Each kind of table has its own statements. The second batch finds all cached columns expired.
func TestRoundTripsOfAllKinds(t *testing.T) {
	const count = 30
	servers(t, func(t *testing.T, plain server) {
		for _, c := range []struct {
			name, key, want string
			config          []string
		}{
			{"mirror", "*", "1:b;'", nil},
			{"keyless", "", "1:b;'", nil},
			{"history", "*", "1:a 1:b;' 2:a", []string{tables.TableShape, string(tables.History)}},
			{"topics", "*", "1:b;'", []string{
				tables.RenameEnabled, "false", tables.RetypeEnabled, "false", tables.KeylessEnabled, "false",
			}},
		} {
			t.Run(c.name, func(t *testing.T) {
				s, proxy := plain.behindProxy(t)
				f := newFeed(t, s, c.config...)
				var first, second []*record.ChangeEvent
				for i := range count {
					name := fmt.Sprint(c.name, i)
					table := declare(name, name, "1 "+c.key+"id int", "2 v varchar(9)")
					if c.name != "topics" {
						f.describe(table)
					}
					first = append(first, table.insert(1, "a"), table.insert(2, "a"))
					second = append(second, table.update(1, "a", 1, "b;'"), table.delete(2, "a"))
				}
				f.write(first...)
				for _, tgt := range f.task.topics.schema.tables {
					tgt.Seen = time.Now().Add(-lookAge)
				}
				proxy.SetDelay(10 * time.Millisecond)
				proxy.Take()
				f.write(second...)
				requireAtMost(t, count/2, proxy.Take())
				f.want(fmt.Sprint("SELECT id, v FROM ", c.name, count-1), c.want)
			})
		}
	})
}

// Each run of a large batch sends its tables together, too.
func TestRoundTripsOfRuns(t *testing.T) {
	const count, rows = 100, 2 * runRecords / 100
	servers(t, func(t *testing.T, plain server) {
		for _, c := range []struct {
			name, key string
			versions  int
			config    []string
		}{
			{"mirror", "*", 1, nil},
			{"keyless", "", 1, nil},
			{"history", "*", 2, []string{tables.TableShape, string(tables.History)}},
		} {
			t.Run(c.name, func(t *testing.T) {
				s, proxy := plain.behindProxy(t)
				f := newFeed(t, s, c.config...)
				var all []sourceTable
				for i := range count {
					name := fmt.Sprint(c.name, i)
					all = append(all, declare(name, name, "1 "+c.key+"id int", "2 v int"))
					f.describe(all[i])
				}
				useRuns(f.task, 2, 2)
				write := func(change func(table sourceTable, id int) *record.ChangeEvent) {
					b := f.newBatch()
					for i := range count * rows {
						b.add(tp0, change(all[i%count], i/count))
					}
					f.must(b.flush(b.records))
				}
				write(func(table sourceTable, id int) *record.ChangeEvent { return table.insert(id, 0) })
				proxy.SetDelay(10 * time.Millisecond)
				proxy.Take()
				write(func(table sourceTable, id int) *record.ChangeEvent { return table.update(id, 0, id, 1) })
				requireAtMost(t, count/2, proxy.Take())
				if reason := f.task.topics.parallel.reported; reason != "" || furtherConnections(f.task) == 0 {
					t.Errorf("the batch was not written in runs: %s", reason)
				}
				s.shows(t, fmt.Sprint("SELECT CONCAT(COUNT(*), ' ', SUM(v)) FROM ", c.name, count-1),
					fmt.Sprint(c.versions*rows, " ", rows))
			})
		}
	})
}

// A batch stores the offsets of all its sources together, and one lost partition still fences it (I1).
func TestRoundTripsOfManySources(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s, proxy := s.behindProxy(t)
		f, a := newFeed(t, s), declare("a", "merged", "1 *id int")
		f.describe(a)
		var sources []connectors.TopicPartition
		for i := range 30 {
			sources = append(sources, connectors.TopicPartition{Topic: fmt.Sprint("source", i)})
		}
		takeOver := func() map[connectors.TopicPartition]int64 {
			proxy.Take()
			stored, err := f.task.Offsets(t.Context(), sources)
			f.must(err)
			requireAtMost(t, len(sources)/2, proxy.Take())
			return stored
		}
		proxy.SetDelay(10 * time.Millisecond)
		if stored := takeOver(); len(stored) > 0 {
			t.Errorf("new partitions have the offsets %v", stored)
		}
		write := func(first int) error {
			var batch []record.Record
			for i, tp := range sources {
				batch = append(batch, f.record(a.insert(first+i)))
				batch[i].Origin = tp.Topic
			}
			f.must(f.task.Put(t.Context(), batch))
			return f.task.Flush(t.Context())
		}
		f.must(write(0))
		if !f.task.HoldsOffsets(t.Context(), f.task.topics.offsets.known) {
			t.Error("the task does not hold its offsets")
		}
		requireAtMost(t, len(sources)/2, proxy.Take())
		stored := takeOver()
		for i, tp := range sources {
			if want := f.offset + 1 - int64(len(sources)-1-i); stored[tp] != want {
				t.Errorf("%s has offset %d, want %d", tp.Topic, stored[tp], want)
			}
		}

		s.exec(t, "UPDATE millrace_offsets SET epoch = epoch + 1 WHERE topic = 'source17'")
		if f.task.HoldsOffsets(t.Context(), f.task.topics.offsets.known) {
			t.Error("the task holds the offset of a newer one")
		}
		if err := write(100); !errors.Is(err, ErrFenced) || !strings.Contains(err.Error(), "source17") {
			t.Errorf("a write with one lost partition gives %v", err)
		}
		s.shows(t, "SELECT COUNT(*) FROM merged", len(sources))
		if _, err := f.task.Offsets(t.Context(), sources); !errors.Is(err, ErrFenced) {
			t.Errorf("a take-over with one lost partition gives %v", err)
		}
	})
}

// The sessions run scripts, but any other text must remain one statement.
func TestOnlyScriptsHaveSeveralStatements(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE kept (id int)", "INSERT INTO kept VALUES (1)")
		f := newFeed(t, s)
		db, ctx := f.task.db, t.Context()
		const two = "SELECT ''; DELETE FROM kept"
		_, errQuery := db.Texts(ctx, two)
		tx, err := db.Begin(ctx)
		f.must(err)
		errExec := tx.Exec(ctx, two)
		f.must(tx.Commit(ctx))
		if errQuery == nil || errExec == nil || db.Define(ctx, two) == nil || db.Alter(ctx, two) == nil {
			t.Error("the server has accepted two statements")
		}
		f.must(db.Alter(ctx, "ALTER TABLE kept ADD v enum('a;b', '?') DEFAULT 'a;b'"))

		const value = `\'); DELETE FROM kept; -- `
		odd := declare("odd", "a`;b", "1 *i;d varchar(40)", "2 v? varchar(40)", "3 w int")
		f.describe(odd)
		f.write(odd.insert(value, value, 1), odd.insert(value+"2", value, 1), odd.insert(value+"3", value, 1))
		f.write(odd.update(value, value, record.Datum{}, value, value+";", record.Datum{}),
			odd.delete(value+"2", value, 1), odd.delete(value+"3", value, 1))
		f.want("SELECT * FROM `a``;b`", value+":"+value+";:1")
		f.want("SELECT * FROM kept", "1:a;b")
	})
}

// One request has the statements of all tables. A refused row must still be blamed, and nothing kept.
func TestRefusalAmongManyTables(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		f := newFeed(t, s)
		var rows []*record.ChangeEvent
		for i := range 6 {
			table := declare(fmt.Sprint(i), fmt.Sprint("t", i), "1 *id int", "2 v int")
			f.describe(table)
			rows = append(rows, table.insert(1, i))
		}
		s.exec(t, "ALTER TABLE t3 ADD CONSTRAINT small CHECK (v < 3)")
		err := f.put(rows...).Flush(t.Context())
		if blamed := connectors.Blamed(err); len(blamed) != 1 || blamed[0].Index != 3 {
			t.Fatalf("got %v, want the blame of record 3", err)
		}
		s.shows(t, "SELECT COUNT(*) FROM t0", 0)
		f.write(append(rows[:3], rows[4:]...)...) // the statements behind the refused one were never prepared
		s.shows(t, "SELECT v FROM t5", 5)
	})
}
