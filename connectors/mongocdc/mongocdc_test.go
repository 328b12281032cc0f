package mongocdc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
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
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// each runs a test with both ways of capture.
func each(t *testing.T, f func(t *testing.T, mode string)) {
	for _, mode := range []string{"oplog", "change_streams_update_full"} {
		t.Run(mode, func(t *testing.T) { f(t, mode) })
	}
}

func config(srv testkit.Mongo, db, mode string, extra ...string) map[string]string {
	c := map[string]string{
		keyURI: srv.URL, keyPrefix: "t", keyDBInclude: db, keyCapture: mode, keyAwait: "50",
	}
	for i := 0; i < len(extra); i += 2 {
		c[extra[i]] = extra[i+1]
	}
	return c
}

// seen is an event made comparable.
type seen struct {
	Coll, Op, Key string
	Before, After map[string]string
	Header        string
}

func show(t *record.Table, row record.Row) map[string]string {
	if row == nil {
		return nil
	}
	out := map[string]string{}
	for i, d := range row {
		var v string
		switch d.Kind {
		case record.KindNull:
			v = "null"
		case record.KindInt:
			v = fmt.Sprint(d.Int())
		case record.KindFloat64:
			v = fmt.Sprint(d.Float64())
		case record.KindText:
			v = string(d.B)
		case record.KindBytes:
			v = fmt.Sprintf("%x", d.B)
		default:
			v = "?"
		}
		out[t.Columns[i].Name] = t.Columns[i].Type + " " + v
	}
	return out
}

// step is a batch: its events and the offset after them, as it would come back from storage.
type step struct {
	events []seen
	offset map[string]any
}

func begin(t *testing.T, cfg map[string]string, offset map[string]any) (*source, error) {
	t.Helper()
	task := &source{}
	err := task.Open(t.Context(), connectors.SourceContext{
		Connector: "c", Config: cfg, Logger: testkit.Logger(t), Report: func(map[string]string) {},
		Findings: func(check string, found []connectors.Finding) { findings.Store(findingsKey{task, check}, found) },
		Offset:   func(context.Context, map[string]any) (map[string]any, error) { return offset, nil },
	})
	t.Cleanup(func() { _ = task.Close() })
	return task, err
}

func open(t *testing.T, cfg map[string]string, offset map[string]any) *source {
	t.Helper()
	task, err := begin(t, cfg, offset)
	if err != nil {
		_ = task.Close()
		t.Fatalf("open: %v", err)
	}
	return task
}

func poll(t *testing.T, task *source, wait time.Duration) (step, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	b, err := task.Poll(ctx)
	if err != nil {
		return step{}, err
	}
	defer b.Release()
	var s step
	for _, r := range b.Records {
		ev, ok := r.Value.(*record.ChangeEvent)
		if !ok {
			s.events = append(s.events, seen{Op: "tombstone"})
			continue
		}
		e := seen{Coll: ev.Table.Name, Op: ev.Op.String(), Before: show(ev.Table, ev.Before), After: show(ev.Table, ev.After)}
		if k, ok := r.Key.(*record.KeyRow); ok {
			e.Key = show(k.Table, k.Row)["_id"]
		}
		for _, h := range r.Headers {
			e.Header = string(h.Value)
		}
		if ev.Op == record.OpDDL {
			e.Key = ev.DDLType + " " + ev.SQL
		}
		s.events = append(s.events, e)
	}
	raw, err := json.Marshal(b.Offset.Position)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(raw, &s.offset); err != nil {
		t.Fatal(err)
	}
	return s, nil
}

// until polls until done says so.
func until(t *testing.T, task *source, done func(step) bool) []step {
	t.Helper()
	var out []step
	deadline := testkit.Deadline(40 * time.Second)
	for {
		s, err := poll(t, task, time.Until(deadline))
		if err != nil {
			t.Fatalf("poll after %d batches: %v", len(out), err)
		}
		out = append(out, s)
		if done(s) {
			return out
		}
	}
}

func completed(s step) bool { return s.offset[offCompleted] == true }

// take polls until n events have come.
func take(t *testing.T, task *source, n int) (out []seen, offset map[string]any) {
	t.Helper()
	until(t, task, func(s step) bool {
		out, offset = append(out, s.events...), s.offset
		return len(out) >= n
	})
	return out, offset
}

