package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/mailbox"
)

// Docs: the guide's own files, on a real MySQL and a real mail server, with workers killed while orders change: each cancelled order is told of once, the log has each change
// once, and what somebody then does to it is found.
func TestGuideNotificationsAndAudit(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	server, box, dir := testkit.MySQL(t), mailbox.Start(t, false), t.TempDir()
	db, name := testkit.Database(t, server)
	exe := func(query string, args ...any) {
		t.Helper()
		if _, err := db.ExecContext(ctx, query, args...); err != nil {
			t.Fatal(err)
		}
	}
	exe("CREATE TABLE orders (id BIGINT PRIMARY KEY, customer VARCHAR(80), total DECIMAL(10,2), status ENUM('new','paid','cancelled'))")
	for id := range 40 {
		exe("INSERT INTO orders VALUES (?, 'Ada & Søn', ?, 'paid')", id, 980+id)
	}
	broker := embeddedBroker(t)
	passwords := []string{"SHOP_PASSWORD=" + server.Password, "SMTP_PASSWORD=" + mailbox.Password}
	f, cluster := nodesWithEnv(t, passwords, 3, "--brokers", broker)
	host, port, _ := strings.Cut(box.Addr, ":")
	for _, c := range guide(t, examples+"Notifications and audit", map[string]string{
		`"mysql.example", "database.port": "3306"`: fmt.Sprintf(`%q, "database.port": %q`, server.Host(), server.Port()), `"cdc"`: fmt.Sprintf("%q", server.User),
		"shop.orders\"": name + ".orders\"", `"smtp.example.com", "smtp.port": "587"`: fmt.Sprintf(`%q, "smtp.port": %q, "https.ssl.ca": %q`, host, port, box.CA), "/srv/audit": dir,
	}) {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, "shop"); err != nil {
		t.Fatal(err)
	}
	kill := map[int]string{12: "cancelled", 25: "trail"}
	for id := range 40 {
		exe("UPDATE orders SET status='cancelled' WHERE id=?", id)
		if kill[id] != "" {
			killOne(ctx, t, f, cluster, "worker", kill[id])
			cluster = fleet.Cluster{Client: api.NewClient(alive(f).REST)}
		}
		exe("UPDATE orders SET status='new' WHERE id=?", id)
		exe("UPDATE orders SET status='cancelled' WHERE id=?", id) // not again within a day
	}
	var want []string
	for id := 20; id < 40; id++ {
		want = append(want, fmt.Sprintf("Order %d is cancelled: Ada & Søn has cancelled order %d of %d.00. It was paid.", id, id, 980+id))
	}
	told := func() (out []string) {
		had := map[string]bool{}
		for _, m := range box.Mails() {
			if !had[m.ID] { // a kill right behind the server's answer has a mail come again: a mailbox shows it once
				out = append(out, m.Subject+": "+strings.TrimSpace(m.Text))
			}
			had[m.ID] = true
		}
		slices.Sort(out)
		return out
	}
	testkit.Eventually(t, time.Minute, "each cancelled order is told of", func() error {
		if got := told(); len(got) < len(want) {
			return fmt.Errorf("%d mails, want %d", len(got), len(want))
		}
		return nil
	})
	verify := func() (string, error) {
		out, err := exec.CommandContext(ctx, bin, "verify", "audit", dir, "--url", "http://"+strings.TrimPrefix(alive(f).REST, "http://")).CombinedOutput()
		return string(out), err
	}
	const changes = 40 + 3*40
	var files []string
	testkit.Eventually(t, time.Minute, "the log has each change", func() error {
		n := 0
		var err error
		if files, err = filepath.Glob(filepath.Join(dir, "*", "*", "*.jsonl")); err != nil {
			return err
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			n += strings.Count(string(b), `"offset":`)
		}
		if n != changes {
			return fmt.Errorf("%d records, want %d", n, changes)
		}
		return nil
	})
	if out, err := verify(); err != nil || strings.Count(out, "whole") != 2 {
		t.Errorf("%v\n%s", err, out)
	}
	if got := told(); !slices.Equal(got, want) {
		t.Errorf("told:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(files[0], []byte(strings.Replace(string(b), "Ada", "Eve", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := verify(); err == nil || !strings.Contains(out, "hash and content do not match") {
		t.Errorf("a log that was changed: %v\n%s", err, out)
	}
}
