package sqlsink

import (
	"cmp"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
)

func TestTableCases(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		skip := map[string]string{"partitions": "its keys need a stream topic; see TestReloadWithAPartitionAhead"}
		if s.kind != "postgres" {
			skip["zero_date"] = "MySQL stores zero dates"
		}
		connectortest.Tables{
			Keyless: true,
			Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
				tc.Config[URL], tc.Config[Evolution] = s.url, cmp.Or(tc.Config[Evolution], "evolve")
				k := &task{}
				if err := k.Open(t.Context(), tc); err != nil {
					t.Fatal(err)
				}
				return k
			},
			Column: s.column,
			Drop: func(t testing.TB, table, column string) {
				statement := "DROP TABLE " + table
				if column != "" {
					statement = "ALTER TABLE " + table + " DROP " + column
				}
				if _, err := s.db.ExecContext(t.Context(), statement); err != nil {
					t.Fatal(err)
				}
			},
			Columns: func(t testing.TB, table string) []string {
				rows, err := s.db.QueryContext(t.Context(), "SELECT * FROM "+table)
				if missing := regexp.MustCompile(`42P01|Error 1146`); missing.MatchString(fmt.Sprint(err)) {
					return nil
				} else if err != nil {
					t.Fatal(err)
				}
				defer rows.Close()
				names, _ := rows.Columns()
				return names
			},
			Skip: skip, RekeysHistory: true,
		}.Run(t)
	})
}

// The shared cases allow a refusal. These changes of a type must succeed.
func TestChangedKind(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		before := tableOf("x", "id", "int", "n", "int", "due", "date")
		after := tableOf("x", "id", "int", "n", "varchar(5)", "due", "datetime")
		for _, e := range []*record.ChangeEvent{
			event(record.OpUpdate, before, record.Int(1), record.Int(1<<30), text("2024-03-01")),
			event(record.OpUpdate, after, record.Int(2), text("007"), text("2024-03-02 17:45:10")),
		} {
			if err := put(t, k, e); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.value(t, "SELECT CONCAT(n, ' ', due) FROM x WHERE id=2"); got != "007 2024-03-02 17:45:10" {
			t.Error(got)
		}
	})
}

// Children that come before their parents are written. An orphan waits without blame, and other partitions continue.
func TestChildrenBeforeParents(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE a (id int PRIMARY KEY, up int)",
			"CREATE TABLE b (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES a (id))",
			"CREATE TABLE c (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES b (id))")
		k := s.sink(t, 1)
		var batch []record.Record
		add := func(name string, id, up int64) {
			if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{{Topic: name}}); err != nil {
				t.Fatal(err)
			}
			e := event(record.OpCreate, tableOf(name, "id", "int", "up", "int"), record.Int(id), record.Int(up))
			batch = append(batch, record.Record{Topic: name, Offset: id, Value: e})
		}
		write := func(want string) error {
			err := k.Put(t.Context(), batch)
			if err == nil {
				err = k.Flush(t.Context())
			}
			got := s.value(t, "SELECT CONCAT((SELECT COUNT(*) FROM a), (SELECT COUNT(*) FROM b), (SELECT COUNT(*) FROM c))")
			if got != want {
				t.Errorf("the tables have %s rows, want %s: %v", got, want, err)
			}
			return err
		}
		for _, name := range []string{"c", "b", "a"} {
			add(name, 0, 0)
			add(name, 1, 1)
		}
		add("c", 2, 2)
		add("c", 3, 0)
		if err := write("222"); !connectors.IsRetriable(err) || connectors.Blamed(err) != nil ||
			!strings.Contains(err.Error(), "c-0@2") {
			t.Errorf("an orphan: %v", err)
		}
		add("b", 2, 0)
		if err := write("234"); err != nil {
			t.Error(err)
		}
	})
}

func TestRequiredColumnBlamesNoRecord(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE orders (id int PRIMARY KEY, v varchar(20), tenant int NOT NULL)")
		err := put(t, s.sink(t, 1), ev(simple(), record.OpCreate, 1, "a"))
		if !ofTable(err) || !strings.Contains(err.Error(), "tenant") {
			t.Error(err)
		}
	})
}

// ofTable reports whether err fails the task whatever errors.tolerance says.
func ofTable(err error) bool {
	return err != nil && connectors.Blamed(err) == nil && !connectors.IsRetriable(err)
}

func TestOptionsInURL(t *testing.T) {
	s := pgServer(t)
	s.url += "?options=-c%20lock_timeout%3D9000"
	s.sink(t, 1)
}

// column is connectortest.Tables.Column.
func (s server) column(t testing.TB, table, column string) (out []string) {
	rows, err := s.db.QueryContext(t.Context(),
		fmt.Sprintf("SELECT CASE WHEN %s IS NOT NULL THEN CONCAT(%[1]s, '') END FROM %s", column, table))
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var v sql.NullString
		if err := rows.Scan(&v); err != nil {
			t.Fatal(err)
		}
		out = append(out, cmp.Or(v.String, "NULL"))
	}
	return out
}
