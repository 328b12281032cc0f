package systest

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// change is what is compared of a Canal message.
type change struct {
	Type string `json:"type"`
	Data []struct {
		ID string `json:"id"`
		V  string `json:"v"`
	} `json:"data"`
}

// TestPostgresThroughKills (I1-I4): rows of PostgreSQL are read while they change, and loaded into another database; the worker that reads them is killed within the snapshot and after
// it. The topic holds each state of each row once and in order, from that of its snapshot on, and ends with the table's.
func TestPostgresThroughKills(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs PostgreSQL, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	const rows, ids = 20_000, 21_000
	for _, s := range []string{
		"CREATE TABLE orders (id INT PRIMARY KEY, v TEXT NOT NULL)", fmt.Sprintf("INSERT INTO orders SELECT i, 'first' FROM generate_series(0,%d) i", rows-1),
	} {
		if _, err := db.ExecContext(ctx, s); err != nil {
			t.Fatal(err)
		}
	}
	broker := embeddedBroker(t)
	f, cluster := nodes(t, 3, "--brokers", broker)
	history := make([][]string, ids) // the states of each row; empty: it is not there
	for i := range rows {
		history[i] = []string{"first"}
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var writers sync.WaitGroup
	errs := make(chan error, 3)
	for w := range 3 {
		writers.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 7))
			for n := 0; writing.Err() == nil; n++ {
				id := rng.IntN(ids/3)*3 + w // a writer has its own rows
				states := &history[id]
				state, query := fmt.Sprintf("w%d-%d", w, n), "UPDATE orders SET v=$2 WHERE id=$1"
				switch there := len(*states) > 0 && (*states)[len(*states)-1] != ""; {
				case !there:
					query = "INSERT INTO orders VALUES ($1, $2)"
				case rng.IntN(4) == 0:
					state, query = "", "DELETE FROM orders WHERE id=$1 AND $2=''"
				}
				if _, err := db.ExecContext(ctx, query, id, state); err != nil {
					errs <- err
					return
				}
				*states = append(*states, state)
				time.Sleep(time.Millisecond)
			}
		})
	}
	prefix := testkit.UniqueName("pg")
	create(ctx, t, cluster, prefix, map[string]string{
		"connector.class": "postgres", "database.hostname": srv.Host(), "database.port": srv.Port(), "database.user": srv.User, "database.password": srv.Password,
		"database.dbname": name, "database.sslmode": "disable", "topic.prefix": prefix, "slot.name": "s_" + name, "incremental.snapshot.chunk.size": "200",
		"topic.creation.default.partitions": "3", "topic.creation.default.replication.factor": "1",
	})
	_, target := srv.Database(t)
	u, err := url.Parse(srv.WithDatabase(target))
	if err != nil {
		t.Fatal(err)
	}
	create(ctx, t, cluster, prefix+"-sink", map[string]string{
		"connector.class": "sql", "topics": prefix + ".public.orders", "connection.url": u.String(), "connections.max": "3",
	})
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, prefix); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		killOne(ctx, t, f, cluster, "worker", prefix)
		time.Sleep(time.Second)
	}
	stop()
	writers.Wait()
	select {
	case err := <-errs:
		t.Fatal(err)
	default:
	}
	other, err := sql.Open("pgx", srv.WithDatabase(target))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	testkit.Eventually(t, time.Minute, "the sink's table equals the source's", func() error {
		var sums [2]string
		for i, from := range []*sql.DB{db, other} {
			if err := from.QueryRowContext(ctx, "SELECT count(*) || ' ' || coalesce(md5(string_agg(id || v, ',' ORDER BY id)), '') FROM orders").Scan(&sums[i]); err != nil {
				return err
			}
		}
		if sums[0] != sums[1] {
			return fmt.Errorf("%s and %s", sums[0], sums[1])
		}
		return nil
	})
	topic := prefix + ".public.orders"
	reader := system{prefix: prefix, brokers: []string{broker}}
	testkit.Eventually(t, time.Minute, "the topic tells all states of all rows", func() error {
		last := make([]int, ids) // which state the topic is at
		for i := range last {
			last[i] = -1
		}
		gone := map[int]bool{} // rows whose first message is a delete; their state is known only from the next message
		total := 0
		for _, m := range reader.fetch(ctx, t)[topic] {
			var c change
			if err := json.Unmarshal(m.Value, &c); err != nil {
				t.Fatalf("%s: %v", m.Value, err)
			}
			var id int
			if _, err := fmt.Sscan(c.Data[0].ID, &id); err != nil {
				t.Fatal(err)
			}
			total++
			state := c.Data[0].V
			at := last[id]
			switch next := at + 1; {
			case c.Type == "DELETE" && next < len(history[id]) && history[id][next] == "", state != "" && next < len(history[id]) && history[id][next] == state:
				last[id]++
			case at < 0 && state != "": // read by the snapshot at some state, or changed before it came there
				if last[id] = slices.Index(history[id], state); last[id] < 0 {
					t.Fatalf("row %d: %s is no state of it", id, m.Value)
				}
				if gone[id] && history[id][last[id]-1] != "" {
					t.Fatalf("row %d: after a delete of %q comes %s", id, history[id], m.Value)
				}
			case c.Type == "INSERT" && history[id][at] == state: // read by the snapshot after the log had told of it
			case c.Type == "DELETE" && at < 0 && !gone[id] && slices.Contains(history[id], ""): // before the row was read
				gone[id] = true
			default:
				t.Fatalf("row %d: after state %d of %q comes %s", id, at, history[id], m.Value)
			}
		}
		for id := range history {
			if n := len(history[id]); n > 0 && last[id] != n-1 && !(last[id] < 0 && history[id][n-1] == "") {
				return fmt.Errorf("row %d is at state %d of %d after %d messages", id, last[id], n, total)
			}
		}
		t.Logf("%d messages", total)
		return nil
	})
}
