package systest

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	javaFileSource = "java:org.apache.kafka.connect.file.FileStreamSourceConnector"
	javaFileSink   = "java:org.apache.kafka.connect.file.FileStreamSinkConnector"
)

// TestPluginsWithCanal copies a table with Debezium's Java source and sink through a topic of Canal JSON. Millrace's
// own sink reads the topic too. Both copies must equal the table.
func TestPluginsWithCanal(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	db, name, source, _ := debeziumSource(t, "postgres")
	pg, broker := testkit.PostgreSQL(t), embeddedBroker(t)
	copies, target := pg.Database(t)
	const columns = `(id int PRIMARY KEY, t text, n numeric(20,5), f double precision, b boolean, by bytea, d date,
		ts timestamp, tz timestamptz)`
	run := func(db *sql.DB, statements string) {
		t.Helper()
		if _, err := db.ExecContext(ctx, statements); err != nil {
			t.Fatal(err)
		}
	}
	insert := func(id int) {
		run(db, fmt.Sprintf(`INSERT INTO orders VALUES (%d, 'ä"''', -123456789012345.67891, 0.1, true, '\x00ff',
			'2024-02-29', '2024-02-29 01:02:03.456789', '2024-02-29 01:02:03.456789+05'), (%[1]d+1, '', 0, 0, false, '',
			NULL, NULL, NULL); INSERT INTO orders (id) VALUES (%[1]d+2)`, id))
	}
	run(db, "CREATE TABLE orders "+columns)
	run(copies, "CREATE TABLE by_java "+columns+"; CREATE TABLE orders "+columns)
	insert(1)
	_, cluster := nodes(t, 1, append(testkit.ConnectPlugins(t), "--brokers", broker)...)

	maps.DeleteFunc(source, func(k, _ string) bool { return strings.Contains(k, ".converter") })
	maps.Copy(source, map[string]string{
		"connector.class": "java:" + source["connector.class"], "topic.prefix": "shop", "value.converter": "canal-json",
		"transforms": "route", "transforms.route.type": "RegexRouter",
		"transforms.route.regex": `shop\.public\.(.*)`, "transforms.route.replacement": "$1",
	})
	create(ctx, t, cluster, "canal-"+name, source)
	create(ctx, t, cluster, "by-java", map[string]string{
		"connector.class": "java:io.debezium.connector.jdbc.JdbcSinkConnector", "topics": "orders",
		"connection.url": "jdbc:postgresql://" + pg.Addr + "/" + target, "connection.username": pg.User,
		"connection.password": pg.Password, "value.converter": "canal-json", "collection.name.format": "by_java",
		"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true",
	})
	create(ctx, t, cluster, "by-millrace", map[string]string{
		"connector.class": "sql", "topics": "orders", "connection.url": "jdbc:postgresql://" + pg.Addr + "/" + target,
		"connection.username": pg.User, "connection.password": pg.Password,
	})
	equal := func() error {
		var want, got sql.NullString
		const all = "SELECT string_agg(r::text, E'\n' ORDER BY id) FROM %s r"
		if err := db.QueryRowContext(ctx, fmt.Sprintf(all, "orders")).Scan(&want); err != nil {
			return err
		}
		for _, table := range []string{"orders", "by_java"} {
			if err := copies.QueryRowContext(ctx, fmt.Sprintf(all, table)).Scan(&got); err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("%s has\n%s\nwant\n%s", table, got.String, want.String)
			}
		}
		return nil
	}
	testkit.Eventually(t, 90*time.Second, "the snapshot is copied", equal)
	insert(11)
	run(db, "UPDATE orders SET t = NULL, n = 2 WHERE id = 1; DELETE FROM orders WHERE id = 2")
	run(db, "UPDATE orders SET id = 20 WHERE id = 11")
	testkit.Eventually(t, time.Minute, "the changes are copied", equal)
	first := topicMessages(ctx, t, broker, "orders")[0]
	if !strings.Contains(string(first.Value), `"pkNames":["id"]`) || string(first.Key) != `{"id":1}` {
		t.Errorf("the first message is not Canal JSON with its key: %s %s", first.Key, first.Value)
	}
}

