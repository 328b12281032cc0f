package mongocdc

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/drivertest"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/xoptions"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// The oplog entries and change events here are written after MongoDB's documentation and sources: they were not seen on a server, because
// package registries have none. They say what the real forms are that the test server does not write.

func raw(t *testing.T, text string) bson.Raw {
	t.Helper()
	var out bson.Raw
	if err := bson.UnmarshalExtJSON([]byte(text), false, &out); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return out
}

var numbers = regexp.MustCompile(`\{"\$numberInt":"(\d+)"\}`)

// told writes changes as text.
func told(t *testing.T, changes []change) []string {
	t.Helper()
	out := []string{}
	for _, c := range changes {
		s := c.op.String() + " " + c.coll.String()
		if c.id.Type != 0 {
			s += " " + c.id.String()
		}
		if c.full != nil {
			s += " full=" + c.full.String()
		}
		if c.before != nil {
			s += " before=" + c.before.String()
		}
		if c.update != nil {
			s += " set=" + c.update.set.String() + " " + string(c.update.note())
		}
		if c.ddl != "" {
			s += " " + c.ddlType + " " + c.ddl
		}
		out = append(out, numbers.ReplaceAllString(s, "$1"))
	}
	return out
}

// Each form of an oplog entry, from MongoDB 3.6 to 8: what it means, or the error that stops the task.
func TestOplogEntries(t *testing.T) {
	f := all
	for name, c := range map[string]struct {
		entry string
		want  []string
		fails string
	}{
		"insert":       {`{"op":"i","ns":"d.a.b","o":{"_id":1,"v":2}}`, []string{`create d.a.b 1 full={"_id": 1,"v": 2}`}, ""},
		"delete":       {`{"op":"d","ns":"d.a","o":{"_id":1}}`, []string{`delete d.a 1`}, ""},
		"replacement":  {`{"op":"u","ns":"d.a","o":{"_id":1,"v":2},"o2":{"_id":1}}`, []string{`update d.a 1 full={"_id": 1,"v": 2}`}, ""},
		"v1":           {`{"op":"u","ns":"d.a","o":{"$v":1,"$set":{"v":2,"n.x":3},"$unset":{"w":true}},"o2":{"_id":1}}`, []string{`update d.a 1 set={"v": 2,"n.x": 3} {"removed":["w"]}`}, ""},
		"v2":           {`{"op":"u","ns":"d.a","o":{"$v":2,"diff":{"u":{"v":2},"i":{"new":3},"d":{"w":false}}},"o2":{"_id":1}}`, []string{`update d.a 1 set={"v": 2,"new": 3} {"removed":["w"]}`}, ""},
		"v2 within":    {`{"op":"u","ns":"d.a","o":{"$v":2,"diff":{"sn":{"u":{"x":1},"sm":{"d":{"y":false}}}}},"o2":{"_id":1}}`, []string{`update d.a 1 set={"n.x": 1} {"removed":["n.m.y"]}`}, ""},
		"v2 array":     {`{"op":"u","ns":"d.a","o":{"$v":2,"diff":{"sl":{"a":true,"l":3,"u1":7,"s2":{"u":{"x":1}}}}},"o2":{"_id":1}}`, []string{`update d.a 1 set={"l.1": 7,"l.2.x": 1} {"removed":[],"truncated":{"l":3}}`}, ""},
		"v2 unknown":   {`{"op":"u","ns":"d.a","o":{"$v":2,"diff":{"z":{"x":1}}},"o2":{"_id":1}}`, nil, "unknown entry"},
		"operator":     {`{"op":"u","ns":"d.a","o":{"$push":{"l":1}},"o2":{"_id":1}}`, nil, "$push"},
		"no _id":       {`{"op":"i","ns":"d.a","o":{"v":1}}`, nil, "no _id"},
		"unknown kind": {`{"op":"q","ns":"d.a","o":{"v":1}}`, nil, "operation is unknown"},
		"noop":         {`{"op":"n","ns":"","o":{"msg":"periodic noop"}}`, []string{}, ""},
		"index":        {`{"op":"i","ns":"d.system.indexes","o":{"name":"x"}}`, []string{}, ""},
		"config":       {`{"op":"u","ns":"config.transactions","o":{"x":1},"o2":{"_id":1}}`, []string{}, ""},
		"migrated":     {`{"op":"i","ns":"d.a","o":{"_id":1},"fromMigrate":true}`, []string{}, ""},
		"drop":         {`{"op":"c","ns":"d.$cmd","o":{"drop":"a"}}`, []string{`ddl d.a ERASE {"drop":"a"}`}, ""},
		"drop all":     {`{"op":"c","ns":"d.$cmd","o":{"dropDatabase":1}}`, []string{`ddl d. QUERY {"dropDatabase":1}`}, ""},
		"rename":       {`{"op":"c","ns":"d.$cmd","o":{"renameCollection":"d.a","to":"d.b","stayTemp":false}}`, []string{`ddl d.a RENAME {"renameCollection":"d.a","to":"d.b","stayTemp":false}`}, ""},
		"create":       {`{"op":"c","ns":"d.$cmd","o":{"create":"a"}}`, []string{}, ""},
		"applyOps": {`{"op":"c","ns":"admin.$cmd","o":{"applyOps":[{"op":"i","ns":"d.a","o":{"_id":1}},{"op":"d","ns":"d.b","o":{"_id":2}},{"op":"c","ns":"d.$cmd","o":{"drop":"c"}}]}}`, []string{
			`create d.a 1 full={"_id": 1}`, `delete d.b 2`, `ddl d.c ERASE {"drop":"c"}`,
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var e entry
			if err := bson.Unmarshal(raw(t, c.entry), &e); err != nil {
				t.Fatal(err)
			}
			got, err := e.changes(nil, f, 1, 2, false)
			if c.fails != "" {
				if err == nil || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("%v, want %q", err, c.fails)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, told(t, got)); diff != "" {
				t.Error(diff)
			}
		})
	}
	// With the lookup, an update need not be understood.
	var e entry
	if err := bson.Unmarshal(raw(t, `{"op":"u","ns":"d.a","o":{"$push":{"l":1}},"o2":{"_id":1}}`), &e); err != nil {
		t.Fatal(err)
	}
	if got, err := e.changes(nil, f, 1, 2, true); err != nil || len(got) != 1 || got[0].update != nil {
		t.Errorf("%v, %v", got, err)
	}
}

