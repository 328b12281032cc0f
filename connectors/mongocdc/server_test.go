package mongocdc

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// These tests try what MongoDB does beyond plain writes. Most cases come from public reports about other connectors.

func command(t *testing.T, db *mongo.Database, kv ...any) bson.Raw {
	t.Helper()
	return must[bson.Raw](t)(db.RunCommand(t.Context(), d(kv...)).Raw())
}

func insert(ctx context.Context, t *testing.T, c *mongo.Collection, ids ...any) {
	t.Helper()
	for _, id := range ids {
		must[*mongo.InsertOneResult](t)(c.InsertOne(ctx, d("_id", id, "v", "new")))
	}
}

// offsetNow returns the offset of a task that has completed its snapshot.
func offsetNow(t *testing.T, cfg map[string]string) map[string]any {
	t.Helper()
	task := open(t, cfg, nil)
	defer task.Close()
	steps := until(t, task, completed)
	return steps[len(steps)-1].offset
}

// withRestarts reads events up to that of the document "end", and restarts the task after each batch.
func withRestarts(t *testing.T, cfg map[string]string, offset map[string]any) (events []string) {
	t.Helper()
	for !slices.Contains(events, "create varchar(255) end") {
		task := open(t, cfg, offset)
		var got []seen
		got, offset = take(t, task, 1)
		_ = task.Close()
		for _, e := range got {
			events = append(events, e.Op+" "+e.Key)
		}
	}
	return events[:len(events)-1]
}

// Each change of a committed transaction arrives once and in order, after whichever batch the task is killed.
func TestTransactions(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoInstance(t, "setParameter=maxNumberOfTransactionOperationsInSingleOplogEntry=2")
	each(t, func(t *testing.T, mode string) {
		db := srv.Database(t)
		a := db.Collection("a")
		command(t, db, "create", "a")
		cfg := config(srv, db.Name(), mode, keyBatch, "1")
		offset := offsetNow(t, cfg)
		transaction := func(ids ...any) context.Context {
			session := must[*mongo.Session](t)(db.Client().StartSession())
			t.Cleanup(func() { session.EndSession(context.Background()) })
			if err := session.StartTransaction(); err != nil {
				t.Fatal(err)
			}
			ctx := mongo.NewSessionContext(t.Context(), session)
			insert(ctx, t, a, ids...)
			return ctx
		}
		long, aborted := transaction(1, 2, 3, 4, 5), transaction(66, 67, 68)
		insert(t.Context(), t, a, 100)
		of := mongo.SessionFromContext
		if err := errors.Join(of(long).CommitTransaction(long), of(aborted).AbortTransaction(aborted)); err != nil {
			t.Fatal(err)
		}
		// The server logs these two like transactions.
		must[*mongo.InsertManyResult](t)(a.InsertMany(t.Context(), []any{d("_id", 7), d("_id", 8), d("_id", 9)}))
		must[*mongo.DeleteResult](t)(a.DeleteMany(t.Context(), d("_id", d("$gte", 8))))
		insert(t.Context(), t, a, "end")
		want := []string{
			"create int 100", "create int 1", "create int 2", "create int 3", "create int 4", "create int 5",
			"create int 7", "create int 8", "create int 9", "delete int 100", "delete int 8", "delete int 9",
		}
		got := withRestarts(t, cfg, offset)
		slices.Sort(got[min(9, len(got)):]) // the server chooses the order of the deletes
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	})
}

