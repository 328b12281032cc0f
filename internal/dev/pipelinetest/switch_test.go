package pipelinetest

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var switchRows = flag.Int("pipelinetest.accounts", 50_000, "rows of the largest table in TestSwitchUnderPgbench")

// cutOver runs the command, and returns its result also after a failure.
func (n node) cutOver(args ...string) (result api.Check) {
	n.t.Helper()
	out, err := n.pipeline(append([]string{"cutover", "--json"}, args...)...).Output()
	if json.Unmarshal(out, &result) != nil || (err != nil) != (result.Error != "") {
		n.t.Fatalf("cutover %q: %v\n%s", args, err, out)
	}
	return result
}

// ready returns the scopes of a successful cut-over: for each table the number of changed rows that
// were compared, or else why all were.
func (n node) ready(args ...string) (scopes []string) {
	n.t.Helper()
	result := n.cutOver(args...)
	if result.Error != "" {
		n.t.Fatalf("cutover %q: %s\n%+v\n%+v", args, result.Error, result.Tables, result.Objects)
	}
	for _, p := range result.Tables {
		_, name, _ := strings.Cut(p.Table, ".")
		if p.OnlyChanges {
			scopes = append(scopes, fmt.Sprint(name, " ", p.Rows))
		} else {
			scopes = append(scopes, name+" "+p.WholeBecause)
		}
	}
	return scopes
}

var grantAdvice = regexp.MustCompile(`(?:GRANT [^;\n]+? TO|ALTER ROLE) ['"\x60\w@%]+(?: REPLICATION)?`)

// grantAndPrepare runs the grants that a preparation asks for. The next one must succeed.
func (n node) grantAndPrepare(name string, servers *switchServers, from, to *database) {
	n.t.Helper()
	args := []string{name, "--prepare", "--reverse", "--accept", "*"}
	refusal := n.cutOver(args...).Error
	n.t.Log(refusal)
	for _, statement := range grantAdvice.FindAllString(refusal, -1) {
		for _, d := range []*database{from, to} {
			if strings.Contains(statement, d.user) && !strings.Contains(statement, "rds_") {
				servers.grant(d, statement)
			}
		}
	}
	n.ready(args...)
}

// switchServers creates the databases of a test. PostgreSQL gets its own server, because a new slot
// waits for the transactions of all databases.
type switchServers struct {
	t        *testing.T
	postgres *testkit.Postgres
}

func (s *switchServers) source(kind string) *database {
	switch kind {
	case "mysql":
		return mysqlSource(s.t, kind, testkit.MySQL(s.t))
	case "mariadb":
		return mysqlSource(s.t, kind, testkit.MariaDB(s.t))
	}
	return s.postgresDatabase("REPLICATION")
}

func (s *switchServers) target(kind string) *database {
	if kind == "postgres" {
		return s.postgresDatabase("")
	}
	return newTarget(s.t, kind, nil).sql
}

func (s *switchServers) postgresDatabase(attributes string) *database {
	if s.postgres == nil {
		s.postgres = new(testkit.PostgresInstance(s.t))
	}
	return postgresDatabaseOn(s.t, *s.postgres, attributes)
}

// grant runs a statement as the administrator of a database's server.
func (s *switchServers) grant(d *database, statement string) {
	admin := d.db
	if d.isPostgres() {
		admin = open(s.t, "pgx", s.postgres.WithDatabase(d.name))
	}
	if execute(s.t, admin, statement); strings.Contains(statement, "ON PARAMETER") {
		s.t.Cleanup(func() { execute(s.t, admin, "REVOKE SET ON PARAMETER session_replication_role FROM "+d.user) })
	}
}

