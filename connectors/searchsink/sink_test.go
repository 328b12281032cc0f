package searchsink

import (
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// open opens a task that writes to indexes with a prefix.
func open(t testing.TB, s testkit.SearchServer, prefix string, more ...string) *task {
	t.Helper()
	config := map[string]string{
		keyURL: s.URL, keyIndex: prefix + "${table}", keyVersions: prefix + "versions", keyBackoff: "1",
	}
	for i := 0; i < len(more); i += 2 {
		config[more[i]] = more[i+1]
	}
	k := &task{}
	tc := connectors.TaskContext{Connector: "c", Config: config, Logger: slog.New(slog.DiscardHandler)}
	if err := k.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	return k
}

// at is a change with an offset of partition 0.
func at(offset int64, op record.Op, tab *record.Table, row ...record.Datum) record.Record {
	e := &record.ChangeEvent{Table: tab, Op: op, After: row}
	if op == record.OpDelete {
		e.Before, e.After = row, nil
	}
	return record.Record{Topic: "t", Offset: offset, Value: e}
}

func put(t testing.TB, k *task, records ...record.Record) error {
	t.Helper()
	if err := k.Put(t.Context(), records); err != nil {
		return err
	}
	return k.Flush(t.Context())
}

func mustPut(t testing.TB, k *task, records ...record.Record) {
	t.Helper()
	if err := put(t, k, records...); err != nil {
		t.Fatal(err)
	}
}

// checkBlame checks that an error blames these records and no others.
func checkBlame(t testing.TB, err error, says string, want ...int) {
	t.Helper()
	var got []int
	for _, b := range connectors.Blamed(err) {
		got = append(got, b.Index)
	}
	if !slices.Equal(got, want) || !strings.Contains(err.Error(), says) {
		t.Errorf("error %v, want records %v to be blamed: %s", err, want, says)
	}
}

func contents(t testing.TB, s testkit.SearchServer, index string) map[string]string {
	t.Helper()
	out := map[string]string{}
	for id, source := range s.Documents(t, index) {
		out[id] = string(source)
	}
	return out
}

// I3, I4: what comes again, in whatever batches and from whichever owner, brings no old value back and no deleted
// document. What is read again on purpose does replace newer values.
func TestOldRecordsChangeNothing(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, tab := s.Prefix(t), orders()
		history := []record.Record{
			at(10, record.OpCreate, tab, record.Int(1), text("a")), at(11, record.OpCreate, tab, record.Int(2), text("a")),
			at(12, record.OpUpdate, tab, record.Int(1), text("b")), at(13, record.OpDelete, tab, record.Int(2), text("a")),
		}
		first := open(t, s, prefix)
		mustPut(t, first, history...)
		want := map[string]string{"1": `{"id":1,"v":"b"}`}
		next := open(t, s, prefix)
		for from := range history {
			for _, k := range []*task{first, next} {
				mustPut(t, k, history[from])
				if diff := cmp.Diff(want, contents(t, s, prefix+"orders")); diff != "" {
					t.Errorf("after offset %d came again: %s", history[from].Offset, diff)
				}
			}
		}
		again := open(t, s, prefix)
		// Somebody has altered the offsets.
		again.bases.tc.VoidBelow = func(connectors.TopicPartition) uint64 { return 7 }
		mustPut(t, again, history[0])
		if got := contents(t, s, prefix+"orders")["1"]; got != `{"id":1,"v":"a"}` {
			t.Errorf("what was read again on purpose: %s", got)
		}
	})
}

// A row without some columns keeps what the document has of them, or an earlier change of the same flush.
func TestRowsWithoutColumns(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		tab := table("orders", "id int", "price decimal(10,2)", "embedding vector(2)")
		absent, vector := record.Datum{}, text("[1,0.5]")
		k := open(t, s, prefix)
		mustPut(t, k, at(1, record.OpCreate, tab, record.Int(1), text("1.50"), vector),
			at(2, record.OpCreate, tab, record.Int(2), text("1.50"), vector),
			at(3, record.OpUpdate, tab, record.Int(2), text("2.50"), absent))
		mustPut(t, k, at(4, record.OpUpdate, tab, record.Int(1), text("3.50"), absent))
		want := map[string]string{
			"1": `{"id":1,"price":3.50,"embedding":[1.0,0.5]}`, "2": `{"id":2,"price":2.50,"embedding":[1.0,0.5]}`,
		}
		if diff := cmp.Diff(want, contents(t, s, prefix+"orders")); diff != "" {
			t.Error(diff)
		}
		checkBlame(t, put(t, k, at(5, record.OpUpdate, tab, record.Int(1), text("4.50"), absent),
			at(6, record.OpUpdate, tab, record.Int(9), text("1"), absent)), "lacks the document", 1)
	})
}

