package systest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// TestPlugins runs connectors of Kafka Connect's own jars: their keys and checks come by REST, a source writes
// each line once though its node is killed again and again, and a sink loses none. Then it runs the guide.
func TestPlugins(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	broker, guide := embeddedBroker(t), readPluginGuide(t)
	f, cluster := nodes(t, 1, append(guide.nodeFlags(t), "--brokers", broker)...)
	const prefix = "java:org.apache.kafka.connect.file.FileStream"
	const source, sink = prefix + "SourceConnector", prefix + "SinkConnector"
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")

	wrong := map[string]string{"connector.class": source, "file": from, "batch.size": "many"}
	_, err := cluster.Create(ctx, "wrong", wrong)
	missing := `Missing required configuration "topic"`
	if err == nil || !strings.Contains(err.Error(), missing) || !strings.Contains(err.Error(), "batch.size") {
		t.Errorf("a config without topic and with a wrong number: %v; want both named, in Kafka Connect's words", err)
	}

	lists(ctx, t, cluster, source)

	file, err := os.Create(from)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	written := 0
	write := func(n int) {
		t.Helper()
		// A single write: after part of one, the plugin can keep lines in its buffer until the file grows again.
		var lines []byte
		for range n {
			written++
			lines = fmt.Appendf(lines, "line %d\n", written)
		}
		if _, err := file.Write(lines); err != nil {
			t.Fatal(err)
		}
	}
	write(5000)
	create(ctx, t, cluster, "lines", map[string]string{
		"connector.class": source, "file": from, "topic": "lines", "batch.size": "100", "value.converter": "string",
	})
	create(ctx, t, cluster, "copy", map[string]string{
		"connector.class": sink, "file": to, "topics": "lines", "value.converter": "string",
	})
	copied := func() []string {
		b, err := os.ReadFile(to)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
		return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
	}
	for range 2 {
		before := len(copied())
		testkit.Eventually(t, time.Minute, "records flow", func() error {
			if n := len(copied()); n <= before && n < written {
				return fmt.Errorf("the sink has written %d lines", n)
			}
			return nil
		})
		write(5000)
		f.Nodes[0].Kill()
		if err := f.Nodes[0].Start(); err != nil {
			t.Fatal(err)
		}
		if err := f.Nodes[0].WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, time.Minute, "the sink has all lines", func() error {
		lines := copied()
		slices.Sort(lines)
		if n := len(slices.Compact(lines)); n != written {
			return fmt.Errorf("%d of %d lines", n, written)
		}
		return nil
	})
	n := 0
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	err = kafka.ReadToEnd(ctx, k, a, "lines", nil, func(m kafka.Fetched) error {
		if n++; string(m.Value) != fmt.Sprintf("line %d", n) {
			return fmt.Errorf("record %d is %q", n, m.Value)
		}
		return nil
	})
	if err != nil || n != written {
		t.Errorf("the topic has %d records, want each of %d lines once: %v", n, written, err)
	}
	guide.run(ctx, t, cluster, broker)
}

// TestDebeziumPlugin compares what Debezium's own connectors write from here with what they wrote from Kafka Connect.
// Both run in one Java program.
func TestDebeziumPlugin(t *testing.T) {
	t.Parallel()
	// A long lease: after a restart of its task, Debezium's records about the last transaction may differ.
	node := newDebeziumNode(t, append(testkit.ConnectPlugins(t), "--lease-ms", "20000")...)
	t.Run("postgres", func(t *testing.T) {
		likeDebeziumPostgres(t, node, "schemas", "java:io.debezium.connector.postgresql.PostgresConnector", nil)
	})
	t.Run("mysql", func(t *testing.T) {
		// On the shared server, Debezium would lock the tables of all tests, and parse their binlog.
		likeDebezium(t, node, testkit.Instance(t, "mysql"), "mysql", "schemas", "java:", nil)
	})
}

// lists looks for what REST tells of plugins beside the connectors: converters and transforms with their keys, and
// values that fit a config.
func lists(ctx context.Context, t *testing.T, cluster fleet.Cluster, source string) {
	t.Helper()
	var all []api.PluginInfo
	if err := cluster.Do(ctx, http.MethodGet, "/connector-plugins?connectorsOnly=false", nil, &all); err != nil {
		t.Fatal(err)
	}
	const router = "io.debezium.transforms.SchemaChangeEventFilter"
	want := api.PluginInfo{Class: router, Type: "transformation", Version: "3.4.0.Final"}
	if !slices.Contains(all, want) {
		t.Errorf("%+v is not among the %d plugins", want, len(all))
	}
	var keys []api.ConfigKey
	if err := cluster.Do(ctx, http.MethodGet, "/connector-plugins/"+router+"/config", nil, &keys); err != nil {
		t.Fatal(err)
	}
	if len(keys) == 0 || keys[0].Documentation == "" {
		t.Errorf("the keys of %s: %+v", router, keys)
	}
	infos, err := cluster.Validate(ctx, source, map[string]string{
		"name": "x", "connector.class": source, "file": "x", "topic": "x", "transforms": "cast",
		"transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Value", "transforms.cast.spec": "int8",
	})
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, c := range infos.Configs {
		if c.Value.Name == "transforms.cast.type" {
			found = slices.Contains(c.Value.RecommendedValues, "org.apache.kafka.connect.transforms.Filter")
		}
	}
	if !found {
		t.Error("the plugin's recommended transforms are not in the answer")
	}
}
