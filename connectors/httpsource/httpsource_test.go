package httpsource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The APIs here are real servers of net/http.

// api holds orders, which grow, and gives them in any of the modes.
type api struct {
	*httptest.Server
	mu       sync.Mutex
	orders   []order
	requests int
	unsent   int // answers 304
	fail     func() int
}

type order struct {
	ID int   `json:"id"`
	At int64 `json:"at"`
}

func serve(t *testing.T) *api {
	t.Helper()
	a := &api{fail: func() int { return 0 }}
	a.Server = httptest.NewServer(http.HandlerFunc(a.answer))
	t.Cleanup(a.Close)
	return a
}

// grow adds n orders, up to three of one time.
func (a *api) grow(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for range n {
		id := len(a.orders) + 1
		a.orders = append(a.orders, order{id, int64(1000 + id/3)})
	}
}

// asked waits until so many more requests have come.
func (a *api) asked(t *testing.T, n int) {
	t.Helper()
	from := -1
	testkit.Eventually(t, 20*time.Second, "the end is asked for again", func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		if from < 0 {
			from = a.requests
		}
		if a.requests < from+n {
			return fmt.Errorf("%d requests", a.requests-from)
		}
		return nil
	})
}

func (a *api) answer(w http.ResponseWriter, q *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests++
	if status := a.fail(); status > 0 {
		w.WriteHeader(status)
		return
	}
	query := q.URL.Query()
	limit, err := strconv.Atoi(query.Get("limit"))
	if err != nil {
		limit = 5
	}
	page := func(from int) []order {
		from = min(from, len(a.orders))
		return append([]order{}, a.orders[from:min(from+limit, len(a.orders))]...)
	}
	at := func(name string) int {
		n, _ := strconv.Atoi(query.Get(name))
		return n
	}
	var body any
	switch q.URL.Path {
	case "/none":
		body = append([]order{}, a.orders...)
	case "/page":
		from := (at("page") - 1) * limit
		if from > 0 && from >= len(a.orders) { // as Django does
			http.Error(w, `{"detail":"Invalid page."}`, http.StatusNotFound)
			return
		}
		body = map[string]any{"data": page(from)}
	case "/offset":
		body = map[string]any{"data": page(at("offset"))}
	case "/cursor":
		from := at("cursor")
		answer := map[string]any{"data": page(from), "next": nil}
		if from+limit < len(a.orders) {
			answer["next"] = fmt.Sprint(from + limit)
		}
		body = answer
	case "/link": // the next page is in the header alone, of which the ETag knows nothing, as with Express
		from := at("cursor")
		if from+limit < len(a.orders) {
			w.Header().Set("Link", fmt.Sprintf(`</link?cursor=0>; rel="first", </link?cursor=%d&limit=%d>; rel="next"`, from+limit, limit))
		}
		body = page(from)
	case "/timestamp":
		var got []order
		for _, o := range a.orders {
			if o.At >= int64(at("since")) && len(got) < limit {
				got = append(got, o)
			}
		}
		body = map[string]any{"data": got}
	}
	b, err := json.Marshal(body)
	if err != nil {
		panic(err)
	}
	tag := `"` + mark(b) + `"`
	w.Header().Set("ETag", tag)
	if q.Header.Get("If-None-Match") == tag {
		a.unsent++
		w.WriteHeader(http.StatusNotModified)
		return
	}
	_, _ = w.Write(b)
}

// modes are the configs for the api's paths.
var modes = map[string]map[string]string{
	modeNone:      {},
	modePage:      {Items: "/data", Size: "5"},
	modeOffset:    {Items: "/data", Size: "5"},
	modeCursor:    {Items: "/data", NextCursor: "/next"},
	modeLink:      {},
	modeTimestamp: {Items: "/data", RecordCursor: "/at", Size: "5"},
}

func configOf(url, mode string, more ...string) map[string]string {
	c := map[string]string{"http.api.url": url + "/" + mode, Topic: "orders", Mode: mode, RecordKey: "/id", Interval: "5", "retry.backoff.ms": "1", "max.retries": "3"}
	maps.Copy(c, modes[mode])
	for i := 0; i < len(more); i += 2 {
		c[more[i]] = more[i+1]
	}
	return c
}

