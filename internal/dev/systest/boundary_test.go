package systest

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// With transaction.boundary=connector, whoever reads committed records sees all that a transaction of the database has written, or nothing of it, at any moment, also
// where a transaction is larger than what would go together otherwise.
func TestSourceTransactionsAreWhole(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	const rows = 500
	broker := testkit.Kafka(t)
	_, c := nodes(t, 1, on(broker)...)
	pg := testkit.PostgreSQL(t)
	pgDB, pgName := pg.Database(t)
	my := testkit.MySQL(t)
	myDB, myName := testkit.Database(t, my)
	prefix := testkit.UniqueName("whole")
	postgres := map[string]string{
		"connector.class": "postgres", "topic.prefix": prefix, "schema.include.list": "public", "database.sslmode": "disable",
		"database.hostname": pg.Host(), "database.port": pg.Port(), "database.user": pg.User, "database.password": pg.Password, "database.dbname": pgName,
	}
	for _, x := range []struct {
		name, topic string
		db          *sql.DB
		config      map[string]string
	}{
		{"mysql", prefix + "." + myName + ".orders", myDB, sourceConfig(my, myName, prefix)},
		{"postgres", prefix + ".public.orders", pgDB, postgres},
	} {
		t.Run(x.name, func(t *testing.T) {
			if _, err := x.db.ExecContext(ctx, "CREATE TABLE orders (id int PRIMARY KEY, v int)"); err != nil {
				t.Fatal(err)
			}
			maps.Copy(x.config, map[string]string{
				"transaction.boundary": "connector", "snapshot.mode": "no_data", "max.batch.size": "64", "batch.max.records": "100",
				"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
			})
			create(ctx, t, c, prefix+"-"+x.name, x.config)
			running(ctx, t, c)
			writing, stop := context.WithCancel(ctx)
			defer stop()
			type result struct {
				n   int
				err error
			}
			written := make(chan result, 1)
			go func() {
				n, err := writeTransactions(ctx, writing.Done(), x.db, rows)
				written <- result{n, err}
			}()
			look := func() int {
				n := committed(ctx, t, broker, x.topic)
				if n%rows != 0 {
					t.Fatalf("%d records are to be seen, which is not whole transactions of %d", n, rows)
				}
				return n
			}
			seen := map[int]bool{}
			testkit.Eventually(t, time.Minute, "states on the way", func() error {
				if seen[look()] = true; len(seen) < 10 {
					return fmt.Errorf("%d states", len(seen))
				}
				return nil
			})
			stop()
			all := <-written
			if all.err != nil {
				t.Fatal(all.err)
			}
			testkit.Eventually(t, time.Minute, "all transactions", func() error {
				if n := look(); n != rows*all.n {
					return fmt.Errorf("%d records of %d", n, rows*all.n)
				}
				return nil
			})
		})
	}
}

// writeTransactions inserts and then changes rows, all of them in each transaction, by several statements, until it is told to stop. It returns how many transactions
// it committed.
func writeTransactions(ctx context.Context, stop <-chan struct{}, db *sql.DB, rows int) (int, error) {
	for v := 0; ; v++ {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return v, err
		}
		const part = 50
		for from := 0; from < rows && err == nil; from += part {
			if v > 0 {
				_, err = tx.ExecContext(ctx, fmt.Sprintf("UPDATE orders SET v=%d WHERE id >= %d AND id < %d", v, from, from+part))
				continue
			}
			var list []string
			for id := from; id < from+part; id++ {
				list = append(list, fmt.Sprintf("(%d,0)", id))
			}
			_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES "+strings.Join(list, ","))
		}
		if err != nil {
			_ = tx.Rollback()
			return v, err
		}
		if err := tx.Commit(); err != nil {
			return v, err
		}
		select { // a reader is to see some of them on their own
		case <-stop:
			return v + 1, nil
		case <-time.After(30 * time.Millisecond):
		}
	}
}

// committed is how many records of a topic a reader of committed ones can see now.
func committed(ctx context.Context, t *testing.T, broker, topic string) int {
	t.Helper()
	cfg := kafka.Config{Brokers: []string{broker}, ClientID: "systest"}
	a, err := kafka.NewAdmin(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if topics, err := a.Topics(ctx); err != nil || !strings.Contains(" "+strings.Join(topics, " ")+" ", " "+topic+" ") {
		return 0
	}
	end, err := a.CommittedEnds(ctx, topic)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	if err := kafka.ReadRange(ctx, cfg, kafka.ConsumerOptions{}, map[kafka.TopicPartition]int64{{Topic: topic}: 0}, end, func(kafka.Fetched) error { n++; return nil }); err != nil {
		t.Fatal(err)
	}
	return n
}
