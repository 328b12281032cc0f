package systest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// TestMongoDB: documents flow from MongoDB through Kafka into files and into another database of MongoDB, while the source's worker is killed. The files
// hold each insert once, and the other database what the first has, with the types of its values.
func TestMongoDB(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	srv := testkit.MongoDB(t)
	from, to := srv.Database(t), srv.Database(t)
	orders := from.Collection("orders")
	id := func(i int) bson.ObjectID { return bson.ObjectID{9, byte(i >> 8), byte(i)} }
	insert := func(i int) {
		_, err := orders.InsertOne(ctx, bson.D{
			{Key: "_id", Value: id(i)},
			{Key: "n", Value: int64(i)},
			{Key: "at", Value: bson.DateTime(1700000000000 + i)},
			{Key: "open", Value: i%2 == 0},
			{Key: "lines", Value: bson.A{bson.D{{Key: "sku", Value: fmt.Sprint("s", i)}, {Key: "ref", Value: id(i + 1)}}}},
		})
		if err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	}
	const before, total = 200, 400
	for i := range before {
		insert(i)
	}
	broker := embeddedBroker(t)
	f, cluster := nodes(t, 3, "--brokers", broker)
	dir := t.TempDir()
	topic := "m." + from.Name() + ".orders"
	create(ctx, t, cluster, "source", map[string]string{
		"connector.class": "mongodb", "mongodb.connection.string": srv.URL, "topic.prefix": "m", "database.include.list": from.Name(), "json.serialization.mode": "extended",
		"incremental.snapshot.chunk.size": "40", "topic.creation.default.partitions": "2", "topic.creation.default.replication.factor": "1",
	})
	create(ctx, t, cluster, "files", map[string]string{"connector.class": "file", "topics": topic, "file.path": dir})
	create(ctx, t, cluster, "copy", map[string]string{"connector.class": "mongodb-sink", "topics": topic, "connection.uri": srv.URL, "database": to.Name()})
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, "source"); err != nil { // what is deleted before has never been there for it
		t.Fatal(err)
	}

	// Half of the changes come in while the snapshot may be under way, half after it; the source's worker is killed in each.
	const half = (before + total) / 2
	for _, span := range [][2]int{{before, half}, {half, total}} {
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := span[0]; i < span[1]; i++ {
				insert(i)
				if _, err := orders.UpdateOne(ctx, bson.D{{Key: "_id", Value: id(i / 2)}}, bson.D{{Key: "$set", Value: bson.D{{Key: "open", Value: "changed"}}}}); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				if _, err := orders.DeleteOne(ctx, bson.D{{Key: "_id", Value: id(i - before)}}); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		time.Sleep(500 * time.Millisecond)
		cluster = killSource(ctx, t, f, cluster)
		writer.Wait()
		testkit.Eventually(t, time.Minute, "the snapshot ends", func() error {
			p, err := cluster.Progress(ctx, "source")
			if err != nil || len(p.Tasks) != 1 || p.Tasks[0].Detail["phase"] != "streaming" {
				return fmt.Errorf("%+v, %w", p, err)
			}
			return nil
		})
	}

	contents := func(c *mongo.Collection) map[string]string {
		cur, err := c.Find(ctx, bson.D{})
		if err != nil {
			t.Fatal(err)
		}
		var docs []bson.D
		if err := cur.All(ctx, &docs); err != nil {
			t.Fatal(err)
		}
		out := map[string]string{}
		for _, d := range docs {
			fields := map[string]any{}
			for _, e := range d {
				fields[e.Key] = e.Value
			}
			text, err := bson.MarshalExtJSON(bson.D{{Key: "n", Value: fields["n"]}, {Key: "at", Value: fields["at"]}, {Key: "open", Value: fields["open"]}, {Key: "lines", Value: fields["lines"]}}, true, false)
			if err != nil {
				t.Fatal(err)
			}
			out[fmt.Sprint(fields["_id"])] = string(text)
		}
		return out
	}
	testkit.Eventually(t, time.Minute, "the other database has what the first has", func() error {
		if diff := cmp.Diff(contents(orders), contents(to.Collection("orders"))); diff != "" {
			return fmt.Errorf("first(-) and other(+):\n%s", diff)
		}
		return nil
	})
	testkit.Eventually(t, time.Minute, "the files hold each insert and delete once", func() error {
		inserts, deletes := map[string]int{}, map[string]int{}
		if err := lines(dir, func(m map[string]any) {
			row := m["data"].([]any)[0].(map[string]any)
			key, _ := row["_id"].(string)
			switch m["type"] {
			case "INSERT":
				inserts[key]++
			case "DELETE":
				deletes[key]++
			}
		}); err != nil {
			return err
		}
		for i := range total {
			key := id(i).Hex()
			// What was inserted while the snapshot was under way also is in the snapshot; what was deleted by then is in neither.
			n := inserts[key]
			if i >= half && n != 1 || i >= before && (n < 1 || n > 2) || n > 2 || n == 0 && deletes[key] == 0 {
				return fmt.Errorf("document %d was inserted %d times", i, n)
			}
			if want := 1; i < total-before && deletes[key] != want {
				return fmt.Errorf("document %d was deleted %d times", i, deletes[key])
			}
		}
		return nil
	})
}

// killSource kills the worker of the connector source, waits until all runs without it, and starts it again.
func killSource(ctx context.Context, t *testing.T, f *fleet.Fleet, c fleet.Cluster) fleet.Cluster {
	t.Helper()
	victim := ownerOf(ctx, t, f, c, "source")
	c = clusterOf(f, victim)
	victim.Kill()
	testkit.Eventually(t, 40*time.Second, "all tasks run without "+victim.ID, func() error {
		place, err := c.TasksByWorker(ctx)
		if err != nil {
			return err
		}
		if len(place[victim.ID]) > 0 || place.Running() != 3 {
			return fmt.Errorf("%v", place)
		}
		return nil
	})
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	if err := victim.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}

// lines gives each line of the file sink's files, finished or not, in no order.
func lines(dir string, f func(map[string]any)) error {
	return filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.Contains(d.Name(), ".jsonl") {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		for s := bufio.NewScanner(file); s.Scan(); {
			var line map[string]any
			if err := json.Unmarshal(s.Bytes(), &line); err != nil {
				return fmt.Errorf("%s: %s: %w", path, s.Bytes(), err)
			}
			f(line)
		}
		return nil
	})
}
