package systest

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// What the console offers beside Kafka Connect's API, asked of a follower: a look into databases that leaves nothing
// there, the history with the way back, and a comparison of tables with a repair.
func TestOperations(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 5*time.Minute)
	defer cancel()
	f, _ := nodes(t, 2, on(embeddedBroker(t))...)
	follower := api.NewClient(f.Nodes[1].REST)
	if k, err := follower.Cluster(ctx); err != nil || k.Leader != f.Nodes[0].ID {
		t.Fatalf("%+v, %v", k, err)
	}
	for _, kind := range []string{"mysql", "postgres"} {
		s := sideOf(t, kind, testkit.UniqueName("ops"))
		s.exec(ctx, t, "CREATE TABLE orders (id int PRIMARY KEY, note varchar(20))",
			"CREATE TABLE secret_notes (id int, note varchar(20))",
			"INSERT INTO orders VALUES (1,'one'),(2,'two'),(3,'three')")
		t.Run(kind, func(t *testing.T) { lookInside(ctx, t, follower, s) })
	}

	source, sink := sideOf(t, "mysql", testkit.UniqueName("ops")), sideOf(t, "postgres", "")
	source.exec(ctx, t, "CREATE TABLE orders (id int PRIMARY KEY, note varchar(20))",
		"INSERT INTO orders VALUES (1,'one'),(2,'two'),(3,'three')")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	shop, copies := testkit.UniqueName("shop"), testkit.UniqueName("copies")
	_, err := follower.Create(ctx, shop, source.source)
	must(err)
	_, err = follower.Create(ctx, copies, map[string]string{
		"connector.class": "sql", "topics": source.source["topic.prefix"] + "." + source.name + ".orders",
		"connection.url":   sink.url,
		"schema.evolution": "evolve",
	})
	must(err)
	testkit.Eventually(t, time.Minute, "the rows are copied", func() error {
		var n int
		err := sink.db.QueryRowContext(ctx, "SELECT count(*) FROM orders").Scan(&n)
		if err == nil && n != 3 {
			err = fmt.Errorf("%d rows", n)
		}
		return err
	})

	t.Run("schema change", func(t *testing.T) {
		source.exec(ctx, t, "ALTER TABLE orders ADD price int")
		testkit.Eventually(t, time.Minute, "the schema change is among the events", func() error {
			e, err := follower.Events(ctx, shop)
			if err != nil || !strings.Contains(fmt.Sprint(e.Events), "ADD price") {
				return fmt.Errorf("%+v, %w", e, err)
			}
			return nil
		})
	})
	t.Run("compare and repair", func(t *testing.T) {
		sink.exec(ctx, t, "UPDATE orders SET note='other' WHERE id=2", "DELETE FROM orders WHERE id=3")
		compared := func(repair bool) *api.Comparison {
			c, err := follower.Compare(ctx, api.CompareTables{Source: shop, Sink: copies, Repair: repair})
			if err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, 2*time.Minute, "the comparison ends", func() error {
				if c, err = follower.Comparison(ctx, c.ID); err != nil || c.State == "running" {
					return fmt.Errorf("%+v, %w", c, err)
				}
				return nil
			})
			if c.State != "done" || len(c.Reports) != 1 {
				t.Fatalf("%+v", c)
			}
			return c
		}
		if r := compared(true).Reports[0]; r.Missing != 1 || r.Changed != 1 || len(r.Differences) != 2 ||
			!r.Differences[0].Repaired {
			t.Errorf("%+v", r)
		}
		if r := compared(false).Reports[0]; len(r.Differences) != 0 || r.Rows != 3 {
			t.Errorf("after the repair: %+v", r)
		}
	})
	t.Run("offsets", func(t *testing.T) {
		p, err := follower.PreviewOffsets(ctx, copies, api.Offsets{})
		if err != nil || len(p.Moves) != 1 || p.Moves[0].Records == nil || *p.Moves[0].Records >= 0 ||
			!strings.Contains(strings.Join(p.Text, ""), "records again") {
			t.Errorf("%+v, %v", p, err)
		}
	})
	t.Run("history survives the leader", func(t *testing.T) {
		must(follower.Delete(ctx, copies))
		f.Nodes[0].Kill()
		must(f.Nodes[0].Start())
		must(f.Nodes[0].WaitReady(ctx))
		var list *api.Changes
		testkit.Eventually(t, time.Minute, "the cluster answers", func() (err error) {
			list, err = follower.Changes(ctx, api.ChangesQuery{Name: copies})
			return err
		})
		if len(list.Changes) != 2 || list.Changes[0].Kind != "deleted" || list.Changes[0].Node != f.Nodes[1].ID {
			t.Fatalf("%+v", list)
		}
		u, err := follower.PreviewUndo(ctx, list.Changes[0].ID, false)
		if err != nil || u.Action != "create" || !strings.Contains(strings.Join(u.Text, " "), "continues from the offsets") {
			t.Fatalf("%+v, %v", u, err)
		}
		_, err = follower.Undo(ctx, list.Changes[0].ID, false, u.State)
		must(err)
		_, err = follower.Get(ctx, copies)
		must(err)
	})
}

// lookInside lists a database's tables and shows the first events, and finds nothing left behind.
func lookInside(ctx context.Context, t *testing.T, c *api.Client, s side) {
	some := maps.Clone(s.source)
	delete(some, "topic.prefix") // nobody has thought of one yet
	some["table.include.list"] = s.name + ".orders"
	schema := s.name
	if s.kind == "postgres" {
		some["table.include.list"], schema = "public.orders", "public"
	}
	tables, err := c.SourceTables(ctx, some)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]bool{}
	for _, x := range tables.Tables {
		if x.Schema == schema {
			got[x.Name] = x.Captured
		}
	}
	if !maps.Equal(got, map[string]bool{"orders": true, "secret_notes": false}) {
		t.Errorf("tables %v", got)
	}
	some["topic.prefix"] = s.source["topic.prefix"]
	p, err := c.Preview(ctx, some)
	if err != nil || len(p.Records) != 3 || !strings.Contains(string(p.Records[1].Value), `"two"`) ||
		string(p.Records[0].Key) != `{"id":1}` {
		t.Errorf("%+v, %v", p, err)
	}
	if s.kind == "postgres" {
		var slots, publications int
		err := s.db.QueryRowContext(ctx, "SELECT (SELECT count(*) FROM pg_replication_slots WHERE database=current_database()), (SELECT count(*) FROM pg_publication)").Scan(&slots, &publications)
		if err != nil || slots+publications > 0 {
			t.Errorf("%d slots and %d publications are left, %v", slots, publications, err)
		}
	}
	some["database.password"] = "wrong-" + some["database.password"]
	if _, err := c.Preview(ctx, some); err == nil || strings.Contains(err.Error(), some["database.password"]) {
		t.Errorf("with a wrong password: %v", err)
	}
}