const (
	shopTables = `CREATE TABLE users (id COUNTER PRIMARY KEY, email varchar(20) NOT NULL UNIQUE);
CREATE TABLE orders (id COUNTER PRIMARY KEY, user_id int NOT NULL,
  FOREIGN KEY (user_id) REFERENCES users (id) ON DELETE CASCADE);
CREATE TABLE prices (day date, code varchar(9) EXACT, cents decimal(9,2), PRIMARY KEY (day, code));
CREATE TABLE settings (id SERIAL PRIMARY KEY, v int DEFAULT 7);
CREATE TABLE notes (v int);
INSERT INTO users (email) VALUES ('a'), ('b'), ('c'), ('d'); INSERT INTO orders (user_id) VALUES (1), (3);
INSERT INTO prices VALUES ('2030-01-01', 'x', 1), ('2030-01-01', 'it''s', 2), ('2030-01-02', 'x', 3);
INSERT INTO settings VALUES (1, 0), (2, 0)`

	// The trigger would double the notes that come back.
	shopTrigger = `CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
  'BEGIN INSERT INTO notes VALUES (NEW.id); RETURN NEW; END';
CREATE TRIGGER noted AFTER INSERT ON users FOR EACH ROW EXECUTE FUNCTION note()`

	// The copy can follow this only in the source's order, or without its foreign key.
	shopWrites = `BEGIN; INSERT INTO orders (user_id) VALUES (2); INSERT INTO users (email) VALUES ('e');
INSERT INTO orders (user_id) VALUES (5); UPDATE users SET email='-' WHERE id=1; UPDATE users SET email='a' WHERE id=2;
UPDATE users SET email='b' WHERE id=1; DELETE FROM users WHERE id=3;
UPDATE prices SET code='y' WHERE cents=3; UPDATE prices SET cents=2.5 WHERE cents=2; INSERT INTO notes VALUES (0);
COMMIT`
)

// TestSwitchAndReturn begins with the guides' users, and gives them only what the command asks for.
func TestSwitchAndReturn(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, way := range []string{
		"postgres-postgres", "mariadb-mariadb", "mysql-mysql", "mariadb-postgres", "postgres-mysql",
	} {
		t.Run(way, func(t *testing.T) {
			from, to, _ := strings.Cut(way, "-")
			servers := &switchServers{t: t}
			switchAndReturn(t, servers, servers.source(from), servers.target(to))
		})
	}
}

func switchAndReturn(t *testing.T, servers *switchServers, old, moved *database) {
	dialect := strings.NewReplacer("COUNTER", "int AUTO_INCREMENT", "EXACT", "COLLATE utf8mb4_bin", "SERIAL", "int")
	orders, storage := "orders the source does not log the changes", "SHOW CREATE TABLE prices"
	if old.isPostgres() {
		dialect, orders = strings.NewReplacer("COUNTER", "int GENERATED ALWAYS AS IDENTITY", "EXACT", ""), "orders 2"
		storage = "SELECT relfilenode FROM pg_class WHERE relname IN ('users', 'orders', 'prices', 'notes')"
	}
	if execute(t, old.db, dialect.Replace(shopTables)); old.isPostgres() {
		execute(t, old.db, shopTrigger)
	}
	n, before := startNode(t), old.texts(t, storage)
	n.apply(fmt.Sprintf(`{pipeline: shop, sources: [{url: "%s"}], routes: [{from: prices, to: rates}],
		targets: [{url: "%s", config: {name.case: keep}}], verify: {every: "off"}}`, old.url(), moved.url()))
	n.wait("shop")
	n.grantAndPrepare("shop", servers, old, moved)

	execute(t, old.db, shopWrites)
	n.wait("shop")
	moved.db.SetMaxIdleConns(0) // PostgreSQL counts a session's writes at its end at the latest
	if execute(t, moved.db, "UPDATE settings SET v=1 WHERE id=1"); moved.isPostgres() {
		awaitRows(t, moved, "SELECT n_tup_upd FROM pg_stat_user_tables WHERE relname='settings'", "1")
	}
	n.prints("changed id=1 (v)", "cutover", "shop", "--accept", "*")
	execute(t, moved.db, "UPDATE settings SET v=0")
	reader, err := moved.db.BeginTx(t.Context(), nil)
	if check(t, err); old.isPostgres() && moved.isPostgres() { // a prepared switch needs no lock on these tables
		_, err = reader.Exec("SELECT FROM rates, users, settings")
		check(t, err)
	}
	scopes := n.ready("shop", "--reverse", "--accept", "*")
	check(t, reader.Rollback())
	scopes[1], _, _ = strings.Cut(scopes[1], " that its")
	requireTexts(t, "scopes", scopes, "notes it has no key, and has changed", orders, "prices 2",
		"settings its latest comparison has found a difference", "users 3")

	execute(t, moved.db, `INSERT INTO users (email) VALUES ('f'); INSERT INTO orders (user_id) VALUES (6);
		DELETE FROM users WHERE id=2; UPDATE rates SET cents=9 WHERE code='x'; INSERT INTO notes VALUES (6)`)
	n.wait("shop-back")
	for _, table := range []string{"users", "orders", "notes"} {
		requireTexts(t, table, old.texts(t, "SELECT * FROM "+table), moved.texts(t, "SELECT * FROM "+table)...)
	}
	n.prints("millrace pipeline delete shop --clean", "cutover", "shop-back", "--reverse")
	output(t, n.pipeline("delete", "shop", "--clean"))
	n.ready("shop-back", "--accept", "*")
	execute(t, old.db, "INSERT INTO users (email) VALUES ('g')")
	requireTexts(t, "users", old.texts(t, "SELECT * FROM users"), "1 b", "4 d", "5 e", "6 f", "7 g")
	requireTexts(t, "tables", old.texts(t, storage), before...)
	output(t, n.pipeline("delete", "shop-back", "--clean"))
}

