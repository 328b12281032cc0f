package systest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// People's ways through the console, in a browser: internal/console/web/test has them.
func TestConsole(t *testing.T) {
	t.Parallel()
	const web = "../../console/web"
	testkit.Program(t, "chromium")
	testkit.Program(t, web+"/node_modules/.bin/esbuild")
	ctx, cancel := testkit.Context(t, 14*time.Minute)
	defer cancel()
	data, logins := t.TempDir(), ""
	for user, role := range map[string]string{"alice": "admin", "rita": "read"} {
		line, err := login.UserLine(user, role, "wonder")
		if err != nil {
			t.Fatal(err)
		}
		logins += line + "\n"
	}
	path := filepath.Join(t.TempDir(), "logins")
	orders := `{"id":1,"total":5}` + "\n" + `{"id":2,"total":15.5}` + "\n" + `{"id":3,"total":250}` + "\n"
	if err := os.WriteFile(path, []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(data+"/orders.jsonl", []byte(orders), 0o600); err != nil {
		t.Fatal(err)
	}
	broker := embeddedBroker(t)
	writeOddRecords(ctx, t, broker)
	f, _ := begin(t, 1, &fleet.Fleet{
		Bin: bin, Dir: t.TempDir(), Login: "Basic YWxpY2U6d29uZGVy", Args: []string{
			"--brokers", broker,
			"--rest-logins", path,
		},
	})
	db, name := testkit.Database(t, testkit.MySQL(t))
	customers := make([]string, 3000)
	for i := range customers {
		customers[i] = fmt.Sprintf("(%d, 'customer %d', '%d')", i+1, i+1, 20+i%60)
	}
	customers[4] = "(5, 'customer 5', 'unknown')" // which a mapping fails at
	for _, statement := range []string{
		"CREATE TABLE items (id int PRIMARY KEY, name varchar(20), price double)",
		"INSERT INTO items VALUES (1, 'teapot', 5), (2, 'samovar', 500)",
		"CREATE TABLE customers (id int PRIMARY KEY, name varchar(20), age varchar(20))",
		"INSERT INTO customers VALUES " + strings.Join(customers, ","),
	} {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			t.Fatal(err)
		}
	}
	my, pg := testkit.MySQL(t), testkit.PostgreSQL(t)
	_, copies := pg.Database(t)
	env := append(os.Environ(), "CONSOLE_URL="+f.Nodes[0].REST+"/ui/", "ADMIN=alice:wonder", "READER=rita:wonder",
		"DATA="+data, "OUT="+t.TempDir(), "STAMP="+stampFunction(t),
		"MYSQL="+strings.Join([]string{my.Host(), my.Port(), my.User, my.Password, name}, " "),
		"POSTGRES="+pg.WithDatabase(copies))
	// One after the other: Node.js sorts files that it gets together, and the journeys begin with an empty cluster.
	for _, file := range []string{"test/draft.js", "test/journeys.js", "test/firstvisit.js"} {
		run := exec.CommandContext(ctx, "node", "--test", file)
		run.Dir, run.Env = web, env
		out, err := run.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		for line := range strings.Lines(string(out)) {
			if strings.Contains(line, "| ") { // a task of a first visit: its clicks and seconds
				t.Log(strings.TrimSpace(line))
			}
		}
	}
}

// writeOddRecords fills the topic odd with records that other consoles have shown wrongly.
func writeOddRecords(ctx context.Context, t *testing.T, broker string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	must(err)
	defer a.Close()
	must(a.EnsureTopic(ctx, "odd", kafka.TopicConfig{Partitions: 1}))
	p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	must(err)
	defer p.Close()
	for key, value := range map[string][]byte{
		"digits":           []byte(`{"id":23958446825181076828,"price":0.12345678901234567890}`),
		"\x00\x00\xff\xfe": []byte(`{"binary":"key"}`),
		"gone":             nil,
		"line":             []byte("[WARN] disk a, b: 90 % ]] full"),
		"markup":           []byte(`{"<b>x</b>":"<img src=x>"}`),
		"huge":             []byte(`{"list":[` + strings.Repeat(`{"a":"b"},`, 80_000) + `1]}`),
	} {
		must(p.Send(ctx, []kafka.Message{{Topic: "odd", Key: []byte(key), Value: value}}))
	}
	must(p.Commit(ctx))
}