// run is a task and what the worker keeps for it. As in Kafka, records and offset are stored together, or neither is.
type run struct {
	stored    map[string]any
	committed []string
	keys      []any
}

func (r *run) open(t *testing.T, config map[string]string) *source {
	t.Helper()
	s := &source{}
	err := s.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: config, Logger: slog.New(slog.DiscardHandler)},
		Offset: func(_ context.Context, p map[string]any) (map[string]any, error) {
			url, _, _ := strings.Cut(config["http.api.url"], "?")
			if diff := cmp.Diff(map[string]any{"url": url}, p); diff != "" {
				t.Error(diff)
			}
			return r.stored, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (r *run) commit(t *testing.T, b *connectors.Batch) {
	t.Helper()
	raw, err := json.Marshal(b.Offset.Position) // it goes through Kafka
	if err != nil {
		t.Fatal(err)
	}
	r.stored = nil
	if err := json.Unmarshal(raw, &r.stored); err != nil {
		t.Fatal(err)
	}
	for _, rec := range b.Records {
		value, _ := rec.Value.([]byte)
		r.committed = append(r.committed, string(value))
		r.keys = append(r.keys, rec.Key)
	}
}

// poll returns the next batch, or nil when there is none for a while.
func poll(t *testing.T, s *source, wait time.Duration) (*connectors.Batch, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	b, err := s.Poll(ctx)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
		return nil, nil
	}
	return b, err
}

func want(from, to int) []string {
	var out []string
	for id := from; id <= to; id++ {
		out = append(out, fmt.Sprintf(`{"id":%d,"at":%d}`, id, 1000+id/3))
	}
	return out
}

// I3: whatever the mode, while the list grows, the API fails now and then, and tasks die between what they read and what was stored, each item
// is there once and in order.
func TestEachItemOnce(t *testing.T) {
	t.Parallel()
	for mode := range modes {
		if mode == modeNone {
			continue // it repeats by its nature
		}
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(6) {
				rng, fails := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
				a := serve(t)
				a.fail = func() int { return []int{0, 0, 0, 0, 0, 503, 429}[fails.IntN(7)] }
				a.grow(rng.IntN(20))
				r := &run{}
				const total = 120
				deadline := testkit.Deadline(30 * time.Second)
				for len(r.committed) < total && time.Now().Before(deadline) {
					s := r.open(t, configOf(a.URL, mode))
					for range 1 + rng.IntN(6) {
						if n := min(rng.IntN(9), total-len(a.orders)); n > 0 {
							a.grow(n)
						}
						b, err := poll(t, s, 20*time.Millisecond)
						if connectors.IsRetriable(err) {
							break
						}
						if err != nil {
							t.Fatalf("seed %d: %v", seed, err)
						}
						if b == nil {
							continue
						}
						if rng.IntN(4) == 0 {
							break // it dies, and the batch with it
						}
						r.commit(t, b)
					}
					_ = s.Close()
				}
				if diff := cmp.Diff(want(1, total), r.committed); diff != "" {
					t.Fatalf("seed %d: %s", seed, diff)
				}
				if r.keys[0] != "1" || r.keys[total-1] != fmt.Sprint(total) {
					t.Errorf("keys %v … %v", r.keys[0], r.keys[total-1])
				}
			}
		})
	}
}

