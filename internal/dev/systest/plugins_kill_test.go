package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// TestPluginsKilled copies a table with Debezium's own PostgreSQL source and JDBC sink while rows are written and the
// node is killed: each change is in the topic once, and the copy is complete.
func TestPluginsKilled(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	args, broker := testkit.ConnectPlugins(t), embeddedBroker(t)
	db, name, source, _ := debeziumSource(t, "postgres")
	// Debezium reads a table anew if it is killed before the end of its first snapshot, so that is to be short.
	const table = "CREATE TABLE orders (id int PRIMARY KEY, v int NOT NULL); INSERT INTO orders VALUES (-1, 1)"
	if _, err := db.ExecContext(ctx, table); err != nil {
		t.Fatal(err)
	}
	pg := testkit.PostgreSQL(t)
	copied, target := pg.Database(t)
	f, cluster := nodes(t, 1, append(args, "--brokers", broker)...)

	source["connector.class"], source["topic.prefix"] = "java:"+source["connector.class"], "shop"
	for _, half := range []string{"key", "value"} {
		source[half+".converter.schemas.enable"] = "true" // the sink needs them
	}
	create(ctx, t, cluster, "killed-"+name, source)
	create(ctx, t, cluster, "copy-"+name, map[string]string{
		"connector.class": "java:io.debezium.connector.jdbc.JdbcSinkConnector", "topics": "shop.public.orders",
		"connection.url": "jdbc:postgresql://" + pg.Addr + "/" + target, "connection.username": pg.User,
		"connection.password": pg.Password,
		"insert.mode":         "upsert", "primary.key.mode": "record_key", "schema.evolution": "basic",
		"collection.name.format": "copied",
	})
	rows := func() (n, sum int) {
		// The table comes with the first record.
		_ = copied.QueryRowContext(ctx, "SELECT count(*), coalesce(sum(v), 0) FROM copied").Scan(&n, &sum)
		return n, sum
	}
	grows := func() {
		t.Helper()
		before, _ := rows()
		testkit.Eventually(t, 2*time.Minute, "the copy grows", func() error {
			if n, _ := rows(); n <= before {
				return fmt.Errorf("%d rows", n)
			}
			return nil
		})
	}
	grows()
	const batch = 20
	w := writeOn(50*time.Millisecond, func(n int) error {
		const insert = "INSERT INTO orders SELECT i, i*7 FROM generate_series($1::int, $2::int) i"
		_, err := db.ExecContext(ctx, insert, n*batch, n*batch+batch-1)
		return err
	})
	grows()
	f.Nodes[0].Kill()
	if err := errors.Join(f.Nodes[0].Start(), f.Nodes[0].WaitReady(ctx)); err != nil {
		t.Fatal(err)
	}
	grows()
	written := w.stop(t)*batch + 1
	var sum int
	if err := db.QueryRowContext(ctx, "SELECT sum(v) FROM orders").Scan(&sum); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 2*time.Minute, "the copy is complete", func() error {
		if n, s := rows(); n != written || s != sum {
			return fmt.Errorf("%d of %d rows, sum %d of %d", n, written, s, sum)
		}
		return nil
	})

	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	times := map[int]int{}
	err = kafka.ReadToEnd(ctx, k, a, "shop.public.orders", nil, func(m kafka.Fetched) error {
		var r struct {
			Payload struct{ After struct{ ID int } }
		}
		if err := json.Unmarshal(m.Value, &r); err != nil {
			return err
		}
		times[r.Payload.After.ID]++
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for id, n := range times {
		if n > 1 {
			t.Errorf("row %d is in the topic %d times", id, n)
		}
	}
	if len(times) != written {
		t.Errorf("%d of %d rows are in the topic", len(times), written)
	}
}
