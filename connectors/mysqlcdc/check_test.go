package mysqlcdc

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// leastUser creates a user with the replication privileges and the given grants. It returns a config for that user.
func leastUser(t *testing.T, srv testkit.Server, db *sql.DB, name string, grants ...string) map[string]string {
	t.Helper()
	run := session(t, db)
	run("CREATE USER u" + name + " IDENTIFIED BY 'p'")
	t.Cleanup(func() { _, _ = db.ExecContext(context.Background(), "DROP USER u"+name) })
	for _, grant := range append(grants, "REPLICATION SLAVE, REPLICATION CLIENT ON *.*") {
		run("GRANT " + grant + " TO u" + name)
	}
	return config(srv, name, "database.user", "u"+name, "database.password", "p")
}

func (t *tested) findingsText() string {
	var text strings.Builder
	for _, found := range t.findings.Range {
		for _, f := range found.([]connectors.Finding) {
			text.WriteString(f.Message + "; " + f.Fix + "\n")
		}
	}
	return text.String()
}

// drain polls a task until done returns true, and returns the events.
func drain(t *testing.T, task *tested, done func(events []event) bool) (events []event) {
	t.Helper()
	for deadline := testkit.Deadline(40 * time.Second); !done(events); {
		s, err := poll(t, task, 50*time.Millisecond)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) || time.Now().After(deadline) {
			t.Fatalf("error: %v\nevents: %v\nfindings: %s", err, events[:min(len(events), 20)], task.findingsText())
		}
		events = append(events, s.events...)
	}
	return events
}

// finds waits until the findings contain each text, or until there are none if no text is given.
func finds(t *testing.T, task *tested, texts ...string) []event {
	t.Helper()
	return drain(t, task, func([]event) bool {
		_, checked := task.findings.Load("capture")
		got := task.findingsText()
		return checked && (got == "") == (len(texts) == 0) &&
			!slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) })
	})
}

func reads(table, row string) func([]event) bool {
	return func(events []event) bool {
		return slices.ContainsFunc(events, func(e event) bool { return e.Table == table && e.Op == "read" && e.After == row })
	}
}

func doctorSays(t *testing.T, cfg map[string]string, texts ...string) {
	t.Helper()
	found, err := diagnose(t.Context(), cfg)
	for _, text := range texts {
		if err != nil || !strings.Contains(fmt.Sprint(found), text) {
			t.Errorf("the diagnosis lacks %q: %v, %v", text, found, err)
		}
	}
}

func TestFindsCascades(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		if srv.Kind == "mysql" && srv.AtLeast(t, 9, 6) {
			run("CREATE TABLE p (id INT PRIMARY KEY)",
				"CREATE TABLE a (p INT PRIMARY KEY, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE)")
			finds(t, open(t, config(srv, name), nil)) // this version logs cascades
			return
		}
		cfg := leastUser(t, srv, db, name, "SELECT ON *.*")
		task := open(t, cfg, nil)
		finds(t, task, "captures no table")
		run("CREATE TABLE p (id INT PRIMARY KEY, at TIMESTAMP NULL ON UPDATE NOW() COMMENT 'ON DELETE CASCADE')",
			"CREATE TABLE a (id INT PRIMARY KEY, p INT, CONSTRAINT fa FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE)",
			"CREATE TABLE b (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE RESTRICT)",
			"ALTER TABLE b ADD CONSTRAINT fb FOREIGN KEY (p) REFERENCES p (id) ON UPDATE SET NULL")
		finds(t, task, name+".a (fa)", name+".b (fb)")
		doctorSays(t, cfg, name+".a (fa)", name+".b (fb)")
		run("DROP TABLE a", "ALTER TABLE b DROP FOREIGN KEY fb")
		finds(t, task)
	})
}

// A missing grant is a finding, and the connector reads the table when the grant is there.
func TestFindsMissingGrants(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		for _, table := range []string{"a", "hidden", "part", "quiet"} {
			run("CREATE TABLE "+table+" (id INT PRIMARY KEY, v INT)", "INSERT INTO "+table+" VALUES (1,2)")
		}
		cfg := leastUser(t, srv, db, name, "SELECT ON a", "SELECT (id) ON part")
		doctorSays(t, cfg, "on database "+name+" as a whole", "some columns of table "+name+".part")
		cfg[keyTableInclude] = fmt.Sprintf(`%s.A,%[1]s\.hidden,%[1]s.part,%[1]s.q.*`, name)
		task := open(t, cfg, nil)
		finds(t, task, "on table "+name+".hidden", "some columns of table "+name+".part", "as a whole")
		run("GRANT SELECT ON hidden TO u"+name, "GRANT SELECT ON part TO u"+name)
		drain(t, task, func(e []event) bool { return reads("hidden", "id=i1 v=i2")(e) && reads("part", "id=i1 v=i2")(e) })
		run("REVOKE SELECT ON a FROM u" + name)
		finds(t, task, "on table "+name+".a,")
		run("INSERT INTO hidden VALUES (2,2)")
		steps := until(t, task, func(s step) bool { return sees("hidden")(s) && readAll(s) })
		_ = task.Close()
		run("GRANT SELECT ON " + name + ".* TO u" + name)
		task = open(t, cfg, steps[len(steps)-1].offset)
		drain(t, task, reads("quiet", "id=i1 v=i2"))
		finds(t, task)
	})
}

