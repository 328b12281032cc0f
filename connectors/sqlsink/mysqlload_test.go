package sqlsink

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/mysql"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func mysqlServers(t *testing.T, f func(t *testing.T, s server)) {
	t.Helper()
	t.Run("mariadb", func(t *testing.T) { f(t, mysqlServer(t, testkit.MariaDB)) })
	t.Run("mysql", func(t *testing.T) { f(t, mysqlServer(t, testkit.MySQL)) })
}

// many returns enough changes for LOAD DATA, of the ids from first on.
func many(op record.Op, first int, v string) (events []*record.ChangeEvent) {
	table := simple()
	for id := range sqldb.LoadLeast {
		events = append(events, ev(table, op, int64(first+id), fmt.Sprint(v, first+id)))
	}
	return events
}

// loads puts the events, and checks the sink's reason for INSERT. Without a reason, LOAD DATA must have run.
func loads(t *testing.T, k *task, reason string, events []*record.ChangeEvent) {
	t.Helper()
	for _, tgt := range k.topics.schema.tables {
		tgt.Loading = sqldb.Loading{}
	}
	if err := put(t, k, events...); err != nil {
		t.Fatal(err)
	}
	for _, tgt := range k.topics.schema.tables {
		l := tgt.Loading
		if !strings.Contains(l.Reported, reason) || reason == "" && (l.Reported != "" || l.Rows == 0) {
			t.Fatalf("%+v, want the reason %q", l, reason)
		}
	}
}