// TestPluginsWithOwnParts runs Kafka's file connectors on a node without the plugins of Confluent and Debezium, so
// Millrace runs their converters and transforms. Another plugin has a config provider, and parts for built-in
// connectors.
func TestPluginsWithOwnParts(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 12*time.Minute)
	defer cancel()
	dir, broker := t.TempDir(), embeddedBroker(t)
	args := append(filePluginAndProvider(ctx, t, dir), "--brokers", broker)
	_, cluster := nodes(t, 1, args...)
	n := partsNode{cluster, broker, dir}

	t.Run("avro", func(t *testing.T) {
		registry := testkit.Registry(t, "", "")
		create(ctx, t, cluster, "to-avro", map[string]string{
			"connector.class": javaFileSource, "file": n.write(t, "lines", "one\ntwo\n"), "topic": "avro",
			"transforms": "wrap", "transforms.wrap.type": "HoistField$Value", "transforms.wrap.field": "line",
			"value.converter": "avro", "value.converter.schema.registry.url": registry.URL,
		})
		create(ctx, t, cluster, "from-avro", map[string]string{
			"connector.class": javaFileSink, "file": filepath.Join(dir, "avro"), "topics": "avro",
			"value.converter": "io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url": registry.URL,
		})
		n.has(t, "avro", "Struct{line=one}\nStruct{line=two}\n")
		if got := topicMessages(ctx, t, broker, "avro")[0].Value; string(got[5:]) != "\x06one" {
			t.Errorf("the message is not Avro: %q", got)
		}
	})

	t.Run("transforms and dead letters", func(t *testing.T) {
		canal := func(kind, data, old string) string {
			return `{"database":"shop","table":"t","type":"` + kind + `","pkNames":["id"],` +
				`"mysqlType":{"id":"int","v":"varchar(9)"},"data":[` + data + `],"old":[` + old + `]}`
		}
		bad := canal("INSERT", `{"id":"3","v":"x"},{"id":"4","v":"y"}`, "") // Java's Cast rejects both rows
		lines := []string{
			canal("INSERT", `{"id":"1","v":"10"},{"id":"2","v":"20"}`, ""), bad,
			canal("UPDATE", `{"id":"5","v":"20"}`, `{"id":"2"}`),
		}
		create(ctx, t, cluster, "to-canal", map[string]string{
			"connector.class": javaFileSource, "file": n.write(t, "canal", strings.Join(lines, "\n")+"\n"), "topic": "canal",
			"value.converter": "string",
		})
		create(ctx, t, cluster, "from-canal", map[string]string{
			"connector.class": javaFileSink, "file": filepath.Join(dir, "rows"), "topics": "canal",
			"value.converter": "canal-json", "transforms": "route,add,unwrap,cast,topic",
			"transforms.route.type": "RegexRouter", "transforms.route.regex": ".*", "transforms.route.replacement": "old",
			"transforms.add.type": "Parts$Append", "transforms.add.suffix": "", "transforms.add.topic": "new",
			"transforms.unwrap.type": "ExtractNewRecordState", "transforms.unwrap.delete.tombstone.handling.mode": "rewrite",
			"transforms.cast.type": "Cast$Value", "transforms.cast.spec": "v:int8",
			"transforms.topic.type": "InsertField$Value", "transforms.topic.topic.field": "at",
			"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead",
			"errors.deadletterqueue.topic.replication.factor": "1",
		})
		n.has(t, "rows", "Struct{id=1,v=10,__deleted=false,at=new}\nStruct{id=2,v=20,__deleted=false,at=new}\n"+
			"Struct{id=2,v=20,__deleted=true,at=new}\nStruct{id=5,v=20,__deleted=false,at=new}\n")
		waitForMessages(ctx, t, broker, "dead", showValue, bad) // one dead letter for both rows
	})

	t.Run("provider", func(t *testing.T) {
		n.write(t, "secret-in", "hello\n")
		create(ctx, t, cluster, "built-in", map[string]string{
			"connector.class": "FileStreamSource", "file": "${vault:files:in}", "topic": "secret", "value.converter": "string",
		})
		sink := map[string]string{
			"connector.class": javaFileSink, "file": "${vault:files:out}", "topics": "secret", "value.converter": "string",
		}
		create(ctx, t, cluster, "plugin", sink)
		n.has(t, "secret-out", "hello\n")
		var tasks any
		err := cluster.Do(ctx, "GET", "/connectors/plugin/tasks", nil, &tasks)
		if text := fmt.Sprint(tasks); err != nil || strings.Contains(text, "secret-out") {
			t.Errorf("the stored task has the secret: %s, %v", text, err)
		}
		sink["file"] = "${vault:files:other}"
		rejectsConfig(ctx, t, cluster, `the config provider vault has no key "other"`, sink)
	})
	t.Run("expiring secrets", func(t *testing.T) { n.expiry(ctx, t) })
	t.Run("parts in built-in connectors", func(t *testing.T) { n.chain(ctx, t) })
	t.Run("tasks and offsets of a sink", func(t *testing.T) { n.keeper(ctx, t) })
	t.Run("parts that hang and crash", func(t *testing.T) { n.failures(ctx, t) }) // last: it ends the provider, too
}