func TestFindsServerSettings(t *testing.T) {
	t.Parallel()
	srv := testkit.Instance(t, "mariadb", "binlog_ignore_db=unlogged", "log_slave_updates=OFF", "server-id=77",
		"binlog_row_metadata=MINIMAL")
	db, name := testkit.Database(t, srv)
	run := session(t, db)
	run("CREATE DATABASE unlogged", "CREATE TABLE unlogged.t (id INT PRIMARY KEY)",
		"CREATE TABLE a (id INT PRIMARY KEY, v INT)")
	cfg := leastUser(t, srv, db, name, "SELECT ON unlogged.*", "SELECT (id) ON a")
	cfg[keyDBInclude] += ",unlogged"
	task := open(t, cfg, nil)
	finds(t, task, "binlog_ignore_db=unlogged")
	// A server that replicates from itself has no changes to apply. FLUSH starts the checks at once.
	run("CHANGE MASTER TO master_host='127.0.0.1', master_user='cdc', master_password='cdc', master_port="+srv.Port(),
		"START SLAVE SQL_THREAD", "SET GLOBAL binlog_row_image='MINIMAL', GLOBAL binlog_format='MIXED'", "FLUSH PRIVILEGES")
	finds(t, task, "log_slave_updates=OFF", "binlog_row_image=MINIMAL", "binlog_format=MIXED")
	run("INSERT INTO a VALUES (1,1)")
	for {
		if _, err := poll(t, task, 30*time.Second); err != nil {
			if !strings.Contains(err.Error(), "GRANT SELECT ON `"+name+"`.`a`") {
				t.Errorf("the error does not name the grant: %v", err)
			}
			return
		}
	}
}

// The server judges: if an ALTER TABLE changes what a SELECT returns, the connector reads the table again.
func TestReadsConvertedValues(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("SET NAMES utf8mb4")
		cases := [][3]string{
			{"DECIMAL(10,4)", "1.2345", "MODIFY v DECIMAL(10,2)"},
			{"DECIMAL(5,1)", "1234.5", "MODIFY v DECIMAL(5,2)"},
			{"INT", "-1", "MODIFY v BIGINT UNSIGNED"},
			{"INT UNSIGNED", "4000000000", "MODIFY v INT"},
			{"INT", "NULL", "MODIFY v INT NOT NULL"},
			{"DOUBLE", "1.23456789012", "MODIFY v FLOAT"},
			{"DATETIME(3)", "'2020-01-01 10:00:00.123'", "MODIFY v DATETIME"},
			{"DATETIME", "'2020-01-01 10:00:00'", "CHANGE v v DATE"},
			{"VARCHAR(9)", "'abcdef'", "MODIFY v VARCHAR(3)"},
			{"VARCHAR(9)", "'a  '", "MODIFY v CHAR(9)"},
			{"VARCHAR(9) CHARSET utf8mb4", "'中'", "CONVERT TO CHARACTER SET latin1"},
			{"TINYTEXT CHARSET latin1", "REPEAT('é',200)", "MODIFY v TINYTEXT CHARSET utf8mb4"},
			{"BINARY(2)", "'ab'", "MODIFY v BINARY(3)"},
			{"ENUM('a','b')", "'b'", "MODIFY v ENUM('a','c')"},
			{"SET('a','b')", "'a,b'", "MODIFY v SET('b','a')"},
			{"INT", "1", "MODIFY v BIGINT DEFAULT 3 COMMENT 'x'"},
			{"VARCHAR(9) NOT NULL", "'a'", "MODIFY v TEXT"},
			{"VARCHAR(9) CHARSET latin1", "'é'", "CONVERT TO CHARACTER SET utf8mb4"},
			{"DECIMAL(5,1)", "1.5", "MODIFY v DECIMAL(9,1)"},
			{"ENUM('a','b')", "'b'", "MODIFY v ENUM('a','b','c')"},
			{"FLOAT", "1.5", "ADD w INT, ADD INDEX (v)"},
		}
		for i, c := range cases {
			run(fmt.Sprintf("CREATE TABLE t%d (id INT PRIMARY KEY, v %s) SELECT 1 id", i, c[0]),
				fmt.Sprintf("UPDATE t%d SET v=%s", i, c[1]))
		}
		task := open(t, config(srv, name), nil)
		until(t, task, snapshotDone)
		want, got := map[string]bool{}, map[string]bool{}
		for i, c := range cases {
			table := fmt.Sprint("t", i)
			var before, after sql.NullString
			err := db.QueryRowContext(t.Context(), "SELECT v FROM "+table).Scan(&before)
			run("ALTER TABLE " + table + " " + c[2])
			if err := errors.Join(err, db.QueryRowContext(t.Context(), "SELECT v FROM "+table).Scan(&after)); err != nil {
				t.Fatal(err)
			}
			if before != after {
				want[table] = true
			}
		}
		run("CREATE TABLE z (id INT PRIMARY KEY)", "INSERT INTO z VALUES (1)")
		ended := false
		steps := until(t, task, func(s step) bool { ended = ended || sees("z")(s); return ended && readAll(s) })
		for _, e := range flat(steps) {
			if e.Op == "read" {
				got[e.Table] = true
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("the connector has read %v, but values have changed in %v", got, want)
		}
	})
}