// What the server refuses is blamed on its record, and all others are written. What one bad id or index would make it
// refuse altogether never gets there.
func TestBlame(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		tab := table("x", "id varchar(999)", "v json")
		k := open(t, s, prefix, keyBatch, "3")
		mustPut(t, k, at(1, record.OpCreate, tab, text("0"), text(`{"a":1}`)))
		var list []record.Record
		for i, v := range []string{`{"a":2}`, `5`, `{"a":{"b":1}}`, `{"a":3}`} {
			list = append(list, at(int64(i+2), record.OpCreate, tab, text(strconv.Itoa(i+1)), text(v)))
		}
		checkBlame(t, put(t, k, list...), "parse", 1, 2)
		if got := contents(t, s, prefix+"x"); len(got) != 3 {
			t.Errorf("the good documents are missing: %v", got)
		}
		noKey := &record.Table{Name: "x", Columns: tab.Columns}
		for says, r := range map[string]record.Record{
			"at most 512":    at(6, record.OpCreate, tab, text(strings.Repeat("ä", 257)), text(`1`)),
			"key is empty":   at(6, record.OpCreate, tab, text(""), text(`1`)),
			"has no primary": at(6, record.OpCreate, noKey, text("1"), text(`1`)),
			"not valid JSON": at(6, record.OpCreate, tab, text("1"), text(`{`)),
			"was truncated":  at(6, record.OpTruncate, tab),
		} {
			checkBlame(t, put(t, k, at(6, record.OpCreate, tab, text("5"), text(`{"a":1}`)), r), says, 1)
		}
	})
}

// Errors that no document is to blame for: an index that is blocked for a while, as by a full disk, and one that the
// server may not create. Requests and documents that are larger than the server allows.
func TestServerLimits(t *testing.T) {
	for _, kind := range []string{"opensearch", "elasticsearch"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := testkit.SearchInstance(t, kind, "http.max_content_length=100kb", "action.auto_create_index=open*,versions")
			tab := table("open1", "id int", "v longtext")
			k := open(t, s, "", keyRetries, "1")
			long := text(strings.Repeat("x", 30_000))
			var list []record.Record
			for i := range int64(10) {
				list = append(list, at(i, record.OpCreate, tab, record.Int(i), long))
			}
			list[3] = at(3, record.OpCreate, tab, record.Int(3), text(strings.Repeat("x", 200_000)))
			checkBlame(t, put(t, k, list...), "more than the server accepts", 3)
			if got := contents(t, s, "open1"); len(got) != 9 {
				t.Errorf("%d documents, want the 9 others", len(got))
			}
			block := func(on string) {
				status := s.Call(t, http.MethodPut, "/open1/_settings", `{"index.blocks.write":`+on+`}`, nil)
				if status != http.StatusOK {
					t.Fatalf("status %d", status)
				}
			}
			block("true")
			if err := put(t, k, list[0]); !connectors.IsRetriable(err) || connectors.Blamed(err) != nil {
				t.Errorf("an index that is blocked: %v, want an error that passes", err)
			}
			block("false")
			mustPut(t, k, list[0])
			other := at(20, record.OpCreate, table("closed", "id int", "v longtext"), record.Int(1), text("a"))
			if err := put(t, k, other); err == nil || connectors.IsRetriable(err) || connectors.Blamed(err) != nil {
				t.Errorf("an index that the server does not create: %v, want an error of the task", err)
			}
		})
	}
}