// The last page is exactly full and is asked for again, also by another task; only then an item opens the next one.
func TestFullLastPage(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{modeLink, modePage} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			a := serve(t)
			a.grow(5)
			r := &run{}
			take := func(s *source, upTo int) {
				t.Helper()
				for len(r.committed) < upTo {
					b, err := poll(t, s, 20*time.Second)
					if err != nil || b == nil {
						t.Fatal(b, err)
					}
					r.commit(t, b)
				}
			}
			s := r.open(t, configOf(a.URL, mode))
			take(s, 5)
			_ = s.Close()
			if mode == modeLink { // versions before kept it
				r.stored["etag"] = `"` + mark([]byte("["+strings.Join(want(1, 5), ",")+"]")) + `"`
			}
			s = r.open(t, configOf(a.URL, mode))
			defer s.Close()
			a.asked(t, 5)
			a.grow(1)
			take(s, 6)
			if diff := cmp.Diff(want(1, 6), r.committed); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// Pages beyond the last may be missing, but not all of them: the endpoint is gone.
func TestAllPagesGone(t *testing.T) {
	t.Parallel()
	a := serve(t)
	a.grow(5)
	r := &run{}
	s := r.open(t, configOf(a.URL, modePage))
	defer s.Close()
	if b, err := poll(t, s, 20*time.Second); err != nil || b == nil {
		t.Fatal(b, err)
	}
	a.asked(t, 5)
	a.mu.Lock()
	a.fail = func() int { return http.StatusNotFound }
	a.mu.Unlock()
	if _, err := poll(t, s, 20*time.Second); err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), "404") {
		t.Errorf("%v", err)
	}
}

// Without paging the whole list comes again when it has changed, and only then; an API that knows ETag does not send it in between.
func TestWholeList(t *testing.T) {
	t.Parallel()
	a := serve(t)
	a.grow(2)
	r := &run{}
	s := r.open(t, configOf(a.URL, modeNone))
	take := func() {
		t.Helper()
		b, err := poll(t, s, 5*time.Second)
		if err != nil || b == nil {
			t.Fatal(b, err)
		}
		r.commit(t, b)
	}
	take()
	if b, err := poll(t, s, 100*time.Millisecond); b != nil || err != nil {
		t.Fatal(b, err)
	}
	_ = s.Close()
	s = r.open(t, configOf(a.URL, modeNone)) // and a task that goes on knows, too
	defer s.Close()
	if b, err := poll(t, s, 100*time.Millisecond); b != nil || err != nil {
		t.Fatal(b, err)
	}
	a.grow(1)
	take()
	if diff := cmp.Diff(slices.Concat(want(1, 2), want(1, 3)), r.committed); diff != "" {
		t.Error(diff)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unsent < 3 || a.requests-a.unsent != 2 {
		t.Errorf("%d of %d answers were spared", a.unsent, a.requests)
	}
}

// I5: where an answer contradicts the mode, the task says so, or takes items again; it leaves none out.
func TestAnswersThatDoNotFit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer string
		config []string
		text   string
	}{
		"no json":            {"<html>", nil, "not JSON"},
		"nothing there":      {`{"x":[]}`, []string{Items, "/data"}, "response.items.pointer"},
		"a text":             {`{"data":"x"}`, []string{Items, "/data"}, "neither a list nor an object"},
		"no key":             {`[{"x":1}]`, nil, "record.key.pointer"},
		"no time":            {`[{"id":1}]`, []string{Mode, modeTimestamp, RecordCursor, "/at"}, "record.cursor.pointer"},
		"newest first":       {`[{"id":2,"at":"2026-01-02T00:00:00+02:00"},{"id":1,"at":"2026-01-01T21:00:00Z"}]`, []string{Mode, modeTimestamp, RecordCursor, "/at", Size, "2"}, "newest first"},
		"all of one time":    {`[{"id":2,"at":7},{"id":1,"at":7}]`, []string{Mode, modeTimestamp, RecordCursor, "/at", Size, "2", SizeParameter, ""}, "cannot get past"},
		"link to other host": {`[{"id":1}]`, []string{Mode, modeLink}, "another host"},
		"link in the answer": {
			`{"data":[{"id":1}],"next":"http://elsewhere.example/x?secret=hush"}`,
			[]string{Mode, modeLink, Items, "/data", NextCursor, "/next"},
			"another host",
		},
		"link as cursor": {
			`{"data":[{"id":1}],"next":"http://api.example/x?page=2"}`,
			[]string{Mode, modeCursor, Items, "/data", NextCursor, "/next"},
			"paging.mode=link",
		},
		"too large": {`[{"id":1}]`, []string{"response.max.bytes", "3"}, "response.max.bytes"},
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Link", `<http://elsewhere.example/x?secret=hush>; rel=next`)
			_, _ = w.Write([]byte(c.answer))
		}))
		s := (&run{}).open(t, configOf(srv.URL, modeNone, c.config...))
		var err error
		for range 2 { // the second answer is the one that does not fit, for some
			if err == nil {
				_, err = poll(t, s, 5*time.Second)
			}
		}
		if err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), c.text) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", name, err)
		}
		_ = s.Close()
		srv.Close()
	}
	// A page whose read part has changed.
	a := serve(t)
	a.grow(3)
	r := &run{}
	s := r.open(t, configOf(a.URL, modeCursor))
	defer s.Close()
	for range 2 {
		b, err := poll(t, s, 5*time.Second)
		if err != nil || b == nil {
			t.Fatal(b, err)
		}
		r.commit(t, b)
		a.mu.Lock()
		a.orders = slices.Delete(a.orders, 0, 1)
		a.mu.Unlock()
	}
	if diff := cmp.Diff(slices.Concat(want(1, 3), want(2, 3)), r.committed); diff != "" {
		t.Error(diff)
	}
}