func must[T any](t *testing.T) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func d(kv ...any) bson.D {
	var out bson.D
	for i := 0; i < len(kv); i += 2 {
		out = append(out, bson.E{Key: kv[i].(string), Value: kv[i+1]})
	}
	return out
}

// Each kind of change arrives as what it is, with the document afterwards; a restarted task goes on behind the last batch.
func TestChanges(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		testkit.LeakCheck(t)
		srv := testkit.MongoDB(t)
		db := srv.Database(t)
		a := db.Collection("a")
		cfg := config(srv, db.Name(), mode, keySnapshotMode, "no_data", keyDDL, "true", keyTombstones, "true")
		task := open(t, cfg, nil)
		must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", 1, "v", "one", "n", d("x", 1))))
		got, offset := take(t, task, 1)
		_ = task.Close()
		must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", "two", "v", nil)))
		must[*mongo.UpdateResult](t)(a.UpdateOne(t.Context(), d("_id", 1), d("$set", d("n.y", 2))))
		time.Sleep(time.Second) // the lookup must find the document of just this update
		task = open(t, cfg, offset)
		more, offset := take(t, task, 2)
		got = append(got, more...)
		must[*mongo.UpdateResult](t)(a.ReplaceOne(t.Context(), d("_id", 1), d("w", 2.5)))
		more, _ = take(t, task, 1)
		got = append(got, more...)
		must[*mongo.DeleteResult](t)(a.DeleteOne(t.Context(), d("_id", 1)))
		if err := a.Drop(t.Context()); err != nil {
			t.Fatal(err)
		}
		more, _ = take(t, task, 4)
		got = append(got, more...)
		want := []seen{
			{Coll: "a", Op: "create", Key: "int 1", After: map[string]string{"_id": "int 1", "v": "longtext one", "n": `json {"x":1}`}},
			{Coll: "a", Op: "create", Key: "varchar(255) two", After: map[string]string{"_id": "varchar(255) two", "v": "longtext null"}},
			{Coll: "a", Op: "update", Key: "int 1", After: map[string]string{"_id": "int 1", "v": "longtext one", "n": `json {"x":1,"y":2}`}},
			{Coll: "a", Op: "update", Key: "int 1", After: map[string]string{"_id": "int 1", "w": "double 2.5"}},
			{Coll: "a", Op: "delete", Key: "int 1", Before: map[string]string{"_id": "int 1"}},
			{Op: "tombstone"},
			{Coll: "a", Op: "truncate"},
			{Coll: "a", Op: "ddl", Key: `ERASE {"drop":"a"}`},
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("want(-) and got(+):\n%s", diff)
		}
		// Again from the middle: the same again, as the log has it, with the documents as they are now: gone.
		_ = task.Close()
		task = open(t, cfg, offset)
		more, _ = take(t, task, 5)
		if len(more) != 5 || more[0].Op != "update" || more[0].After["w"] != "double 2.5" || more[1].Op != "delete" {
			t.Errorf("from the middle: %v", more)
		}
		_ = task.Close()
	})
}

// Without the lookup, updates are the changed fields alone, and say so.
func TestChangedFields(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		srv := testkit.MongoDB(t)
		db := srv.Database(t)
		a := db.Collection("a")
		doc := d("_id", 1, "v", "one", "gone", 1, "n", d("x", strings.Repeat("x", 200)))
		must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), doc))
		task := open(t, config(srv, db.Name(), mode, keySnapshotMode, "no_data", keyFull, "default"), nil)
		must[*mongo.UpdateResult](t)(a.UpdateOne(t.Context(), d("_id", 1), d("$set", d("n.y", 2), "$unset", d("gone", 1))))
		got, _ := take(t, task, 1)
		want := []seen{{Coll: "a", Op: "update", Key: "int 1", After: map[string]string{"_id": "int 1", "n.y": "int 2", "gone": "longtext null"}, Header: `{"removed":["gone"]}`}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("want(-) and got(+):\n%s", diff)
		}
	})
}