// A change arrives even if its event exceeds the 16 MB that the server can send at once.
func TestLargeEvents(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	a := db.Collection("a")
	command(t, db, "create", "a", "changeStreamPreAndPostImages", d("enabled", true))
	text := func(s string) string { return strings.Repeat(s, 9<<20) }
	must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", 1, "v", text("a"))))
	cfg := config(srv, db.Name(), "change_streams_update_full_with_pre_image", keyUpdateType, "post_image",
		keyBatch, "1")
	offset := offsetNow(t, cfg)
	for _, s := range []string{"b", "c"} {
		must[*mongo.UpdateResult](t)(a.UpdateOne(t.Context(), d("_id", 1), d("$set", d("v", text(s)))))
	}
	for _, want := range [][2]string{{"a", "b"}, {"b", "c"}} {
		task := open(t, cfg, offset)
		var got []seen
		got, offset = take(t, task, 1)
		_ = task.Close()
		before, after := got[0].Before["v"], got[0].After["v"]
		if len(got) != 1 || before != "longtext "+text(want[0]) || after != "longtext "+text(want[1]) {
			t.Fatalf("%d events; the first changes %.12s to %.12s, want %v", len(got), before, after, want)
		}
	}
	// The last event is small when the server reads it again without its images.
	insert(t.Context(), t, a, "end")
	if got := withRestarts(t, config(srv, db.Name(), "change_streams"), offset); len(got) > 0 {
		t.Errorf("events came again: %v", got)
	}
}