// More items have one time than a page holds. That is an error, also where the API would say that the page is the same as before, and after a
// version that asked so.
func TestFullPageOfOneTime(t *testing.T) {
	t.Parallel()
	a := serve(t)
	a.orders = []order{{1, 1000}}
	for id := 2; id <= 11; id++ {
		a.orders = append(a.orders, order{id, 2000})
	}
	r := &run{}
	fails := func() {
		t.Helper()
		s := r.open(t, configOf(a.URL, modeTimestamp, SizeParameter, ""))
		defer s.Close()
		for {
			b, err := poll(t, s, 20*time.Second)
			if b != nil {
				r.commit(t, b)
				continue
			}
			if err == nil || !strings.Contains(err.Error(), "cannot get past the time 2000") {
				t.Errorf("%v", err)
			}
			return
		}
	}
	fails()
	page, err := json.Marshal(map[string]any{"data": a.orders[1:6]})
	if err != nil {
		t.Fatal(err)
	}
	r.stored["etag"] = `"` + mark(page) + `"`
	fails()
}

// An item that comes in the second of the last change leaves Last-Modified as it was, and is read all the same; a second later the header spares answers.
func TestLastModified(t *testing.T) {
	t.Parallel()
	changed := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var mu sync.Mutex
	now, items, spared := changed, "[1]", 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Date", now.Format(http.TimeFormat))
		w.Header().Set("Last-Modified", changed.Format(http.TimeFormat))
		if q.Header.Get("If-Modified-Since") == changed.Format(http.TimeFormat) {
			spared++
			w.WriteHeader(http.StatusNotModified)
			return
		}
		_, _ = w.Write([]byte(items))
		items = "[1,2]"
	}))
	defer srv.Close()
	r := &run{stored: map[string]any{"mode": modeNone, "modified": changed.Format(http.TimeFormat)}} // by a version that did not look at the date
	s := r.open(t, configOf(srv.URL, modeNone, RecordKey, ""))
	defer s.Close()
	for _, want := range []int{1, 2} {
		if b, err := poll(t, s, 20*time.Second); err != nil || b == nil || len(b.Records) != want {
			t.Fatalf("%+v %v, want %d items", b, err, want)
		}
	}
	mu.Lock()
	now = changed.Add(time.Second)
	mu.Unlock()
	testkit.Eventually(t, 20*time.Second, "an answer is spared", func() error {
		mu.Lock()
		defer mu.Unlock()
		if spared == 0 {
			return errors.New("none is")
		}
		return nil
	})
}

