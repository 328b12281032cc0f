package systest

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// guided are the connectors of a guide, from its own blocks.
type guided struct {
	Name   string            `json:"name"`
	Config map[string]string `json:"config"`
}

var jsonBlock = regexp.MustCompile("(?ms)^```json\n(.*?)^```$")

// examples is the page of single connectors. The heading of a section follows it.
const examples = "connector-examples.md#"

// guideText returns a guide, or for FILE#HEADING one of its sections.
func guideText(t *testing.T, page string) string {
	t.Helper()
	file, heading, _ := strings.Cut(page, "#")
	b, err := os.ReadFile("../../../docs/guides/" + file)
	if err != nil {
		t.Fatal(err)
	}
	if heading == "" {
		return string(b)
	}
	_, rest, found := strings.Cut(string(b), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q", file, heading)
	}
	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// guide reads all connectors of a guide, or only the named ones, and replaces their placeholders.
// Each placeholder must occur.
func guide(t *testing.T, page string, replace map[string]string, names ...string) []guided {
	t.Helper()
	text := ""
	for _, block := range jsonBlock.FindAllStringSubmatch(guideText(t, page), -1) {
		text += block[1]
	}
	var pairs []string
	for from, to := range replace {
		if !strings.Contains(text, from) {
			t.Fatalf("%s has no %q any more: adapt the test", page, from)
		}
		pairs = append(pairs, from, to)
	}
	dec := json.NewDecoder(strings.NewReader(strings.NewReplacer(pairs...).Replace(text)))
	var out []guided
	for dec.More() {
		var c guided
		if err := dec.Decode(&c); err != nil {
			t.Fatalf("%s: %v", page, err)
		}
		// The default is made of the connector's name, which guides share, and so do their tests one server.
		if c.Config["connector.class"] == "mysql" {
			c.Config["database.server.id"] = strconv.Itoa(1 + rand.IntN(1_000_000_000))
		}
		if len(names) == 0 || slices.Contains(names, c.Name) {
			out = append(out, c)
		}
	}
	return out
}

// Docs: the guide's own files, on real servers, with a worker and the leader killed while orders change: each order is in PostgreSQL as the function makes it of MySQL's, and
// nothing else; one that PostgreSQL refuses is in the dead letter queue.
func TestGuideMySQLToPostgreSQL(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	server, pg := testkit.MySQL(t), testkit.PostgreSQL(t)
	db, name := testkit.Database(t, server)
	target, targetName := pg.Database(t)
	broker := embeddedBroker(t)
	s, err := shop.Create(ctx, db, 20_000)
	if err != nil {
		t.Fatal(err)
	}
	passwords := []string{"SHOP_PASSWORD=" + server.Password, "WAREHOUSE_PASSWORD=" + pg.Password}
	f, cluster := nodesWithEnv(t, passwords, 3, "--brokers", broker)
	// The function that masks more than the tutorial's, under its name.
	deploy := exec.CommandContext(ctx, bin, "function", "deploy", "mask-emails", "--file", mask, "--url", cluster.URL)
	if out, err := deploy.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, c := range guide(t, "connectors.md", map[string]string{
		`"mysql.example", "database.port": "3306"`: fmt.Sprintf(`%q, "database.port": %q`, server.Host(), server.Port()), `"cdc"`: fmt.Sprintf("%q", server.User),
		"shop.orders\"": name + ".orders\"", "loader@postgres.example:5432/warehouse": pg.User + "@" + pg.Addr + "/" +
			targetName,
	}) {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logState(t, fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}, broker,
				[]string{"shop", "mask-emails", "warehouse"}, []string{"shop." + name + ".orders", "orders.masked"})
		}
	})
	running(ctx, t, cluster)
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var writers sync.WaitGroup
	var writeErr error
	writers.Go(func() { writeErr = s.Write(writing, 500) })
	defer writers.Wait()
	defer stop()
	if err := cluster.WaitCommitted(ctx, "shop"); err != nil {
		t.Fatal(err)
	}
	for _, kill := range []string{"worker", "leader"} {
		time.Sleep(time.Second)
		killOne(ctx, t, f, cluster, kill, "warehouse")
		cluster = fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}
	}
	stop()
	writers.Wait()
	if writeErr != nil {
		t.Fatal(writeErr)
	}
	// PostgreSQL has no text for this one.
	if _, err := db.ExecContext(ctx, "INSERT INTO orders (id,customer_id,email,phone,status,quantity,unit_price,note,created_at,seq) VALUES (999999999,1,'a@b.c',NULL,'new',1,1,'nul \\0 byte','2024-01-01',1)"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the refused order is in the dead letter queue", func() error {
		// Until it is there, the command fails.
		out, _ := exec.CommandContext(ctx, bin, "dlq", "show", "orders.dead", "--url", "http://"+strings.TrimPrefix(alive(f).REST, "http://")).CombinedOutput()
		dead := string(out)
		if !strings.Contains(dead, "999999999") || !strings.Contains(dead, "column note") || !strings.Contains(dead, "NUL byte") {
			return errors.New(dead)
		}
		return nil
	})
	want, err := ordersOf(ctx, db, "SELECT id, customer_id, CONCAT(LEFT(email,1),'***',SUBSTRING(email,LOCATE('@',email))), COALESCE(CONCAT(REPEAT('*',CHAR_LENGTH(phone)-2),RIGHT(phone,2)),'-'), status, quantity, unit_price, COALESCE(note,'-'), "+
		"DATE_FORMAT(created_at,'%Y-%m-%d %H:%i:%s.%f'), DATE_FORMAT(CONVERT_TZ(updated_at,@@session.time_zone,'+00:00'),'%Y-%m-%d %H:%i:%s.%f'), seq, quantity*unit_price FROM orders WHERE id<>999999999 ORDER BY id")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "PostgreSQL holds what the function makes of MySQL's orders", func() error {
		got, err := ordersOf(ctx, target, "SELECT id, customer_id, coalesce(email,'-'), coalesce(phone,'-'), status, quantity, unit_price, coalesce(note,'-'), to_char(created_at,'YYYY-MM-DD HH24:MI:SS.US'), to_char(updated_at AT TIME ZONE 'UTC','YYYY-MM-DD HH24:MI:SS.US'), seq, total FROM orders ORDER BY id")
		if err != nil {
			return err
		}
		if len(got) != len(want) {
			return fmt.Errorf("%d orders, want %d", len(got), len(want))
		}
		for i := range want {
			if got[i] != want[i] {
				return fmt.Errorf("order %s, want %s", got[i], want[i])
			}
		}
		return nil
	})
	t.Logf("%d orders, %d changes: equal", len(want), s.Changes())
}

func ordersOf(ctx context.Context, db *sql.DB, query string) ([]string, error) {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var out []string
	for rows.Next() {
		row := make([]string, 12)
		into := make([]any, len(row))
		for i := range row {
			into[i] = &row[i]
		}
		if err := rows.Scan(into...); err != nil {
			return nil, err
		}
		out = append(out, strings.Join(row, "|"))
	}
	return out, rows.Err()
}