// filePluginAndProvider returns the flags of a node with two plugins: Kafka's file connectors, and testdata/plugin
// with the config provider vault. The provider's secrets are the paths of two files in dir.
func filePluginAndProvider(ctx context.Context, t *testing.T, dir string) []string {
	t.Helper()
	args := testkit.ConnectPlugins(t)
	path, host, classes := t.TempDir(), args[3], t.TempDir()
	settings := "config.providers=vault\nconfig.providers.vault.class=example.Vault\n"
	for _, key := range []string{"in", "out"} {
		settings += fmt.Sprintf("config.providers.vault.param.files/%s=%s/secret-%[1]s\n", key, dir)
	}
	services := filepath.Join(classes, "META-INF", "services")
	manifest := func(service, classes string) error {
		return os.WriteFile(services+"/org.apache.kafka."+service, []byte(classes+"\n"), 0o600)
	}
	for _, err := range []error{
		os.Symlink(filepath.Join(args[1], "file"), filepath.Join(path, "file")),
		os.WriteFile(filepath.Join(dir, "providers"), []byte(settings), 0o600),
		os.MkdirAll(services, 0o700),
		manifest("common.config.provider.ConfigProvider", "example.Vault"),
		manifest("connect.transforms.Transformation", "example.Parts$Broken\nexample.Parts$Append"),
		manifest("connect.transforms.predicates.Predicate", "example.Parts$Quiet"),
		manifest("connect.sink.SinkConnector", "example.Keeper"),
		manifest("connect.storage.Converter", "example.Parts$Reversed"),
		manifest("connect.storage.HeaderConverter", "example.Parts$Reversed"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range [][]string{
		{
			"javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", host + "/*", "-d", classes,
			"testdata/plugin/Vault.java", "testdata/plugin/Parts.java", "testdata/plugin/Keeper.java",
		},
		{"jar", "cf", filepath.Join(path, "vault.jar"), "-C", classes, "."},
	} {
		if out, err := exec.CommandContext(ctx, c[0], c[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", c[0], err, out)
		}
	}
	args[1] = path
	return append(args, "--plugin.providers.file", filepath.Join(dir, "providers"))
}

// rejectsConfig checks that the cluster rejects a config, and names the cause.
func rejectsConfig(ctx context.Context, t *testing.T, c fleet.Cluster, cause string, config map[string]string) {
	t.Helper()
	if _, err := c.Create(ctx, "refused", config); err == nil || !strings.Contains(err.Error(), cause) {
		t.Errorf("want an error with %q, got %v", cause, err)
	}
}

// topicMessages returns the committed messages of a topic.
func topicMessages(ctx context.Context, t *testing.T, broker, topic string) (out []kafka.Fetched) {
	t.Helper()
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	err = kafka.ReadToEnd(ctx, k, a, topic, nil, func(m kafka.Fetched) error {
		out = append(out, m)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