// I3: a restart does not read again what the API says is as it was, though its body is another one each time.
func TestRestartUnchanged(t *testing.T) {
	t.Parallel()
	for mode, header := range map[string][2]string{modeNone: {"Last-Modified", "If-Modified-Since"}, modeTimestamp: {"ETag", "If-None-Match"}} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			changed := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
			value := changed.Format(http.TimeFormat)
			var answers, spared atomic.Int64
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
				w.Header().Set("Date", changed.Add(time.Hour).Format(http.TimeFormat))
				if q.FormValue("since") == "2" || q.FormValue("limit") == "100" { // a probe behind the end
					return
				}
				w.Header().Set(header[0], value)
				if q.Header.Get(header[1]) == value {
					spared.Add(1)
					w.WriteHeader(http.StatusNotModified)
					return
				}
				_, _ = fmt.Fprintf(w, `{"data":[{"at":1,"n":%d}]}`, answers.Add(1))
			}))
			defer srv.Close()
			config := configOf(srv.URL, mode, RecordKey, "", Items, "/data")
			r := &run{}
			s := r.open(t, config)
			b, err := poll(t, s, time.Minute)
			if err == nil && b != nil && mode == modeTimestamp { // the first one moves on, to where the header is of another request
				b, err = poll(t, s, time.Minute)
			}
			_ = s.Close()
			if err != nil || b == nil {
				t.Fatalf("%+v, %v", b, err)
			}
			r.commit(t, b)
			before, had := answers.Load(), spared.Load()
			s = r.open(t, config)
			defer s.Close()
			testkit.Eventually(t, time.Minute, "answers are spared", func() error {
				if n := spared.Load() - had; n < 2 && answers.Load() == before { // one may be of a request from before
					return fmt.Errorf("%d are", n)
				}
				return nil
			})
			if n := answers.Load() - before; n > 0 {
				t.Errorf("%d answers came again", n)
			}
		})
	}
}

func TestFailures(t *testing.T) {
	t.Parallel()
	for status, passing := range map[int]bool{503: true, 429: true, 401: false, 404: false} {
		a := serve(t)
		a.fail = func() int { return status }
		s := (&run{}).open(t, configOf(a.URL, modeNone, "http.api.url", a.URL+"/none?token=hush"))
		_, err := poll(t, s, 5*time.Second)
		if err == nil || connectors.IsRetriable(err) != passing || strings.Contains(err.Error(), "hush") {
			t.Errorf("%d: %v", status, err)
		}
		_ = s.Close()
	}
}

func TestTransformsSeeObjects(t *testing.T) {
	t.Parallel()
	a := serve(t)
	a.grow(1)
	s := (&run{}).open(t, configOf(a.URL, modeNone, "transforms", "x"))
	defer s.Close()
	b, err := poll(t, s, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]any{"id": json.Number("1"), "at": json.Number("1000")}, b.Records[0].Value); diff != "" {
		t.Error(diff)
	}
}

func TestNextLink(t *testing.T) {
	t.Parallel()
	for want, headers := range map[string][]string{
		"/a":       {`</b>; rel="prev", </a>; rel="next"; title="x"`},
		"/a?x=1,2": {`</a?x=1,2>; title="y"; rel=next`},
		"/c":       {`</b>; rel=prev`, `</c>;rel="last next"`},
		"":         {`</b>; rel="prev"`, `next`, `>x<`},
	} {
		if got := nextLink(headers); got != want {
			t.Errorf("%q: %q, want %q", headers, got, want)
		}
	}
}

func TestCompare(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{{"9", "10"}, {"1.5", "2"}, {"2026-01-02T00:00:00+02:00", "2026-01-01T23:00:00Z"}, {"2026-01-01T00:00:00Z", "2026-01-01T00:00:00.1Z"}, {"a", "b"}, {"9007199254740992", "9007199254740993"}} {
		if compare(c[0], c[1]) >= 0 || compare(c[1], c[0]) <= 0 || compare(c[0], c[0]) != 0 {
			t.Errorf("%v", c)
		}
	}
}

