package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

var ordersLoad = []string{"orders INSERT 1", "orders INSERT 2"}

const ordersTable = "CREATE TABLE orders (id int PRIMARY KEY, total int); INSERT INTO orders VALUES (1, 1), (2, 2)"

// TestPluginAndKafkaTargets sends changes to a plugin of Kafka Connect, and to Apache Kafka.
func TestPluginAndKafkaTargets(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	flags, brokers, source := testkit.ConnectPlugins(t), testkit.Kafka(t), postgresDatabase(t, "REPLICATION")
	r := tableRun{source: source, node: startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: flags})}
	file, prefix := filepath.Join(t.TempDir(), "changes"), testkit.UniqueName("shop")
	r.write(ordersTable)
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [
		{name: topics, url: "kafka://%s/%s.${table}?partitions=3"},
		{name: plugin, class: "java:org.apache.kafka.connect.file.FileStreamSinkConnector",
			config: {file: %q, key.converter: string, value.converter: string}}]}`, source.url(), brokers, prefix, file))
	r.wait("copy")
	r.write("UPDATE orders SET total = 7 WHERE id = 1; DELETE FROM orders WHERE id = 2")
	r.command("table", "reload", "copy", "orders")
	r.wait("copy")
	r.write("INSERT INTO orders VALUES (3, 3)")
	r.wait("copy")
	r.awaitStatus("copy", "copy: streaming")

	want := append([]string{"orders UPDATE 1", "orders DELETE 2", "orders INSERT 3"}, ordersLoad...)
	var lines, messages []string
	text, err := os.ReadFile(file)
	check(t, err)
	for line := range strings.Lines(string(text)) {
		lines = append(lines, canalChange(t, []byte(line)))
	}
	requireTexts(t, "file", lines, want...)
	cluster := kafka.Config{Brokers: strings.Split(brokers, ",")}
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	check(t, err)
	defer admin.Close()
	check(t, kafka.ReadToEnd(t.Context(), cluster, admin, prefix+".orders", nil, func(m kafka.Fetched) error {
		messages = append(messages, canalChange(t, m.Value))
		return nil
	}))
	requireTexts(t, "topic", messages, want...)
}
