package systest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// TestIcebergPlugin runs Apache Iceberg's own sink while records arrive. The number of tasks changes, and the node of
// the committing task is killed. Then that task's next node is suspended, while its Java program runs on. DuckDB must
// find each record once.
func TestIcebergPlugin(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 15*time.Minute)
	defer cancel()
	python, broker, pg := testkit.PythonWith(t, "duckdb"), testkit.Kafka(t), testkit.PostgreSQL(t)
	catalog, database := pg.Database(t)
	name, warehouse := testkit.UniqueName("ice"), t.TempDir()
	admin, producer := kafkaClients(ctx, t, broker)
	for topic, n := range map[string]int32{name: 3, name + "-control": 1} {
		if err := admin.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: n, Replication: 1}); err != nil {
			t.Fatal(err)
		}
	}
	// One coordinator and a long lease: Java programs that start keep the nodes from the processor for seconds.
	args := []string{"--brokers", broker, "--lease-ms", "10000", "--roles", "coordinator"}
	f, cluster := nodes(t, 1, append(testkit.ConnectPlugins(t, "iceberg"), args...)...)
	f.Args[len(f.Args)-1] = "worker"
	for _, id := range []string{"worker1", "worker2"} {
		n, err := f.Add(id)
		if err == nil {
			err = errors.Join(n.Start(), n.WaitReady(ctx))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	config := map[string]string{
		"connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "tasks.max": "3", "topics": name,
		"value.converter": "json", "iceberg.tables": "shop.orders", "iceberg.tables.auto-create-enabled": "true",
		"iceberg.catalog.catalog-impl": "org.apache.iceberg.jdbc.JdbcCatalog",
		"iceberg.catalog.uri":          "jdbc:postgresql://" + pg.Addr + "/" + database,
		"iceberg.catalog.jdbc.user":    pg.User, "iceberg.catalog.jdbc.password": pg.Password,
		"iceberg.catalog.io-impl":   "org.apache.iceberg.hadoop.HadoopFileIO",
		"iceberg.catalog.warehouse": "file://" + warehouse,
		"iceberg.control.topic":     name + "-control", "iceberg.control.commit.interval-ms": "3000",
		"iceberg.control.commit.timeout-ms": "5000", "iceberg.kafka.bootstrap.servers": broker,
		"iceberg.kafka.auto.offset.reset": "earliest", "iceberg.kafka.session.timeout.ms": "10000",
	}
	create(ctx, t, cluster, name, config)
	const batch = 6
	w := writeOn(100*time.Millisecond, func(n int) error {
		var msgs []kafka.Message
		for id := (n - 1) * batch; id < n*batch; id++ {
			msgs = append(msgs, kafka.Message{Topic: name, Partition: int32(id % 3), Value: fmt.Appendf(nil, `{"id":%d}`, id)})
		}
		return errors.Join(producer.Send(ctx, msgs), producer.Commit(ctx))
	})
	var metadata string
	reaches := func(what string, want int) {
		t.Helper()
		began := time.Now()
		testkit.Eventually(t, 3*time.Minute, what, func() error {
			if err := catalog.QueryRowContext(ctx, "SELECT metadata_location FROM iceberg_tables").Scan(&metadata); err != nil {
				return err
			}
			if n, err := icebergRows(metadata); err != nil || n < want {
				return errors.Join(fmt.Errorf("%d of %d rows", n, want), err)
			}
			return nil
		})
		t.Logf("%s: after %v", what, time.Since(began).Round(time.Second))
	}
	reaches("rows arrive", batch*(w.count()+20))

	// The old committer must stop, or it keeps the control topic from the new one.
	config["tasks.max"] = "2"
	if _, err := cluster.PutConfig(ctx, name, config); err != nil {
		t.Fatal(err)
	}
	reaches("rows arrive with fewer tasks", batch*(w.count()+50))

	killed := ownerOf(ctx, t, f, cluster, name) // the first task has the first partition, so it commits
	killed.Kill()
	reaches("rows arrive after the kill", batch*(w.count()+50))
	if err := errors.Join(killed.Start(), killed.WaitReady(ctx)); err != nil {
		t.Fatal(err)
	}

	suspended := ownerOf(ctx, t, f, cluster, name)
	if err := suspended.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	reaches("rows arrive while the node is suspended", batch*(w.count()+50))
	if err := suspended.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	written := batch * w.stop(t)
	reaches("all rows arrive", written)
	// The count alone could hide duplicates behind rows that are still on their way.
	testkit.Eventually(t, time.Minute, "the group's offsets are at the end", func() error {
		offsets, err := admin.GroupOffsets(ctx, "connect-"+name)
		for p := range int32(3) {
			if offsets[kafka.TopicPartition{Topic: name, Partition: p}] != int64(written/3) {
				return errors.Join(fmt.Errorf("%v, want %d each", offsets, written/3), err)
			}
		}
		return nil
	})

	cmd := exec.CommandContext(ctx, python, "-c", readIcebergIDs, metadata)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	ids := strings.Fields(string(out))
	if err != nil || len(ids) != written {
		t.Errorf("DuckDB reads %d rows, want %d: %v", len(ids), written, err)
	}
	for want, id := range ids {
		if id != strconv.Itoa(want) {
			t.Fatalf("row %d has id %s", want, id)
		}
	}
}

// readIcebergIDs prints the sorted ids of the table with the given metadata file.
const readIcebergIDs = `import glob, sys
sys.path.insert(0, sys.prefix + "/lake")  # make venv has a DuckDB there with packaged extensions
import duckdb
c = duckdb.connect(config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"})
c.execute("SET enable_progress_bar = false")
for name in ("avro", "iceberg"):
    c.execute("LOAD '%s'" % glob.glob(f"{sys.prefix}/lake/*/extensions/*/{name}.duckdb_extension")[0])
print(*(id for (id,) in c.execute(f"SELECT id FROM iceberg_scan('{sys.argv[1]}') ORDER BY id").fetchall()))`

// icebergRows returns the number of rows that a table's metadata file states.
func icebergRows(location string) (int, error) {
	var table struct {
		Snapshots []struct{ Summary map[string]string }
	}
	b, err := os.ReadFile(strings.TrimPrefix(location, "file:"))
	if err == nil {
		err = json.Unmarshal(b, &table)
	}
	if err != nil || len(table.Snapshots) == 0 {
		return 0, err
	}
	return strconv.Atoi(table.Snapshots[len(table.Snapshots)-1].Summary["total-records"])
}

// kafkaClients returns clients that are closed when the test ends.
func kafkaClients(ctx context.Context, t *testing.T, broker string) (*kafka.Admin, *kafka.Producer) {
	t.Helper()
	k := kafka.Config{Brokers: []string{broker}}
	admin, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.Close() })
	producer, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = producer.Close() })
	return admin, producer
}
