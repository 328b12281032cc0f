package pipelinetest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestEventTargets sends changes to a queue, an HTTP endpoint, a chat, an audit table and a sink that is
// named by its class. The endpoint is down at first, and must hold up no other target.
func TestEventTargets(t *testing.T) {
	testkit.Integration(t, "database servers and Redis")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	trail, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, total int,
		tax int GENERATED ALWAYS AS (total / 5) STORED); INSERT INTO orders VALUES (1, 5)`)
	endpoint, endpointURL := httpInbox(t)
	chat, chatURL := httpInbox(t)
	_, queue := testkit.Queue(t, "redis")
	stream, file := testkit.UniqueName("shop"), filepath.Join(t.TempDir(), "changes")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], targets: [
		{name: queue, url: "redis://%s/0?stream=%s.${table}"}, {name: endpoint, url: "%s/in?shop=1"},
		{name: chat, url: "webhook+%s/hook", when: "op != 'delete' && row.total > 100"},
		{name: trail, url: "audit+%s?table=trail"},
		{name: lines, class: FileStreamSink, config: {file: "%s", value.converter: string}}]}`,
		source.url(), queue, stream, endpointURL, chatURL, strings.Split(trail.url, "?")[0], file))
	n.wait("p")

	endpoint.setDown(true)
	execute(t, source.db, `INSERT INTO orders VALUES (2, 500), (3, 7); UPDATE orders SET total = 6 WHERE id = 1;
		DELETE FROM orders WHERE id = 1`)
	awaitRows(t, trail.sql, "SELECT count(*) >= 4 AS complete FROM trail", "true")
	n.awaitStatus("p", "p: degraded", "503")
	endpoint.setDown(false)
	output(t, n.pipeline("table", "reload", "p", "orders"))
	n.awaitStatus("p", "p: streaming")
	n.wait("p")

	ofLog := []string{"orders INSERT 2", "orders INSERT 3", "orders UPDATE 1", "orders DELETE 1"}
	var queued, lines, posted []string
	client := redis.NewClient(&redis.Options{Addr: queue})
	defer client.Close()
	entries, err := client.XRange(t.Context(), stream+".orders", "-", "+").Result()
	check(t, err)
	for _, entry := range entries {
		queued = append(queued, canalChange(t, []byte(entry.Values["value"].(string))))
	}
	requireTexts(t, "queue", queued, append(ofLog, "orders INSERT 1")...)
	text, err := os.ReadFile(file)
	check(t, err)
	for line := range strings.Lines(string(text)) {
		lines = append(lines, canalChange(t, []byte(line)))
	}
	requireTexts(t, "file", lines, append(ofLog, "orders INSERT 1")...)
	for _, body := range endpoint.all() {
		var batch []struct{ Value json.RawMessage }
		check(t, json.Unmarshal([]byte(body), &batch))
		for _, message := range batch {
			posted = append(posted, canalChange(t, message.Value))
		}
	}
	requireTexts(t, "endpoint", slices.Compact(slices.Sorted(slices.Values(posted))), ofLog...)
	if got := chat.all(); len(got) != 1 || !strings.Contains(got[0], "500") {
		t.Errorf("chat: %q", got)
	}

	execute(t, source.db, "CREATE TABLE later (id int PRIMARY KEY, total int); INSERT INTO later VALUES (1, 1)")
	n.wait("p")
	requireChanges(t, "the endpoint", receivedChanges(t, endpoint, "later", "id"), "INSERT 1")
	execute(t, source.db, "ALTER TABLE later RENAME total TO amount; INSERT INTO later VALUES (2, 500)")
	n.awaitStatus("p", "amount in place of total")
}