func TestSwitchReturnsNamesWithCapitals(t *testing.T) {
	testkit.Integration(t, "database servers")
	for nameCase, insert := range map[string]string{
		"keep":  `INSERT INTO "Users" ("Id", "FullName") VALUES (2, 'b')`,
		"lower": "INSERT INTO users (id, fullname) VALUES (2, 'b')",
	} {
		t.Run(nameCase, func(t *testing.T) {
			servers := &switchServers{t: t}
			old, moved, n := servers.source("mariadb"), servers.target("postgres"), startNode(t)
			execute(t, old.db, "CREATE TABLE Users (Id int PRIMARY KEY, FullName text); INSERT INTO Users VALUES (1, 'a')")
			n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}],
				targets: [{url: "%s", for: application, config: {name.case: %s}}]}`, old.url(), moved.url(), nameCase))
			n.wait("p")
			n.grantAndPrepare("p", servers, old, moved)
			n.ready("p", "--reverse", "--accept", "*")
			execute(t, moved.db, insert)
			n.wait("p-back")
			requireTexts(t, "users", old.texts(t, "SELECT * FROM Users"), "1 a", "2 b")
			output(t, n.pipeline("delete", "p-back", "--clean"))
		})
	}
}

// TestSwitchComparesUnprovenTables changes the tables in ways that no key describes.
func TestSwitchComparesUnprovenTables(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	servers := &switchServers{t: t}
	old, moved := servers.source("postgres"), servers.target("postgres")
	for _, name := range []string{"altered", "emptied", "masked", "plain", "reloaded"} {
		execute(t, old.db, strings.ReplaceAll("CREATE TABLE % (id int PRIMARY KEY, v text);"+
			"INSERT INTO % VALUES (1, 'a'), (2, 'b')", "%", name))
	}
	n := startNode(t)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], targets: [{url: "%s"}],
		steps: [{mapping: 'row.change("v", "*")', tables: [masked]}]}`, old.url(), moved.url()))
	n.prints("cannot be reversed, because step 1 changes the rows", "cutover", "p", "--reverse")
	n.ready("p", "--prepare")
	// With the columns of masked, the new table would be suspended.
	execute(t, old.db, "CREATE TABLE later (id int PRIMARY KEY, n int); INSERT INTO later VALUES (1, 1)")
	execute(t, old.db, "ALTER TABLE altered ADD w int DEFAULT 1; TRUNCATE emptied; UPDATE plain SET v='c' WHERE id=1")
	output(t, n.pipeline("table", "reload", "p", "reloaded"))
	n.wait("p")
	testkit.Eventually(t, time.Minute, "Kafka has the preparation", func() error {
		out := output(t, n.command("topic", "tail", "__millrace-comparisons", "--from-beginning", "--follow=false"))
		if strings.Count(string(out), "prepared") < 5 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	n.Kill()
	n.start()
	n.wait("p")
	const event = " it was altered, emptied or reloaded"
	requireTexts(t, "scopes", n.ready("p"), "altered"+event, "emptied"+event, "later it was not prepared",
		"masked step 1 may change its rows", "plain 1", "reloaded"+event)
	output(t, n.pipeline("delete", "p", "--clean"))
}

// bank runs pgbench's transactions, and counts the acknowledged commits.
type bank struct {
	t            *testing.T
	script       string
	acknowledged atomic.Int64
}

func (b *bank) pgbench(d *database, args ...string) string {
	out, err := exec.Command(testkit.Program(b.t, "pgbench"), append(args, d.url())...).CombinedOutput()
	if err != nil {
		b.t.Errorf("pgbench: %v\n%s", err, out)
	}
	return string(out)
}

var (
	processed   = regexp.MustCompile(`actually processed: (\d+)`)
	switchSteps = regexp.MustCompile(`catch_up=.*`)
)

// open starts the transactions on a database. They run for at least a second.
func (b *bank) open(d *database) (stop func()) {
	var stopped atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for last := false; !last && !b.t.Failed(); {
			last = stopped.Load()
			out := b.pgbench(d, "--no-vacuum", "--file", b.script, "--client=2", "--rate=50", "--time=1")
			if m := processed.FindStringSubmatch(out); m != nil {
				count, _ := strconv.ParseInt(m[1], 10, 64)
				b.acknowledged.Add(count)
			}
		}
	}()
	stop = func() { stopped.Store(true); <-done }
	b.t.Cleanup(stop)
	return stop
}