// Each kind of change event.
func TestChangeEvents(t *testing.T) {
	const head = `"_id":{"_data":"82"},"clusterTime":{"$timestamp":{"t":10,"i":1}},"ns":{"db":"d","coll":"a"},`
	for name, c := range map[string]struct {
		event string
		want  []string
		fails string
	}{
		"insert":   {`"operationType":"insert","documentKey":{"_id":1},"fullDocument":{"_id":1,"v":2}`, []string{`create d.a 1 full={"_id": 1,"v": 2}`}, ""},
		"replace":  {`"operationType":"replace","documentKey":{"_id":1},"fullDocument":{"_id":1},"fullDocumentBeforeChange":{"_id":1,"v":2}`, []string{`update d.a 1 full={"_id": 1} before={"_id": 1,"v": 2}`}, ""},
		"update":   {`"operationType":"update","documentKey":{"shard":7,"_id":1},"updateDescription":{"updatedFields":{"v":3,"n.x":1},"removedFields":["w"],"truncatedArrays":[{"field":"l","newSize":2}]}`, []string{`update d.a 1 set={"v": 3,"n.x": 1} {"removed":["w"],"truncated":{"l":2}}`}, ""},
		"gone":     {`"operationType":"update","documentKey":{"_id":1},"fullDocument":null,"updateDescription":{"updatedFields":{"v":3},"removedFields":[]}`, []string{`update d.a 1 set={"v": 3} {"removed":[]}`}, ""},
		"delete":   {`"operationType":"delete","documentKey":{"_id":1},"fullDocumentBeforeChange":{"_id":1,"v":2}`, []string{`delete d.a 1 before={"_id": 1,"v": 2}`}, ""},
		"drop":     {`"operationType":"drop"`, []string{`ddl d.a ERASE {"drop":"a"}`}, ""},
		"rename":   {`"operationType":"rename","to":{"db":"d","coll":"b"}`, []string{`ddl d.a RENAME {"renameCollection":"d.a","to":"d.b"}`}, ""},
		"invalid":  {`"operationType":"invalidate"`, []string{}, ""},
		"index":    {`"operationType":"createIndexes","operationDescription":{}`, []string{}, ""},
		"unknown":  {`"operationType":"dance"`, nil, "dance"},
		"no key":   {`"operationType":"delete"`, nil, "documentKey"},
		"no image": {`"operationType":"replace","documentKey":{"_id":1}`, nil, "neither"},
	} {
		t.Run(name, func(t *testing.T) {
			var e event
			if err := bson.Unmarshal(raw(t, "{"+head+c.event+"}"), &e); err != nil {
				t.Fatal(err)
			}
			got, err := e.change(all)
			if c.fails != "" {
				if err == nil || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("%v, want %q", err, c.fails)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var list []change
			if got != nil {
				list = append(list, *got)
			}
			if diff := cmp.Diff(c.want, told(t, list)); diff != "" {
				t.Error(diff)
			}
		})
	}
	// The beginning of a token of MongoDB's.
	at, err := tokenTime(raw(t, `{"_data":"8263B0D3A1000000022B0229296E04"}`))
	if err != nil || at != placeOf(bson.Timestamp{T: 0x63B0D3A1, I: 2}) {
		t.Errorf("%v, %v", at, err)
	}
	if _, err := tokenTime(raw(t, `{"_data":"AQIDBA=="}`)); err == nil {
		t.Error("a token of another server has a time")
	}
}

// Before and after have one shape: what the document lost is null after, and a field whose type changed is JSON in both.
func TestImages(t *testing.T) {
	h := newShapes(&settings{})
	before, after := raw(t, `{"_id":1,"same":1,"gone":"x","typed":1,"void":null}`), raw(t, `{"_id":1,"same":1,"typed":"one","new":true,"void":2}`)
	table, b, a, err := h.rows(&change{op: record.OpUpdate, id: after.Lookup("_id"), full: after, before: before})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"_id": "int 1", "same": "int 1", "gone": "longtext null", "typed": `json "one"`, "new": "tinyint(1) 1", "void": "int 2"}
	if diff := cmp.Diff(want, show(table, a)); diff != "" {
		t.Error("after", diff)
	}
	want = map[string]string{"_id": "int 1", "same": "int 1", "gone": "longtext x", "typed": `json 1`, "new": "tinyint(1) null", "void": "int null"}
	if diff := cmp.Diff(want, show(table, b)); diff != "" {
		t.Error("before", diff)
	}
	if again, _, _, _ := h.rows(&change{op: record.OpUpdate, id: after.Lookup("_id"), full: after, before: before}); again != table {
		t.Error("the same shape is another table")
	}
}

