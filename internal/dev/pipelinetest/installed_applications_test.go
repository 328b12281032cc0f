package pipelinetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestInstalledApplications moves real applications into the schemas of their own installers.
func TestInstalledApplications(t *testing.T) {
	testkit.Integration(t, "database servers")
	for _, c := range []struct{ name, from, to string }{
		{"roundcube", "mariadb", "postgres"},
		{"mlflow", "mysql", "postgres"},
		{"django", "mariadb", "mysql"},
		{"django", "postgres", "mysql"},
		{"django", "mysql", "postgres"},
	} {
		t.Run(c.name+"-"+c.from+"-"+c.to, func(t *testing.T) {
			source, target := installedEnds(t, c.from, c.to)
			app := &scriptedApplication{t: t, name: c.name, root: unpack(t, c.name), dir: t.TempDir()}
			app.run(source, "install")
			app.use(source, 0)
			app.run(target, "install")
			expectUnchanged := target.watchSchema(t)

			m, _ := startMove(t, source, target, "--replace")
			m.wait()
			app.use(source, 1)
			t.Log(m.run("cutover", "app"))
			expectUnchanged()

			app.use(target, 2)
			if c.name != "roundcube" { // Debian has only one release of it
				app.upgraded = true
				app.run(target, "migrate")
				app.use(target, 3)
			}
		})
	}
}

// scriptedApplication runs an application's own code through a script in testdata.
type scriptedApplication struct {
	t               *testing.T
	name, root, dir string
	// upgraded selects the application's next release, if it has one.
	upgraded bool
}

func (a *scriptedApplication) use(d *database, round int) { a.run(d, strconv.Itoa(round)) }

func (a *scriptedApplication) run(d *database, action string) {
	scripts, err := filepath.Abs("testdata")
	check(a.t, err)
	address := func(mysql, postgres string) string {
		if d.isPostgres() {
			return d.applicationURL(postgres)
		}
		return d.applicationURL(mysql)
	}
	python := a.root + "/env/bin/python"
	args := map[string][]string{
		"roundcube": {
			a.root + "/bin/php", "-n", "-c", a.root + "/php.ini", scripts + "/roundcube.php", a.root,
			address("mysql", "pgsql"),
		},
		"mlflow": {python, "-S", scripts + "/mlflow_store.py", address("mysql+pymysql", "postgresql")},
		"django": {python, "-S", scripts + "/django_shop.py", address("mysql", "postgresql")},
	}[a.name]
	path := a.root + "/lib"
	if a.upgraded {
		path = a.root + "/next:" + path
	}
	cmd := exec.CommandContext(a.t.Context(), args[0], append(args[1:], action)...)
	cmd.Dir, cmd.Env = a.dir, append(os.Environ(), "PYTHONPATH="+path)
	output(a.t, cmd)
}
