package systest

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// docs/guides/search-by-meaning.md as it stands, with its real model: the question finds the order that the page shows.
// Afterwards, an order whose note changes gets another embedding. One whose price changes keeps its own.
func TestGuideSearchByMeaning(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 15*time.Minute)
	defer cancel()
	server, pg := testkit.MySQL(t), testkit.PostgreSQL(t)
	db, name := testkit.Database(t, server)
	target, targetName := pg.Database(t)
	testkit.AddVector(t, target) // installs it where it is missing
	broker := embeddedBroker(t)
	passwords := []string{"SHOP_PASSWORD=" + server.Password, "WAREHOUSE_PASSWORD=" + pg.Password}
	_, cluster := nodesWithEnv(t, passwords, 1, "--brokers", broker)
	const table = "CREATE TABLE orders (id INT PRIMARY KEY AUTO_INCREMENT, customer VARCHAR(40), price DECIMAL(10,2))"
	if _, err := db.ExecContext(ctx, table); err != nil {
		t.Fatal(err)
	}
	create(ctx, t, cluster, "shop", map[string]string{
		"connector.class": "mysql", "database.hostname": server.Host(), "database.port": server.Port(),
		"database.user": server.User, "database.password": "${env:SHOP_PASSWORD}",
		"topic.prefix": "shop", "table.include.list": name + ".orders",
	})
	r := &reader{cluster: cluster, broker: broker, dir: t.TempDir()}
	r.cwd = r.dir
	if err := os.Mkdir(filepath.Join(r.dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	sdk, err := filepath.Abs("../../../sdk")
	if err != nil {
		t.Fatal(err)
	}
	for from, to := range map[string]string{bin: "bin/millrace", sdk: "sdk"} {
		if err := os.Symlink(from, filepath.Join(r.dir, to)); err != nil {
			t.Fatal(err)
		}
	}
	r.env = slices.Concat(os.Environ(), passwords, []string{
		"PATH=" + filepath.Join(r.dir, "bin") + ":" + os.Getenv("PATH"), "MILLRACE_URL=" + cluster.URL,
		// hf crashes if the environment sets a timeout above the 24 days that Python's sockets accept.
		"HF_HUB_ETAG_TIMEOUT=600",
	})
	// make prepares this environment, so that the page has little to install.
	environment := filepath.Join(r.dir, "embeddings")
	if cache := os.Getenv("MILLRACE_CACHE"); cache != "" {
		environment = filepath.Join(cache, "embeddings")
	}
	warehouse := strings.TrimPrefix(pg.WithDatabase(targetName), "postgres://")
	r.addresses = strings.NewReplacer("/srv/embeddings", environment, "shop.orders", name+".orders",
		"loader@postgres.example:5432/warehouse", pg.User+"@"+pg.Addr+"/"+targetName,
		"postgres@postgres.example:5432/warehouse", warehouse, "loader:secret@postgres.example:5432/warehouse", warehouse)
	const page = "the guide" // TestManual leaves it out by its name
	r.databases = map[string]*sql.DB{page: db}

	text, err := os.ReadFile("../../../docs/guides/search-by-meaning.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := codeBlock.FindAllStringSubmatch(string(text), -1)
	search, shown := blocks[len(blocks)-2][2], blocks[len(blocks)-1][2]
	for _, b := range blocks[:len(blocks)-2] {
		r.block(ctx, t, page, b[1], b[2])
	}
	if t.Failed() {
		return
	}
	searched := func(want string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, "the search finds "+want, func() error {
			cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", r.addresses.Replace(search))
			cmd.Dir, cmd.Env = r.dir, r.env
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), want) {
				return fmt.Errorf("%w\n%s", err, out)
			}
			return nil
		})
	}
	searched(shown)

	// The embedding follows its note, and stays when something else changes, in one flush with the insert or in another.
	var before string
	const embedding = "SELECT embedding::text FROM order_search WHERE customer='Bob'"
	if err := target.QueryRowContext(ctx, embedding).Scan(&before); err != nil {
		t.Fatal(err)
	}
	for _, q := range []string{
		"UPDATE orders SET price=31 WHERE customer='Bob'",
		"INSERT INTO orders (customer, price, note) VALUES ('Mia', 1, 'Ring the bell twice')",
		"UPDATE orders SET price=2 WHERE customer='Mia'",
	} {
		if _, err := db.ExecContext(ctx, q); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, time.Minute, "the new prices, with the embeddings", func() error {
		var n int
		const q = "SELECT count(embedding) FROM order_search WHERE (customer, price) IN (('Bob', 31), ('Mia', 2))"
		err := target.QueryRowContext(ctx, q).Scan(&n)
		if err == nil && n != 2 {
			err = fmt.Errorf("%d rows", n)
		}
		return err
	})
	var after string
	if err := target.QueryRowContext(ctx, embedding).Scan(&after); err != nil || after != before {
		t.Errorf("the embedding changed with the price: %v", err)
	}
	const change = "UPDATE orders SET note='It is for his birthday party' WHERE customer='Joe'"
	if _, err := db.ExecContext(ctx, change); err != nil {
		t.Fatal(err)
	}
	searched(" Joe ")
}
