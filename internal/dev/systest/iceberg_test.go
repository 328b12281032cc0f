package systest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// duckIceberg prints what the guide's query finds, with the extensions that Python's packages have.
const duckIceberg = `import glob, os, sys
sys.path.insert(0, sys.prefix + "/lake")
import duckdb, duckdb_extension_avro, duckdb_extension_iceberg
c = duckdb.connect(config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"})
c.execute("SET enable_progress_bar = false")
for package in (duckdb_extension_avro, duckdb_extension_iceberg):
    c.execute(f"LOAD '{glob.glob(os.path.dirname(package.__file__) + '/extensions/*/*.duckdb_extension')[0]}'")
for row in sorted(c.execute(sys.argv[1]).fetchall()):
    print(*row)`

// Docs, I3: the guide's own files and query, on the program that users install, while orders change and the sink's
// node is killed: the lake has what the database has.
func TestGuideIceberg(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 8*time.Minute)
	defer cancel()
	dir, lake := t.TempDir(), t.TempDir()
	build := exec.CommandContext(ctx, "go", "build", "-o", filepath.Join(dir, "millrace-iceberg"), ".")
	build.Dir = "../../../connectors/iceberg"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server := testkit.MySQL(t)
	db, name := testkit.Database(t, server)
	exe := func(query string, args ...any) {
		t.Helper()
		if _, err := db.ExecContext(ctx, query, args...); err != nil {
			t.Fatal(err)
		}
	}
	exe("CREATE TABLE orders (id BIGINT PRIMARY KEY, total DECIMAL(10,2) NOT NULL, status VARCHAR(20) NOT NULL)")
	change := func(from, to int) {
		t.Helper()
		for id := from; id < to; id++ {
			exe("INSERT INTO orders VALUES (?, ?, 'new')", id, fmt.Sprintf("%d.25", id))
			if id%2 == 0 {
				exe("UPDATE orders SET status='paid', total=total+1 WHERE id=?", id/2)
			}
			if id%7 == 0 {
				exe("DELETE FROM orders WHERE id=?", id/2)
			}
		}
	}
	change(0, 100)
	f, cluster := nodesWithEnv(t, []string{"SHOP_PASSWORD=" + server.Password}, 3,
		"--brokers", embeddedBroker(t), "--plugin.path", dir)
	for _, c := range guide(t, examples+"Iceberg", map[string]string{
		`"mysql.example", "database.port": "3306"`: fmt.Sprintf(`%q, "database.port": %q`, server.Host(), server.Port()),
		`"cdc"`: fmt.Sprintf("%q", server.User), `.list": "shop"`: fmt.Sprintf(`.list": %q`, name),
		`shop\\.shop\\.`: `shop\\.` + name + `\\.`, "/data/lake": lake, `"10000"`: `"500"`,
	}, "shop", "lake") {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	running(ctx, t, cluster)
	change(100, 200)
	time.Sleep(time.Second) // some snapshots are there, one is in the making
	change(200, 300)
	killOne(ctx, t, f, cluster, "worker", "lake")
	change(300, 400)

	query := regexp.MustCompile(`(?m)^SELECT .*/data/lake/shop/orders.*$`).FindString(guideText(t, examples+"Iceberg"))
	if query == "" {
		t.Fatal("the guide has no query of /data/lake/shop/orders any more")
	}
	sql := strings.ReplaceAll(query, "/data/lake/shop", filepath.Join(lake, name))
	python := filepath.Join(filepath.Dir(testkit.Program(t, "fastavro")), "python3")
	testkit.Eventually(t, time.Minute, "the lake has what the database has", func() error {
		got, err := exec.CommandContext(ctx, python, "-c", duckIceberg, sql).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, got)
		}
		rows, err := db.QueryContext(ctx, "SELECT status, count(*), sum(total) FROM orders GROUP BY status ORDER BY status")
		if err != nil {
			return err
		}
		defer rows.Close()
		var want strings.Builder
		for rows.Next() {
			var status, count, total string
			if err := rows.Scan(&status, &count, &total); err != nil {
				return err
			}
			fmt.Fprintln(&want, status, count, total)
		}
		if diff := cmp.Diff(want.String(), string(got)); diff != "" || want.Len() == 0 {
			return fmt.Errorf("database(-) and lake(+):\n%s", diff)
		}
		return rows.Err()
	})
}