// Every type of BSON arrives as the table in the guide has it.
func TestTypes(t *testing.T) {
	decimal := func(s string) bson.Decimal128 {
		return must[bson.Decimal128](t)(bson.ParseDecimal128(s))
	}
	id := bson.ObjectID{1, 2, 3, 255}
	values := []struct {
		v          any
		typ, shown string
	}{
		{int32(-5), "int", "-5"},
		{int64(1) << 60, "bigint", "1152921504606846976"},
		{1.5, "double", "1.5"},
		{true, "tinyint(1)", "1"},
		{"ü", "longtext", "ü"},
		{id, "char(24)", "010203ff0000000000000000"},
		{time.UnixMilli(1700000000123), "datetime(3)", "2023-11-14 22:13:20.123"},
		{decimal("-12.340"), "decimal(65,30)", "-12.340000000000000000000000000000"},
		{decimal("0.001"), "decimal(65,30)", "0.001000000000000000000000000000"},
		{decimal("1E+5"), "json", `{"$numberDecimal":"1E+5"}`},
		{decimal("NaN"), "json", `{"$numberDecimal":"NaN"}`},
		{bson.Binary{Subtype: 4, Data: []byte("0123456789abcdef")}, "char(36)", "30313233-3435-3637-3839-616263646566"},
		{[]byte{0, 255}, "longblob", "00ff"},
		{nil, "longtext", "null"},
		{d("a", 1, "b", d("c", "x")), "json", `{"a":1,"b":{"c":"x"}}`},
		{bson.A{1, "x", nil}, "json", `[1,"x",null]`},
		{bson.Regex{Pattern: "a", Options: "i"}, "json", `{"$regularExpression":{"pattern":"a","options":"i"}}`},
		{bson.Timestamp{T: 1, I: 2}, "json", `{"$timestamp":{"t":1,"i":2}}`},
		{bson.MinKey{}, "json", `{"$minKey":1}`},
		{bson.MaxKey{}, "json", `{"$maxKey":1}`},
		{bson.JavaScript("x()"), "json", `{"$code":"x()"}`},
		{bson.Binary{Subtype: 5, Data: []byte{1}}, "json", `{"$binary":{"base64":"AQ==","subType":"05"}}`},
		{bson.Symbol("s"), "json", `{"$symbol":"s"}`},
		{bson.Undefined{}, "json", `{"$undefined":true}`},
		{bson.CodeWithScope{Code: "x", Scope: d("a", 1)}, "json", `{"$code":"x","$scope":{"a":1}}`},
		{bson.DBPointer{DB: "d", Pointer: id}, "json", `{"$dbPointer":{"$ref":"d","$id":{"$oid":"010203ff0000000000000000"}}}`},
		{bson.DateTime(253402300800000), "json", `{"$date":{"$numberLong":"253402300800000"}}`},
	}
	doc := func(list any) bson.Raw { return must[bson.Raw](t)(bson.Marshal(list)) }
	var full bson.D
	for i, v := range values {
		full = append(full, bson.E{Key: fmt.Sprintf("f%d", i), Value: v.v})
	}
	h := newShapes(&settings{})
	raw := doc(append(d("_id", 1), full...))
	table, _, row, err := h.rows(&change{op: record.OpCreate, id: raw.Lookup("_id"), full: raw})
	if err != nil {
		t.Fatal(err)
	}
	shown := show(table, row)
	for i, v := range values {
		if got := shown[fmt.Sprintf("f%d", i)]; got != v.typ+" "+v.shown {
			t.Errorf("%T: %q, want %q", v.v, got, v.typ+" "+v.shown)
		}
	}
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	must[*mongo.InsertOneResult](t)(db.Collection("a").InsertOne(t.Context(), append(d("_id", 1), full...)))
	task := open(t, config(srv, db.Name(), "oplog"), nil)
	got, _ := take(t, task, 1)
	for i, v := range values {
		if got := got[0].After[fmt.Sprintf("f%d", i)]; got != v.typ+" "+v.shown {
			t.Errorf("from the server: %T: %q, want %q", v.v, got, v.typ+" "+v.shown)
		}
	}
	// The canonical form keeps the types of numbers, and documents may come whole.
	h = newShapes(&settings{canonical: true, whole: true})
	raw = doc(d("_id", id, "n", int64(5)))
	if table, _, row, err = h.rows(&change{op: record.OpCreate, id: raw.Lookup("_id"), full: raw}); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"_id": "char(24) 010203ff0000000000000000", "doc": `json {"_id":{"$oid":"010203ff0000000000000000"},"n":{"$numberLong":"5"}}`}
	if diff := cmp.Diff(want, show(table, row)); diff != "" {
		t.Error(diff)
	}
}

// fill writes n documents with identifiers of several types.
func fill(t *testing.T, c *mongo.Collection, n int) {
	t.Helper()
	docs := make([]any, 0, n)
	for i := range n {
		docs = append(docs, d("_id", key(i), "v", "s"))
	}
	must[*mongo.InsertManyResult](t)(c.InsertMany(t.Context(), docs))
}