// Statements that change which rows lie before the snapshot's position make it start the table again.
func TestDDLBehindSnapshot(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		for _, statements := range []string{
			"ALTER TABLE a MODIFY id VARCHAR(9) COLLATE utf8mb4_general_ci NOT NULL",
			"DROP TABLE a;RENAME TABLE other TO a",
		} {
			db, name := testkit.Database(t, srv)
			run := session(t, db)
			run("CREATE TABLE a (id VARCHAR(9) COLLATE utf8mb4_bin PRIMARY KEY)", "CREATE TABLE other LIKE a",
				"INSERT INTO a VALUES ('X'),('Y'),('Z'),('a'),('b')", "INSERT INTO other VALUES ('A'),('B'),('a'),('b')")
			cfg := config(srv, name, keyTableInclude, name+".a", "incremental.snapshot.chunk.size", "2")
			task := open(t, cfg, nil)
			steps := until(t, task, sees("a"))
			_ = task.Close()
			run(strings.Split(statements, ";")...)
			got := map[string]string{}
			replay(got, "a", flat(append(steps, until(t, open(t, cfg, steps[len(steps)-1].offset), readAll)...)))
			var ids string
			if err := db.QueryRowContext(t.Context(), "SELECT GROUP_CONCAT(id) FROM a").Scan(&ids); err != nil {
				t.Fatal(err)
			}
			for id := range strings.SplitSeq(ids, ",") {
				if got[fmt.Sprintf("id=%q", id)] == "" {
					t.Errorf("%s: row %s is lost", statements, id)
				}
			}
		}
	})
}

// perconaTrigger returns a trigger like that of pt-online-schema-change for table o.
func perconaTrigger(db string) string {
	return "CREATE TRIGGER pt_osc_o_ins AFTER INSERT ON o FOR EACH ROW REPLACE INTO `" + db +
		"`.`_o_new` (`id`) VALUES (NEW.`id`)"
}

func FuzzTriggerCopy(f *testing.F) {
	f.Add("shop", "_o_new")
	f.Add("a`.`b", "_(`_new")
	f.Fuzz(func(t *testing.T, db, name string) {
		triggerCopy(db)
		want := tableID{db, name}
		if db == "" || name == "" || !utf8.ValidString(db+"."+name) || strings.Contains(db+name, " REPLACE INTO `") {
			t.Skip()
		}
		sql := "CREATE DEFINER=`u`@`%` TRIGGER `pt_osc_x_ins` AFTER INSERT ON `d`.`o` FOR EACH ROW BEGIN REPLACE INTO " +
			want.quoted() + " (`id`) VALUES (NEW.`id`); END"
		if got, _ := triggerCopy(sql); got != want {
			t.Errorf("%q fills %v", sql, got)
		}
	})
}

