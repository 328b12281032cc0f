package mongocdc

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// scatteredDocs documents of 8 KB are enough for record order.
const scatteredDocs = 2500

func hashID(i int) any { return fmt.Sprintf("%x", sha256.Sum224(fmt.Append(nil, i))) }

// fillPadded inserts the documents with the numbers from lo to hi, in that order.
func fillPadded(t *testing.T, c *mongo.Collection, lo, hi, size int, id func(int) any) {
	t.Helper()
	var docs []any
	for i := lo; i < hi; i++ {
		docs = append(docs, d("_id", id(i), "v", "first", "pad", strings.Repeat("x", size)))
		if len(docs) == 10_000 || i == hi-1 {
			must[*mongo.InsertManyResult](t)(c.InsertMany(t.Context(), docs))
			docs = nil
		}
	}
}

// load folds the events of a snapshot of one collection, over several tasks.
type load struct {
	t      *testing.T
	cfg    map[string]string
	offset map[string]any
	state  map[string]string
	reads  int
	// orders lists the orders of the passes: "records 1", "records 2" or "key".
	orders []string
	at     progress
}

func newLoad(t *testing.T, srv testkit.Mongo, c *mongo.Collection, mode string, extra ...string) *load {
	db := c.Database().Name()
	extra = append(extra, keyChunkDocs, "100", keyCollInclude, db+"."+c.Name())
	return &load{t: t, cfg: config(srv, db, mode, extra...), state: map[string]string{}}
}

func (l *load) fold(s step) {
	for _, e := range s.events {
		l.state[e.Key] = strings.TrimPrefix(e.After["v"], "longtext ")
		if e.Op == "delete" {
			delete(l.state, e.Key)
		} else if e.Op == "read" {
			l.reads++
		}
	}
	l.offset = s.offset
	for _, g := range must[*position](l.t)(decodePosition(s.offset)).progress {
		order := "key"
		if g.After == nil {
			order = fmt.Sprint("records ", g.Records.Pass)
		}
		if g.hasBegun() {
			l.at, l.orders = g, slices.Compact(append(l.orders, order))
		}
	}
}

// advance runs a task until it has read some more documents, and then kills it.
func (l *load) advance(docs int) (isComplete bool) {
	task, want := open(l.t, l.cfg, l.offset), l.reads+docs
	defer task.Close()
	until(l.t, task, func(s step) bool {
		l.fold(s)
		isComplete = completed(s)
		return isComplete || l.reads >= want
	})
	return isComplete
}

// finish completes the snapshot, and compares the events with the collection. task may be nil.
func (l *load) finish(task *source, c *mongo.Collection, orders ...string) {
	l.t.Helper()
	if task == nil {
		task = open(l.t, l.cfg, l.offset)
	}
	defer task.Close()
	until(l.t, task, func(s step) bool { l.fold(s); return completed(s) })
	insert(l.t.Context(), l.t, c, "end")
	until(l.t, task, func(s step) bool { l.fold(s); return l.state["varchar(255) end"] != "" })
	if diff := cmp.Diff(truth(l.t, c), l.state); diff != "" {
		l.t.Errorf("server(-) and events(+):\n%.2000s", diff)
	}
	if !slices.Equal(l.orders, orders) {
		l.t.Errorf("the orders are %q, want %q", l.orders, orders)
	}
}

// Only a large collection with scattered keys is read in record order. Each document comes once.
func TestChoiceOfOrder(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	ascending := func(i int) any { return i }
	changedKind := func(i int) any {
		if i < 200 {
			return i
		}
		return hashID(i)
	}
	for name, c := range map[string]struct {
		size   int
		id     func(int) any
		create []any
		config []string
		want   string
	}{
		"hashes":       {size: 8000, id: hashID, want: "records 1"},
		"later_hashes": {size: 8000, id: changedKind, want: "records 1"},
		"capped":       {size: 8000, id: hashID, create: []any{"capped", true, "size", 1 << 30}, want: "records 1"},
		"small":        {size: 10, id: hashID, want: "key"},
		"ascending":    {size: 8000, id: ascending, want: "key"},
		"chosen":       {size: 8000, id: hashID, config: []string{keyReadOrder, "key"}, want: "key"},
		"clustered": {
			size: 8000, id: hashID, create: []any{"clusteredIndex", d("key", d("_id", 1), "unique", true)}, want: "key",
		},
	} {
		t.Run(name, func(t *testing.T) {
			command(t, db, append([]any{"create", name}, c.create...)...)
			coll := db.Collection(name)
			fillPadded(t, coll, 0, scatteredDocs, c.size, c.id)
			l := newLoad(t, srv, coll, "change_streams_update_full", c.config...)
			l.advance(500)
			l.finish(nil, coll, c.want)
			if l.reads != scatteredDocs {
				t.Errorf("%d documents were read, want %d", l.reads, scatteredDocs)
			}
		})
	}
}

