package systest

import (
	"database/sql"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// The console creates, changes and deletes a pipeline.
func TestConsolePipeline(t *testing.T) {
	t.Parallel()
	browsePipeline(t, &fleet.Fleet{}, []string{"ADMIN=any:one"}, "test/pipeline-draft.js", "test/pipeline.js")
}

// The console handles functions, notifications, a new password, parked rows, a repair and a
// cut-over.
func TestConsolePipelineLife(t *testing.T) {
	t.Parallel()
	dir, logins := t.TempDir(), ""
	for user, role := range map[string]string{"alice": "admin", "olga": "operate:shop"} {
		line, err := login.UserLine(user, role, "wonder")
		if err != nil {
			t.Fatal(err)
		}
		logins += line + "\n"
	}
	path, function := filepath.Join(dir, "logins"), filepath.Join(dir, "mask")
	if err := os.WriteFile(path, []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", function, "../../../sdk/go/examples/maskemails")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	browsePipeline(t, &fleet.Fleet{Login: "Basic YWxpY2U6d29uZGVy", Args: []string{"--rest-logins", path}},
		[]string{"ADMIN=alice:wonder", "OPERATOR=olga:wonder", "MASK=" + function}, "test/pipeline-life.js")
}

// browsePipeline runs browser tests against a new node, a source with three tables, and an empty
// target.
func browsePipeline(t *testing.T, f *fleet.Fleet, env []string, files ...string) {
	t.Helper()
	const web = "../../console/web"
	testkit.Program(t, "chromium")
	testkit.Program(t, web+"/node_modules/.bin/esbuild")
	maria, pg := testkit.MariaDB(t), testkit.PostgreSQL(t)
	source, sourceName := testkit.Database(t, maria)
	target, targetName := pg.Database(t)
	f.Bin, f.Dir, f.Args = bin, t.TempDir(), append(f.Args, "--brokers", embeddedBroker(t))
	f, _ = begin(t, 1, f)
	u := pipelineUser{t, f.Nodes[0], source, target}
	u.writes("CREATE TABLE customers (id int PRIMARY KEY, email varchar(40), born date)",
		"INSERT INTO customers VALUES (1, '<b>ann</b>@example.com', '1990-01-02')",
		"CREATE TABLE items (id bigint PRIMARY KEY, amount varchar(20))", "INSERT INTO items VALUES (9007199254740993, '5')",
		"CREATE TABLE scratch (id int PRIMARY KEY)")
	databases := http.NewServeMux()
	databases.Handle("POST /source", serveSQL(source))
	databases.Handle("POST /target", serveSQL(target))
	server := httptest.NewServer(databases)
	defer server.Close()
	run := exec.CommandContext(t.Context(), "node", append([]string{"--test"}, files...)...)
	run.Dir, run.Env = web, append(append(os.Environ(), env...), "CONSOLE_URL="+u.node.REST+"/ui/", "SQL="+server.URL,
		"MYSQL="+mysqlURLOf(maria, sourceName), "POSTGRES="+pg.WithDatabase(targetName))
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// serveSQL runs the statement in a request's body. It answers a SELECT with its first value.
func serveSQL(db *sql.DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var value sql.NullString
		body, err := io.ReadAll(r.Body)
		if statement := string(body); strings.HasPrefix(statement, "SELECT") {
			err = db.QueryRowContext(r.Context(), statement).Scan(&value)
		} else if err == nil {
			_, err = db.ExecContext(r.Context(), statement)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_, _ = io.WriteString(w, value.String)
	}
}