// Values are JSON that the servers take for what it is: numbers, dates, objects.
func TestValues(t *testing.T) {
	zoned := record.ParsePostgresType("timestamp with time zone")
	pgvector := record.ParseCanalType("public.vector(2)")
	samples := []struct {
		c          record.Column
		d          record.Datum
		json, kind string // kind is the field's type; empty: none
	}{
		{column("", "tinyint(1)"), record.Int(1), "1", "long"},
		{record.ParseCanalType("boolean"), record.Int(1), "true", "boolean"},
		{record.ParsePostgresType("boolean"), record.Uint(0), "false", "boolean"},
		{record.ParseCanalType("real[]"), text("[1, 2.5, null]"), "[1.0,2.5,null]", "float"},
		{record.ParseCanalType("text[]"), text(`["a", null]`), `["a",null]`, "text"},
		{column("", "bigint unsigned"), record.Uint(1 << 60), "1152921504606846976", "long"},
		{column("", "decimal(10,2)"), text("-12.50"), "-12.50", "float"},
		{column("", "double"), record.Float64(1), "1.0", "float"},
		{column("", "decimal(10)"), text("12"), "12", "long"},
		{record.ParsePostgresType("numeric"), text("12"), "12.0", "float"},
		{column("", "date"), text("2024-02-29"), `"2024-02-29"`, "date"},
		{column("", "date"), text("0000-00-00"), "null", ""},
		{column("", "datetime(6)"), text("2024-02-29 10:11:12.000001"), `"2024-02-29T10:11:12.000001"`, "date"},
		{column("", "timestamp(3)"), record.Int(1700000000123000), `"2023-11-14T22:13:20.123Z"`, "date"},
		{column("", "timestamp"), record.Int(0), "null", ""},
		{zoned, record.Int(0), `"1970-01-01T00:00:00Z"`, "date"},
		{column("", "enum('a','b')"), record.Uint(2), `"b"`, "text"},
		{column("", "json"), text("{\n\"a\": [1, 2]}"), `{"a":[1,2]}`, "object"},
		{column("", "text"), text("<a> \"é\"\n\u2028"), `"<a> \"é\"\n\u2028"`, "text"},
		{column("", "blob"), record.Bytes([]byte{0, 255}), `"AP8="`, "text"},
		{column("", "vector(2)"), record.Bytes([]byte{0, 0, 128, 63, 0, 0, 0, 63}), "[1.0,0.5]", "float"},
		{pgvector, text("[1, 0.5]"), "[1.0,0.5]", "float"},
	}
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		tab, row := table("x", "id int"), record.Row{record.Int(1)}
		for i, c := range samples {
			c.c.Name = string(rune('a' + i))
			tab.Columns, row = append(tab.Columns, c.c), append(row, c.d)
		}
		mustPut(t, open(t, s, prefix), at(1, record.OpCreate, tab, row...))
		var doc map[string]json.RawMessage
		if err := json.Unmarshal(s.Documents(t, prefix+"x")["1"], &doc); err != nil {
			t.Fatal(err)
		}
		var mapping map[string]struct {
			Mappings struct {
				Properties map[string]struct {
					Type       string
					Properties any
				}
			}
		}
		s.Call(t, http.MethodGet, "/"+prefix+"x/_mapping", "", &mapping)
		for i, c := range samples {
			name := string(rune('a' + i))
			if got := string(doc[name]); got != c.json {
				t.Errorf("%s: %s, want %s", c.c.Type, got, c.json)
			}
			f := mapping[prefix+"x"].Mappings.Properties[name]
			if f.Properties != nil {
				f.Type = "object"
			}
			if f.Type != c.kind {
				t.Errorf("%s %s became a field of type %q, want %q", c.c.Type, c.json, f.Type, c.kind)
			}
		}
		double := at(2, record.OpCreate, table("x", "id int", "d double"), record.Int(2), record.Float64(math.NaN()))
		checkBlame(t, put(t, open(t, s, prefix), double), "column d", 0)
	})
}

// With key.ignore each record is a document of its own, which a repetition does not add again.
func TestRecordsWithoutKey(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		tab := &record.Table{Name: "logs", Columns: []record.Column{column("line", "text")}}
		list := []record.Record{
			at(1, record.OpCreate, tab, text("a")), at(2, record.OpCreate, tab, text("a")),
			at(3, record.OpDelete, tab, text("a")), at(4, record.OpCreate, tab, text("b")),
		}
		list[1].Nth = 1
		for range 2 {
			mustPut(t, open(t, s, prefix, keyIgnore, "true"), list...)
		}
		want := map[string]string{"t+0+1": `{"line":"a"}`, "t+0+2.1": `{"line":"a"}`, "t+0+4": `{"line":"b"}`}
		if diff := cmp.Diff(want, contents(t, s, prefix+"logs")); diff != "" {
			t.Error(diff)
		}
	})
}