func key(i int) any {
	switch i % 3 {
	case 0:
		return int32(i)
	case 1:
		return fmt.Sprintf("k%04d", i)
	}
	return bson.ObjectID{byte(i >> 8), byte(i)}
}

func truth(t *testing.T, c *mongo.Collection) map[string]string {
	t.Helper()
	cur := must[*mongo.Cursor](t)(c.Find(t.Context(), bson.D{}))
	defer cur.Close(t.Context())
	out := map[string]string{}
	for cur.Next(t.Context()) {
		typ, id, err := codec{}.datum(cur.Current.Lookup("_id"), true)
		if err != nil {
			t.Fatal(err)
		}
		shown := show(&record.Table{Columns: []record.Column{{Name: "_id", Type: typ}}}, record.Row{id})
		out[shown["_id"]] = cur.Current.Lookup("v").StringValue()
	}
	if err := cur.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}

// I2, I3, I4: a snapshot in many parts, writers at work, the task killed again and again at any batch: what the events lead to is what the server
// has, no document of the snapshot is missing, and no change comes twice.
func TestSnapshotUnderLoadAndKills(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		testkit.LeakCheck(t)
		srv := testkit.MongoInstance(t)
		db := srv.Database(t)
		a, b := db.Collection("a"), db.Collection("b.c")
		const n = 600
		fill(t, a, n)
		fill(t, b, 40)
		cfg := config(srv, db.Name(), mode, keyChunkDocs, "50", keyBatch, "20")
		task := open(t, cfg, nil)
		var stop atomic.Bool
		var wg sync.WaitGroup
		var inserted, deleted atomic.Int64
		wg.Go(func() {
			for i := 0; !stop.Load() && t.Context().Err() == nil; i++ {
				id := key(rand.IntN(n + 200))
				_, _ = a.UpdateOne(t.Context(), d("_id", id), d("$set", d("v", fmt.Sprintf("w%d", i))),
					options.UpdateOne().SetUpsert(true))
				if res, err := a.DeleteOne(t.Context(), d("_id", key(rand.IntN(n)))); err == nil {
					deleted.Add(res.DeletedCount)
				}
				if _, err := a.InsertOne(t.Context(), d("_id", fmt.Sprintf("new%d", i), "v", "n")); err == nil {
					inserted.Add(1)
				}
				time.Sleep(5 * time.Millisecond)
			}
		})
		defer stop.Store(true)
		state := map[string]string{}
		created := map[string]int{}
		var offset map[string]any
		var deletes int64
		kills, reads, done := 0, map[string]int{}, false
		handle := func(s step) {
			for _, e := range s.events {
				if e.Coll != "a" {
					reads[e.Key]++
					continue
				}
				if e.Op == "delete" {
					deletes++
					delete(state, e.Key)
					continue
				}
				state[e.Key] = strings.TrimPrefix(e.After["v"], "longtext ")
				if e.Op == "create" && strings.Contains(e.Key, "new") {
					created[e.Key]++
				}
			}
			offset = s.offset
			done = done || completed(s)
		}
		for deadline := testkit.Deadline(60 * time.Second); !done; {
			for range 1 + rand.IntN(16) {
				if time.Now().After(deadline) {
					t.Fatalf("the snapshot does not end: %v", offset)
				}
				s, err := poll(t, task, 20*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				handle(s)
			}
			if kills++; !done {
				_ = task.Close() // what it has made and not given is lost, as in a crash
				task = open(t, cfg, offset)
			}
		}
		stop.Store(true)
		wg.Wait()
		must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", "end", "v", "end")))
		until(t, task, func(s step) bool { handle(s); return state["varchar(255) end"] != "" })
		if diff := cmp.Diff(truth(t, a), state); diff != "" {
			t.Errorf("server(-) and events(+):\n%s", diff)
		}
		if len(reads) != 40 {
			t.Errorf("%d documents of the second collection, want 40", len(reads))
		}
		for k, times := range created {
			if times != 1 {
				t.Errorf("%s was created %d times", k, times)
			}
		}
		if int64(len(created)) != inserted.Load() || deletes != deleted.Load() {
			t.Errorf("%d creates of %d, %d deletes of %d", len(created), inserted.Load(), deletes, deleted.Load())
		}
		t.Logf("%d kills, %d inserts, %d deletes", kills, inserted.Load(), deleted.Load())
		_ = task.Close()
	})
}