// TestSwitchUnderPgbench switches forth and back three times. The history gets a key, without which
// each switch would compare all of it.
func TestSwitchUnderPgbench(t *testing.T) {
	testkit.Integration(t, "database servers")
	servers := &switchServers{t: t}
	from, to := servers.source("postgres"), servers.source("postgres")
	for _, d := range []*database{from, to} {
		servers.grant(d, "GRANT SET ON PARAMETER session_replication_role TO "+d.user)
	}
	b := &bank{t: t, script: filepath.Join(t.TempDir(), "transfer.sql")}
	script := strings.ReplaceAll(b.pgbench(from, "--show-script=tpcb-like"), "100000", strconv.Itoa(*switchRows))
	check(t, os.WriteFile(b.script, []byte(script), 0o600))
	b.pgbench(from, "--initialize", "--init-steps=dt")
	// An idle session reports its writes up to 10 seconds late. They would then count as writes to a copy.
	from.db.SetMaxIdleConns(0)
	execute(t, from.db, fmt.Sprintf(`INSERT INTO pgbench_branches VALUES (1,0);
		INSERT INTO pgbench_tellers SELECT generate_series(1,10),1,0;
		INSERT INTO pgbench_accounts SELECT generate_series(1,%d),1,0,'';
		ALTER TABLE pgbench_history ADD id bigserial PRIMARY KEY`, *switchRows))
	b.pgbench(from, "--initialize", "--init-steps=vpf")
	n, name, back := startNode(t), "bank", "bank-back"
	stop, began := b.open(from), time.Now()
	output(t, n.pipeline("create", name, "--from", from.url(), "--to", to.url()))
	n.wait(name)
	t.Logf("%d rows: the load took %.0f s", *switchRows, time.Since(began).Seconds())
	for range 6 {
		earlier, began := b.acknowledged.Load(), time.Now()
		n.ready(name, "--prepare", "--reverse") // it compares all rows, and so also checks the previous switch
		t.Logf("%s was prepared in %.0f s", name, time.Since(began).Seconds())
		stop()
		began = time.Now()
		scopes := n.ready(name, "--reverse")
		pause, transactions := time.Since(began), b.acknowledged.Load()-earlier
		stop = b.open(to)
		t.Logf("%d rows: %s paused for %.1f s, and compared %q", *switchRows, name, pause.Seconds(), scopes)
		if steps := switchSteps.FindAllString(n.Log(1<<20), -1); len(steps) > 0 {
			t.Log(steps[len(steps)-1])
		}
		for _, scope := range scopes { // a transaction changes one row of each table
			_, text, _ := strings.Cut(scope, " ")
			if rows, err := strconv.ParseInt(text, 10, 64); err != nil || rows > transactions {
				t.Errorf("after %d transactions, the switch has compared: %s", transactions, scope)
			}
		}
		output(t, n.pipeline("delete", name, "--clean"))
		from, to, name, back = to, from, back, name
	}
	stop()
	n.wait(name)
	for _, d := range []*database{from, to} {
		requireTexts(t, "transactions", d.texts(t, `SELECT count(*) FROM pgbench_history HAVING sum(delta) = ALL (ARRAY[
			(SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
			(SELECT sum(bbalance) FROM pgbench_branches)])`), strconv.FormatInt(b.acknowledged.Load(), 10))
		requireTexts(t, "wrong accounts", d.texts(t, `SELECT aid FROM pgbench_accounts FULL JOIN
			(SELECT aid, sum(delta) FROM pgbench_history GROUP BY aid) h USING (aid)
			WHERE abalance IS DISTINCT FROM coalesce(sum, 0) LIMIT 10`))
		requireTexts(t, "accounts", d.texts(t, "SELECT count(*) FROM pgbench_accounts"), strconv.Itoa(*switchRows))
	}
	output(t, n.pipeline("delete", name, "--clean"))
}