// I8: while nobody polls, the task holds a few responses of the server, however far it is behind.
func TestReadAhead(t *testing.T) {
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	// The driver, the two goroutines and their queues hold six responses of up to 16 MB, and some copies.
	const documents, most = 200, 140 << 20
	offsets := map[string]map[string]any{}
	each(t, func(t *testing.T, mode string) { offsets[mode] = offsetNow(t, config(srv, db.Name(), mode)) })
	megabyte := d("v", strings.Repeat("x", 1<<20))
	for range documents {
		must[*mongo.InsertOneResult](t)(db.Collection("a").InsertOne(t.Context(), megabyte))
	}
	heap := func() int {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	each(t, func(t *testing.T, mode string) {
		before := heap()
		task := open(t, config(srv, db.Name(), mode), offsets[mode])
		testkit.Eventually(t, time.Minute, "full queues", func() error {
			if s := task.stream; len(s.out.C) < cap(s.out.C) || len(s.in) < cap(s.in) {
				return errors.New("the task still reads")
			}
			return nil
		})
		if held := heap() - before; held > most {
			t.Errorf("the task holds %d MB", held>>20)
		}
		take(t, task, documents)
	})
}

// The snapshot reads each document once, whatever the types of _id and the kind of the collection are.
func TestKindsOfCollections(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	ids := []any{
		bson.MinKey{},
		nil, math.NaN(), math.Inf(-1), -1.5, int32(2), int64(1) << 40, bson.NewDecimal128(0, 7),
		"", "a", "B", "c", "é", "$x", d("k", 1), d("k", "x"), d("z", nil),
		[]byte{1},
		[]byte{0, 0},
		bson.Binary{Subtype: 4, Data: []byte("0123456789abcdef")},
		bson.ObjectID{1},
		false, true,
		bson.DateTime(-1), bson.DateTime(1),
		bson.Timestamp{T: 1},
		bson.MaxKey{},
	}
	kinds := map[string][]any{
		"plain":     nil,
		"capped":    {"capped", true, "size", 1 << 20},
		"collated":  {"collation", d("locale", "en", "strength", 2)},
		"clustered": {"clusteredIndex", d("key", d("_id", 1), "unique", true)},
	}
	for name, options := range kinds {
		command(t, db, append([]any{"create", name}, options...)...)
		for i, id := range ids {
			must[*mongo.InsertOneResult](t)(db.Collection(name).InsertOne(t.Context(), d("_id", id, "n", i)))
		}
	}
	command(t, db, "create", "view", "viewOn", "plain")
	for _, size := range []string{"1", "2", "3", "5"} {
		cfg := config(srv, db.Name(), "change_streams_update_full", keyChunkDocs, size)
		times := map[string]int{}
		var offset map[string]any
		for restarts, done := 0, false; !done; restarts++ {
			if restarts > len(kinds)*len(ids) {
				t.Fatalf("chunks of %s: the snapshot does not end: %v", size, offset)
			}
			task := open(t, cfg, offset)
			batches := 0
			until(t, task, func(s step) bool {
				for _, e := range s.events {
					times[e.Coll+" "+e.After["n"]]++
				}
				offset, done = s.offset, completed(s)
				batches++
				return done || batches == 7
			})
			_ = task.Close()
		}
		for name := range kinds {
			for i, id := range ids {
				if n := times[fmt.Sprintf("%s int %d", name, i)]; n != 1 {
					t.Errorf("chunks of %s: the document with _id %v of %s came %d times", size, id, name, n)
				}
			}
		}
	}
}

// The server reports no changes of time series collections, so the connector must say that it leaves them out.
func TestTimeSeries(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	command(t, db, "create", "a")
	command(t, db, "create", "readings", "timeseries", d("timeField", "at"))
	got, err := diagnose(t.Context(), config(srv, db.Name(), "change_streams"))
	if err != nil || !strings.Contains(fmt.Sprint(got), db.Name()+".readings is a time series collection") {
		t.Errorf("%v, %v", got, err)
	}
}

// The roles that the guide names are enough, and a missing role is named.
func TestRoles(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("0123456789"), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := testkit.MongoInstance(t, "keyFile="+key)
	command(t, srv.Client(t).Database("admin"), "createUser", "root", "pwd", "root", "roles", bson.A{"root"})
	root := testkit.Mongo{URL: strings.Replace(srv.URL, "//", "//root:root@", 1)}
	db := root.Database(t)
	admin := db.Client().Database("admin")
	command(t, admin, "createRole", "custom", "roles", bson.A{}, "privileges",
		bson.A{d("resource", d("db", "", "collection", ""), "actions", bson.A{"find", "changeStream"})})
	const password = "p@ss:w/ord ü"
	for user, roles := range map[string]bson.A{
		"any": {"readAnyDatabase"}, "custom": {"custom"}, "one": {d("role", "read", "db", db.Name())},
		"log": {"readAnyDatabase", d("role", "read", "db", "local")},
	} {
		command(t, admin, "createUser", user, "pwd", password, "roles", roles)
	}
	as := func(user, mode string) map[string]string {
		return config(srv, db.Name(), mode, keyUser, user, keyPassword, password, keyCollInclude, db.Name()+"."+user)
	}
	for user, mode := range map[string]string{"any": "change_streams", "custom": "change_streams", "log": "oplog"} {
		insert(t.Context(), t, db.Collection(user), 1)
		if problems := validate(t.Context(), as(user, mode)); len(problems) > 0 {
			t.Errorf("%s: %v", user, problems)
		}
		task := open(t, as(user, mode), nil)
		var events []seen
		until(t, task, func(s step) bool { events = append(events, s.events...); return completed(s) })
		insert(t.Context(), t, db.Collection(user), 2)
		if got, _ := take(t, task, 1); len(events) != 1 || got[0].Key != "int 2" {
			t.Errorf("%s: snapshot %v, then %v", user, events, got)
		}
		_ = task.Close()
	}
	// Record order needs no further privilege.
	fillPadded(t, db.Collection("hashes"), 0, scatteredDocs, 8000, hashID)
	newLoad(t, srv, db.Collection("hashes"), "change_streams", keyUser, "custom", keyPassword, password).
		finish(nil, db.Collection("hashes"), "records 1")
	// A narrower scope needs only the role read. The stream continues after the server has invalidated it.
	for scope, target := range map[string]string{"database": db.Name(), "collection": db.Name() + ".one"} {
		cfg := as("one", "change_streams")
		cfg[keyScope], cfg[keyTarget], cfg[keyDDL] = scope, target, "true"
		offset := offsetNow(t, cfg)
		insert(t.Context(), t, db.Collection("one"), 1)
		command(t, db, "dropDatabase", 1)
		insert(t.Context(), t, db.Collection("one"), "end")
		if got := withRestarts(t, cfg, offset); got[0] != "create int 1" {
			t.Errorf("scope %s: %v", scope, got)
		}
		command(t, db, "drop", "one")
		if _, err := begin(t, as("any", "change_streams"), offset); err == nil {
			t.Errorf("the offset of scope %s is accepted for the whole deployment", scope)
		}
	}
	for user, mode := range map[string]string{"one": "change_streams", "any": "oplog"} {
		problems := validate(t.Context(), as(user, mode))
		if len(problems) != 1 || problems[0].Key != keyUser || !strings.Contains(problems[0].Message, "lacks a role") {
			t.Errorf("%s with %s: %v", user, mode, problems)
		}
	}
}

// The task continues through an election, and delivers each change once.
func TestElection(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoInstance(t)
	each(t, func(t *testing.T, mode string) {
		db := srv.Database(t)
		a, admin := db.Collection("a"), db.Client().Database("admin")
		task := open(t, config(srv, db.Name(), mode, keySnapshotMode, "no_data"), nil)
		for i := range 2 {
			insert(t.Context(), t, a, i)
			if got, _ := take(t, task, 1); len(got) != 1 || got[0].Key != fmt.Sprintf("int %d", i) {
				t.Fatalf("document %d: %v", i, got)
			}
			if i == 0 {
				command(t, admin, "replSetStepDown", 1, "force", true)
			}
		}
	})
}

// The events of a sharded collection lead to its documents, while chunks move and documents change their shard.
func TestShardedCluster(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoCluster(t)
	db := srv.Client(t).Database("shop") // dropping it would wait for the removal of moved chunks
	a, admin := db.Collection("a"), db.Client().Database("admin")
	command(t, admin, "enableSharding", "shop", "primaryShard", "a")
	command(t, admin, "shardCollection", "shop.a", "key", d("region", 1))
	const n = 60
	for i := range n {
		must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", i, "region", i%6, "v", "first")))
	}
	move := func(from int) {
		command(t, admin, "split", "shop.a", "middle", d("region", from))
		command(t, admin, "moveChunk", "shop.a", "find", d("region", from), "to", "b")
	}
	move(4) // its documents stay on the first shard for some time, as orphans

	cfg := config(srv, "shop", "change_streams_update_full", keyChunkDocs, "20")
	if problems := validate(t.Context(), config(srv, "shop", "oplog")); len(problems) != 1 {
		t.Errorf("a mongos has no oplog: %v", problems)
	}
	state, reads := map[string]string{}, 0
	var offset map[string]any
	fold := func(s step) {
		for _, e := range s.events {
			if state[e.Key] = strings.TrimPrefix(e.After["v"], "longtext "); e.Op == "delete" {
				delete(state, e.Key)
			} else if e.Op == "read" {
				reads++
			}
		}
		offset = s.offset
	}
	task := open(t, cfg, nil)
	until(t, task, func(s step) bool { fold(s); return completed(s) })
	_ = task.Close()

	update := func(ctx context.Context, id int, set bson.D) {
		res := must[*mongo.UpdateResult](t)(a.UpdateOne(ctx, d("_id", id, "region", id%6), d("$set", set)))
		if res.ModifiedCount != 1 {
			t.Fatalf("document %d was not changed", id)
		}
	}
	update(t.Context(), 0, d("region", 5, "v", "to the other shard"))
	must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", 65, "region", 5, "v", "has no orphan")))
	update(t.Context(), 65, d("region", 0, "v", "the other way"))
	update(t.Context(), 1, d("region", 0, "v", "within its shard"))
	move(2)
	session := must[*mongo.Session](t)(db.Client().StartSession())
	defer session.EndSession(context.Background())
	must[any](t)(session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
		for _, id := range []int{6, 10} { // one on each shard
			if _, err := a.UpdateOne(ctx, d("_id", id, "region", id%6), d("$set", d("v", "both"))); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}))
	must[*mongo.DeleteResult](t)(a.DeleteMany(t.Context(), d("region", 3)))
	insert(t.Context(), t, a, "end")
	until(t, open(t, cfg, offset), func(s step) bool { fold(s); return state["varchar(255) end"] != "" })
	if diff := cmp.Diff(truth(t, a), state); diff != "" || reads != n {
		t.Errorf("the snapshot has %d of %d documents; server(-) and events(+):\n%s", reads, n, diff)
	}
}