// Where updates tell of the changed fields only, each document comes whole once all the same, though it changes while it is read (I2).
func TestChangedFieldsDuringSnapshot(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		db := testkit.MongoDB(t).Database(t)
		a := db.Collection("a")
		const n = 600
		fill(t, a, n)
		must[*mongo.UpdateResult](t)(a.UpdateMany(t.Context(), bson.D{}, d("$set", d("rest", "whole"))))
		task := open(t, config(testkit.MongoDB(t), db.Name(), mode, keyChunkDocs, "50", keyFull, "default"), nil)
		var stop atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			for i := 0; !stop.Load() && t.Context().Err() == nil; i++ {
				_, _ = a.UpdateOne(t.Context(), d("_id", key(i*7%n)), d("$set", d("v", "changed")))
			}
		})
		defer wg.Wait()
		defer stop.Store(true)
		whole := map[string]bool{}
		for done := false; !done; {
			s, err := poll(t, task, 20*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range s.events {
				whole[e.Key] = whole[e.Key] || e.After["rest"] != ""
			}
			done = completed(s)
		}
		for k, all := range whole {
			if !all {
				t.Fatalf("of %s only some fields came", k)
			}
		}
		if len(whole) != n {
			t.Errorf("%d documents of %d", len(whole), n)
		}
	})
}

// Collections that the filter comes to capture are read like those that were there from the first, over a restart in the middle, and the others are not read again.
func TestCollectionsJoin(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		srv := testkit.MongoDB(t)
		db := srv.Database(t)
		for _, name := range []string{"a", "b", "c"} {
			fill(t, db.Collection(name), 20)
		}
		capturing := func(names string) map[string]string {
			return config(srv, db.Name(), mode, keyChunkDocs, "5", keyCollInclude, db.Name()+"[.]["+names+"]")
		}
		first := open(t, capturing("b"), nil)
		steps := until(t, first, completed)
		_ = first.Close()
		for _, name := range []string{"a", "b"} {
			must[*mongo.InsertOneResult](t)(db.Collection(name).InsertOne(t.Context(), d("_id", "late")))
		}
		came := map[string]int{}
		count := func(s step) {
			for _, e := range s.events {
				came[e.Coll+" "+e.Op]++
			}
		}
		second := open(t, capturing("ab"), steps[len(steps)-1].offset)
		steps = until(t, second, func(s step) bool { count(s); return came["a read"] > 0 })
		_ = second.Close()
		until(t, open(t, capturing("ab"), steps[len(steps)-1].offset), func(s step) bool { count(s); return completed(s) })
		// The document that came late to a is read, or told by the log, or both.
		if n := came["a read"]; n < 20 || n > 21 || came["b create"] != 1 || came["b read"] != 0 || came["c read"] != 0 {
			t.Errorf("%v", came)
		}
	})
}

// A place that the server no longer has is an error that says the way out, and with when_needed a new snapshot.
func TestHistoryLost(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoInstance(t, "oplogSize=1", "syncdelay=1") // the server shortens its oplog after checkpoints
	each(t, func(t *testing.T, mode string) {
		db := srv.Database(t)
		fill(t, db.Collection("a"), 5)
		cfg := config(srv, db.Name(), mode)
		old := offsetNow(t, cfg)
		other := srv.Database(t).Collection("filler")
		oplog := db.Client().Database("local").Collection("oplog.rs")
		testkit.Eventually(t, time.Minute, "the oplog to move on", func() error {
			must[*mongo.InsertOneResult](t)(other.InsertOne(t.Context(), d("v", strings.Repeat("x", 200_000))))
			var oldest entry
			if err := oplog.FindOne(t.Context(), bson.D{}).Decode(&oldest); err != nil {
				return err
			}
			if float64(oldest.TS.T) <= old[offSec].(float64) {
				return errors.New("the oplog still has the offset")
			}
			return nil
		})
		_, err := begin(t, cfg, old)
		if _, ok := errors.AsType[*lostError](err); !ok || !strings.Contains(err.Error(), "snapshot.mode=when_needed") {
			t.Fatalf("a place that is gone: %v", err)
		}
		cfg[keySnapshotMode] = "when_needed"
		reads := 0
		until(t, open(t, cfg, old), func(s step) bool {
			for _, e := range s.events {
				if e.Op == "read" {
					reads++
				}
			}
			return completed(s)
		})
		if reads != 5 {
			t.Errorf("when_needed reads %d documents, want 5", reads)
		}
	})
}