func TestOffsetsAreChecked(t *testing.T) {
	t.Parallel()
	config := map[string]string{"http.api.url": "https://h/x?token=hush", Mode: modePage}
	good := map[string]any{"url": "https://h/x"}
	for name, c := range map[string]struct {
		o  connectors.Offset
		ok bool
	}{
		"good":           {connectors.Offset{Partition: good, Position: map[string]any{"mode": "page", "at": "3"}}, true},
		"forgotten":      {connectors.Offset{Partition: good}, true},
		"other endpoint": {connectors.Offset{Partition: map[string]any{"url": "https://h/y"}}, false},
		"other mode":     {connectors.Offset{Partition: good, Position: map[string]any{"mode": "cursor", "at": "3"}}, false},
		"no number":      {connectors.Offset{Partition: good, Position: map[string]any{"mode": "page", "at": "x"}}, false},
		"unknown member": {connectors.Offset{Partition: good, Position: map[string]any{"mode": "page", "at": "3", "page": 3}}, false},
	} {
		if err := checkOffset(config, c.o); (err == nil) != c.ok || err != nil && strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConfigProblems(t *testing.T) {
	t.Parallel()
	a := serve(t)
	for key, config := range map[string]string{
		NextCursor: Mode + "=cursor", Size: Mode + "=page", RecordCursor: Mode + "=timestamp", Items: Items + "=data", RecordKey: RecordKey + "=id",
	} {
		c := map[string]string{"http.api.url": a.URL, Topic: "t"}
		k, v, _ := strings.Cut(config, "=")
		c[k] = v
		if p := validate(t.Context(), c); len(p) != 1 || p[0].Key != key {
			t.Errorf("%s: %+v", config, p)
		}
	}
	if p := validate(t.Context(), map[string]string{"http.api.url": a.URL, Topic: "t", Mode: "offset", Start: "x"}); len(p) != 1 || p[0].Key != Start {
		t.Errorf("%+v", p)
	}
}

// A task that is told to stop does, in the middle of a request too, and leaves nothing behind.
func TestStops(t *testing.T) {
	testkit.LeakCheck(t)
	asked := make(chan struct{}, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		select {
		case asked <- struct{}{}:
		default:
		}
		<-q.Context().Done()
	}))
	defer srv.Close()
	s := (&run{}).open(t, configOf(srv.URL, modeNone))
	<-asked
	began := time.Now()
	if err := s.Close(); err != nil || time.Since(began) > time.Second {
		t.Errorf("%v after %v", err, time.Since(began))
	}
}

// APIs that name the next page in their answer, as Django's and Microsoft's do, with the address
// that they have behind a proxy; and that leave the list out when it is empty, as Google's do.
func TestLinksInAnswers(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if asked.Add(1) == 1 {
			_, _ = io.WriteString(w, `{"kind":"orders"}`)
			return
		}
		page, _ := strconv.Atoi(q.URL.Query().Get("page"))
		next := "null"
		if page < 3 {
			next = fmt.Sprintf(`"https://%s/orders?page=%d"`, q.Host, page+1)
		}
		fmt.Fprintf(w, `{"value":[{"id":%d}],"next":%s}`, page+1, next)
	}))
	defer srv.Close()
	r := &run{}
	s := r.open(
		t,
		map[string]string{
			"http.api.url": srv.URL + "/orders",
			Topic:          "orders",
			Mode:           modeLink,
			RecordKey:      "/id",
			Items:          "/value",
			NextCursor:     "/next",
			Interval:       "5",
		},
	)
	defer s.Close()
	for len(r.keys) < 4 {
		b, err := poll(t, s, 5*time.Second)
		if err != nil || b == nil {
			t.Fatal(r.keys, err)
		}
		r.commit(t, b)
	}
	if diff := cmp.Diff([]any{"1", "2", "3", "4"}, r.keys); diff != "" {
		t.Error(diff)
	}
}

// An API that says 403 for too many requests, as GitHub's, is asked again when it has some left.
func TestRateLimit(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if asked.Add(1) == 1 {
			w.Header().Set("X-RateLimit-Remaining", "0")
			w.Header().Set("X-RateLimit-Reset", strconv.FormatInt(time.Now().Unix(), 10))
			w.WriteHeader(http.StatusForbidden)
			_, _ = w.Write([]byte(`{"message":"API rate limit exceeded for 192.0.2.1."}`))
			return
		}
		_, _ = w.Write([]byte(`[{"id":1}]`))
	}))
	defer srv.Close()
	s := &source{}
	defer s.Close()
	tc := connectors.SourceContext{
		Offset: func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
	}
	tc.Config, tc.Logger = map[string]string{
		"http.api.url":     srv.URL,
		Topic:              "t",
		"retry.backoff.ms": "1",
	}, slog.New(slog.DiscardHandler)
	if err := s.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	if b, err := s.Poll(t.Context()); err != nil || len(b.Records) != 1 {
		t.Errorf("%+v, %v", b, err)
	}
}