// I2, I4: writers change the collection, the task is killed, and the document at its offset is deleted.
func TestRecordOrderUnderLoadAndKills(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	each(t, func(t *testing.T, mode string) {
		a := srv.Database(t).Collection("a")
		fillPadded(t, a, 0, scatteredDocs, 8000, hashID)
		var stop atomic.Bool
		var writers sync.WaitGroup
		defer writers.Wait()
		defer stop.Store(true)
		writers.Go(func() {
			for i := 0; !stop.Load(); i++ {
				_, _ = a.UpdateOne(t.Context(), d("_id", hashID(rand.IntN(scatteredDocs+200))),
					d("$set", d("v", fmt.Sprint("w", i))), options.UpdateOne().SetUpsert(true))
				_, _ = a.DeleteOne(t.Context(), d("_id", hashID(rand.IntN(scatteredDocs))))
				time.Sleep(20 * time.Millisecond)
			}
		})
		l := newLoad(t, srv, a, mode)
		// The last gap reaches back to the first document.
		for _, gap := range []int{1, 2, 37, 0, scatteredDocs} {
			if l.advance(200) {
				t.Fatal("the snapshot has ended early")
			}
			var ids bson.A // document i has the record id i+1
			for i := max(0, int(l.at.Records.After)-gap); i < int(l.at.Records.After); i++ {
				ids = append(ids, hashID(i))
			}
			if gap > 0 {
				must[*mongo.DeleteResult](t)(a.DeleteMany(t.Context(), d("_id", d("$in", ids))))
			}
		}
		stop.Store(true)
		writers.Wait()
		l.finish(nil, a, "records 1")
		if l.reads > scatteredDocs+100 { // the last chunk may have new documents
			t.Errorf("%d documents were read", l.reads)
		}
	})
}

// A response ends at 16 MB, before the chunk's number of documents.
func TestRecordOrderWithLargeDocuments(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	a := srv.Database(t).Collection("a")
	fillPadded(t, a, 0, 150, 8000, hashID)
	fillPadded(t, a, 150, 155, 7<<20, hashID)
	fillPadded(t, a, 155, scatteredDocs, 8000, hashID)
	l := newLoad(t, srv, a, "change_streams_update_full")
	l.finish(nil, a, "records 1")
	if l.reads != scatteredDocs {
		t.Errorf("%d documents were read, want %d", l.reads, scatteredDocs)
	}
}

// A load that has begun by _id, as in earlier releases, continues by _id. The key snapshot.read.order
// ends a pass in record order.
func TestChangeOfOrder(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	for first, orders := range map[string][]string{"key": {"key"}, "auto": {"records 1", "key"}} {
		a := srv.Database(t).Collection("a")
		fillPadded(t, a, 0, scatteredDocs, 8000, hashID)
		l := newLoad(t, srv, a, "change_streams_update_full", keyReadOrder, first)
		l.advance(500)
		var stored map[string]map[string]any
		if err := json.Unmarshal([]byte(l.offset[offProgress].(string)), &stored); err != nil {
			t.Fatal(err)
		}
		if g := stored[a.Database().Name()+".a"]; len(g) != 1 || (g["after"] != nil) != (first == "key") {
			t.Errorf("an earlier release would misread the progress %v", g)
		}
		l.cfg[keyReadOrder] = map[string]string{"key": "auto", "auto": "key"}[first]
		l.finish(nil, a, orders...)
	}
}

// The load of a collection ends if the collection is dropped.
func TestDropDuringRecordOrder(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	a := srv.Database(t).Collection("a")
	fillPadded(t, a, 0, scatteredDocs, 8000, hashID)
	l := newLoad(t, srv, a, "change_streams_update_full", connectors.TableEventsKey, "true")
	task := open(t, l.cfg, nil)
	until(t, task, func(s step) bool { l.fold(s); return l.reads > 0 })
	command(t, a.Database(), "drop", "a")
	until(t, task, completed)
}

