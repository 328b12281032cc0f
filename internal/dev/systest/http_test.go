package systest

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
	"github.com/millrace/millrace/internal/kafka"
)

// httpReceiver is an endpoint as the guide wants it: it checks the signature, has each id count once, and reports what comes behind a failed item of
// the same key as failed, too. It is also one that fails: it refuses, breaks off before or after it has applied, and reports items as failed.
type httpReceiver struct {
	secret string

	mu       sync.Mutex // guards: the rest
	rng      *rand.Rand
	applied  map[string]string  // value by id
	byKey    map[string][]int64 // offsets in the order of application, by partition and key
	requests int
	repeated int // items that came again
	bad      []string
}

func (r *httpReceiver) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	body, err := io.ReadAll(q.Body)
	if err != nil {
		return
	}
	m := hmac.New(sha256.New, []byte(r.secret))
	fmt.Fprintf(m, "%s.%s", q.Header.Get("X-Millrace-Timestamp"), body)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	if got := q.Header.Get("X-Millrace-Signature"); got != "sha256="+hex.EncodeToString(m.Sum(nil)) {
		r.bad = append(r.bad, "signature "+got)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	var items []struct {
		ID        string
		Partition int32
		Offset    int64
		Key       json.RawMessage
		Value     json.RawMessage
	}
	if err := json.Unmarshal(body, &items); err != nil {
		r.bad = append(r.bad, err.Error())
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	fate := r.rng.IntN(40)
	switch fate {
	case 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case 1:
		panic(http.ErrAbortHandler)
	}
	behind := map[string]bool{}
	failed := []string{}
	for _, i := range items {
		key := fmt.Sprint(i.Partition, string(i.Key))
		if behind[key] || fate == 2 && r.rng.IntN(10) == 0 {
			behind[key] = true
			failed = append(failed, fmt.Sprintf(`{"itemIdentifier":%q}`, i.ID))
			continue
		}
		if _, had := r.applied[i.ID]; had {
			r.repeated++
			continue
		}
		r.applied[i.ID] = string(i.Value)
		r.byKey[key] = append(r.byKey[key], i.Offset)
	}
	if fate == 3 {
		panic(http.ErrAbortHandler) // applied, and the answer is lost
	}
	fmt.Fprintf(w, `{"batchItemFailures":[%s]}`, strings.Join(failed, ","))
}

// I2, I4 over HTTP: a table's rows and changes go through Kafka to an endpoint that fails in every way, while the sink's worker is killed twice and the leader once. The
// endpoint has every record of the topic, with the topic's value, and each key's in order; by their ids each was applied once.
func TestHTTPSinkThroughKills(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	r := &httpReceiver{secret: "hush", rng: rand.New(rand.NewPCG(1, 2)), applied: map[string]string{}, byKey: map[string][]int64{}}
	srv := httptest.NewServer(r)
	defer srv.Close()
	broker, server := embeddedBroker(t), testkit.MariaDB(t)
	db, name := testkit.Database(t, server)
	s, err := shop.Create(ctx, db, 5000)
	if err != nil {
		t.Fatal(err)
	}
	f, cluster := nodes(t, 3, "--brokers", broker)
	create(ctx, t, cluster, "source", sourceConfig(server, name, "h"))
	topic := "h." + name + ".orders"
	create(ctx, t, cluster, "fn", map[string]string{
		"connector.class": "http", "tasks.max": "2", "topics": topic, "http.api.url": srv.URL + "/${topic}", "signature.secret": "hush", "max.in.flight.requests": "4", "batch.max.size": "50",
		"retry.backoff.ms": "5", "max.retries": "10",
	})
	running(ctx, t, cluster)
	writing, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	var writeErr error
	writers.Go(func() { writeErr = s.Write(writing, 500) })
	defer writers.Wait()
	defer stop()
	if err := cluster.WaitCommitted(ctx, "source"); err != nil {
		t.Fatal(err)
	}
	from := s.Seq() // what the snapshot and the log's reader make of earlier changes is theirs: a row that is read needs no event of its own
	for _, kill := range []string{"worker", "leader", "worker"} {
		killOne(ctx, t, f, cluster, kill, "fn")
	}
	stop()
	writers.Wait()
	if writeErr != nil {
		t.Fatal(writeErr)
	}
	kc := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, kc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	var inTopic map[string]string
	testkit.Eventually(t, time.Minute, "the endpoint has what the topic has", func() error {
		inTopic = map[string]string{}
		events := map[uint64][]shop.Event{}
		err := kafka.ReadToEnd(ctx, kc, a, topic, nil, func(m kafka.Fetched) error {
			inTopic[fmt.Sprintf("%s-%d@%d", topic, m.Partition, m.Offset)] = string(m.Value)
			e, err := shop.ReadEvent(m)
			events[e.ID] = append(events[e.ID], e)
			return err
		})
		if err != nil {
			return err
		}
		if bad := shop.Check(s.History(), events, from); len(bad) > 0 {
			return errors.New(strings.Join(bad, "\n"))
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.applied) != len(inTopic) {
			return fmt.Errorf("%d records in the topic, %d applied", len(inTopic), len(r.applied))
		}
		return nil
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, value := range inTopic {
		if r.applied[id] != value {
			t.Fatalf("%s: the endpoint has %q, the topic %q", id, r.applied[id], value)
		}
	}
	for key, offsets := range r.byKey {
		if !slices.IsSorted(offsets) {
			t.Errorf("key %s was applied in the order %v", key, offsets)
		}
	}
	if len(r.bad) > 0 {
		t.Errorf("%d bad requests, the first: %s", len(r.bad), r.bad[0])
	}
	t.Logf("%d records in %d requests, %d items came again", len(r.applied), r.requests, r.repeated)
}

// A call of the sink that is long because it is many requests is no hang (task.hang.timeout.ms), and linger.ms has records that trickle in go
// together.
func TestHTTPSinkPace(t *testing.T) {
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	var mu sync.Mutex
	sizes := map[string][]int{} // of requests, by topic
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		var items []json.RawMessage
		if json.NewDecoder(q.Body).Decode(&items) != nil {
			return
		}
		topic := strings.TrimPrefix(q.URL.Path, "/")
		mu.Lock()
		sizes[topic] = append(sizes[topic], len(items))
		mu.Unlock()
		if topic == "slow" {
			time.Sleep(200 * time.Millisecond) // the endpoint takes its time
		}
	}))
	defer srv.Close()
	broker := embeddedBroker(t)
	_, c := nodes(t, 1, "--brokers", broker)
	kc := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, kc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for _, topic := range []string{"slow", "trickle"} {
		if err := a.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1}); err != nil {
			t.Fatal(err)
		}
	}
	p, err := kafka.NewProducer(ctx, kc, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	produce := func(topic string, n int) {
		t.Helper()
		if err := p.Send(ctx, slices.Repeat([]kafka.Message{{Topic: topic, Value: []byte(`{}`)}}, n)); err != nil {
			t.Fatal(err)
		}
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
	}
	received := func(topic string, want int) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, fmt.Sprintf("%d records are received", want), func() error {
			mu.Lock()
			defer mu.Unlock()
			sum := 0
			for _, n := range sizes[topic] {
				sum += n
			}
			if sum != want {
				return fmt.Errorf("%d in %d requests", sum, len(sizes[topic]))
			}
			return nil
		})
	}
	produce("slow", 20)
	config := map[string]string{"connector.class": "http", "topics": "slow", "http.api.url": srv.URL + "/${topic}", "batch.max.size": "1", "task.hang.timeout.ms": "1500"}
	create(ctx, t, c, "slow", config)
	received("slow", 20) // in one call of 4 s
	progress, err := c.Progress(ctx, "slow")
	if err != nil {
		t.Fatal(err)
	}
	if st, err := c.Status(ctx, "slow"); err != nil || len(st.Tasks) != 1 || st.Tasks[0].State != "RUNNING" {
		t.Errorf("%+v %v; progress %+v", st, err, progress)
	}
	config["topics"], config["batch.max.size"], config["linger.ms"] = "trickle", "1000", "500"
	create(ctx, t, c, "trickle", config)
	running(ctx, t, c)
	began := time.Now()
	for range 100 {
		produce("trickle", 1)
		time.Sleep(10 * time.Millisecond) // they trickle in
	}
	took := time.Since(began)
	received("trickle", 100)
	mu.Lock()
	defer mu.Unlock()
	if n := len(sizes["slow"]); n != 20 {
		t.Errorf("20 records came in %d requests of one each: the task was cut off", n)
	}
	if n := len(sizes["trickle"]); n > int(took/(500*time.Millisecond))+2 {
		t.Errorf("100 records within %v came in %d requests, with linger.ms=500: %v", took, n, sizes)
	}
}
