package pipelinetest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/port"
)

// program is a real application, which can run on any database.
type program interface {
	install(d *database)
	// use starts the application, writes, and checks what it reads.
	use(d *database, round int)
	// migrate runs migrations of the application's schema.
	migrate(d *database)
}

// TestMovedApplications copies each application under writes, cuts over, and uses it on the copy.
func TestMovedApplications(t *testing.T) {
	testkit.Integration(t, "database servers")
	for name, app := range map[string]func(*testing.T) program{
		"gitea":   func(t *testing.T) program { return gitea{t, t.TempDir()} },
		"redmine": func(t *testing.T) program { return redmine{t} },
	} {
		t.Run(name, func(t *testing.T) {
			source, target, app := mysqlSource(t, "mariadb", testkit.MariaDB(t)), postgresDatabase(t, ""), app(t)
			app.install(source)
			m, _ := startMove(t, source, target)
			app.use(source, 0)
			// Both applications know that PostgreSQL distinguishes case.
			t.Log(m.run("cutover", "app", "--accept", "collation:*"))
			app.use(target, 1)
			app.migrate(target)
			app.use(target, 2)
		})
	}
	t.Run("airflow", func(t *testing.T) {
		source, target, app := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, ""), airflow{t, t.TempDir()}
		app.run(source, "db", "migrate")
		m, _ := startMove(t, source, target)
		app.use(source, 0)
		app.run(source, "db", "downgrade", "--yes", "--to-version", "2.8.0")
		t.Log(m.run("cutover", "app"))
		app.run(target, "db", "migrate")
		app.use(target, 1)
		target.expect(t, "SELECT count(*) FROM dag_run WHERE state='success'", "2")
	})
}

// applicationURL returns the application's own URL, with a scheme for its driver.
func (d *database) applicationURL(scheme string) string {
	return fmt.Sprintf("%s://%s:%s@%s/%s", scheme, d.appUser, d.appSecret, net.JoinHostPort(d.host, d.port), d.name)
}

type gitea struct {
	t   *testing.T
	dir string
}

const giteaConfig = `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[database]
DB_TYPE = %s
HOST = %s
NAME = %s
USER = %s
PASSWD = %s
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %s
DISABLE_SSH = true
OFFLINE_MODE = true
[cron.update_checker]
ENABLED = false
[oauth2]
ENABLED = false
`

func (g gitea) command(d *database, httpPort string, args ...string) *exec.Cmd {
	kind, config := strings.Replace(d.kind, "mariadb", "mysql", 1), filepath.Join(g.dir, "app.ini")
	check(g.t, os.WriteFile(config, fmt.Appendf(nil, giteaConfig, kind, net.JoinHostPort(d.host, d.port), d.name,
		d.appUser, d.appSecret, httpPort), 0o600))
	return exec.CommandContext(g.t.Context(), unpack(g.t, "gitea")+"/env/bin/gitea",
		append([]string{"--work-path", g.dir, "--config", config}, args...)...)
}

func (g gitea) install(d *database) {
	output(g.t, g.command(d, "0", "migrate"))
	output(g.t, g.command(d, "0", "admin", "user", "create", "--admin", "--username", "Ada", "--password", "a-password",
		"--email", "ada@example.com", "--must-change-password=false"))
}

// migrate repeats the last migrations, because the package has only one release.
func (g gitea) migrate(d *database) {
	execute(g.t, d.db, "UPDATE version SET version=version-5")
	output(g.t, g.command(d, "0", "migrate"))
}

func (g gitea) use(d *database, round int) {
	t := g.t
	address, err := port.Addr()
	check(t, err)
	_, httpPort, _ := net.SplitHostPort(address)
	log, err := os.Create(filepath.Join(g.dir, "web.log"))
	check(t, err)
	server := g.command(d, httpPort, "web")
	server.Stdout, server.Stderr = log, log
	check(t, server.Start())
	defer func() {
		_, _, _ = server.Process.Kill(), server.Wait(), log.Close() // the kill is an error
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s", text[max(0, len(text)-4000):])
		}
	}()
	call := func(method, path, body string) (http.Header, error) {
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+"/api/v1"+path,
			strings.NewReader(body))
		check(t, err)
		request.SetBasicAuth("ada", "a-password")
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return nil, err
		}
		if response.Body.Close() != nil || response.StatusCode >= 300 {
			return nil, fmt.Errorf("%s %s: %s", method, path, response.Status)
		}
		return response.Header, nil
	}
	testkit.Eventually(t, 30*time.Second, "Gitea starts", func() error {
		_, err := call("GET", "/version", "")
		return err
	})
	repository := fmt.Sprint("/repos/ada/r", round)
	for _, c := range [][3]string{
		{"POST", "/user/repos", fmt.Sprintf(`{"name": "r%d", "private": true}`, round)},
		{"POST", repository + "/issues", `{"title": "Größe 😀"}`},
		{"POST", repository + "/issues/1/comments", `{"body": "It's done"}`},
		{"PATCH", repository + "/issues/1", `{"state": "closed"}`},
	} {
		_, err := call(c[0], c[1], c[2])
		check(t, err)
	}
	header, err := call("GET", "/repos/issues/search?state=closed", "")
	if check(t, err); header.Get("X-Total-Count") != strconv.Itoa(round+1) {
		t.Errorf("Gitea finds %s closed issues in round %d", header.Get("X-Total-Count"), round)
	}
}

type redmine struct{ t *testing.T }

func (r redmine) run(d *database, action string) {
	root := unpack(r.t, "redmine")
	script, err := filepath.Abs("testdata/redmine.rb")
	check(r.t, err)
	address := d.applicationURL("postgresql")
	if !d.isPostgres() {
		address = d.applicationURL("mysql2") + "?encoding=utf8mb4"
	}
	cmd := exec.CommandContext(r.t.Context(), root+"/bin/ruby", script, root+"/usr/share/redmine", action)
	cmd.Dir = r.t.TempDir()
	cmd.Env = append(os.Environ(), "DATABASE_URL="+address, "SECRET_KEY_BASE=test", "RAILS_ENV=production")
	output(r.t, cmd)
}

func (r redmine) install(d *database)    { r.run(d, "install") }
func (r redmine) use(d *database, _ int) { r.run(d, "edit") }
func (r redmine) migrate(d *database)    { r.run(d, "migrate") }

type airflow struct {
	t    *testing.T
	home string
}

func (a airflow) run(d *database, args ...string) {
	cmd := exec.CommandContext(a.t.Context(), unpack(a.t, "airflow")+"/env/bin/python",
		append([]string{"-m", "airflow"}, args...)...)
	cmd.Env = append(os.Environ(), "AIRFLOW_HOME="+a.home, "AIRFLOW__CORE__LOAD_EXAMPLES=false",
		"AIRFLOW__DATABASE__SQL_ALCHEMY_CONN="+d.applicationURL("postgresql"))
	output(a.t, cmd)
}

const airflowDAG = `from airflow.decorators import dag, task

@dag(schedule=None)
def sums():
    task(lambda: {"sum": 3}, task_id="add")()

sums()
`

func (a airflow) use(d *database, round int) {
	check(a.t, os.MkdirAll(a.home+"/dags", 0o700))
	check(a.t, os.WriteFile(a.home+"/dags/sums.py", []byte(airflowDAG), 0o600))
	a.run(d, "dags", "test", "sums", fmt.Sprint("2025-01-0", round+1))
}