// twoMembers returns a replica set whose members have different record ids for shop.a, and a function
// that makes the other member the primary.
func twoMembers(t *testing.T) (srv testkit.Mongo, a *mongo.Collection, failOver func()) {
	first := testkit.MongoInstance(t)
	a = first.Client(t).Database("shop").Collection("a")
	// Only the first member keeps the gap of these documents.
	fillPadded(t, a, -1000, 0, 1, hashID)
	must[*mongo.DeleteResult](t)(a.DeleteMany(t.Context(), bson.D{}))
	fillPadded(t, a, 0, scatteredDocs, 8000, hashID)
	second := testkit.MongoJoin(t, first)
	srv = testkit.Mongo{URL: "mongodb://" + first.Host(t) + "," + second.Host(t) + "/?replicaSet=rs0"}
	standby, primary := second, first
	return srv, srv.Client(t).Database("shop").Collection("a"), func() {
		admin := testkit.Mongo{URL: "mongodb://" + standby.Host(t) + "/?directConnection=true"}.Client(t).Database("admin")
		testkit.Eventually(t, time.Minute, "an election", func() error {
			return admin.RunCommand(t.Context(), d("replSetStepUp", 1)).Err()
		})
		standby, primary = primary, standby
	}
}

// After a failover, the stored record id names another document. The second failover leads to _id.
func TestRecordOrderThroughFailovers(t *testing.T) {
	t.Parallel()
	srv, a, failOver := twoMembers(t)
	l := newLoad(t, srv, a, "change_streams_update_full")
	l.advance(200)
	failOver()
	task := open(t, l.cfg, l.offset)
	until(t, task, func(s step) bool { l.fold(s); return len(l.orders) > 1 || completed(s) })
	failOver() // the task's queues are full, so it has read only a few chunks
	l.finish(task, a, "records 1", "records 2", "key")
}

// Each shard has its own record ids.
func TestScatteredShardedCollection(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoCluster(t)
	a := srv.Client(t).Database("shop").Collection("a")
	command(t, a.Database().Client().Database("admin"), "shardCollection", "shop.a", "key", d("_id", "hashed"))
	fillPadded(t, a, 0, scatteredDocs, 8000, hashID)
	newLoad(t, srv, a, "change_streams_update_full").finish(nil, a, "key")
}

// A snapshot and a comparison read a collection about once, also if it is larger than the server's
// cache of 256 MB. MONGOCDC_DOCS sets its size, and adds the figures for a read by _id.
func TestBytesOfScatteredReads(t *testing.T) {
	docs, _ := strconv.Atoi(os.Getenv("MONGOCDC_DOCS"))
	orders := []string{"auto", "key"}
	if docs == 0 {
		docs, orders = 400_000, orders[:1]
	}
	srv := testkit.MongoInstance(t, "oplogSize=50")
	db := srv.Database(t)
	fillPadded(t, db.Collection("a"), 0, docs, 900, hashID)
	command(t, db.Client().Database("admin"), "fsync", 1)
	measure := func(what string, most float64, read func()) {
		bytesRead := func() (read, size int64) {
			stats := command(t, db, "collStats", "a")
			return stats.Lookup("wiredTiger", "cache", "bytes read into cache").AsInt64(), stats.Lookup("size").AsInt64()
		}
		before, size := bytesRead()
		began := time.Now()
		read()
		after, _ := bytesRead()
		times := float64(after-before) / float64(size)
		t.Logf("%s: %.1f times the collection's %d MB, in %v", what, times, size>>20, time.Since(began))
		if times > most {
			t.Errorf("want at most %.0f times", most)
		}
	}
	for _, order := range orders {
		measure("snapshot in order "+order, map[string]float64{"auto": 3, "key": 1000}[order], func() {
			task := open(t, config(srv, db.Name(), "change_streams", keyReadOrder, order), nil)
			defer task.Close()
			for isComplete := false; !isComplete; {
				b := must[*connectors.Batch](t)(task.Poll(t.Context()))
				isComplete = b.Offset.Position[offCompleted] == true
				b.Release()
			}
		})
	}
	measure("comparison", 3, func() {
		cfg, rows := config(srv, db.Name(), "change_streams_update_full", connectors.TableEventsKey, "true"), 0
		err := new(source).ScanTable(t.Context(), cfg, db.Name()+".a",
			func([]connectors.ScannedColumn) error { return nil }, func([][]byte) error { rows++; return nil })
		if err != nil || rows != docs {
			t.Errorf("%d rows, %v", rows, err)
		}
	})
}