// With the document before and the changed fields only, what did not change is absent after, not null: a copy would lose it.
func TestImageAndChangedFields(t *testing.T) {
	h := newShapes(&settings{})
	before := raw(t, `{"_id":1,"same":1,"gone":"x","typed":1,"n":{"x":1}}`)
	u := &update{set: raw(t, `{"typed":"one","n.x":2,"new":true}`), removed: []string{"gone"}}
	table, b, a, err := h.rows(&change{op: record.OpUpdate, id: before.Lookup("_id"), before: before, update: u})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"_id": "int 1", "same": "int ?", "gone": "longtext null", "typed": `json "one"`, "n": "json ?", "n.x": "int 2", "new": "tinyint(1) 1"}
	if diff := cmp.Diff(want, show(table, a)); diff != "" {
		t.Error("after", diff)
	}
	want = map[string]string{"_id": "int 1", "same": "int 1", "gone": "longtext x", "typed": `json 1`, "n": `json {"x":1}`, "n.x": "int ?", "new": "tinyint(1) null"}
	if diff := cmp.Diff(want, show(table, b)); diff != "" {
		t.Error("before", diff)
	}
}

// What equals to the server is one key here.
func TestKeyBytes(t *testing.T) {
	keys := map[string]string{}
	for _, v := range []string{`5`, `{"$numberLong":"5"}`, `5.0`, `{"$numberDecimal":"5.00"}`, `"5"`, `5.5`, `{"$numberDecimal":"5.5"}`, `true`, `{"$oid":"000000000000000000000005"}`} {
		k := keyBytes(raw(t, `{"v":`+v+`}`).Lookup("v"))
		keys[k] += v + " "
	}
	if len(keys) != 5 {
		t.Errorf("%d keys, want 5: 5, 5.5, text, true and an ObjectId: %v", len(keys), keys)
	}
}