func TestWorkingCopies(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE o (id INT PRIMARY KEY, v DECIMAL(5,2))", "INSERT INTO o VALUES (1,1.25)")
		task := open(t, config(srv, name), nil)
		until(t, task, snapshotDone)
		run("CREATE TABLE _o_new LIKE o", "ALTER TABLE _o_new MODIFY v DECIMAL(5,1)", perconaTrigger(name),
			"INSERT INTO o VALUES (2,2)")
		steps := until(t, task, sees("o"))
		_ = task.Close()
		task = open(t, config(srv, name), steps[len(steps)-1].offset)
		run("REPLACE INTO _o_new SELECT * FROM o", "RENAME TABLE o TO _o_old, _o_new TO o", "DROP TABLE _o_old")
		for _, e := range append(flat(steps), drain(t, task, reads("o", `id=i1 v="1.3"`))...) {
			if e.Table != "o" {
				t.Errorf("unexpected event: %v", e)
			}
		}
		finds(t, task)

		run("CREATE TABLE _o_new (id INT PRIMARY KEY)", "INSERT INTO _o_new VALUES (1)") // an ordinary table
		finds(t, task, name+"._o_new as the working copy")
		signal := make(chan error, 1)
		go func() {
			signal <- task.Signal(t.Context(), "execute-snapshot", `{"data-collections":["`+name+`._o_new"]}`)
		}()
		drain(t, task, reads("_o_new", "id=i1"))
		if err := <-signal; err != nil {
			t.Fatal(err)
		}
		run("INSERT INTO _o_new VALUES (2)")
		until(t, task, sees("_o_new"))
		finds(t, task)
	})
}

func TestFindsUnloggedRows(t *testing.T) {
	t.Parallel()
	srv := testkit.MariaDB(t)
	db, name := testkit.Database(t, srv)
	run := session(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v INT)", "CREATE TABLE b LIKE a", "INSERT INTO a VALUES (1,1),(2,1)")
	task := open(t, config(srv, name, keyNewTables, "off", "unlogged.deletes.mode", "report"), nil)
	until(t, task, snapshotDone)
	run("ALTER IGNORE TABLE a ADD UNIQUE (v)", "ALTER TABLE b MODIFY v TINYINT")
	finds(t, task, name+".a was changed by ALTER IGNORE TABLE", name+".b has renamed, computed or converted columns (v)")
}

// The rows of an earlier table with the same name leave the copies, or a finding names the table.
func TestReplacedTables(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		for _, table := range []string{"again", "swapped", "cut", "stays"} {
			run("CREATE TABLE "+table+" (id INT PRIMARY KEY)", "INSERT INTO "+table+" VALUES (1)")
		}
		run("CREATE TABLE keyless (n INT)", "INSERT INTO keyless VALUES (1)")
		configs := []map[string]string{config(srv, name, "skipped.operations", "t"), config(srv, name)}
		tasks := []*tested{open(t, configs[0], nil), open(t, configs[1], nil)}
		for _, task := range tasks {
			until(t, task, snapshotDone)
		}
		run("DROP TABLE IF EXISTS again, fresh", "INSERT INTO stays VALUES (2)")
		for i, task := range tasks {
			steps := until(t, task, sees("stays"))
			_ = task.Close()
			tasks[i] = open(t, configs[i], steps[len(steps)-1].offset)
		}
		run("CREATE TABLE again (id INT PRIMARY KEY)", "INSERT INTO again VALUES (3)", "TRUNCATE cut",
			"CREATE TABLE IF NOT EXISTS stays (id INT PRIMARY KEY)", "ALTER TABLE keyless CHANGE n m INT",
			"CREATE TABLE fresh (id INT PRIMARY KEY)", "INSERT INTO fresh VALUES (4)",
			"RENAME TABLE swapped TO earlier, fresh TO swapped")
		finds(t, tasks[0], ".again was dropped and created again", ".cut was truncated", ".swapped was replaced",
			".keyless has renamed")
		var got []string
		for _, e := range drain(t, tasks[1], func(events []event) bool {
			return reads("swapped", "id=i4")(events) && strings.Contains(tasks[1].findingsText(), "has no key")
		}) {
			if e.Op != "ddl" && e.Table != "fresh" && e.Table != "earlier" {
				got = append(got, e.Table+" "+e.Op)
			}
		}
		want := []string{"again truncate", "again create", "cut truncate", "swapped truncate", "swapped read"}
		if !slices.Equal(got, want) || strings.Count(tasks[1].findingsText(), "\n") != 1 {
			t.Errorf("got %v, want %v; findings: %s", got, want, tasks[1].findingsText())
		}
	})
}

func FuzzCascadesOf(f *testing.F) {
	f.Add("CREATE TABLE `a` (CONSTRAINT `f` FOREIGN KEY (`p`) REFERENCES `p` (`id`) ON DELETE SET NULL)")
	f.Fuzz(func(_ *testing.T, text string) {
		parseDefinition(text, "shop")
		literalTable(text)
	})
}
