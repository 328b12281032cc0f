package pipelinetest

import (
	"cmp"
	"flag"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var idleCostTables = flag.Int("idle-tables", 20, "the number of tables in TestIdleCost")

// requestCounts returns the requests that a server has got so far, by their beginning or loginRequest.
type requestCounts func() map[string]int

const loginRequest = "login"

// TestIdleCost counts an idle minute in the servers' logs. Then it checks that the source still
// notices changes, without a barrier.
func TestIdleCost(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for name, run := range map[string]func(*testing.T){
		"postgres":  func(t *testing.T) { idleCostOfPostgres(t, true) },
		"unguarded": func(t *testing.T) { idleCostOfPostgres(t, false) },
		"mysql":     func(t *testing.T) { idleCostOfMySQL(t, "mysql", "chdb") },
		"mariadb":   func(t *testing.T) { idleCostOfMySQL(t, "mariadb", "opensearch") },
		"mongodb":   func(t *testing.T) { idleCostOfMongoDB(t, testkit.MongoInstance(t), false, 30) },
		"oplog": func(t *testing.T) { // with the server's default interval, because each entry ends a wait
			idleCostOfMongoDB(t, testkit.MongoInstance(t, "setParameter=periodicNoopIntervalSecs=10"), true, 30)
		},
		// A mongos gets two reads a second in addition.
		"sharded": func(t *testing.T) { idleCostOfMongoDB(t, testkit.MongoCluster(t), false, 120+30) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

// requireIdleMinute polls the status for a minute, and calls neighbour, which writes to another database.
func (r tableRun) requireIdleMinute(statementsMax int, servers map[string]requestCounts, neighbour func()) {
	r.wait("copy")
	r.await("the first comparisons", func() bool {
		isOpen := func(t api.PipelineTable) bool { return t.Proof == nil }
		return r.source == nil || !slices.ContainsFunc(r.parsedStatus().Tables, isOpen)
	})
	spend := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(min(2*time.Second, time.Until(end))) {
			r.status()
			neighbour()
		}
	}
	spend(35 * time.Second)
	before := map[string]map[string]int{}
	for name, counts := range servers {
		before[name] = counts()
	}
	spend(time.Minute)
	for name, counts := range servers {
		now, requests, list := counts(), 0, ""
		for request, n := range now {
			if n -= before[name][request]; n > 0 {
				requests, list = requests+n, list+fmt.Sprintf("\n%d × %s", n, request)
			}
		}
		logins := now[loginRequest] - before[name][loginRequest]
		r.t.Logf("%s: %d statements, %d logins%s", name, requests-logins, logins, list)
		const statementsOfLogin = 4 // they set the session up, and ask for the end of the log
		if requests-logins > statementsMax+logins*statementsOfLogin || logins > 1 {
			r.t.Errorf("%s: want at most %d statements and one login", name, statementsMax)
		}
	}
}

func (r tableRun) applyIdleCostPipeline(second string) {
	for i := range *idleCostTables {
		r.write(fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, v int); INSERT INTO t%[1]d VALUES (1, 1)", i))
	}
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], steps: [{mapping: 'row.v != 0', tables: [t0]}], "+
		"targets: [{name: one, url: %q}, {name: two, %s}]}", r.source.url(), r.tg.url, second))
}