// An offset comes back from storage as it was, and others' are refused.
func TestOffsets(t *testing.T) {
	id := raw(t, `{"v":{"$numberLong":"7"}}`).Lookup("v")
	p := position{mark: mark{oplog: true, ts: 5<<32 | 6, hash: -7, done: 3}, snapshot: true, through: "d.a", progress: map[string]progress{"d.b": {After: idText(id)}}}
	text, err := json.Marshal(p.encode())
	if err != nil {
		t.Fatal(err)
	}
	var m map[string]any
	if err := json.Unmarshal(text, &m); err != nil {
		t.Fatal(err)
	}
	got, err := decodePosition(m)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(&p, got, cmp.AllowUnexported(position{}, mark{})); diff != "" {
		t.Error(diff)
	}
	if back, err := idOf(got.progress["d.b"].After); err != nil || !back.Equal(id) {
		t.Errorf("%v, %v", back, err)
	}
	cfg := map[string]string{keyURI: "mongodb://h", keyPrefix: "t", keyCapture: "oplog"}
	for name, o := range map[string]connectors.Offset{
		"another's":  {Partition: map[string]any{"server_id": "x"}, Position: m},
		"Debezium's": {Partition: map[string]any{"server_id": "t"}, Position: map[string]any{"sec": 1.0, "ord": 1.0, "resume_token": "82"}},
		"streams":    {Partition: map[string]any{"server_id": "t"}, Position: map[string]any{offMode: "change_streams", "sec": 1.0}},
		"nothing":    {Partition: map[string]any{"server_id": "t"}, Position: map[string]any{offMode: "oplog"}},
	} {
		if checkOffset(cfg, o) == nil {
			t.Errorf("%s is taken", name)
		}
	}
	if err := checkOffset(cfg, connectors.Offset{Partition: map[string]any{"server_id": "t"}, Position: m}); err != nil {
		t.Error(err)
	}
}

