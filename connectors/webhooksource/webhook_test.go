package webhooksource

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/pki"
)

// Senders here are net/http's client, over real connections to the port that the task listens on.

// worker is what the worker keeps: as in Kafka, records and offset are stored together or neither is.
type worker struct {
	addr    string
	stored  map[string]any
	written []string
	keys    []any
}

func start(t *testing.T, w *worker, config ...string) *source {
	t.Helper()
	if w.addr == "" {
		w.addr = testkit.FreePort(t)
	}
	c := map[string]string{Listen: w.addr, Topic: "hooks"}
	for i := 0; i < len(config); i += 2 {
		c[config[i]] = config[i+1]
	}
	s := &source{}
	err := s.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: c, Logger: slog.New(slog.DiscardHandler)},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return w.stored, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (w *worker) store(t *testing.T, b *connectors.Batch) {
	t.Helper()
	raw, err := json.Marshal(b.Offset.Position)
	if err != nil {
		t.Fatal(err)
	}
	w.stored = nil
	if err := json.Unmarshal(raw, &w.stored); err != nil {
		t.Fatal(err)
	}
	for _, r := range b.Records {
		v, _ := r.Value.([]byte)
		w.written, w.keys = append(w.written, string(v)), append(w.keys, r.Key)
	}
}

// poll is the next batch; nil: none for a while.
func poll(t *testing.T, s *source, wait time.Duration) *connectors.Batch {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	b, err := s.Poll(ctx)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	return b
}

