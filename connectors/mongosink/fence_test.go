package mongosink

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/internal/verify/contract"
)

// I1, I4: a write of a task's previous owner does not replace what the next owner has written, also if the previous
// owner's clock is ahead.
func TestDelayedWrite(t *testing.T) {
	for name, server := range map[string]func(testing.TB) testkit.Mongo{
		"replica set": testkit.MongoDB, "shards": testkit.MongoCluster,
	} {
		srv := server(t)
		for clock, ahead := range map[string]time.Duration{"same clocks": 0, "clock ahead": 365 * 24 * time.Hour} {
			t.Run(name+"/"+clock, func(t *testing.T) {
				db := srv.Database(t)
				write := func(k *task, v string) error { return put(t, k, ev(orders(), record.OpUpdate, 1, v)) }
				previous := open(t, srv, db.Name())
				previous.fence.state.TxnNumber += int64(ahead)
				if err := write(previous, "first"); err != nil {
					t.Fatal(err)
				}
				next := open(t, srv, db.Name())
				if err := write(next, "newest"); err != nil {
					t.Fatal(err)
				}
				if err := write(previous, "delayed"); !connectors.WantsRestart(err) {
					t.Errorf("the previous owner's write: %v, want a refusal that ends its attempt", err)
				}
				if docs := fmt.Sprint(contents(t, db.Collection("orders"))); !strings.Contains(docs, "newest") {
					t.Errorf("the collection holds %s, want the next owner's document", docs)
				}
				if err := write(next, "later"); err != nil {
					t.Errorf("the next owner's second write: %v", err)
				}
			})
		}
	}
}

// A source moves between tasks with different sessions when a pipeline spreads or gathers them.
func TestDelayedWriteAroundSpreading(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	config := map[string]string{
		keyURI: srv.URL, keyDatabase: db.Name(), "topics": "a,b,c", contract.PipelineKey: "p",
		connectors.StreamParallelKey: "true",
	}
	write := func(k *task, v string) error { return put(t, k, ev(orders(), record.OpUpdate, 1, v)) }
	start := func(index, tasks int) *task {
		k := &task{}
		config := maps.Clone(config)
		t.Cleanup(func() { _ = k.Close() })
		noError(t, k.Open(t.Context(), connectors.TaskContext{Connector: "c", Task: index, Tasks: tasks, Config: config}))
		noError(t, write(k, "newest"))
		return k
	}
	expectFenced := func(name string, k *task) {
		if err := write(k, "delayed"); !connectors.WantsRestart(err) {
			t.Errorf("the write of %s: %v, want a refusal that ends its attempt", name, err)
		}
		if docs := fmt.Sprint(contents(t, db.Collection("orders"))); !strings.Contains(docs, "newest") {
			t.Errorf("the collection holds %s after the write of %s", docs, name)
		}
	}
	single := start(0, 1)
	last := start(2, 3)
	expectFenced("the single task", single)
	first := start(0, 3)
	noError(t, write(last, "newest"))
	config[connectors.StreamParallelKey] = "false" // as before a rollback
	start(0, 1)
	expectFenced("the first spread task", first)
	expectFenced("the last spread task", last)

	cluster := testkit.MongoCluster(t)
	config[keyURI], config[keyDatabase] = cluster.URL, cluster.Database(t).Name()
	if reason := start(0, 1).SingleTaskReason(); reason != spread.ShardedCluster {
		t.Errorf("a sharded cluster has the reason %q", reason)
	}
}

// The server skips a write whose session and number it has seen (elixir-mongodb-driver 287). Users turn the numbers off
// with retryWrites=false (MongoEngine 1902). In both cases, the first write of each new attempt must count.
func TestFirstWriteOfEachAttempt(t *testing.T) {
	srv := testkit.MongoDB(t)
	for _, uri := range []string{srv.URL, "mongodb://" + srv.Host(t) + "/?directConnection=true&retryWrites=false"} {
		db := srv.Database(t)
		for _, v := range []string{"one", "two", "three"} {
			k := open(t, srv, db.Name(), keyURI, uri)
			if err := errors.Join(put(t, k, ev(orders(), record.OpUpdate, 1, v)), k.Close()); err != nil {
				t.Fatal(err)
			}
			if docs := fmt.Sprint(contents(t, db.Collection("orders"))); !strings.Contains(docs, v) {
				t.Errorf("%s: the collection holds %s after the write of %q", uri, docs, v)
			}
		}
	}
}

// I4: a zombie that has opened but never flushed does not overtake the next owner.
func TestFirstWriteOfZombie(t *testing.T) {
	srv := testkit.MongoDB(t)
	for _, pipeline := range []string{"", "p"} {
		db := srv.Database(t)
		zombie := open(t, srv, db.Name(), contract.PipelineKey, pipeline)
		next := open(t, srv, db.Name(), contract.PipelineKey, pipeline)
		if pipeline != "" { // only the sessions in this collection survive a failover
			id := bson.Raw(next.fence.state.SessionID).Lookup("id")
			sessions := db.Client().Database("config").Collection("transactions")
			if err := sessions.FindOne(t.Context(), bson.M{"_id.id": id}).Err(); err != nil {
				t.Errorf("the claim is not replicated: %v", err)
			}
		}
		noError(t, put(t, next, ev(orders(), record.OpUpdate, 1, "newest")))
		if err := put(t, zombie, ev(orders(), record.OpUpdate, 1, "delayed")); !connectors.WantsRestart(err) {
			t.Errorf("pipeline %q: the zombie's write: %v, want a refusal that ends its attempt", pipeline, err)
		}
	}
}

func TestCappedCollectionKeepsTheSingleTask(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	k := open(t, srv, db.Name())
	m := &mirror{task: *k, db: k.client.Database(db.Name())}
	m.catalog = &layoutCatalog{tc: k.tc, db: m.db}
	m.designer.enabled = true
	m.waiting = waiting{m: m, enabled: true, queues: map[string]*queue{}, active: map[string]*queue{}}
	m.waiting.queues["log"] = m.waiting.newQueue("log", collectionInfo{exists: true, capped: true})
	doc := bson.D{{Key: "_id", Value: 1}}
	model := mongo.NewReplaceOneModel().SetFilter(doc).SetReplacement(doc).SetUpsert(true)
	_, err := m.waiting.write(t.Context(), target{db.Name(), "log"}, []write{{model: model}})
	noError(t, err)
	noError(t, m.waiting.discard(t.Context(), "log"))
	if reason := m.SingleTaskReason(); reason != spread.CappedCollection {
		t.Errorf("the reason is %q", reason)
	}
}
