package pipelinetest

import (
	"compress/gzip"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// application is a real program with its database. prepare installs it, and returns a function that uses it.
type application struct {
	name, source string
	targets      []string
	minTables    int
	prepare      func(t *testing.T, d *database) (use func(round int))
	// hasNULBytes means that its texts have NUL bytes, which PostgreSQL takes only with on_misfit: replace.
	hasNULBytes bool
	// afterCutover uses the application on its first target. It may be nil.
	afterCutover func(t *testing.T, d *database)
}

var sqlTargets = []string{"postgres", "mysql"}

var applications = []application{
	{
		name: "wordpress", source: "mariadb", targets: sqlTargets, minTables: 12, prepare: prepareWordPress,
		hasNULBytes: true,
	},
	{name: "mediawiki", source: "mariadb", targets: sqlTargets, minTables: 55, prepare: prepareMediaWiki},
	{name: "zabbix", source: "mariadb", targets: sqlTargets, minTables: 170, prepare: prepareZabbix},
	{
		name: "wagtail", source: "postgres", targets: []string{"postgres", "mysql", "clickhouse", "iceberg"},
		minTables: 45, prepare: prepareWagtail, afterCutover: func(t *testing.T, d *database) { wagtail(t, d, "page") },
	},
}

// TestApplications copies each database with only --from and --to, while the application runs and the node is killed.
func TestApplications(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, app := range applications {
		t.Run(app.name, app.copy)
	}
}

func (app application) copy(t *testing.T) {
	source := sourceServer(t, app.source)(t)
	use := app.prepare(t, source)
	var targets []target
	for _, kind := range app.targets {
		if *targetList == "" || slices.Contains(strings.Split(*targetList, ","), kind) {
			targets = append(targets, newTarget(t, kind, source))
		}
	}
	n := startNode(t)
	for i, tg := range targets {
		if !app.hasNULBytes || tg.kind != "postgres" {
			output(t, n.pipeline("create", tg.kind, "--from", source.url(), "--to", tg.url))
			continue
		}
		n.prints("on_misfit: replace", "plan", tg.kind, "--from", source.url(), "--to", tg.url)
		n.apply(fmt.Sprintf("{pipeline: %s, sources: [{url: %q}], targets: [{url: %q, on_misfit: replace}]}",
			tg.kind, source.url(), tg.url))
		targets[i].mappings.nulBytes = true
	}
	use(0)
	n.Kill()
	use(1)
	n.start()
	use(2)
	if found := len(source.tables(t)); found < app.minTables {
		t.Fatalf("the application has only %d tables", found)
	}
	for _, tg := range targets {
		t.Run(tg.kind, func(t *testing.T) {
			node{n.Node, t}.requireEqual(tg.kind, source, tg)
			output(t, n.pipeline("verify", tg.kind))
			if app.afterCutover != nil && tg.kind == app.targets[0] {
				t.Logf("%s", output(t, n.pipeline("cutover", tg.kind, "--accept", "*")))
				app.afterCutover(t, tg.sql)
			}
		})
	}
}

// unpack returns the folder of a private copy of a package.
func unpack(t *testing.T, name string) string {
	return strings.TrimSpace(string(output(t, exec.Command("../testkit/servers/unpack", name))))
}

func (d *database) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "DB_HOST="+d.host, "DB_PORT="+d.port, "DB_NAME="+d.name, "DB_USER="+d.appUser,
		"DB_PASSWORD="+d.appSecret)
	return cmd
}

func php(t *testing.T, d *database, args ...string) *exec.Cmd {
	root := unpack(t, "php")
	return d.command(root+"/bin/php", append([]string{"-n", "-c", root + "/php.ini"}, args...)...)
}

func prepareWordPress(t *testing.T, d *database) func(int) {
	root := unpack(t, "wordpress") + "/usr/share/wordpress"
	edit := func(int) { output(t, php(t, d, "testdata/wordpress.php", root, "edit")) }
	output(t, php(t, d, "testdata/wordpress.php", root, "install"))
	edit(0)
	return edit
}

func prepareMediaWiki(t *testing.T, d *database) func(int) {
	scripts, settings := unpack(t, "mediawiki")+"/usr/share/mediawiki/maintenance/", t.TempDir()
	output(t, php(t, d, scripts+"install.php", "--dbserver", net.JoinHostPort(d.host, d.port), "--dbname", d.name,
		"--dbuser", d.appUser, "--dbpass", d.appSecret, "--confpath", settings, "--server", "http://localhost",
		"--pass", "a long test password", "Wiki", "Admin"))
	maintain := func(input, script string, args ...string) {
		cmd := php(t, d, append([]string{scripts + script, "--conf", settings + "/LocalSettings.php"}, args...)...)
		cmd.Stdin = strings.NewReader(input)
		output(t, cmd)
	}
	return func(round int) {
		maintain("It's [[Größe]] 😀 [[Category:Orders]]", "edit.php", fmt.Sprint("订单", round))
		maintain(fmt.Sprintln("订单"+fmt.Sprint(round-1)), "deleteBatch.php")
		maintain("", "updateSpecialPages.php") // rewrites the query caches, which have no key
	}
}

func prepareZabbix(t *testing.T, d *database) func(int) {
	run := func(name string) {
		file, err := os.Open(filepath.Join(unpack(t, "zabbix"), "usr/share/zabbix-server-mysql", name+".sql.gz"))
		check(t, err)
		defer file.Close()
		cmd := exec.Command(testkit.Program(t, "mysql"), "--no-defaults", "--default-character-set=utf8mb4",
			"-h"+d.host, "-P"+d.port, "-u"+d.appUser, "-p"+d.appSecret, d.name)
		cmd.Stdin, err = gzip.NewReader(file)
		check(t, err)
		output(t, cmd)
	}
	execute(t, d.db, "ALTER DATABASE "+d.name+" COLLATE utf8mb4_bin")
	run("schema")
	run("images")
	run("data")
	return func(round int) {
		execute(t, d.db, fmt.Sprintf("INSERT INTO history SELECT itemid, %d, itemid / 7, 0 FROM items LIMIT 500", round))
		// This delete cascades through many tables.
		execute(t, d.db, "DELETE FROM hosts WHERE status = 3 AND hostid NOT IN (SELECT templateid FROM optemplate) "+
			"ORDER BY hostid LIMIT 2")
		if round == 1 {
			run("history_pk_prepare") // an upgrade that renames tables and creates new ones under their names
		}
	}
}

func wagtail(t *testing.T, d *database, args ...string) {
	python := unpack(t, "wagtail") + "/env/bin/python"
	output(t, d.command(python, append([]string{"testdata/wagtail_site.py"}, args...)...))
}

// prepareWagtail leaves nearly all migrations for the time in which the pipelines run.
func prepareWagtail(t *testing.T, d *database) func(int) {
	wagtail(t, d, "migrate", "auth", "0001")
	return func(round int) {
		if round < 2 {
			wagtail(t, d, "migrate", "wagtailcore", []string{"0060", "0072"}[round])
			return
		}
		wagtail(t, d, "migrate")
		wagtail(t, d, "page")
	}
}
