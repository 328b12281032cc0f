package pipelinetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/network/backoff"
)

// toolRun is a pipeline with a mask and a join, whose source is rebuilt by a tool for online
// changes.
type toolRun struct {
	node
	source *database
	target target
}

const toolRows = 600

// expectedCopies includes the rows that a reload has saved.
var expectedCopies = regexp.MustCompile(`^public\.(users|orders)(__(saved|work)_\w+)?$|millrace`)

func newToolRun(t *testing.T, source *database) *toolRun {
	r := &toolRun{node: startNode(t), source: source, target: newTarget(t, "postgres", source)}
	numbers := fmt.Sprintf("seq_1_to_%d", toolRows)
	if source.isPostgres() {
		numbers = fmt.Sprintf("generate_series(1, %d) seq", toolRows)
	}
	execute(t, source.db, fmt.Sprintf(`CREATE TABLE users (id int PRIMARY KEY, email varchar(40), n int);
		CREATE TABLE orders (id int PRIMARY KEY, uid int, v int, FOREIGN KEY (uid) REFERENCES users(id));
		CREATE TABLE tokens (id int PRIMARY KEY, token varchar(40));
		INSERT INTO users SELECT seq, concat('secret', seq), 0 FROM %s;
		INSERT INTO orders SELECT id, id, 0 FROM users; INSERT INTO tokens SELECT id, email FROM users`, numbers))
	return r
}

func (r *toolRun) create() {
	r.apply(fmt.Sprintf(`{pipeline: shop, sources: [{url: %q}], targets: [{url: %q}], exclude: [tokens], steps: [
		{mapping: 'row.change("email", "***")', tables: [users]},
		{join: {table: orders, with: {user: {table: users, on: uid=id, columns: [email, n]}}}}]}`,
		r.source.url(), r.target.url))
	r.t.Cleanup(func() { // the slot would keep the database
		_, err := api.NewClient(r.REST).DeletePipeline(context.WithoutCancel(r.t.Context()), "shop", true,
			api.DiscardWaiting)
		check(r.t, err)
	})
}

// during runs migrate under writes. The pipeline must not ask for a person meanwhile, and must have
// the right copy afterwards.
func (r *toolRun) during(migrate func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var others sync.WaitGroup
	stop := func() { cancel(); others.Wait() }
	defer stop()
	others.Go(func() { r.keepWriting(ctx) })
	others.Go(func() {
		for backoff.Sleep(ctx, 200*time.Millisecond) == nil {
			status, _ := r.pipeline("status", "shop").CombinedOutput()
			state, _, _ := strings.Cut(string(status), "\n")
			if strings.Contains(state, "degraded") || strings.Contains(state, "failed") {
				r.t.Errorf("the status is\n%s", status)
				return
			}
		}
	})
	migrate()
	r.wait("shop")
	stop()
	r.requireRightCopy()
}

// keepWriting ignores errors, because the tools cause deadlocks.
func (r *toolRun) keepWriting(ctx context.Context) {
	for backoff.Sleep(ctx, 30*time.Millisecond) == nil {
		for _, statement := range []string{
			"UPDATE users SET n=n+1, email=concat('secret', n) WHERE id=%d", "DELETE FROM orders WHERE id=%d",
			"INSERT INTO orders (id, uid, v) VALUES (%d, 1, 0)", "UPDATE orders SET v=v+1, uid=id WHERE id=%d",
		} {
			_, _ = r.source.db.Exec(fmt.Sprintf(statement, 1+rand.IntN(toolRows)))
		}
	}
}

func (r *toolRun) requireRightCopy() {
	t, copies := r.t, r.target.sql
	t.Helper()
	r.wait("shop")
	requireTexts(t, "users", copies.texts(t, "SELECT id, email, n FROM users"),
		r.source.texts(t, "SELECT id, '***' email, n FROM users")...)
	requireTexts(t, "orders", copies.texts(t, "SELECT id, uid, v, user_email, user_n FROM orders"),
		r.source.texts(t, "SELECT o.id, uid, v, '***' email, n FROM orders o JOIN users u ON u.id=uid")...)
	for _, name := range copies.texts(t, "SELECT format('%I.%I', schemaname, tablename) FROM pg_tables "+
		"WHERE schemaname !~ '^(pg_|information_schema)'") {
		if !expectedCopies.MatchString(name) {
			t.Errorf("the target has the table %s", name)
		}
		requireTexts(t, "secrets in "+name, copies.texts(t, "SELECT t::text FROM "+name+" t WHERE t::text ~ 'secret'"))
	}
}