// What is wrong with the server or the config is said before anything is read.
func TestRefusals(t *testing.T) {
	srv := testkit.MongoDB(t)
	ctx, cancel := testkit.Context(t, 20*time.Second)
	defer cancel()
	nobody := testkit.FreePort(t)
	for name, c := range map[string]struct {
		set  []string
		key  string
		says string
	}{
		"no server":        {[]string{keyURI, "mongodb://" + nobody, keySelection, "500"}, keyURI, "does not answer"},
		"wrong password":   {[]string{keyUser, "cdc", keyPassword, "wrong"}, keyUser, "refuses the login"},
		"both lists":       {[]string{keyDBExclude, "x"}, keyDBExclude, "cannot be combined"},
		"oplog images":     {[]string{keyFull, "required"}, keyFull, "no images"},
		"not of that form": {[]string{keyURI, "http://x"}, keyURI, "mongodb://"},
	} {
		problems := validate(ctx, config(srv, "x", "oplog", c.set...))
		if len(problems) != 1 || problems[0].Key != c.key || !strings.Contains(problems[0].Message, c.says) {
			t.Errorf("%s: %v", name, problems)
		}
	}
	if problems := validate(ctx, config(srv, "x", "oplog")); len(problems) > 0 {
		t.Errorf("a good config: %v", problems)
	}
}

// The doctor sees a short oplog and a config that captures nothing.
func TestDiagnose(t *testing.T) {
	srv := testkit.MongoInstance(t)
	got, err := diagnose(t.Context(), config(srv, "nothing", "oplog"))
	if err != nil || len(got) != 2 || !strings.Contains(got[0].Message, "keeps its oplog") ||
		!strings.Contains(got[1].Message, "no collection") {
		t.Errorf("%v, %v", got, err)
	}
}

// A server that drops its connections, and one that does not answer for a while: the task goes on behind what it has read, and tells that it has a
// backlog only while it has one.
func TestReconnect(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		srv := testkit.MongoInstance(t) // nobody else writes to its log
		u, err := url.Parse(srv.URL)
		if err != nil {
			t.Fatal(err)
		}
		proxy := connectortest.NewProxy(t, u.Host)
		db := srv.Database(t)
		a := db.Collection("a")
		// Direct, since a replica set's members would be found past the proxy.
		task := open(t, config(srv, db.Name(), mode, keySnapshotMode, "no_data", keyURI, "mongodb://"+proxy.Addr()+"/?directConnection=true"), nil)
		ask := func() bool {
			t.Helper()
			more, err := task.Backlog(t.Context())
			return err == nil && more
		}
		for i := range 3 {
			must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", i)))
			if got, _ := take(t, task, 1); len(got) != 1 || got[0].Key != fmt.Sprintf("int %d", i) {
				t.Fatalf("document %d: %v", i, got)
			}
			if ask() {
				t.Error("a quiet source has a backlog")
			}
			proxy.Down()
			must[*mongo.InsertOneResult](t)(a.InsertOne(t.Context(), d("_id", 100+i)))
			time.Sleep(50 * time.Millisecond)
			proxy.Up()
			if got, _ := take(t, task, 1); len(got) != 1 || got[0].Key != fmt.Sprintf("int %d", 100+i) {
				t.Fatalf("document %d, written while the server was away: %v", 100+i, got)
			}
		}
	})
}

// Collections that are left out are, and with document.format=document the whole of one is a column.
func TestWholeDocuments(t *testing.T) {
	each(t, func(t *testing.T, mode string) {
		srv := testkit.MongoDB(t)
		db := srv.Database(t)
		task := open(t, config(srv, db.Name(), mode, keySnapshotMode, "no_data", keyFormat, "document", keyCollExclude, ".*[.]b"), nil)
		for _, name := range []string{"b", "a"} {
			must[*mongo.InsertOneResult](t)(db.Collection(name).InsertOne(t.Context(), d("_id", 1, "v", d("x", "y"))))
		}
		events, _ := take(t, task, 1)
		if e := events[0]; e.Coll != "a" || len(e.After) != 2 || !strings.Contains(e.After["doc"], `"v":{"x":"y"}`) {
			t.Errorf("%+v", e)
		}
	})
}