// LOAD DATA stores the same as INSERT, as the server compares it: as new rows, and over other rows.
func TestLoadEqualsInsert(t *testing.T) {
	hard := &record.Table{Database: "d", Name: "hard", Key: []int{0}, Columns: []record.Column{
		col("id", "int"), col("b", "longblob"), col("t", "longtext"),
	}}
	var rows []record.Row
	add := func(s string, b ...byte) {
		rows = append(rows, record.Row{record.Int(int64(len(rows))), record.Bytes(b), text(s)})
	}
	for c := range 256 {
		add(string(rune(c)), byte(c))
		add(`\`+string(rune(c)), '\\', byte(c))
		add("é"+string(rune(c))+"😀\\", 0xe2, byte(c), '\t')
	}
	for _, s := range []string{"", "NULL", `\N`, `"a"`, "\r\n", "\ufeffa", " a ", "a\\\n\\\tb"} {
		add(s)
	}
	mysqlServers(t, func(t *testing.T, s server) {
		g := connectortest.Generate(t, 2*sqldb.LoadLeast)
		tables := map[*record.Table][]record.Row{hard: rows}
		for i := range g.Table.Columns[1:] { // one by one: a type that needs INSERT must not hide the others
			one := &record.Table{Database: "d", Name: fmt.Sprint("t", i, "_"), Key: []int{0}}
			one.Columns = []record.Column{g.Table.Columns[0], g.Table.Columns[i+1]}
			for _, row := range g.Rows {
				tables[one] = append(tables[one], record.Row{row[0], row[i+1]})
			}
		}
		for table, rows := range tables {
			by := map[string]*task{}
			for _, on := range []string{"true", "false"} {
				by[on] = s.sink(t, 1, LoadData, on, TableFormat, table.Name+on, OffsetsTable, "offsets"+on)
			}
			for shift, op := range []record.Op{record.OpCreate, record.OpUpdate} {
				var events []*record.ChangeEvent
				for i := range rows {
					row := append(record.Row{rows[i][0]}, rows[(i+shift)%len(rows)][1:]...)
					events = append(events, &record.ChangeEvent{Table: table, Op: op, After: row})
				}
				t.Run(fmt.Sprint(table.Columns[1].Type, " ", op), func(t *testing.T) {
					loads(t, by["true"], "", events)
					if err := put(t, by["false"], events...); err != nil {
						t.Fatal(err)
					}
					for _, c := range table.Columns[1:] {
						got := s.value(t, fmt.Sprintf("SELECT COUNT(*) FROM %[1]strue a JOIN %[1]sfalse b USING (id) "+
							"WHERE CAST(a.%[2]s AS BINARY) <=> CAST(b.%[2]s AS BINARY)", table.Name, c.Name))
						if got != fmt.Sprint(len(rows)) {
							t.Errorf("%s: %s of %d values are equal", c.Type, got, len(rows))
						}
					}
				})
			}
			for _, k := range by {
				_ = k.Close()
			}
			s.exec(t, "DELETE FROM offsetstrue", "DELETE FROM offsetsfalse")
		}
	})
}

// In tables of users, a column's type and default may differ from the source's. LOAD DATA gives INSERT's result there
// too: the same value, or the same error.
func TestLoadIntoOtherTypes(t *testing.T) {
	type value struct {
		from string
		is   record.Datum
	}
	values := []value{
		{"int", record.Null()},
		{"int", record.Int(0)},
		{"int", record.Int(2)},
		{"int", record.Int(20240229)},
		{"double", record.Float64(2.5)},
		{"double", record.Float64(1e21)},
		{"float", record.Float32(0.1)},
		{"text", text("")},
		{"text", text("2")},
		{"text", text("1e1")},
		{"text", text("a  ")},
		{"text", text("2024-02-29 10:11:12.9")},
		{"blob", record.Bytes([]byte("2"))},
		{"timestamp(6)", record.Int(1709201472999999)},
	}
	definitions := []string{
		"int DEFAULT 7", "decimal(9,1)", "float", "bit(8)", "year", "char(2)", "varchar(30) DEFAULT 'x'", "binary(3)",
		"enum('2','a')", "set('a','2')", "json", "date", "time", "datetime",
		"timestamp NULL DEFAULT '2001-01-01' ON UPDATE CURRENT_TIMESTAMP",
		"varchar(30), g varchar(31) AS (CONCAT(v, 'g')) STORED",
	}
	mysqlServers(t, func(t *testing.T, s server) {
		for i, definition := range definitions {
			by := map[string]*task{}
			for _, on := range []string{"true", "false"} {
				name := fmt.Sprint("t", i, on)
				s.exec(t, "CREATE TABLE "+name+" (id int PRIMARY KEY, v "+definition+")")
				by[name] = s.sink(t, 1, LoadData, on, TableFormat, name, OffsetsTable, name+"_at", Evolution, "none")
			}
			for _, v := range values {
				table := &record.Table{Database: "d", Name: "t", Key: []int{0}}
				table.Columns = []record.Column{col("id", "int"), col("v", v.from)}
				var events []*record.ChangeEvent
				for id := range sqldb.LoadLeast {
					row := record.Row{record.Int(int64(id)), record.Null()}
					events = append(events, &record.ChangeEvent{Table: table, Op: record.OpUpdate, After: row})
				}
				events[0].After[1] = v.is
				results := map[string]bool{}
				for name, k := range by {
					if tgt := k.topics.schema.tables[name]; tgt != nil {
						tgt.Loading = sqldb.Loading{}
					}
					failed := put(t, k, events...) != nil
					const stored = "SELECT GROUP_CONCAT(id, '=', HEX(CAST(v AS BINARY))) FROM "
					results[fmt.Sprint(failed, " ", s.value(t, stored+name))] = true
				}
				if len(results) != 1 {
					t.Errorf("%s %v into %s: %v", v.from, v.is, definition, results)
				}
			}
			for _, k := range by {
				_ = k.Close()
			}
		}
	})
}

// Tasks that replace rows of one table with AUTO_INCREMENT wait for each other (pingcap/tiflow 3589), and all finish.
func TestLoadByTwoTasks(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE orders (id int PRIMARY KEY AUTO_INCREMENT, v varchar(20))")
		var both sync.WaitGroup
		for n := range 2 {
			k := s.sink(t, 1, OffsetsTable, fmt.Sprint("offsets", n))
			both.Go(func() {
				for round := range 10 {
					events := many(record.OpUpdate, 0, "")
					for i, e := range events { // half of them are new, and between those of the other task
						e.After = record.Row{record.Int(int64(2*(i+round*sqldb.LoadLeast/2) + n)), text(fmt.Sprint(round))}
						e.Before = nil
					}
					if err := put(t, k, events...); err != nil {
						t.Error(err)
					}
				}
			})
		}
		both.Wait()
		const want = "5500 5500"
		got := s.value(t, "SELECT CONCAT(COUNT(*), ' ', SUM(v = LEAST(id DIV 500, 9))) FROM orders")
		if got != want {
			t.Errorf("rows, and those of the last round that wrote them: %s, want %s", got, want)
		}
	})
}

// LOAD DATA LOCAL cuts or skips invalid rows with a warning (pingcap/tidb 26054, ubccr/xdmod 402).
// The sink blames them.
func TestLoadHidesNoInvalidRow(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE known (v varchar(20) PRIMARY KEY)", "INSERT INTO known VALUES ('1')")
		for definition, bad := range map[string]record.Datum{
			"varchar(4)": text("too long"), "int": text("x"), "tinyint": text("300"), "varbinary(1)": text("ab"),
			"varchar(4) NOT NULL": record.Null(), "varchar(4) CHECK (v <> 'no')": text("no"), "enum('1')": text("b"),
			"varchar(4) CHARACTER SET latin1": text("中"), "varchar(9)": text("\xc2\xc2"), "json": text("{"),
			"varchar(20), FOREIGN KEY (v) REFERENCES known (v)": text("2"),
		} {
			for _, op := range []record.Op{record.OpCreate, record.OpUpdate} {
				s.exec(t, "DROP TABLE IF EXISTS orders, millrace_offsets",
					"CREATE TABLE orders (id int PRIMARY KEY, v "+definition+")")
				events := many(op, 0, "")
				for _, e := range events {
					e.After[1] = text("1")
				}
				events[77].After[1] = bad
				k := s.sink(t, 1, Evolution, "none")
				err := put(t, k, events...)
				b, stay := connectors.Blamed(err), "0"
				if strings.Contains(definition, "FOREIGN KEY") && strings.Contains(fmt.Sprint(err), "t-0@77") {
					stay = "77" // the row waits for its parent
				} else if len(b) != 1 || b[0].Index != 77 {
					t.Errorf("%s, %s: %v", definition, op, err)
				}
				if n := s.value(t, "SELECT COUNT(*) FROM orders"); n != stay {
					t.Errorf("%s, %s: %s rows stay", definition, op, n)
				}
				_ = k.Close()
			}
		}
	})
}

// LOAD DATA gets no NULL for a NOT NULL column: after that error, MySQL 8.0 refuses valid rows too.
func TestLoadSendsNoForbiddenNull(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE orders (id int PRIMARY KEY, v varchar(9) NOT NULL)")
		var log bytes.Buffer
		k := s.sink(t, 1, Evolution, "none")
		k.tc.Logger = slog.New(slog.NewTextHandler(&log, nil))
		events := many(record.OpCreate, 0, "a")
		events[77].After[1] = record.Null()
		if err := put(t, k, events...); err == nil {
			t.Error("the sink accepts the NULL")
		}
		if !strings.Contains(log.String(), "has no form in it") {
			t.Errorf("the sink has sent the NULL by LOAD DATA; its log: %s", &log)
		}
	})
}

// Where REPLACE differs from an update, the sink does not use it. Each change comes after the sink has seen the table.
func TestLoadKeepsWhatReplaceWouldLose(t *testing.T) {
	const rows = "500"
	mysqlServers(t, func(t *testing.T, s server) {
		other := mysqlServer(t, map[string]func(testing.TB) testkit.Server{
			"mariadb": testkit.MariaDB, "mysql": testkit.MySQL,
		}[s.kind]).value(t, "SELECT DATABASE()")
		here := s.value(t, "SELECT DATABASE()")
		child := "CREATE TABLE %[1]s.child (id int, FOREIGN KEY (id) REFERENCES " + here + ".orders (id) ON DELETE CASCADE);" +
			"INSERT INTO %[1]s.child SELECT id FROM orders"
		for name, c := range map[string]struct{ change, reason, count string }{
			"a column": {
				"ALTER TABLE orders ADD mine int;UPDATE orders SET mine=1", "columns have changed",
				"SELECT SUM(mine) FROM orders",
			},
			"a trigger": {
				"CREATE TABLE child (id int);" +
					"CREATE TRIGGER noted AFTER UPDATE ON orders FOR EACH ROW INSERT INTO child VALUES (NEW.id)",
				"has triggers", "SELECT COUNT(*) FROM child",
			},
			"a unique index": {"ALTER TABLE orders ADD UNIQUE (v)", "second unique index", "SELECT COUNT(*) FROM orders"},
			"no transactions": {
				"ALTER TABLE orders ENGINE=MyISAM", "not a plain InnoDB table", "SELECT COUNT(*) FROM orders",
			},
			"a child": {fmt.Sprintf(child, here), "deletes rows", "SELECT COUNT(*) FROM child"},
			"a child elsewhere": {
				fmt.Sprintf(child, other), "deletes rows", "SELECT COUNT(*) FROM " + other + ".child",
			},
		} {
			t.Run(name, func(t *testing.T) {
				defer s.exec(t, "DROP TABLE IF EXISTS child, "+other+".child", "DROP TABLE orders, millrace_offsets")
				k := s.sink(t, 1)
				loads(t, k, "", many(record.OpCreate, 0, "a"))
				loads(t, k, "", many(record.OpUpdate, 0, "b"))
				s.exec(t, strings.Split(c.change, ";")...)
				loads(t, k, c.reason, many(record.OpUpdate, 0, "c"))
				changed := s.value(t, "SELECT COUNT(*) FROM orders WHERE v = CONCAT('c', id)")
				if kept := s.value(t, c.count); kept != rows || changed != rows {
					t.Errorf("%s rows are changed, and %s gives %s; want %s of each", changed, c.count, kept, rows)
				}
			})
		}
	})
}

// Rows that come again are replaced. A large row, and those after it, go by INSERT, even if LOAD DATA gets no row.
func TestLoadThenInsert(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE orders (id int PRIMARY KEY, v longtext)")
		k := s.sink(t, 1)
		loads(t, k, "", many(record.OpCreate, 0, "a"))
		loads(t, k, "warns of a row", many(record.OpCreate, 250, "b"))
		large := many(record.OpCreate, 750, "b")
		large[300].After[1] = text("b" + strings.Repeat("x", mysql.AheadBytes))
		loads(t, k, "too large", large)
		loads(t, k, "too large", append(large[300:], many(record.OpUpdate, 250, "b")...)) // go-sql-driver/mysql 539
		if got := s.value(t, "SELECT CONCAT(COUNT(*), ' ', SUM(v LIKE 'b%')) FROM orders"); got != "1250 1000" {
			t.Errorf("rows, and those of the later batches: %s", got)
		}
	})
}

// MySQL hides triggers from users without the privilege TRIGGER, and has local_infile=OFF by default.
func TestLoadNeedsRights(t *testing.T) {
	t.Parallel()
	s := mysqlServer(t, func(t testing.TB) testkit.Server { return testkit.Instance(t, "mysql") })
	u, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("few", "few")
	on := " ON `" + u.Path[1:] + "`.* TO few"
	s.exec(t, "CREATE USER few IDENTIFIED BY 'few'", "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE"+on)
	s.url = u.String()
	for i, c := range []struct{ statement, reason string }{
		{"DO 0", "privilege TRIGGER"}, {"GRANT TRIGGER" + on, ""}, {"SET GLOBAL local_infile=0", "local_infile=OFF"},
	} {
		s.exec(t, c.statement)
		loads(t, s.sink(t, 1), c.reason, many(record.OpCreate, i*sqldb.LoadLeast, "a"))
	}
	// A server that refuses the statement, as ProxySQL does (sysown/proxysql 833): REPLACE needs DELETE.
	s.exec(t, "SET GLOBAL local_infile=1", "REVOKE DELETE"+strings.Replace(on, " TO ", " FROM ", 1))
	loads(t, s.sink(t, 1), "error 1142", many(record.OpUpdate, 0, "b"))
	if got := s.value(t, "SELECT CONCAT(COUNT(*), ' ', SUM(v LIKE 'b%')) FROM orders"); got != "1500 500" {
		t.Errorf("rows, and changed ones: %s", got)
	}
}

// A deadlock in LOAD DATA ends the whole transaction. INSERT must not go on without the offsets and earlier rows.
func TestLoadDeadlock(t *testing.T) {
	mysqlServers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1)
		loads(t, k, "", append(many(record.OpCreate, 0, "a"), many(record.OpCreate, 500, "a")...))
		other, err := s.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = other.Rollback() }()
		update := func(where string) {
			if _, err := other.ExecContext(t.Context(), "UPDATE orders SET v='other' WHERE "+where); err != nil {
				t.Fatal(err)
			}
		}
		update("id >= 10") // the server rolls back the transaction with fewer changes
		done := make(chan error, 1)
		go func() { done <- put(t, k, many(record.OpUpdate, 0, "b")...) }()
		dirty, err := s.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadUncommitted})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = dirty.Rollback() }()
		testkit.Eventually(t, time.Minute, "the sink has written its first rows", func() error {
			return dirty.QueryRowContext(t.Context(), "SELECT id FROM orders WHERE id=9 AND v='b9'").Scan(new(int))
		})
		update("id = 0")
		if err := errors.Join(other.Commit(), <-done); err != nil {
			t.Fatal(err)
		}
		got := s.value(t, "SELECT CONCAT(SUM(v LIKE 'b%'), ' ', (SELECT next_offset FROM millrace_offsets)) FROM orders")
		if got != "500 500" || k.topics.schema.tables["orders"].Loading.Replace.Step == 0 {
			t.Errorf("changed rows and offset: %s; %+v", got, k.topics.schema.tables["orders"].Loading)
		}
	})
}
