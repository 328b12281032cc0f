package systest

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// The manual's HTTP connectors and their function, with an API that lists orders, a sender of
// webhooks, and the node killed on the way. The function has added up each order once, the one that
// it cannot read is a dead letter with its words, and a repeated webhook is written once.
func TestHTTPGuide(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	const poison = 333
	var orders atomic.Int64
	orders.Store(500)
	apiServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.Header.Get("Authorization") != "Bearer tok" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		after, _ := strconv.Atoi(q.URL.Query().Get("after"))
		answer := map[string]any{}
		var data []any
		for id := after + 1; id <= min(after+100, int(orders.Load())); id++ {
			order := map[string]any{"id": id, "customer": fmt.Sprintf("c%d", id%7), "total": float64(id) / 2}
			if id == poison {
				order["total"] = "unknown"
			}
			data = append(data, order)
		}
		answer["data"] = data
		if len(data) == 100 && after+100 < int(orders.Load()) {
			answer["next"] = strconv.Itoa(after + 100)
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer apiServer.Close()
	dir := t.TempDir()
	fnAddr, hookAddr := testkit.FreePort(t), testkit.FreePort(t)
	program, err := filepath.Abs("../../../sdk/examples/http/spent.py")
	if err != nil {
		t.Fatal(err)
	}
	configs := map[string]map[string]string{}
	for _, block := range blocks(t, examples+"HTTP", "json") {
		var c struct {
			Name   string
			Config map[string]string
		}
		text := strings.NewReplacer("https://api.example.com", apiServer.URL, "127.0.0.1:9000", fnAddr, "0.0.0.0:8090",
			hookAddr).Replace(block)
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			t.Fatal(err)
		}
		configs[c.Name] = c.Config
	}
	_, port, err := net.SplitHostPort(fnAddr)
	if err != nil {
		t.Fatal(err)
	}
	function := exec.CommandContext(ctx, "python3", program, port)
	function.Dir = dir
	secrets := []string{"API_TOKEN=tok", "FUNCTION_SECRET=hush", "GITHUB_SECRET=hush too"}
	function.Env = append(os.Environ(), secrets...)
	var stderr bytes.Buffer
	function.Stderr = &stderr
	if err := function.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = function.Process.Kill()
		_ = function.Wait()
		if t.Failed() {
			t.Logf("the function says: %s", stderr.String())
		}
	}()
	testkit.Eventually(t, 10*time.Second, "the function listens", func() error {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", fnAddr)
		if err == nil {
			_ = conn.Close()
		}
		return err
	})

	broker := embeddedBroker(t)
	f, c := nodesWithEnv(t, secrets, 1, "--brokers", broker)
	if len(configs) != 3 {
		t.Fatalf("the guide has %d configs", len(configs))
	}
	for name, config := range configs {
		create(ctx, t, c, name, config)
	}
	running(ctx, t, c)
	testkit.Eventually(t, 20*time.Second, "the function has something", func() error {
		if n, _ := spent(ctx, t, dir); n < 100 {
			return fmt.Errorf("%d orders", n)
		}
		return nil
	})
	deliver := func(id, body string) {
		t.Helper()
		m := hmac.New(sha256.New, []byte("hush too"))
		m.Write([]byte(body))
		testkit.Eventually(t, 20*time.Second, "the webhook is taken", func() error {
			q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+hookAddr+"/hooks/github", strings.NewReader(body))
			if err != nil {
				return err
			}
			q.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(m.Sum(nil)))
			q.Header.Set("X-GitHub-Delivery", id)
			q.Header.Set("X-GitHub-Event", "push")
			resp, err := http.DefaultClient.Do(q)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != 200 {
				return fmt.Errorf("%s", resp.Status)
			}
			return nil
		})
	}
	const push = `{"ref":"refs/heads/main"}`
	deliver("one", push)
	f.Nodes[0].Kill()
	orders.Store(1000)
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	deliver("one", push)
	large := `{"ref":"` + strings.Repeat("x", 25_000_000) + `"}` // GitHub sends up to 25 MB
	deliver("two", large)
	want := 0.0
	for id := 1; id <= 1000; id++ {
		if id != poison {
			want += float64(id) / 2
		}
	}
	testkit.Eventually(t, 40*time.Second, "the function has added up each order once", func() error {
		if n, total := spent(ctx, t, dir); n != 999 || total != want {
			return fmt.Errorf("%d orders, %v in all, not 999 and %v", n, total, want)
		}
		return nil
	})
	kc := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, kc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	read := func(topic string) (out []kafka.Fetched) {
		t.Helper()
		if err := kafka.ReadToEnd(ctx, kc, a, topic, nil, func(m kafka.Fetched) error { out = append(out, m); return nil }); err != nil {
			t.Fatal(err)
		}
		return out
	}
	if n := len(read("orders")); n != 1000 {
		t.Errorf("%d records in the topic", n)
	}
	dead := read("orders-dead")
	if len(dead) == 0 {
		t.Fatal("no dead letter")
	}
	for _, m := range dead { // a dead letter of a sink is there at least once
		reason := ""
		for _, h := range m.Headers {
			if h.Key == "__connect.errors.exception.message" {
				reason = string(h.Value)
			}
		}
		if string(m.Key) != strconv.Itoa(poison) || !strings.Contains(reason, "could not convert string to float") {
			t.Errorf("dead letter %s: %s", m.Key, reason)
		}
	}
	hooks := read("github")
	if len(hooks) != 2 || string(hooks[0].Value) != push || string(hooks[1].Value) != large ||
		len(hooks[0].Headers) != 1 || string(hooks[0].Headers[0].Value) != "push" {
		t.Errorf("%d webhooks: %.1000s", len(hooks), fmt.Sprintf("%+v", hooks))
	}
}

// spent asks the function's database, as anybody would.
func spent(ctx context.Context, t *testing.T, dir string) (orders int, total float64) {
	t.Helper()
	out, err := exec.CommandContext(ctx, "python3", "-c", `import sqlite3
print(*sqlite3.connect("`+filepath.Join(dir, "orders.db")+`").execute("SELECT coalesce(sum(orders), 0), coalesce(sum(total), 0) FROM spent").fetchone())`).Output()
	if err != nil {
		return 0, 0 // it is locked, or not there yet
	}
	if _, err := fmt.Sscan(string(out), &orders, &total); err != nil {
		t.Fatalf("%q: %v", out, err)
	}
	return orders, total
}
