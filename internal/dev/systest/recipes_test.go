package systest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// scoringService returns the length of a name. It fails the first request with each idempotency key.
func scoringService(t *testing.T) string {
	var seen sync.Map
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, again := seen.LoadOrStore(r.Header.Get("Idempotency-Key"), true); !again {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		var customer struct{ Name string }
		json.NewDecoder(r.Body).Decode(&customer)
		fmt.Fprintf(w, `{"score":%d}`, len(customer.Name))
	}))
	t.Cleanup(service.Close)
	return service.URL
}

// recipeQueries has, for each copy, the query that gives the same rows at the source.
var recipeQueries = map[string]string{
	"masked.customers": "SELECT id, name, encode(sha256(email::bytea), 'hex') email FROM customers",
	"enriched.orders":  "SELECT o.*, c.name customer_name FROM orders o LEFT JOIN customers c ON c.id = customer_id",
	"sums.totals": `SELECT customer_id::text group_key, customer_id, count(*) row_count, sum(amount) sum_amount
		FROM orders GROUP BY customer_id`,
	"deduped.orders":   "SELECT DISTINCT ON (reference) * FROM orders ORDER BY reference, id",
	"scored.customers": "SELECT *, length(name) score FROM customers",
}

// Docs: the recipes work as they stand, on a worker whose Python has no packages.
func TestGuideRecipes(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "downloads")
	ctx, dir, from, to := t.Context(), t.TempDir(), postgresTables(t, "shop"), postgresTables(t, "")
	search := testkit.Search(t, "opensearch")
	index, url := search.Prefix(t)+"orders", ""
	shell := func(script, input string) string {
		t.Helper()
		script = strings.ReplaceAll(script, "function deploy", "function deploy --start-timeout 1m") // for a busy machine
		cmd := exec.CommandContext(ctx, "bash", "-ec", script)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
		cmd.Env = append(os.Environ(), "MILLRACE_URL="+url, "PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	shell(`python3 -m venv --without-pip bare; mkdir dedupe score`, "")
	f, cluster := nodesWithEnv(t, []string{"PATH=" + dir + "/bare/bin:" + os.Getenv("PATH")}, 1,
		"--brokers", embeddedBroker(t))
	url = cluster.URL
	page, err := os.ReadFile("../../../docs/guides/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("https://scores.example", scoringService(t),
		"postgres://cdc@db.example/shop", from.url, "postgres://loader@dw.example/warehouse", to.url,
		"http://search.example:9200", search.URL, "shop-orders", index).Replace(string(page))
	for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
		if block[1] != "sql" {
			shell(map[string]string{
				"yaml":   "cat >p.yaml; [ $(wc -l <p.yaml) -le 15 ]; millrace apply -f p.yaml",
				"python": "cat >dedupe/main.py", "js": "cat >score/main.mjs", "sh": block[2],
			}[block[1]], block[2])
			continue
		}
		from.run(t, block[2], "INSERT INTO customers VALUES (1,'Ann','ann@example.com','1'), (2,'Bo',NULL,'2')",
			"INSERT INTO orders VALUES (1,1,'a',10.50), (2,1,'a',10.50), (3,2,'b',7), (4,9,'c',1)",
			"INSERT INTO items VALUES (9,1,'tea',1), (10,1,'cup',2), (11,3,'pot',1)")
	}
	check := func(product string, found ...string) {
		for table, query := range recipeQueries {
			sameRows(t, from, query, to, "TABLE "+table)
		}
		testkit.Eventually(t, 30*time.Second, "the search for "+product, func() error {
			var answer struct {
				Hits struct{ Hits []map[string]any }
			}
			search.Call(t, http.MethodGet, "/"+index+"/_search?q=items.product:"+product, "", &answer)
			if !slices.EqualFunc(answer.Hits.Hits, found, func(h map[string]any, id string) bool { return h["_id"] == id }) {
				return fmt.Errorf("it finds %v among %s", answer.Hits.Hits, search.Documents(t, index))
			}
			return nil
		})
	}
	check("pot", "3")
	f.Nodes[0].Kill()
	from.run(t, "INSERT INTO orders VALUES (5,1,'c',3)", "UPDATE orders SET amount = 12 WHERE id = 1",
		"UPDATE customers SET name = 'Anna', email = 'anna@example.com' WHERE id = 1", "DELETE FROM customers WHERE id = 2",
		"INSERT INTO customers VALUES (9,'Cy','cy@example.com',NULL)", "UPDATE items SET order_id = 4 WHERE id = 11",
		"DELETE FROM orders WHERE id = 3", "DELETE FROM items WHERE id = 9",
		"INSERT INTO orders VALUES (6,1,'d',1)", "UPDATE orders SET reference = 'a' WHERE id = 6")
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	check("pot", "4")
	shell("for p in masked enriched documents totals; do millrace pipeline verify $p; done", "")
	state := shell(`topic=$(millrace topic list | grep -o 'connect-deduped.source.step1[^ ]*-state')
		millrace topic records $topic --record-key c`, "")
	if !strings.Contains(state, "value") {
		t.Errorf("the state of reference c: %s", state)
	}
	shell("millrace function deploy x --command x --set function.runtime=python=2.7 2>&1 | grep 'No live worker'", "")
}
