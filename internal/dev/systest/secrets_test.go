package systest

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// What a reference resolves to leaves a node by no answer, log line at DEBUG or error, however the connector does. A password that a config
// says in clear is in the answers that are the config, which clients change and send back, as with Kafka Connect, and in no others.
func TestSecretsStay(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	srv := testkit.MariaDB(t)
	db, name := testkit.Database(t, srv)
	const inEnv, inClear = "Hush-0-env", "Hush-1-clear"
	f, c := nodesWithEnv(t, []string{"STAY_SECRET=" + inEnv}, 1, "--brokers", embeddedBroker(t))
	base := f.Nodes[0].REST
	if status, body := do(t, base, "PUT", "/admin/loggers/root", `{"level":"DEBUG"}`, "application/json"); status/100 != 2 {
		t.Fatalf("log level: %d %s", status, body)
	}
	configs := map[string]map[string]string{}
	for at, x := range []struct{ name, given, resolved string }{{"ref", "${env:STAY_SECRET}", inEnv}, {"clear", inClear, inClear}} {
		user := fmt.Sprintf("stay%d%d", at, time.Now().UnixNano()%1e9)
		for _, q := range []string{fmt.Sprintf("CREATE USER %s@'%%' IDENTIFIED BY '%s'", user, x.resolved), fmt.Sprintf("GRANT ALL ON `%s`.* TO %s@'%%'", name, user)} {
			if _, err := db.ExecContext(ctx, q); err != nil {
				t.Fatal(err)
			}
		}
		t.Cleanup(func() {
			if db, err := sql.Open("mysql", srv.DSN); err == nil {
				_, _ = db.Exec("DROP USER IF EXISTS " + user)
				_ = db.Close()
			}
		})
		configs[x.name] = map[string]string{
			"connector.class": "sql", "topics": "stay", "connection.url": "mysql://" + srv.Addr + "/" + name, "connection.user": user, "connection.password": x.given,
			"restart.backoff.ms": "100",
		}
		create(ctx, t, c, x.name, configs[x.name])
	}
	running(ctx, t, c)
	isConfig := func(path string) bool {
		return path == "/connectors?expand=info" || path == "/connectors/clear" || strings.HasSuffix(path, "/clear/config") || strings.HasSuffix(path, "/clear/tasks") || strings.HasSuffix(path, "/clear/tasks-config")
	}
	said := map[string]bool{}
	look := func(what, text string, ofConfig bool) {
		t.Helper()
		for _, s := range []string{inEnv, inClear} {
			if strings.Contains(text, s) {
				said[what] = true
				if s == inEnv || !ofConfig {
					t.Errorf("%s tells %s:\n%s", what, s, text)
				}
			}
		}
	}
	everywhere := func() {
		t.Helper()
		for _, path := range []string{"/connectors", "/connectors?expand=info", "/connectors?expand=status", "/metrics", "/millrace/v1/cluster"} {
			_, body := do(t, base, "GET", path, "", "")
			look(path, body, isConfig(path))
		}
		for name, config := range configs {
			for _, path := range []string{"", "/config", "/status", "/tasks", "/tasks-config", "/tasks/0/status", "/topics", "/offsets"} {
				path = "/connectors/" + name + path
				status, body := do(t, base, "GET", path, "", "")
				if status != 200 {
					t.Errorf("GET %s: %d %s", path, status, body)
				}
				look(path, body, isConfig(path))
			}
			for _, path := range []string{"/millrace/v1/connectors/" + name + "/progress", "/millrace/v1/connectors/" + name + "/logs"} {
				_, body := do(t, base, "GET", path, "", "")
				look(path, body, false)
			}
			given, err := json.Marshal(config)
			if err != nil {
				t.Fatal(err)
			}
			_, body := do(t, base, "PUT", "/connector-plugins/"+config["connector.class"]+"/config/validate", string(given), "application/json")
			look("validate "+name, body, false)
			wrong := strings.Replace(string(given), `"topics"`, `"topcis"`, 1)
			_, body = do(t, base, "PUT", "/connectors/"+name+"/config", wrong, "application/json")
			if !strings.Contains(body, "topcis") {
				t.Errorf("a wrong config was taken: %s", body)
			}
			look("a wrong config "+name, body, false)
		}
		log, err := os.ReadFile(f.Nodes[0].LogPath())
		if err != nil {
			t.Fatal(err)
		}
		look("the node's log", string(log), false)
	}
	everywhere()
	if !said["/connectors/clear/config"] {
		t.Error("the config in clear is not answered as it was given")
	}
	for name, config := range configs { // now the server refuses both
		if _, err := db.ExecContext(ctx, "DROP USER "+config["connection.user"]); err != nil {
			t.Fatal(err)
		}
		_, body := do(t, base, "POST", "/connectors/"+name+"/restart?includeTasks=true", "", "")
		look("restart "+name, body, false)
	}
	testkit.Eventually(t, 30*time.Second, "both tasks fail", func() error {
		for name := range configs {
			if _, body := do(t, base, "GET", "/connectors/"+name+"/status", "", ""); !strings.Contains(body, "refuses the login") {
				return fmt.Errorf("%s: %s", name, body)
			}
		}
		return nil
	})
	// An error that quotes what the reference resolves to.
	configs["spill"] = map[string]string{"connector.class": "file", "topics": "stay", "file.path": "/proc/${env:STAY_SECRET}", "restart.backoff.ms": "100"}
	create(ctx, t, c, "spill", configs["spill"])
	testkit.Eventually(t, 30*time.Second, "the path can't be made", func() error {
		if _, body := do(t, base, "GET", "/connectors/spill/status", "", ""); !strings.Contains(body, "/proc/") {
			return fmt.Errorf("no trace with the path: %s", body)
		}
		return nil
	})
	everywhere()
	if log := f.Nodes[0].Log(1 << 20); !strings.Contains(log, "level=DEBUG") {
		t.Error("the log has no line at DEBUG")
	}
}