func idleCostOfPostgres(t *testing.T, guarded bool) {
	server := testkit.PostgresInstance(t, "logging_collector=on", "log_statement=all", "log_connections=on",
		"log_rotation_size=0", "log_rotation_age=0", "log_line_prefix='%d:'")
	admin := open(t, "pgx", server.URL)
	logOf := func(d *database) requestCounts {
		line := regexp.MustCompile(d.name + `:LOG:  (?:connection authorized|(?:statement|execute [^:]*): (.{1,50}))`)
		return func() map[string]int {
			log, counts := "", map[string]int{}
			check(t, admin.QueryRow("SELECT pg_read_file(pg_current_logfile())").Scan(&log))
			for _, m := range line.FindAllStringSubmatch(log, -1) {
				counts[cmp.Or(m[1], loginRequest)]++
			}
			return counts
		}
	}
	// Without the event trigger, each write to the server causes searches for lost keys, also a target's.
	role, statementsMax, purpose, neighbour := "REPLICATION", 60, "", func() {}
	if guarded {
		role, statementsMax, purpose = "SUPERUSER", 30, ", for: application"
		neighbour = func() { execute(t, admin, "CREATE TABLE busy AS SELECT 1; DROP TABLE busy") }
	}
	source := postgresDatabaseOn(t, server, role)
	one, two := postgresDatabaseOn(t, server, ""), postgresDatabaseOn(t, server, "")
	r := tableRun{startNode(t), source, sqlTarget(t, one)}
	r.write("CREATE TABLE keyless AS SELECT 1 AS id")
	r.applyIdleCostPipeline(fmt.Sprintf("url: %q%s", two.url(), purpose))
	r.requireIdleMinute(statementsMax,
		map[string]requestCounts{"source": logOf(source), "one": logOf(one), "two": logOf(two)}, neighbour)

	var end string
	check(t, admin.QueryRow("SELECT pg_current_wal_flush_lsn()::text").Scan(&end))
	r.await("the slot's advance", func() (ok bool) {
		check(t, admin.QueryRow("SELECT confirmed_flush_lsn>='"+end+"' FROM pg_replication_slots").Scan(&ok))
		return ok
	})
	execute(t, admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "+
		"WHERE application_name LIKE 'millrace%' AND backend_type='client backend'")
	r.write("ALTER TABLE t1 DROP CONSTRAINT t1_pkey")
	dropped := time.Now()
	testkit.Eventually(t, time.Minute, "an update without a key", func() error {
		_, err := source.db.Exec("UPDATE t1 SET v=2")
		return err
	})
	t.Logf("the table without a key was writable after %v", time.Since(dropped))
	r.write("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1); INSERT INTO keyless VALUES (2)")
	execute(t, one.db, "DELETE FROM t2")
	r.await("the rows", func() bool {
		found, _ := one.query("SELECT 1 AS n FROM late, keyless, t2") // a table may still be missing
		return len(found.rows) == 2
	})
}

func idleCostOfMySQL(t *testing.T, kind, httpKind string) {
	server := testkit.Instance(t, kind, "general_log=1", "log_output=TABLE")
	source, one, busy := mysqlSource(t, kind, server), mysqlDatabase(t, kind, server), mysqlDatabase(t, kind, server)
	execute(t, one.db, fmt.Sprintf("GRANT ALL ON %s.* TO %s", one.name, one.user))
	logOf := func(d *database) requestCounts {
		return func() map[string]int {
			found, err := d.query("SELECT IF(command_type='Connect', 'login', CAST(argument AS CHAR(50))) AS request " +
				"FROM mysql.general_log WHERE command_type<>'Quit' AND " +
				"IF(command_type='Connect', argument, user_host) LIKE '" + d.user + "%'")
			check(t, err)
			counts := map[string]int{}
			for _, row := range found.rows {
				counts[fmt.Sprintf("%s", row["request"])]++
			}
			return counts
		}
	}
	r := tableRun{startNode(t), source, sqlTarget(t, one)}
	two, requests := countHTTPRequests(t, newTarget(t, httpKind, source).url)
	r.applyIdleCostPipeline(fmt.Sprintf("url: %q", two))
	r.requireIdleMinute(30, map[string]requestCounts{"source": logOf(source), "one": logOf(one), httpKind: requests},
		func() { execute(t, busy.db, "CREATE TABLE busy AS SELECT 1 AS id; DROP TABLE busy") })

	r.write("SET sql_log_bin=0; CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1); SET sql_log_bin=1")
	execute(t, one.db, "DELETE FROM t2")
	r.await("the rows", func() bool { return len(r.rowsOf("late"))+len(r.rowsOf("t2")) == 2 })
	r.write("SET GLOBAL binlog_row_image='MINIMAL'")
	r.awaitProblem(connectors.CodeLogIncomplete)
}

