package systest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// I2, I3 for people: the notify sink's worker is killed three times while it tells of events, one message each. Each event is told, and twice only if the kill came between
// the request and the answer's being written down: at most one message for each kill, though hundreds of events were read without their offset being stored.
func TestNotifyThroughKills(t *testing.T) {
	t.Parallel() // it waits more than it works
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	var mu sync.Mutex
	told := map[string]int{}
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		body, err := io.ReadAll(q.Body)
		var m struct{ Text string }
		if err != nil || json.Unmarshal(body, &m) != nil {
			return // the worker was killed in the middle of it
		}
		time.Sleep(2 * time.Millisecond)
		mu.Lock()
		defer mu.Unlock()
		told[m.Text]++
	}))
	defer srv.Close()
	broker := embeddedBroker(t)
	f, cluster := nodes(t, 3, "--brokers", broker)
	tell := teller(ctx, t, broker)
	create(ctx, t, cluster, "alerts", map[string]string{
		"connector.class": "notify", "topics": "events", "value.converter": "json", "channel": "webhook", "http.api.url": srv.URL, "message.title": "", "message.template": "{{row.n}}",
		"tasks.max": "3", "batch.max.records": "100000",
	})
	running(ctx, t, cluster)
	const rounds, each = 4, 800
	for round := range rounds {
		tell(round*each, each)
		testkit.Eventually(t, time.Minute, "some of it is told", func() error {
			mu.Lock()
			defer mu.Unlock()
			if len(told) < round*each+200 {
				return fmt.Errorf("%d events", len(told))
			}
			return nil
		})
		if round < rounds-1 {
			killOne(ctx, t, f, cluster, "worker", "alerts")
		}
	}
	testkit.Eventually(t, time.Minute, "all of it is told", func() error {
		mu.Lock()
		defer mu.Unlock()
		if len(told) < rounds*each {
			return fmt.Errorf("%d events", len(told))
		}
		return nil
	})
	time.Sleep(300 * time.Millisecond) // for what should not come
	mu.Lock()
	defer mu.Unlock()
	twice := 0
	for _, n := range told {
		twice += n - 1
	}
	again := begun(f, "alerts") - 1
	if len(told) != rounds*each || twice > again {
		t.Errorf("%d events were told, %d of them again; want %d, and no more again than tasks began anew (%d times)",
			len(told), twice, rounds*each, again)
	}
	t.Logf("%d events, %d told again, tasks began anew %d times", len(told), twice, again)
}

// begun counts how often tasks of a connector began, by the logs of the nodes. Besides kills, a lease that a busy
// machine lets run out has a task begin anew.
func begun(f *fleet.Fleet, connector string) (n int) {
	for _, node := range f.Nodes {
		for line := range strings.Lines(node.Log(64 << 20)) {
			if !strings.Contains(line, " connector="+connector+" ") || !strings.Contains(line, " task=") {
				continue
			}
			if strings.Contains(line, "msg=starting ") || strings.Contains(line, `msg="task failed; it will restart"`) {
				n++
			}
		}
	}
	return n
}

// teller makes the topic events, and writes numbered events to it.
func teller(ctx context.Context, t *testing.T, broker string) func(from, n int) {
	t.Helper()
	kc := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, kc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.EnsureTopic(ctx, "events", kafka.TopicConfig{Partitions: 3}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(ctx, kc, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return func(from, n int) {
		t.Helper()
		var msgs []kafka.Message
		for i := range n {
			msgs = append(msgs, kafka.Message{Topic: "events", Partition: int32((from + i) % 3), Value: fmt.Appendf(nil, `{"n":%d}`, from+i)})
		}
		if err := p.Send(ctx, msgs); err != nil {
			t.Fatal(err)
		}
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// A digest gathers for as long as it is told to, and that is no stall.
func TestNotifyDigest(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	texts := make(chan string, 100)
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		var m struct{ Text string }
		if json.NewDecoder(q.Body).Decode(&m) == nil {
			texts <- m.Text
		}
	}))
	defer srv.Close()
	broker := embeddedBroker(t)
	_, c := nodes(t, 1, "--brokers", broker)
	tell := teller(ctx, t, broker)
	create(ctx, t, c, "digest", map[string]string{
		"connector.class": "notify", "topics": "events", "value.converter": "json", "channel": "webhook", "http.api.url": srv.URL, "message.template": "{{count}}",
		"digest.mode": "always", "linger.ms": "12000", "task.stall.after.ms": "500",
	})
	running(ctx, t, c)
	for i := range 10 {
		tell(i*2, 2)
		time.Sleep(200 * time.Millisecond) // they trickle in
		p, err := c.Progress(ctx, "digest")
		if err != nil || len(p.Tasks) != 1 || p.Tasks[0].Stalled != nil {
			t.Errorf("%+v %v", p, err)
		}
	}
	select {
	case text := <-texts:
		if text != "20" {
			t.Errorf("the first message tells of %s events, want all 20", text)
		}
	case <-ctx.Done():
		t.Error("no message came")
	}
}
