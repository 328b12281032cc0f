package httpsink

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The endpoints here are real servers of net/http on a port of their own.

// receiver keeps what it gets and answers what it is told to.
type receiver struct {
	*httptest.Server
	mu       sync.Mutex
	requests []request
}

type request struct {
	header http.Header
	path   string
	body   string
	items  []sent
}

type sent struct {
	ID    string          `json:"id"`
	Key   json.RawMessage `json:"key"`
	Value struct{ N int } `json:"value"`
}

func receive(t *testing.T, answer func(n int, q request, w http.ResponseWriter)) *receiver {
	t.Helper()
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		b, err := io.ReadAll(q.Body)
		if err != nil {
			return // it hung up
		}
		got := request{header: q.Header, path: q.URL.Path, body: string(b)}
		_ = json.Unmarshal(b, &got.items)
		r.mu.Lock()
		r.requests = append(r.requests, got)
		n := len(r.requests)
		r.mu.Unlock()
		if answer != nil {
			answer(n, got, w)
		}
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) got() []request {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.requests)
}

// counts is how often each item came.
func (r *receiver) counts() map[string]int {
	out := map[string]int{}
	for _, q := range r.got() {
		for _, i := range q.items {
			out[i.ID]++
		}
	}
	return out
}

func open(t *testing.T, url string, config ...string) *task {
	t.Helper()
	c := map[string]string{"http.api.url": url, "retry.backoff.ms": "1", "retry.backoff.max.ms": "2"}
	for i := 0; i < len(config); i += 2 {
		c[config[i]] = config[i+1]
	}
	k := &task{}
	t.Cleanup(func() { _ = k.Close() })
	if err := k.Open(t.Context(), connectors.TaskContext{Connector: "orders-fn", Epoch: 7, Config: c, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	return k
}

// recs are n records of partition 0 with as many keys as told.
func recs(n, keys int) []record.Record {
	out := make([]record.Record, n)
	for i := range out {
		out[i] = record.Record{Topic: "t", Offset: int64(i), TimestampMS: 1700000000000, Key: fmt.Appendf(nil, `{"id":%d}`, i%keys), Value: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	return out
}

// drive is what the worker does with a sink: blamed records are left out and the others put again, until all is flushed. It returns the blamed.
func drive(t *testing.T, k *task, records []record.Record) []int64 {
	t.Helper()
	var blamed []int64
	for again := 0; ; {
		err := k.Put(t.Context(), records)
		if err == nil {
			if err := k.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			return blamed
		}
		if again++; connectors.IsRetriable(err) && again < 500 {
			continue
		}
		guilty := connectors.Blamed(err)
		if len(guilty) == 0 {
			t.Fatal(err)
		}
		for _, g := range slices.Backward(guilty) {
			blamed = append(blamed, records[g.Index].Offset)
			records = slices.Delete(records, g.Index, g.Index+1)
		}
	}
}

func TestBodies(t *testing.T) {
	t.Parallel()
	two := []record.Record{
		{Topic: "t", Partition: 1, Offset: 5, TimestampMS: 1700000000123, Key: []byte(`{"id":1}`), Value: []byte(`{"type":"<INSERT>"}`), Headers: []record.Header{{Key: "a", Value: []byte("x")}, {Key: "b"}}},
		{Topic: "t", Partition: 1, Offset: 6, TimestampMS: 1700000000123, Key: []byte("plain"), Value: nil},
	}
	for name, c := range map[string]struct {
		config []string
		kind   string
		bodies []string
	}{
		"array": {nil, "application/json", []string{
			`[{"id":"t-1@5","topic":"t","partition":1,"offset":5,"timestamp":1700000000123,"key":{"id":1},"headers":[{"name":"a","value":"x"},{"name":"b","value":null}],"value":{"type":"<INSERT>"}},` +
				`{"id":"t-1@6","topic":"t","partition":1,"offset":6,"timestamp":1700000000123,"key":"plain","value":null}]`,
		}},
		"values":          {[]string{RecordFormat, "value"}, "application/json", []string{`[{"type":"<INSERT>"},null]`}},
		"lines of values": {[]string{BatchFormat, "lines", RecordFormat, "value"}, "application/x-ndjson", []string{"{\"type\":\"<INSERT>\"}\nnull\n"}},
		"single":          {[]string{BatchFormat, "single", RecordFormat, "value"}, "application/json", []string{`{"type":"<INSERT>"}`, "null"}},
		"no nulls":        {[]string{RecordFormat, "value", NullValues, "ignore"}, "application/json", []string{`[{"type":"<INSERT>"}]`}},
		"cloudevents": {[]string{BatchFormat, "cloudevents"}, "application/cloudevents-batch+json", []string{
			`[{"specversion":"1.0","id":"t-1@5","source":"/millrace/orders-fn","type":"millrace.record","subject":"t","time":"2023-11-14T22:13:20.123Z","datacontenttype":"application/json","partitionkey":"{\"id\":1}","sequence":"00000000000000000005","data":{"type":"<INSERT>"}},` +
				`{"specversion":"1.0","id":"t-1@6","source":"/millrace/orders-fn","type":"millrace.record","subject":"t","time":"2023-11-14T22:13:20.123Z","datacontenttype":"application/json","partitionkey":"\"plain\"","sequence":"00000000000000000006","data":null}]`,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := receive(t, nil)
			if blamed := drive(t, open(t, r.URL+"/in/${topic}", c.config...), slices.Clone(two)); len(blamed) > 0 {
				t.Errorf("blamed %v", blamed)
			}
			var bodies []string
			for _, q := range r.got() {
				bodies = append(bodies, q.body)
				if q.header.Get("Content-Type") != c.kind || q.path != "/in/t" || q.header.Get("X-Millrace-Epoch") != "7" || q.header.Get("X-Millrace-Connector") != "orders-fn" {
					t.Errorf("%s %v", q.path, q.header)
				}
			}
			if diff := cmp.Diff(c.bodies, bodies); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// What is no JSON, or no value, is its record's fault; rows instead of messages are the config's.
func TestRecordsThatAreNoItems(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	k := open(t, r.URL, NullValues, "fail")
	records := recs(4, 4)
	records[1].Value, records[2].Value = []byte("no json"), nil
	if blamed := drive(t, k, slices.Clone(records)); !slices.Equal(slices.Sorted(slices.Values(blamed)), []int64{1, 2}) {
		t.Errorf("blamed %v", blamed)
	}
	if diff := cmp.Diff(map[string]int{"t-0@0": 1, "t-0@3": 1}, r.counts()); diff != "" {
		t.Error(diff)
	}
	records[0].Value = &record.ChangeEvent{}
	if err := k.Put(t.Context(), records); err == nil || len(connectors.Blamed(err)) > 0 || !strings.Contains(err.Error(), "value.converter") {
		t.Errorf("rows: %v", err)
	}
}

func TestBatches(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	records := recs(10, 10)
	for i := range records {
		records[i].Partition = int32(i % 2)
	}
	drive(t, open(t, r.URL, BatchSize, "3"), records)
	var ranges []string
	for _, q := range r.got() {
		ranges = append(ranges, q.header.Get("X-Millrace-Range"))
	}
	if diff := cmp.Diff([]string{"t-0@0-4", "t-0@6-8", "t-1@1-5", "t-1@7-9"}, ranges); diff != "" {
		t.Error(diff)
	}
	r = receive(t, nil)
	drive(t, open(t, r.URL, BatchBytes, "10", RecordFormat, "value"), recs(3, 3)) // each is 7 bytes
	if n := len(r.got()); n != 3 {
		t.Errorf("%d requests of at most 10 bytes", n)
	}
}

// A record that a transform gave another topic goes to that one's URL, under its old id; where the URL has no topic, all go together.
func TestRoutedRecords(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	records := recs(4, 1)
	for i := range records {
		records[i].Topic, records[i].Origin = []string{"a", "a", "b", "a"}[i], "t"
	}
	drive(t, open(t, r.URL+"/${topic}"), records)
	drive(t, open(t, r.URL+"/all"), records)
	var got []string
	for _, q := range r.got() {
		got = append(got, q.path+" "+q.header.Get("X-Millrace-Range"))
	}
	if diff := cmp.Diff([]string{"/a t-0@0-1", "/b t-0@2-2", "/a t-0@3-3", "/all t-0@0-3"}, got); diff != "" {
		t.Error(diff)
	}
}

// Only what failed is sent again, and what came behind it with its key; at the limit it is blamed with the endpoint's reason.
func TestPartialFailure(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config []string
		id     func(n int) string
	}{
		"by id":       {nil, func(n int) string { return fmt.Sprintf("t-0@%d", n) }},
		"by position": {[]string{RecordFormat, "value"}, func(n int) string { return fmt.Sprint(n) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := receive(t, func(n int, _ request, w http.ResponseWriter) {
				if n == 1 {
					fmt.Fprintf(w, `{"batchItemFailures":[{"itemIdentifier":%q},{"itemIdentifier":%q}]}`, c.id(2), c.id(9))
				}
			})
			if blamed := drive(t, open(t, r.URL, c.config...), recs(10, 4)); len(blamed) > 0 {
				t.Errorf("blamed %v", blamed)
			}
			var ns [][]int
			for _, q := range r.got() {
				ns = append(ns, numbers(t, q))
			}
			// 2 and 6 share a key, 9 has another one.
			if diff := cmp.Diff([][]int{{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, {2, 6, 9}}, ns); diff != "" {
				t.Error(diff)
			}
		})
	}
	r := receive(t, func(_ int, q request, w http.ResponseWriter) {
		var f []string
		for _, i := range q.items {
			if i.Value.N%4 == 2 {
				f = append(f, fmt.Sprintf(`{"itemIdentifier":%q,"error":"no such customer"}`, i.ID))
			}
		}
		fmt.Fprintf(w, `{"batchItemFailures":[%s]}`, strings.Join(f, ","))
	})
	k := open(t, r.URL, "max.retries", "2")
	err := k.Put(t.Context(), recs(8, 8))
	if guilty := connectors.Blamed(err); len(guilty) != 2 || guilty[0].Index != 2 || guilty[1].Index != 6 || !strings.Contains(err.Error(), "no such customer") {
		t.Fatalf("%v", err)
	}
	want := map[string]int{"t-0@2": 3, "t-0@6": 3}
	for _, n := range []int{0, 1, 3, 4, 5, 7} {
		want[fmt.Sprintf("t-0@%d", n)] = 1
	}
	if diff := cmp.Diff(want, r.counts()); diff != "" {
		t.Error(diff)
	}
}

// A report that can't be told apart from one about other items means that all of them failed, never that none did (I5).
func TestReportsThatSayTooLittle(t *testing.T) {
	t.Parallel()
	for _, answer := range []string{`{"batchItemFailures":[{"itemIdentifier":"else"}]}`, `{"batchItemFailures":[{"itemIdentifier":""}]}`, `{"batchItemFailures":[{}]}`} {
		r := receive(t, func(n int, _ request, w http.ResponseWriter) {
			if n == 1 {
				_, _ = io.WriteString(w, answer)
			}
		})
		drive(t, open(t, r.URL), recs(3, 3))
		if diff := cmp.Diff(map[string]int{"t-0@0": 2, "t-0@1": 2, "t-0@2": 2}, r.counts()); diff != "" {
			t.Error(answer, diff)
		}
	}
	r := receive(t, func(_ int, _ request, w http.ResponseWriter) { _, _ = io.WriteString(w, `{"batchItemFailures":3}`) })
	if err := open(t, r.URL).Put(t.Context(), recs(1, 1)); err == nil || connectors.IsRetriable(err) {
		t.Errorf("a report that can't be read: %v", err)
	}
}

func numbers(t *testing.T, q request) []int {
	t.Helper()
	var out []int
	for _, i := range q.items {
		out = append(out, i.Value.N)
	}
	if len(q.items) > 0 && q.items[0].ID != "" {
		return out
	}
	var values []struct{ N int }
	if err := json.Unmarshal([]byte(q.body), &values); err != nil {
		t.Fatal(err)
	}
	out = out[:0]
	for _, v := range values {
		out = append(out, v.N)
	}
	return out
}

// One record among 100 that the endpoint refuses is found by halving, and the others come once each.
func TestGuiltyRecordIsFound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		config []string
	}{{http.StatusBadRequest, nil}, {http.StatusInternalServerError, []string{AtLimit, "blame", "max.retries", "1"}}, {0, []string{AtLimit, "blame", "max.retries", "1"}}} {
		accepted := map[string]int{}
		var moved atomic.Bool
		still := 0
		r := receive(t, func(_ int, q request, w http.ResponseWriter) {
			if !moved.Swap(false) {
				still++
			}
			if slices.ContainsFunc(q.items, func(i sent) bool { return i.Value.N == 37 || i.Value.N == 62 }) {
				if c.status == 0 {
					panic(http.ErrAbortHandler) // the function crashes, and its connection breaks
				}
				http.Error(w, "it makes no sense", c.status)
				return
			}
			for _, i := range q.items {
				accepted[i.ID]++
			}
		})
		k := open(t, r.URL, c.config...)
		k.tc.Moved = func() { moved.Store(true) }
		if blamed := drive(t, k, recs(100, 10)); !slices.Equal(blamed, []int64{37, 62}) {
			t.Errorf("%d: blamed %v", c.status, blamed)
		}
		if c.status > 0 && still > 3 { // each Put begins so; net/http repeats by itself what has no answer
			t.Errorf("%d: %d requests came without a sign that the task moves", c.status, still)
		}
		if len(accepted) != 98 || slices.Max(slices.Collect(maps.Values(accepted))) != 1 {
			t.Errorf("%d: %v", c.status, accepted)
		}
	}
}

// What may pass is retriable; who must act is told what to do; nobody's record is blamed for either.
func TestAnswers(t *testing.T) {
	t.Parallel()
	for status, c := range map[int]struct {
		passing bool
		text    string
	}{
		503: {true, "503 Service Unavailable: try later"}, 429: {true, "2 attempts"}, 401: {false, "auth.type"},
		403: {false, "403"}, 404: {false, "http.api.url"}, 302: {false, "redirects to http://elsewhere.example/x"},
	} {
		r := receive(t, func(_ int, _ request, w http.ResponseWriter) {
			w.Header().Set("Location", "http://elsewhere.example/x?secret=hush")
			http.Error(w, "try later", status)
		})
		err := open(t, r.URL+"/p?token=hush", "max.retries", "1").Put(t.Context(), recs(2, 2))
		if err == nil || connectors.IsRetriable(err) != c.passing || len(connectors.Blamed(err)) > 0 || !strings.Contains(err.Error(), c.text) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%d: %v", status, err)
		}
		if n := len(r.got()); c.passing != (n == 2) {
			t.Errorf("%d: %d requests", status, n)
		}
	}
	r := receive(t, nil)
	r.Close()
	for _, then := range []string{"restart", "blame"} {
		if err := open(t, r.URL+"/p?token=hush", "max.retries", "0", AtLimit, then).Put(t.Context(), recs(1, 1)); !connectors.IsRetriable(err) || strings.Contains(err.Error(), "hush") {
			t.Errorf("nobody there, %s: %v", then, err)
		}
	}
}

// The endpoint fails in the middle of what is put, for good this time. What it took by then is not sent again when the worker puts all anew.
func TestPutAgainSendsOnlyTheRest(t *testing.T) {
	t.Parallel()
	var away atomic.Bool
	away.Store(true)
	r := receive(t, func(n int, _ request, w http.ResponseWriter) {
		if n > 2 && away.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	k := open(t, r.URL, BatchSize, "3", "max.retries", "1")
	if err := k.Put(t.Context(), recs(9, 9)); !connectors.IsRetriable(err) {
		t.Fatal(err)
	}
	before := len(r.got())
	away.Store(false)
	drive(t, k, recs(9, 9))
	var again []int
	for _, q := range r.got()[before:] {
		again = append(again, numbers(t, q)...)
	}
	if diff := cmp.Diff([]int{6, 7, 8}, again); diff != "" {
		t.Error(diff)
	}
}

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	var at []time.Time
	r := receive(t, func(n int, _ request, w http.ResponseWriter) {
		at = append(at, time.Now())
		if n == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
	drive(t, open(t, r.URL), recs(1, 1))
	if d := at[1].Sub(at[0]); d < time.Second {
		t.Errorf("it came again after %v", d)
	}
}

func TestRateLimit(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	began := time.Now()
	drive(t, open(t, r.URL, BatchSize, "1", "rate.limit.requests.per.second", "20"), recs(11, 11))
	if d := time.Since(began); d < 480*time.Millisecond {
		t.Errorf("11 requests at 20 a second took %v", d)
	}
}

// The signature by its definition (RFC 2104), not by the library that made it.
func TestSignature(t *testing.T) {
	t.Parallel()
	const secret = "hush hush"
	r := receive(t, nil)
	drive(t, open(t, r.URL, Secret, secret), recs(3, 3))
	drive(t, open(t, r.URL, Secret, secret, TimestampName, "", SignatureName, "X-Hub-Signature-256"), recs(3, 3))
	q := r.got()[0]
	at := q.header.Get("X-Millrace-Timestamp")
	if want := "sha256=" + hmacByHand(secret, at+"."+q.body); q.header.Get("X-Millrace-Signature") != want {
		t.Errorf("got %s, want %s", q.header.Get("X-Millrace-Signature"), want)
	}
	var sec int64
	if _, err := fmt.Sscan(at, &sec); err != nil || time.Since(time.Unix(sec, 0)) > time.Minute {
		t.Errorf("timestamp %q", at)
	}
	q = r.got()[1]
	if want := "sha256=" + hmacByHand(secret, q.body); q.header.Get("X-Hub-Signature-256") != want {
		t.Errorf("of the body alone: got %s, want %s", q.header.Get("X-Hub-Signature-256"), want)
	}
}

func hmacByHand(key, message string) string {
	k := make([]byte, 64)
	copy(k, key)
	inner, outer := make([]byte, 64), make([]byte, 64)
	for i := range k {
		inner[i], outer[i] = k[i]^0x36, k[i]^0x5c
	}
	first := sha256.Sum256(append(inner, message...))
	second := sha256.Sum256(append(outer, first[:]...))
	return hex.EncodeToString(second[:])
}

// The key of a request is that of its items: a repetition has the same one, other items another one.
func TestIdempotencyKey(t *testing.T) {
	t.Parallel()
	r := receive(t, func(n int, _ request, w http.ResponseWriter) {
		if n == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	drive(t, open(t, r.URL), recs(3, 3))
	drive(t, open(t, r.URL), recs(3, 3)) // another task, after a restart
	some := recs(3, 3)
	drive(t, open(t, r.URL), slices.Delete(some, 1, 2))
	var keys []string
	for _, q := range r.got() {
		keys = append(keys, q.header.Get("Idempotency-Key"))
	}
	if len(keys) != 4 || keys[0] != keys[1] || keys[1] != keys[2] || keys[2] == keys[3] || !strings.HasPrefix(keys[0], "orders-fn-t-0@0-2-") {
		t.Errorf("%q", keys)
	}
}

// I4: with eight requests on their way, an endpoint that fails in every way it can, and tasks that end in the middle, each key's events are
// applied in order, by a receiver that passes over ids that it has had and reports what comes behind a failed item as failed, too.
func TestOrderOfKeys(t *testing.T) {
	t.Parallel()
	const total, keys = 1200, 25
	for seed := range uint64(3) {
		rng, own := rand.New(rand.NewPCG(seed, 3)), rand.New(rand.NewPCG(seed, 4)) // the endpoint's, under mu, and the tasks'
		var mu sync.Mutex
		had := map[string]bool{}
		applied := map[string][]int{}
		inFlight, most := 0, 0
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			var items []sent
			if err := json.NewDecoder(q.Body).Decode(&items); err != nil {
				return
			}
			mu.Lock()
			inFlight++
			most = max(most, inFlight)
			wait, fate := time.Duration(rng.IntN(3))*time.Millisecond, rng.IntN(10)
			mu.Unlock()
			time.Sleep(wait) // the endpoint takes its time
			mu.Lock()
			defer mu.Unlock()
			inFlight--
			if fate == 0 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if fate == 1 {
				panic(http.ErrAbortHandler) // the connection breaks before anything is applied
			}
			behind := map[string]bool{}
			var f []string
			for _, i := range items {
				key := string(i.Key)
				if behind[key] || rng.IntN(40) == 0 {
					behind[key] = true
					f = append(f, fmt.Sprintf(`{"itemIdentifier":%q}`, i.ID))
					continue
				}
				if !had[i.ID] {
					had[i.ID] = true
					applied[key] = append(applied[key], i.Value.N)
				}
			}
			if fate == 2 {
				panic(http.ErrAbortHandler) // the answer is lost
			}
			fmt.Fprintf(w, `{"batchItemFailures":[%s]}`, strings.Join(f, ","))
		}))
		srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
		all := recs(total, keys)
		for done := 0; done < total; {
			k := open(t, srv.URL, InFlight, "8", BatchSize, "7", "max.retries", "2")
			ctx, cancel := context.WithCancel(t.Context())
			if own.IntN(2) == 0 {
				ctx, cancel = context.WithTimeout(t.Context(), time.Duration(1+own.IntN(20))*time.Millisecond)
			}
			for done < total {
				batch := all[done:min(done+200, total)]
				if err := k.Put(ctx, slices.Clone(batch)); err != nil {
					if ctx.Err() != nil || own.IntN(3) == 0 {
						break // a restart: the batch comes again
					}
					continue // tried again in place, also what it blames: nothing here is guilty
				}
				if err := k.Flush(ctx); err != nil {
					t.Fatal(err)
				}
				done += len(batch)
			}
			cancel()
			_ = k.Close()
		}
		srv.Close()
		n := 0
		for key, got := range applied {
			if !slices.IsSorted(got) {
				t.Errorf("seed %d: key %s: %v", seed, key, got)
			}
			n += len(got)
		}
		if n != total || most < 3 { // requests of a task that has ended count for a moment longer, so there may be more than 8
			t.Errorf("seed %d: %d of %d applied, up to %d requests at a time", seed, n, total, most)
		}
	}
}

// I8: an endpoint that takes its time slows the task, and no more than so many requests wait for it. When the task must stop, Put returns at once.
func TestSlowEndpoint(t *testing.T) {
	testkit.LeakCheck(t)
	var now, most atomic.Int32
	release := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		_, _ = io.Copy(io.Discard, q.Body)
		n := now.Add(1)
		for old := most.Load(); n > old && !most.CompareAndSwap(old, n); old = most.Load() {
		}
		select {
		case <-release:
		case <-q.Context().Done():
		}
		now.Add(-1)
	}))
	defer srv.Close()
	defer close(release)
	k := open(t, srv.URL, InFlight, "4", BatchSize, "5")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- k.Put(ctx, recs(1000, 100)) }()
	testkit.Eventually(t, 5*time.Second, "four requests are on their way", func() error {
		if n := now.Load(); n != 4 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	select {
	case err := <-done:
		t.Fatalf("Put returned with requests on their way: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	cancel()
	select {
	case err := <-done:
		if err == nil {
			t.Error("no error")
		}
	case <-time.After(2 * time.Second):
		t.Fatal("Put does not return when it is told to stop")
	}
	if n := most.Load(); n != 4 {
		t.Errorf("%d requests at a time", n)
	}
	_ = k.Close()
}

// A long Put tells that it moves, or it would be taken for a hang.
func TestMoved(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	k := open(t, r.URL, BatchSize, "2")
	moved := 0
	k.tc.Moved = func() { moved++ }
	drive(t, k, recs(10, 10))
	if moved != 5 {
		t.Errorf("%d times for 5 requests", moved)
	}
}

// So does one that waits for as long as the endpoint asks for.
func TestMovedWhileWaiting(t *testing.T) {
	t.Parallel()
	r := receive(t, func(n int, _ request, w http.ResponseWriter) {
		if n == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	k := open(t, r.URL)
	moved := 0
	k.tc.Moved = func() { moved++ }
	drive(t, k, recs(1, 1))
	if moved < 2 {
		t.Errorf("%d times for a wait and a request", moved)
	}
}

func TestConfigProblems(t *testing.T) {
	t.Parallel()
	r := receive(t, nil)
	for name, c := range map[string]struct{ key, config string }{
		"no endpoint":           {"http.api.url", ""},
		"login in the endpoint": {"http.api.url", "http.api.url=http://u:hush@h/"},
		"other scheme":          {"http.api.url", "http.api.url=ftp://h/"},
		"nobody there":          {"http.api.url", "http.api.url=http://127.0.0.1:1/"},
		"basic without user":    {"connection.user", "auth.type=basic"},
		"statuses":              {"retry.on.status.codes", "retry.on.status.codes=5xx"},
		"header":                {"headers", "headers=X-Key hush"},
		"header name":           {"idempotency.header", "idempotency.header=a b"},
		"rows":                  {"value.converter", "value.converter=canal-json"},
		"half a certificate":    {"https.ssl.key", "https.ssl.cert=/x.pem"},
		"no such certificate":   {"https.ssl.ca", "https.ssl.ca=/nowhere.pem"},
	} {
		config := map[string]string{"http.api.url": r.URL}
		if name == "no endpoint" {
			config = map[string]string{}
		}
		if k, v, ok := strings.Cut(c.config, "="); ok {
			config[k] = v
		}
		problems := validate(t.Context(), config)
		if len(problems) != 1 || problems[0].Key != c.key || strings.Contains(problems[0].Message, "hush") {
			t.Errorf("%s: %+v", name, problems)
		}
	}
	if p := validate(t.Context(), map[string]string{"http.api.url": r.URL}); len(p) > 0 {
		t.Errorf("a good config: %+v", p)
	}
}

// Of several records that a function made of one message, one fails: the others are not blamed with it.
func TestFailureWithinMessage(t *testing.T) {
	t.Parallel()
	r := receive(t, func(_ int, _ request, w http.ResponseWriter) {
		_, _ = io.WriteString(w, `{"batchItemFailures":[{"itemIdentifier":"t-0@0.1"}]}`)
	})
	records := slices.Concat(recs(1, 1), recs(1, 1), recs(1, 1))
	for i := range records {
		records[i].Nth, records[i].Key = int32(i), fmt.Append(nil, i)
	}
	if blamed := connectors.Blamed(open(t, r.URL, "max.retries", "0").Put(t.Context(), records)); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Errorf("blamed are %v", blamed)
	}
}