// countHTTPRequests returns the URL of a proxy for a target whose server is shared with other tests.
func countHTTPRequests(t *testing.T, address string) (string, requestCounts) {
	u, err := url.Parse(address)
	check(t, err)
	var mu sync.Mutex
	var requests int
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		mu.Lock()
		defer mu.Unlock()
		requests++
		r.Out.URL.Scheme, r.Out.URL.Host = "http", u.Host
	}})
	t.Cleanup(proxy.Close)
	return strings.Replace(address, u.Host, proxy.Listener.Addr().String(), 1), func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		return map[string]int{"request": requests}
	}
}

// idleCostOfMongoDB counts source and target together, without the driver's heartbeats.
func idleCostOfMongoDB(t *testing.T, server testkit.Mongo, readsOplog bool, statementsMax int) {
	ctx := t.Context()
	source, one, busy := server.Database(t), server.Database(t), server.Database(t)
	insert := func(c *mongo.Collection) {
		_, err := c.InsertOne(ctx, bson.M{})
		check(t, err)
	}
	for i := range *idleCostTables {
		insert(source.Collection(fmt.Sprint("t", i)))
	}
	keys, neighbour := "", func() { insert(busy.Collection("busy")) }
	if readsOplog { // it has the entries of all databases
		keys, neighbour = ", config: {capture.mode: oplog}", func() {}
	}
	r := tableRun{node: startNode(t)}
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q%s}], targets: [{url: %q, for: application}]}",
		mongoURL(t, server, source), keys, mongoURL(t, server, one)))
	r.requireIdleMinute(statementsMax, map[string]requestCounts{"server": func() map[string]int {
		status, err := busy.RunCommand(ctx, bson.M{"serverStatus": 1}).Raw()
		check(t, err)
		commands, err := status.Lookup("metrics", "commands").Document().Elements()
		check(t, err)
		counts := map[string]int{}
		for _, c := range commands {
			totals, ok := c.Value().DocumentOK()
			isInternal := strings.HasPrefix(c.Key(), "_")
			if ok && !isInternal && !slices.Contains([]string{"hello", "insert", "serverStatus"}, c.Key()) {
				n, _ := totals.Lookup("total").AsInt64OK()
				counts[c.Key()] = int(n)
			}
		}
		return counts
	}}, neighbour)

	_, err := source.Collection("t0").Indexes().CreateOne(ctx, mongo.IndexModel{Keys: bson.M{"v": 1}})
	check(t, err)
	r.await("the index", func() bool {
		indexes, _ := one.Collection("t0").Indexes().ListSpecifications(ctx)
		return len(indexes) == 2
	})
}

// Each wait includes the check that an idle sink repeats. Any write or row lock changes xmin or xmax.
// The check must still notice a restore.
func TestCheckOfTargetOnlyReads(t *testing.T) {
	testkit.Integration(t, "PostgreSQL")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
	r.write("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: %q}], verify: {every: 'off'}}",
		source.url(), r.tg.url))
	var last string
	r.await("a check without a write", func() bool {
		before := last
		r.wait("copy")
		check(t, r.tg.sql.db.QueryRow("SELECT string_agg(xmin||'/'||xmax, ',') FROM millrace_offsets").Scan(&last))
		return last == before
	})

	execute(t, r.tg.sql.db, "CREATE TABLE backup AS TABLE millrace_offsets")
	r.write("INSERT INTO t VALUES (2)")
	r.wait("copy")
	execute(t, r.tg.sql.db, "DELETE FROM t WHERE id=2; DELETE FROM millrace_offsets; "+
		"INSERT INTO millrace_offsets TABLE backup; DROP TABLE backup")
	r.requireEqual("copy", source, r.tg)
}