// serve stores and confirms what comes until the test ends.
func (w *worker) serve(t *testing.T, s *source) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var g sync.WaitGroup
	g.Go(func() {
		for {
			b, err := s.Poll(ctx)
			if err != nil {
				return
			}
			w.store(t, b)
			if err := s.Committed(ctx, b.Offset); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() { cancel(); g.Wait(); _ = s.Close() })
}

type reply struct {
	status int
	body   string
	header http.Header
	err    error
}

func post(ctx context.Context, url, body string, headers ...string) reply {
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return reply{err: err}
	}
	for i := 0; i < len(headers); i += 2 {
		q.Header.Set(headers[i], headers[i+1])
	}
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Do(q)
	if err != nil {
		return reply{err: err}
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return reply{resp.StatusCode, string(b), resp.Header, err}
}

func later(t *testing.T, w *worker, body string, headers ...string) <-chan reply {
	t.Helper()
	out := make(chan reply, 1)
	go func() { out <- post(t.Context(), "http://"+w.addr+"/", body, headers...) }()
	return out
}

// I2: the sender has its answer when the records are durable, and not before.
func TestAnswerComesWithTheCommit(t *testing.T) {
	testkit.LeakCheck(t)
	w := &worker{}
	s := start(t, w, RecordKey, "/id", RecordHeaders, "X-Event,X-None")
	defer s.Close()
	got := later(t, w, `{ "id": 7 }`, "X-Event", "push")
	b := poll(t, s, 5*time.Second)
	if b == nil || len(b.Records) != 1 || b.Records[0].Key != "7" || string(b.Records[0].Value.([]byte)) != `{"id":7}` || len(b.Records[0].Headers) != 1 || string(b.Records[0].Headers[0].Value) != "push" {
		t.Fatalf("%+v", b)
	}
	select {
	case r := <-got:
		t.Fatalf("answered before it was durable: %+v", r)
	case <-time.After(200 * time.Millisecond):
	}
	if err := s.Committed(t.Context(), b.Offset); err != nil {
		t.Fatal(err)
	}
	if r := <-got; r.status != 200 || r.body != "{\"records\":1}\n" {
		t.Errorf("%+v", r)
	}
}

// What is not durable in time is 503. What nobody has taken by then is never written; the task's end answers those who wait.
func TestNotDurable(t *testing.T) {
	testkit.LeakCheck(t)
	w := &worker{}
	s := start(t, w, AckTimeout, "100")
	if r := <-later(t, w, `1`); r.status != 503 || r.header.Get("Retry-After") == "" || !strings.Contains(r.body, "no record was written") {
		t.Errorf("nobody polls: %+v", r)
	}
	if b := poll(t, s, 50*time.Millisecond); b != nil {
		t.Errorf("what was given up is written: %+v", b)
	}
	got := later(t, w, `2`)
	if b := poll(t, s, 5*time.Second); b == nil {
		t.Fatal("nothing came")
	}
	if r := <-got; r.status != 503 || !strings.Contains(r.body, "may still be written") {
		t.Errorf("nobody commits: %+v", r)
	}
	_ = s.Close()
	s = start(t, w)
	got = later(t, w, `3`)
	if b := poll(t, s, 5*time.Second); b == nil {
		t.Fatal("nothing came")
	}
	began := time.Now()
	_ = s.Close()
	if r := <-got; r.status != 503 || time.Since(began) > time.Second {
		t.Errorf("the task ends: %+v after %v", r, time.Since(began))
	}
}

// I8: so many may wait, with so many bytes; the others are told to come later.
func TestBounds(t *testing.T) {
	t.Parallel()
	w := &worker{}
	s := start(t, w, PendingMax, "2", PendingBytes, "1024", RequestMax, "2000")
	a := later(t, w, `1`)
	testkit.Eventually(t, 5*time.Second, "one waits", func() error {
		if n := s.pending.Load(); n != 1 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	if r := <-later(t, w, `"`+strings.Repeat("x", 1500)+`"`); r.status != 429 || r.header.Get("Retry-After") == "" {
		t.Errorf("too many bytes: %+v", r)
	}
	b := later(t, w, `2`)
	testkit.Eventually(t, 5*time.Second, "two wait", func() error {
		if n := s.pending.Load(); n != 2 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	if r := <-later(t, w, `3`); r.status != 429 || r.header.Get("Retry-After") == "" {
		t.Errorf("too many: %+v", r)
	}
	if r := <-later(t, w, strings.Repeat("x", 2001)); r.status != 413 {
		t.Errorf("too large: %+v", r)
	}
	w.serve(t, s)
	for _, c := range []<-chan reply{a, b} {
		if r := <-c; r.status != 200 {
			t.Errorf("%+v", r)
		}
	}
	if r := <-later(t, w, `"`+strings.Repeat("x", 1500)+`"`); r.status != 200 {
		t.Errorf("a large one alone: %+v", r)
	}
	// A body of no known length that is too large after all.
	pr, pw := io.Pipe()
	go func() { _, _ = pw.Write([]byte(strings.Repeat("x", 3000))); _ = pw.Close() }()
	q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+w.addr, pr)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(q)
	if err == nil {
		_ = resp.Body.Close()
	}
	if err == nil && resp.StatusCode != 413 {
		t.Errorf("chunked: %v", resp.Status)
	}
}

// I8: while nobody polls, what was given up is not kept.
func TestGivenUpIsLetGo(t *testing.T) {
	t.Parallel()
	w := &worker{}
	s := start(t, w, AckTimeout, "10")
	defer s.Close()
	for range 3 {
		if r := <-later(t, w, `1`); r.status != 503 {
			t.Errorf("%+v", r)
		}
	}
	for n := range 3 {
		if h := <-s.in; h.records != nil {
			t.Errorf("request %d is kept: %+v", n, h.records)
		}
	}
}

func TestBodies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		format, body string
		status       int
		want         []string
	}{
		"single":            {formatSingle, "{\"a\":\n [1]}", 200, []string{`{"a":[1]}`}},
		"list as one":       {formatSingle, `[1,2]`, 200, []string{`[1,2]`}},
		"list":              {formatArray, `[{"a":1}, {"a":2}]`, 200, []string{`{"a":1}`, `{"a":2}`}},
		"empty list":        {formatArray, `[]`, 200, nil},
		"lines":             {formatLines, "{\"a\":1}\r\n\n{\"a\":2}", 200, []string{`{"a":1}`, `{"a":2}`}},
		"no json":           {formatSingle, `x`, 400, nil},
		"no list":           {formatArray, `{}`, 400, nil},
		"a line is no json": {formatLines, "1\nx", 400, nil},
	} {
		w := &worker{}
		s := start(t, w, Format, c.format)
		w.serve(t, s)
		if r := <-later(t, w, c.body); r.status != c.status {
			t.Errorf("%s: %+v", name, r)
		}
		if diff := cmp.Diff(c.want, w.written); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
	w := &worker{}
	s := start(t, w, RecordKey, "/id", Path, "/hooks")
	w.serve(t, s)
	url := "http://" + w.addr + "/hooks"
	if r := post(t.Context(), url, `{"x":1}`); r.status != 400 || !strings.Contains(r.body, RecordKey) {
		t.Errorf("no key: %+v", r)
	}
	if r := <-later(t, w, `{"id":1}`); r.status != 404 {
		t.Errorf("another path: %+v", r)
	}
	for method, status := range map[string]int{http.MethodGet: 200, http.MethodDelete: 405} {
		q, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != status {
			t.Errorf("%s: %v", method, resp.Status)
		}
	}
}

func signed(secret, text string) string {
	m := hmac.New(sha256.New, []byte(secret))
	_, _ = io.WriteString(m, text)
	return hex.EncodeToString(m.Sum(nil))
}

func TestWhoMaySend(t *testing.T) {
	t.Parallel()
	now := fmt.Sprint(time.Now().Unix())
	old := fmt.Sprint(time.Now().Add(-time.Hour).Unix())
	late := fmt.Sprint(time.Now().Add(-10 * time.Second).Unix())
	for name, c := range map[string]struct {
		config, headers []string
		status          int
	}{
		"signed":               {[]string{Secret, "s"}, []string{"X-Millrace-Timestamp", now, "X-Millrace-Signature", "sha256=" + signed("s", now+".1")}, 200},
		"not signed":           {[]string{Secret, "s"}, nil, 401},
		"by another":           {[]string{Secret, "s"}, []string{"X-Millrace-Timestamp", now, "X-Millrace-Signature", "sha256=" + signed("x", now+".1")}, 401},
		"without its time":     {[]string{Secret, "s"}, []string{"X-Millrace-Signature", "sha256=" + signed("s", "1")}, 401},
		"a little too late":    {[]string{Secret, "s", SignatureAge, "1000"}, []string{"X-Millrace-Timestamp", late, "X-Millrace-Signature", "sha256=" + signed("s", late+".1")}, 401},
		"late, and still good": {[]string{Secret, "s", SignatureAge, "60000"}, []string{"X-Millrace-Timestamp", late, "X-Millrace-Signature", "sha256=" + signed("s", late+".1")}, 200},
		"long ago":             {[]string{Secret, "s"}, []string{"X-Millrace-Timestamp", old, "X-Millrace-Signature", "sha256=" + signed("s", old+".1")}, 401},
		"as GitHub does":       {[]string{Secret, "s", SignatureName, "X-Hub-Signature-256", TimestampName, ""}, []string{"X-Hub-Signature-256", "sha256=" + signed("s", "1")}, 200},
		"basic":                {[]string{AuthType, "basic", User, "u", Password, "p"}, []string{"Authorization", "Basic dTpw"}, 200},
		"wrong password":       {[]string{AuthType, "basic", User, "u", Password, "x"}, []string{"Authorization", "Basic dTpw"}, 401},
		"no login":             {[]string{AuthType, "basic", User, "u", Password, "p"}, nil, 401},
		"bearer":               {[]string{AuthType, "bearer", Bearer, "tok"}, []string{"Authorization", "bearer tok"}, 200},
		"wrong token":          {[]string{AuthType, "bearer", Bearer, "tok"}, []string{"Authorization", "Bearer tokk"}, 401},
		"token as another way": {[]string{AuthType, "bearer", Bearer, "tok"}, []string{"Authorization", "Basic tok"}, 401},
	} {
		w := &worker{}
		s := start(t, w, c.config...)
		w.serve(t, s)
		if r := <-later(t, w, `1`, c.headers...); r.status != c.status || (r.status == 200) != (len(w.written) == 1) {
			t.Errorf("%s: %+v, written %v", name, r, w.written)
		}
	}
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, err := pki.New(dir, "ca")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(dir, "server", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	mine, mineKey, err := ca.Issue(dir, "client", "c")
	if err != nil {
		t.Fatal(err)
	}
	w := &worker{}
	s := start(t, w, Cert, cert, CertKey, key, ClientCA, ca.File)
	w.serve(t, s)
	pem, err := os.ReadFile(ca.File)
	if err != nil {
		t.Fatal(err)
	}
	secure := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	secure.RootCAs.AppendCertsFromPEM(pem)
	send := func() (int, error) {
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: secure.Clone(), DisableKeepAlives: true}}
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+w.addr+"/", strings.NewReader("1"))
		if err != nil {
			return 0, err
		}
		resp, err := c.Do(q)
		if err != nil {
			return 0, err
		}
		return resp.StatusCode, resp.Body.Close()
	}
	if _, err := send(); err == nil {
		t.Error("no certificate was needed")
	}
	pair, err := tls.LoadX509KeyPair(mine, mineKey)
	if err != nil {
		t.Fatal(err)
	}
	secure.Certificates = []tls.Certificate{pair}
	if status, err := send(); status != 200 {
		t.Error(status, err)
	}
}

// I2, I3: senders repeat each request until it is answered with success, while tasks die between what they took, what was stored and what was
// answered. Each is written once.
func TestEachRequestOnce(t *testing.T) {
	t.Parallel()
	const senders, each = 8, 25
	rng := rand.New(rand.NewPCG(1, 1))
	w := &worker{}
	s := start(t, w, AckTimeout, "200")
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	var g sync.WaitGroup
	var mu sync.Mutex
	repeats := 0
	for n := range senders {
		g.Go(func() {
			for i := range each {
				body := fmt.Sprintf(`"%d-%d"`, n, i)
				for post(ctx, "http://"+w.addr+"/", body, "Idempotency-Key", body).status != 200 {
					if ctx.Err() != nil {
						return
					}
					mu.Lock()
					repeats++
					mu.Unlock()
					time.Sleep(2 * time.Millisecond) // it tries again
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { g.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
			continue
		default:
		}
		b := poll(t, s, 20*time.Millisecond)
		if b == nil {
			continue
		}
		fate := rng.IntN(8)
		if fate > 0 { // else it dies before
			w.store(t, b)
		}
		if fate > 1 { // else it dies before it can answer
			if err := s.Committed(ctx, b.Offset); err != nil {
				t.Fatal(err)
			}
			continue
		}
		_ = s.Close()
		s = start(t, w, AckTimeout, "200")
	}
	_ = s.Close()
	if ctx.Err() != nil {
		t.Fatal("it takes too long")
	}
	counts := map[string]int{}
	for _, v := range w.written {
		counts[v]++
	}
	if len(counts) != senders*each || slices.Max(slices.Collect(maps.Values(counts))) != 1 {
		t.Errorf("%d requests, %d written, of them %d different", senders*each, len(w.written), len(counts))
	}
	if repeats == 0 {
		t.Error("nothing was repeated, so nothing was shown")
	}
	t.Logf("%d requests were repeated", repeats)
}

// The window forgets the oldest keys, and no others.
func TestWindow(t *testing.T) {
	t.Parallel()
	w := &worker{}
	s := start(t, w, Window, "2")
	w.serve(t, s)
	for _, key := range []string{"a", "b", "b", "c", "a", "c"} {
		if r := <-later(t, w, `"`+key+`"`, "Idempotency-Key", key); r.status != 200 {
			t.Errorf("%+v", r)
		}
	}
	if diff := cmp.Diff([]string{`"a"`, `"b"`, `"c"`, `"a"`}, w.written); diff != "" {
		t.Error(diff)
	}
}

// The port of an attempt that was left behind comes free by itself.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	w := &worker{}
	s := start(t, w)
	defer s.Close()
	other := &source{}
	err := other.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: map[string]string{Listen: w.addr, Topic: "t"}, Logger: slog.New(slog.DiscardHandler)},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
	})
	if !connectors.IsRetriable(err) {
		t.Error(err)
	}
	if err := other.Close(); err != nil {
		t.Error(err)
	}
}

func TestConfigProblems(t *testing.T) {
	t.Parallel()
	for config, key := range map[string]string{
		Listen + "=x": Listen, Listen + "=:0": Listen, Path + "=x": Path, AuthType + "=bearer": Bearer, Secret + "=s," + SignatureName + "=": SignatureName, Cert + "=/x": CertKey, ClientCA + "=/x": Cert,
		Cert + "=/x," + CertKey + "=/y": Cert, Idempotency + "=a b": Idempotency, RecordKey + "=id": RecordKey,
	} {
		c := map[string]string{Listen: "127.0.0.1:8090", Topic: "t"}
		for pair := range strings.SplitSeq(config, ",") {
			k, v, _ := strings.Cut(pair, "=")
			c[k] = v
		}
		if p := validate(t.Context(), c); len(p) != 1 || p[0].Key != key {
			t.Errorf("%s: %+v", config, p)
		}
	}
	good := map[string]any{"webhook": "c"}
	for name, c := range map[string]struct {
		o  connectors.Offset
		ok bool
	}{
		"good":            {connectors.Offset{Partition: good, Position: map[string]any{"seq": 3.0}}, true},
		"forgotten":       {connectors.Offset{Partition: good}, true},
		"other connector": {connectors.Offset{Partition: map[string]any{"webhook": "d"}}, false},
		"no number":       {connectors.Offset{Partition: good, Position: map[string]any{"seq": "x"}}, false},
		"negative":        {connectors.Offset{Partition: good, Position: map[string]any{"seq": -1.0}}, false},
	} {
		if err := checkOffset(map[string]string{"name": "c"}, c.o); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