// startTool starts a tool, and returns when a query of the source has a row. finish waits for its
// end.
func (r *toolRun) startTool(cmd *exec.Cmd, begun string) (finish func()) {
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	check(r.t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	testkit.Eventually(r.t, 20*time.Second, "the working table", func() error {
		if len(ended) > 0 {
			r.t.Fatalf("%s has ended early: %v\n%s", cmd.Path, <-ended, &log)
		}
		if len(r.source.texts(r.t, begun)) == 0 {
			return fmt.Errorf("%s has no row", begun)
		}
		return nil
	})
	return func() {
		if err := <-ended; err != nil {
			r.t.Fatalf("%s: %v\n%s", cmd.Path, err, &log)
		}
	}
}

func (r *toolRun) reload() {
	output(r.t, r.pipeline("reload", "shop"))
	r.wait("shop")
}

// startPercona starts pt-online-schema-change, which waits before the swap until finish is called.
func (r *toolRun) startPercona(table, change string, options ...string) (finish func()) {
	d, pause := r.source, r.t.TempDir()+"/pause"
	check(r.t, os.WriteFile(pause, nil, 0o600))
	dsn := fmt.Sprintf("h=%s,P=%s,u=%s,p=%s,D=%s,t=%s", d.host, d.port, d.appUser, d.appSecret, d.name, table)
	cmd := exec.CommandContext(r.t.Context(), unpack(r.t, "percona")+"/bin/pt-online-schema-change", append(options,
		dsn, "--alter", change, "--execute", "--chunk-size=200", "--sleep=0.3", "--no-version-check",
		"--recursion-method=none", "--plugin", "./testdata/percona_pause.pl")...)
	cmd.Env = append(os.Environ(), "PAUSE_FILE="+pause)
	wait := r.startTool(cmd, "SELECT 1 FROM information_schema.triggers WHERE trigger_schema=DATABASE() "+
		"AND event_manipulation='INSERT'")
	return func() {
		check(r.t, os.Remove(pause))
		wait()
	}
}

func TestPerconaBehindSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := newToolRun(t, sourceServer(t, "mariadb")(t))
	const rebuild, keep = "--alter-foreign-keys-method=rebuild_constraints", "--no-drop-old-table"
	r.startPercona("users", "ADD a int", rebuild, keep)()

	t.Log("a first start beside a kept original, in the middle of a migration")
	finish := r.startPercona("users", "ADD b int DEFAULT 7", rebuild, keep)
	r.create()
	r.during(func() { r.wait("shop"); finish() })

	t.Log("a reload in the middle of a migration, whose usual name is taken")
	execute(t, r.source.db, "CREATE TABLE _orders_new LIKE orders")
	r.during(func() {
		finish := r.startPercona("orders", "ADD c int")
		r.reload()
		finish()
	})

	t.Log("a migration of an excluded table")
	r.during(func() {
		finish := r.startPercona("tokens", "ADD d int", keep)
		r.wait("shop")
		finish()
	})

	t.Log("a migration that begins while the node is down")
	r.Kill()
	finish = r.startPercona("users", "DROP a", rebuild)
	r.start()
	r.wait("shop")
	r.during(func() { r.reload(); finish() })
	requireTexts(t, "b", r.target.sql.texts(t, "SELECT DISTINCT b FROM users"), "7")
}

// startRepack starts pg_repack, which cannot swap the table's files until finish is called.
func (r *toolRun) startRepack(table string) (finish func()) {
	t, server := r.t, testkit.PostgreSQL(r.t)
	cmd := exec.CommandContext(t.Context(), unpack(t, "repack")+"/bin/pg_repack", "--table", table,
		"--no-kill-backend", "--host", server.Host(), "--port", server.Port(), "--dbname", r.source.name)
	admin, err := url.Parse(server.URL)
	check(t, err)
	secret, _ := admin.User.Password()
	cmd.Env = append(os.Environ(), "PGUSER="+admin.User.Username(), "PGPASSWORD="+secret)
	// After its copy, the tool waits for all older transactions. This one has no ID and no
	// snapshot, so it does not delay the creation of a slot.
	older, err := r.source.db.BeginTx(t.Context(), nil)
	check(t, err)
	t.Cleanup(func() { _ = older.Rollback() })
	wait := r.startTool(cmd, "SELECT 1 FROM pg_class WHERE relnamespace='repack'::regnamespace AND relname ~ '^table_'")
	return func() {
		check(t, older.Rollback())
		wait()
	}
}

func TestRepackBehindSteps(t *testing.T) {
	testkit.InstallRepack(t)
	t.Parallel()
	for _, role := range []string{"REPLICATION", "SUPERUSER"} {
		t.Run(role, func(t *testing.T) {
			r := newToolRun(t, postgresDatabase(t, role))
			execute(t, open(t, "pgx", testkit.PostgreSQL(t).WithDatabase(r.source.name)), "CREATE EXTENSION pg_repack")

			t.Log("a first start in the middle of a run")
			finish := r.startRepack("users")
			r.create()
			r.during(func() { r.wait("shop"); finish() })

			t.Log("a reload in the middle of a run")
			r.during(func() {
				finish := r.startRepack("users")
				r.wait("shop")
				r.reload()
				finish()
				r.startRepack("orders")()
			})
		})
	}
}