// A key of several columns, a key that changes, and deletes that are left out.
func TestKeys(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		tab := table("x", "a int", "b varchar(9)")
		tab.Key = []int{0, 1}
		moved := at(3, record.OpUpdate, tab, record.Int(2), text("y"))
		moved.Value.(*record.ChangeEvent).Before = record.Row{record.Int(1), text("y")}
		k := open(t, s, prefix)
		mustPut(t, k, at(1, record.OpCreate, tab, record.Int(1), text("x")),
			at(2, record.OpCreate, tab, record.Int(1), text("y")), moved)
		want := map[string]string{`[1,"x"]`: `{"a":1,"b":"x"}`, `[2,"y"]`: `{"a":2,"b":"y"}`}
		if diff := cmp.Diff(want, contents(t, s, prefix+"x")); diff != "" {
			t.Error(diff)
		}
		mustPut(t, k, at(4, record.OpCreate, table("mongo", "_id varchar(24)", "v int"), text("a1"), record.Int(1)))
		if diff := cmp.Diff(map[string]string{"a1": `{"v":1}`}, contents(t, s, prefix+"mongo")); diff != "" {
			t.Errorf("a document of MongoDB's: %s", diff)
		}
		mustPut(t, open(t, s, prefix, keyDeletes, "false"), at(4, record.OpDelete, tab, record.Int(1), text("x")))
		if got := contents(t, s, prefix+"x"); len(got) != 2 {
			t.Errorf("%s=false, and a document is gone: %v", keyDeletes, got)
		}
	})
}

// A proxy before the real server wants TLS and a login, as both products do by default. The second URL is used when the
// first one does not answer.
func TestLogin(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	behind, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(behind)
	door := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		user, password, _ := q.BasicAuth()
		if (user != "loader" || password != "secret") && q.Header.Get("Authorization") != "ApiKey a2V5" {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = w.Write([]byte(`{"error":{"type":"security_exception","reason":"missing authentication credentials"},"status":401}`))
			return
		}
		forward.ServeHTTP(w, q)
	}))
	defer door.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: door.Certificate().Raw})
	if err := os.WriteFile(ca, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	config := func(more ...string) map[string]string {
		c := map[string]string{keyURL: "https://" + testkit.FreePort(t) + ", " + door.URL, webclient.SSLCA: ca}
		for i := 0; i < len(more); i += 2 {
			c[more[i]] = more[i+1]
		}
		return c
	}
	for _, good := range [][]string{{keyUser, "loader", keyPassword, "secret"}, {keyAPIKey, "a2V5"}} {
		if problems := validate(t.Context(), config(good...)); len(problems) > 0 {
			t.Errorf("%v: %v", good, problems)
		}
	}
	for key, bad := range map[string][]string{
		keyUser: {keyUser, "loader", keyPassword, "wrong-secret"}, keyAPIKey: {keyAPIKey, "wrong-secret"},
		keyURL: {keyUser, "loader", keyPassword, "secret", webclient.SSLCA, ""},
	} {
		problems := validate(t.Context(), config(bad...))
		if len(problems) != 1 || problems[0].Key != key ||
			strings.Contains(problems[0].Message+problems[0].Value, "wrong-secret") {
			t.Errorf("%v: %v", bad, problems)
		}
	}
}

// TestReportedRecords: a long key, a blank column name and a wide table have each ended the connectors of other
// products. What the server refuses is the fault of its record alone, and the rows beside it are written whole.
func TestReportedRecords(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		k := open(t, s, prefix)
		blank, wide, row := table("blank", "id varchar(700)"), table("wide"), record.Row{}
		blank.Columns = append(blank.Columns, column(" ", "varchar(9)"))
		for i := range 1001 {
			wide.Columns = append(wide.Columns, column("c"+strconv.Itoa(i), "varchar(9)"))
			row = append(row, text("x"))
		}
		long := text(strings.Repeat("k", 600))
		checkBlame(t, put(t, k, at(0, record.OpCreate, blank, long, text("x"))), "at most 512", 0)
		err := put(t, k, at(1, record.OpCreate, blank, text("1"), text("x")), at(2, record.OpCreate, wide, row...))
		checkBlame(t, err, "total fields", 1)
		want := map[string]string{"1": `{"id":"1"," ":"x"}`}
		if diff := cmp.Diff(want, contents(t, s, prefix+"blank")); diff != "" {
			t.Error(diff)
		}
	})
}