// A database that takes connections and says nothing does not keep validate waiting: the look at it ends after 2 s,
// and the rest of the limit is for a busy machine. The mistake is bound to its key.
func TestValidateSilentDatabase(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0") // the kernel takes connections, nobody reads them
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	host, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	f, _ := nodes(t, 1, "--brokers", embeddedBroker(t))
	source := map[string]string{"topic.prefix": "p", "database.hostname": host, "database.port": port, "database.user": "u", "database.password": "p"}
	for _, x := range []struct {
		class, key string
		more       map[string]string
	}{
		{"mysql", "database.hostname", source},
		{"io.debezium.connector.mysql.MySqlConnector", "database.hostname", source},
		{"postgres", "database.hostname", source},
		{"sql", "connection.url", map[string]string{"topics": "t", "connection.url": "mysql://u:p@" + l.Addr().String() + "/d"}},
		{"sql", "connection.url", map[string]string{"topics": "t", "connection.url": "postgres://u:p@" + l.Addr().String() + "/d"}},
	} {
		given := map[string]string{"connector.class": x.class, "name": "silent"}
		maps.Copy(given, x.more)
		if x.class == "postgres" {
			given["database.dbname"] = "d"
		}
		body, err := json.Marshal(given)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		status, answer := do(
			t, f.Nodes[0].REST, "PUT", "/connector-plugins/"+x.class+"/config/validate", string(body),
			"application/json",
		)
		took := time.Since(began)
		var out struct {
			Configs []struct {
				Value struct {
					Name   string   `json:"name"`
					Errors []string `json:"errors"`
				} `json:"value"`
			} `json:"configs"`
		}
		if err := json.Unmarshal([]byte(answer), &out); err != nil || status != 200 {
			t.Fatalf("%s: %d %v %s", x.class, status, err, answer)
		}
		var keys []string
		for _, c := range out.Configs {
			if len(c.Value.Errors) > 0 {
				keys = append(keys, c.Value.Name)
				t.Logf("%s: %s: %s", x.class, c.Value.Name, c.Value.Errors)
			}
		}
		if !slices.Equal(keys, []string{x.key}) {
			t.Errorf("%s: errors of %v, want %s", x.class, keys, x.key)
		}
		if took > 5*time.Second {
			t.Errorf("%s took %v", x.class, took)
		}
		t.Logf("%s: %v", x.class, took)
	}
}