// An error that passes loses nothing: what the cursor has given before it is read again.
func TestOplogReadAgain(t *testing.T) {
	cursor := func(id int64, entries ...bson.D) bson.D {
		return d("ok", 1, "cursor", d("id", id, "ns", "local.oplog.rs", "firstBatch", entries))
	}
	ts := func(i uint32) bson.Timestamp { return bson.Timestamp{T: 1, I: i} }
	none := d("ts", bson.Timestamp{}, "t", int64(-1))
	first := d("ts", ts(2), "op", "c", "ns", "admin.$cmd",
		"o", d("applyOps", bson.A{d("op", "i", "ns", "d.a", "o", d("_id", 2))}, "partialTxn", true), "prevOpTime", none)
	last := d("ts", ts(4), "op", "c", "ns", "admin.$cmd",
		"o", d("applyOps", bson.A{d("op", "i", "ns", "d.a", "o", d("_id", 3))}),
		"prevOpTime", d("ts", ts(2), "t", int64(1)))
	log := func(entries ...bson.D) bson.D {
		return cursor(7, entries...)
	}
	insert := d("ts", ts(3), "op", "i", "ns", "d.a", "o", d("_id", 1))
	one := func(e bson.D) bson.D { return cursor(0, e) }
	away := d("ok", 0, "code", 133, "errmsg", "no primary")
	ok := d("ok", 1)
	server := drivertest.NewMockDeployment(
		log(d("ts", ts(1), "op", "n"), first, insert, last), away, ok, // the transaction's first entry can't be read
		log(d("ts", ts(1), "op", "n"), first, insert, last), one(first), one(first), away, ok, // nor, later, its last one
		log(insert, last), one(first), one(first), one(last), ok)
	o := options.Client()
	if err := xoptions.SetInternalClientOptions(o, "deployment", server); err != nil {
		t.Fatal(err)
	}
	set := &settings{full: fullDefault, batch: 100, filter: all}
	f := &oplogFeed{set: set, client: must[*mongo.Client](t)(mongo.Connect(o)), at: mark{oplog: true, ts: placeOf(ts(1))}}
	var got []string
	failures := 0
	for f.at.ts != placeOf(ts(4)) {
		out, err := f.next(t.Context())
		if err != nil {
			if failures++; !connectors.IsRetriable(err) {
				t.Fatal(err)
			}
			continue
		}
		got = append(got, told(t, out.changes)...)
	}
	f.close(t.Context())
	want := []string{`create d.a 1 full={"_id": 1}`, `create d.a 2 full={"_id": 2}`, `create d.a 3 full={"_id": 3}`}
	if diff := cmp.Diff(want, got); diff != "" || failures != 2 {
		t.Errorf("%d failures: %s", failures, diff)
	}
}

// all captures whatever is no part of the server's own.
var all = only("{}")

// only is a filter by its text.
func only(text string) filter {
	f, err := filters.Parse(text)
	if err != nil {
		panic(err)
	}
	return filter{Filter: f}
}

// The server leaves out other collections where all are named plainly: an update there may have no images, which would end the stream. It finds the event to go on from, whatever that was of.
func TestPipeline(t *testing.T) {
	t.Parallel()
	const ddl = `{"operationType": {"$in": ["drop","rename","dropDatabase","invalidate"]}}`
	for _, x := range []struct {
		collections, databases []string
		after                  string
		want                   string
	}{
		{nil, nil, `{"_data": "82"}`, ""},
		{nil, []string{"shop"}, "", `{"$match": {"ns.db": "shop"}}`},
		{nil, []string{"shop"}, `{"_data": "82"}`, `{"$match": {"$or": [{"ns.db": "shop"},{"_id": {"_data": "82"}}]}}`},
		{nil, []string{"shop", "eu.*"}, "", ""},
		{[]string{"shop[.]a.*"}, []string{"shop"}, "", `{"$match": {"ns.db": "shop"}}`},
		{
			[]string{"shop.a", `shop\.b`, "eu[.]c"},
			[]string{"shop"},
			`{"_data": "82"}`,
			`{"$match": {"$or": [` + ddl + `,{"ns.db": "shop","ns.coll": "a"},{"ns.db": "shop","ns.coll": "b"},{"ns.db": "eu","ns.coll": "c"},{"_id": {"_data": "82"}}]}}`,
		},
	} {
		s := settings{filter: filter{Filter: &cdc.Filter{}}, included: x.collections, databases: x.databases}
		var after bson.Raw
		if x.after != "" {
			after = raw(t, x.after)
		}
		got := ""
		for _, stage := range s.pipeline(after) {
			b, err := bson.MarshalExtJSON(stage, false, false)
			if err != nil {
				t.Fatal(err)
			}
			got += string(b)
		}
		if strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(x.want, " ", "") {
			t.Errorf("%q in %q after %s: %s, want %s", x.collections, x.databases, x.after, got, x.want)
		}
	}
}
