package pipelinetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

func (n node) embeddedKafka() kafka.Config {
	brokers, err := fleet.Cluster{Client: api.NewClient(n.REST)}.Brokers(n.t.Context())
	check(n.t, err)
	return kafka.Config{Brokers: brokers}
}

// committedMessages returns a topic's messages, one partition after the other.
func committedMessages(t *testing.T, cluster kafka.Config, topic string) (messages []kafka.Fetched) {
	t.Helper()
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	check(t, err)
	defer admin.Close()
	check(t, kafka.ReadToEnd(t.Context(), cluster, admin, topic, nil, func(m kafka.Fetched) error {
		messages = append(messages, m)
		return nil
	}))
	slices.SortStableFunc(messages, func(a, b kafka.Fetched) int { return int(a.Partition - b.Partition) })
	return messages
}

// Two readers rebuild a table from a compacted topic: one by the guide's rule, and another pipeline.
func TestTruncationInAllPartitions(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	brokers, topic, source := testkit.Kafka(t), testkit.UniqueName("rates"), postgresDatabase(t, "REPLICATION")
	n, copied := startNode(t), newTarget(t, "postgres", source)
	cluster := kafka.Config{Brokers: strings.Split(brokers, ",")}
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	check(t, err)
	defer admin.Close()
	check(t, admin.EnsureTopic(t.Context(), topic,
		kafka.TopicConfig{Partitions: 4, Configs: map[string]string{"cleanup.policy": "compact"}}))
	execute(t, source.db, "CREATE TABLE rates (id int PRIMARY KEY); INSERT INTO rates SELECT generate_series(1, 50)")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{url: "kafka://%s/%s"}]}`,
		source.url(), brokers, topic))
	n.wait("p")
	refill := func(from int) {
		execute(t, source.db, fmt.Sprintf("TRUNCATE rates; INSERT INTO rates SELECT generate_series(%d, %[1]d + 29)", from))
		n.wait("p")
	}
	requireCopy := func(from int) {
		n.wait("q")
		awaitRows(t, copied.sql, "SELECT count(*) || '-' || min(id) AS ids FROM rates", fmt.Sprint("30-", from))
	}
	refill(40)
	refill(60)
	n.apply(fmt.Sprintf(`{pipeline: q, sources: [{url: "kafka://%s/%s"}], routes: [{from: "*", to: rates}],
		targets: [{url: %q}]}`, brokers, topic, copied.url))
	requireCopy(60)
	refill(70)
	requireCopy(70)
	n.Kill()
	n.start()
	requireCopy(70)

	rows := map[string]int32{}
	for _, m := range committedMessages(t, cluster, topic) {
		var value struct{ Type string }
		check(t, json.Unmarshal(m.Value, &value))
		rows[string(m.Key)] = m.Partition
		if value.Type == "TRUNCATE" {
			maps.DeleteFunc(rows, func(_ string, partition int32) bool { return partition == m.Partition })
		}
	}
	var want []string
	for id := 70; id < 100; id++ {
		want = append(want, fmt.Sprintf(`{"id":%d}`, id))
	}
	requireTexts(t, "rows", slices.Collect(maps.Keys(rows)), want...)
	if status := output(t, n.pipeline("status", "p")); strings.Contains(string(status), "was truncated") {
		t.Errorf("the status notes a truncation that was sent:\n%s", status)
	}
}

// A shared step's key reaches all targets of events through a mask, and does not disturb a copy.
func TestKeyOfSharedStep(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	n, copied := startNode(t), newTarget(t, "postgres", source)
	endpoint, endpointURL := httpInbox(t)
	execute(t, source.db, "CREATE TABLE items (id int PRIMARY KEY, pin text); INSERT INTO items VALUES (1, 'a')")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}],
		steps: [{mapping: '{"key": "cart-" + value.data[0].id}'}, {mapping: 'row.change("pin", "*")'}],
		targets: [{name: copy, url: %q}, {name: web, url: %q}, {name: all, url: "kafka:///all", when: "row.id != 3"},
			{name: last, url: "kafka:///last", steps: [{mapping: '{"value": value.type == "DELETE" ? dyn(null) : "text"}'}]}]}`,
		source.url(), copied.url, endpointURL))
	n.wait("p")
	execute(t, source.db, "INSERT INTO items VALUES (2, 'b'), (3, 'c'); DELETE FROM items WHERE id = 1")
	n.wait("p")
	var all, last []string
	for _, m := range committedMessages(t, n.embeddedKafka(), "all") {
		all = append(all, string(m.Key))
	}
	for _, m := range committedMessages(t, n.embeddedKafka(), "last") {
		last = append(last, fmt.Sprintf("%s=%s", m.Key, m.Value))
	}
	requireTexts(t, "keys", all, "cart-1", "cart-2", "cart-1")
	requireTexts(t, "messages", last, "cart-1=text", "cart-2=text", "cart-3=text", "cart-1=")
	if got := strings.Join(endpoint.all(), ""); !strings.Contains(got, `"key":"cart-2"`) {
		t.Errorf("the endpoint has got %s", got)
	}
	awaitRows(t, copied.sql, "SELECT string_agg(id || pin, '' ORDER BY id) AS items FROM items", "2*3*")
}

func TestURLsArriveAsWritten(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const written = "/a%2Fb/c+d;e?z=a+b&flag&a=1&a=%2f&user=bob&ids[]=1;2"
	var requested sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requested.Store(r.RequestURI, true)
		fmt.Fprint(w, `[{"id":1}]`)
	}))
	defer server.Close()
	n := startNode(t)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%[1]s/api%[2]s&table.name=t"}], targets: [
		{name: web, url: "%[1]s/web%[2]s", origins: [log, load]},
		{name: chat, url: "webhook+%[1]s/chat%[2]s&text=hi", origins: [log, load]}]}`, server.URL, written))
	n.wait("p")
	var got []string
	for uri := range requested.Range {
		got = append(got, uri.(string))
	}
	requireTexts(t, "requests", got, "/api"+written, "/web"+written, "/chat"+written)
}
