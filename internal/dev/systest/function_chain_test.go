package systest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
	"github.com/millrace/millrace/internal/kafka"
)

// Single connectors send changing orders through the SDKs' examples in Go and Python, into a table
// and into files, while a worker dies. The database computes the expected rows.
func TestFunctionChainThroughKill(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	python, server, broker := testkit.PythonWith(t, "grpc"), testkit.MariaDB(t), embeddedBroker(t)
	sdk, err := filepath.Abs("../../../sdk/python")
	if err != nil {
		t.Fatal(err)
	}
	db, name := testkit.Database(t, server)
	_, warehouse := testkit.Database(t, server)
	s, err := shop.Create(ctx, db, 1000)
	if err != nil {
		t.Fatal(err)
	}
	f, cluster := nodes(t, 3, "--brokers", broker)

	prefix, archive := testkit.UniqueName("chain"), t.TempDir()
	topic := prefix + "." + name + ".orders"
	create(ctx, t, cluster, "shop", sourceConfig(server, name, prefix))
	create(ctx, t, cluster, "mask", map[string]string{
		"connector.class": "transform", "tasks.max": "2", "topics": topic,
		"transform.output.topic": "orders.masked", "function.command": mask,
		"topic.creation.default.partitions": "4", "topic.creation.default.replication.factor": "1",
	})
	create(ctx, t, cluster, "route", map[string]string{
		"connector.class": "transform", "tasks.max": "2", "topics": "orders.masked",
		"transform.output.topic": "orders.clean", "transform.routes": "orders.big",
		"function.command": python + " " + sdk + "/examples/route_orders.py", "function.env.PYTHONPATH": sdk + "/src",
		"topic.creation.default.partitions": "4", "topic.creation.default.replication.factor": "1",
	})
	create(ctx, t, cluster, "warehouse", map[string]string{
		"connector.class": "sql", "tasks.max": "2", "topics": "orders.clean,orders.big",
		"connection.url":    fmt.Sprintf("mysql://%s:%s@%s/%s", server.User, server.Password, server.Addr, warehouse),
		"table.name.format": "${table}",
	})
	create(ctx, t, cluster, "archive", map[string]string{
		"connector.class": "file", "topics": "orders.clean,orders.big", "file.path": archive,
	})
	running(ctx, t, cluster)
	compareTables := func() error { return checkChainedOrders(ctx, db, warehouse) }
	testkit.Eventually(t, time.Minute, "the table has the first orders", compareTables)

	from := s.Seq()
	writing, stopWriting := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stopWriting()
	writer.Go(func() {
		if err := s.Write(writing, 300); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, time.Minute, "changes reach the table", func() error {
		return db.QueryRowContext(ctx, "SELECT 1 FROM "+warehouse+".orders WHERE seq > ? LIMIT 1", from).Scan(new(int))
	})
	killOne(ctx, t, f, cluster, "worker", "route")
	stopWriting()
	writer.Wait()

	once(ctx, t, broker, topic, s, from)
	once(ctx, t, broker, "orders.masked", s, from)
	testkit.Eventually(t, time.Minute, "the table has all changes", compareTables)
	testkit.Eventually(t, time.Minute, "the files equal both topics", func() error {
		return checkArchivedOrders(ctx, broker, archive, "orders.clean", "orders.big")
	})
}

// checkChainedOrders compares the warehouse with the result of both functions, written in SQL.
func checkChainedOrders(ctx context.Context, db *sql.DB, warehouse string) error {
	const unchanged = "id, customer_id, BINARY status, quantity, unit_price, BINARY note, created_at, updated_at, seq"
	want := "SELECT " + unchanged + `, BINARY CONCAT(LEFT(email, 1), '***@example.com') AS email,
		BINARY LPAD(RIGHT(phone, 2), LENGTH(phone), '*') AS phone, quantity * unit_price AS total
		FROM orders WHERE customer_id >= 100`
	got := "SELECT " + unchanged + ", BINARY email, BINARY phone, total FROM " + warehouse + ".orders"
	const both = "SELECT (SELECT COUNT(*) FROM (%[1]s EXCEPT %[2]s) a), (SELECT COUNT(*) FROM (%[2]s EXCEPT %[1]s) b)"
	var missing, extra int
	err := db.QueryRowContext(ctx, fmt.Sprintf(both, want, got)).Scan(&missing, &extra)
	if missing+extra > 0 {
		return fmt.Errorf("%d rows are missing, and %d are extra", missing, extra)
	}
	return err
}

// checkArchivedOrders checks that the files below dir have the topics' changes, once and in order.
func checkArchivedOrders(ctx context.Context, broker, dir string, topics ...string) error {
	want, got := map[uint64][]shop.Event{}, map[uint64][]shop.Event{}
	for _, topic := range topics {
		events, n, err := shop.ReadTopic(ctx, []string{broker}, topic)
		if err != nil || n == 0 {
			return errors.Join(err, fmt.Errorf("read no orders from %s", topic))
		}
		maps.Copy(want, events)
	}
	for _, events := range want {
		events[0].Read = false // The files lack the header that marks a snapshot's row.
	}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(strings.TrimSuffix(path, ".part")) != ".jsonl" {
			return err
		}
		text, err := os.ReadFile(path)
		for line := range bytes.Lines(text) {
			var message kafka.Fetched
			message.Value = line
			event, err := shop.ReadEvent(message)
			if err != nil {
				return err
			}
			got[event.ID] = append(got[event.ID], event)
		}
		return err
	})
	if err == nil && !reflect.DeepEqual(want, got) {
		return fmt.Errorf("the changes differ; the topics have %d orders, and the files %d", len(want), len(got))
	}
	return err
}
