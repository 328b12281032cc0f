package systest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/internal/kafka"
)

// stamp is the function of these tests, built when the first wants it.
var stamp = sync.OnceValues(func() (string, error) {
	out := filepath.Join(filepath.Dir(bin), "stamp")
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", out, "../testkit/stamp")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if b, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build stamp: %w\n%s", err, b)
	}
	return out, nil
})

func stampFunction(t *testing.T) string {
	t.Helper()
	path, err := stamp()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// refusal runs a command of the CLI that must fail, and returns what it said.
func refusal(ctx context.Context, t *testing.T, n *fleet.Node, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(ctx, bin, append([]string{"--url", n.REST}, args...)...).CombinedOutput()
	if err == nil {
		t.Errorf("millrace %s did not fail:\n%s", strings.Join(args, " "), out)
	}
	return string(out)
}

// stream writes numbers to a topic, each key's in order, until it is stopped.
type stream struct {
	topic string
	n     int
	err   error
	stop  chan struct{}
	ended chan struct{}
}

const streamKeys = 101

func startStream(ctx context.Context, t *testing.T, broker, topic string, every time.Duration, records int) *stream {
	t.Helper()
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 4}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s := &stream{topic: topic, stop: make(chan struct{}), ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		defer p.Close()
		for tick := time.NewTicker(every); ; {
			select {
			case <-s.stop:
				tick.Stop()
				return
			case <-tick.C:
			}
			if s.err = sendNumbers(ctx, p, topic, s.n, s.n+records); s.err != nil {
				return
			}
			s.n += records
		}
	}()
	return s
}

// sendNumbers writes the numbers in [from, to) and commits them.
func sendNumbers(ctx context.Context, p *kafka.Producer, topic string, from, to int) error {
	var msgs []kafka.Message
	for n := from; n < to; n++ {
		key := fmt.Appendf(nil, "k%d", n%streamKeys)
		msgs = append(msgs, kafka.Message{Topic: topic, Partition: -1, Key: key, Value: fmt.Append(nil, n)})
	}
	if err := p.Send(ctx, msgs); err != nil {
		return err
	}
	return p.Commit(ctx)
}

// end stops it and returns how many records it wrote.
func (s *stream) end(t *testing.T) int {
	t.Helper()
	close(s.stop)
	<-s.ended
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s.n
}

// versionsOf reads what became of a stream: each record once, each key in order, and the versions that made each key's, in order.
func versionsOf(ctx context.Context, t *testing.T, broker, topic string, n int) (versions map[string][]string) {
	t.Helper()
	testkit.Eventually(t, 40*time.Second, fmt.Sprintf("%d records in %s", n, topic), func() error {
		var count int
		versions, count = readStamped(ctx, t, broker, topic)
		switch {
		case count < n:
			return fmt.Errorf("%d", count)
		case count > n:
			t.Fatalf("%d records came out, %d went in", count, n)
		}
		return nil
	})
	return versions
}

func readStamped(ctx context.Context, t *testing.T, broker, topic string) (map[string][]string, int) {
	t.Helper()
	last, versions, count := map[string]int{}, map[string][]string{}, 0
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	err = kafka.ReadToEnd(ctx, k, a, topic, nil, func(m kafka.Fetched) error {
		var v struct{ N int }
		if err := json.Unmarshal(m.Value, &v); err != nil {
			return err
		}
		key := string(m.Key)
		if before, seen := last[key]; seen && v.N != before+streamKeys || !seen && v.N >= streamKeys {
			return fmt.Errorf("key %s: %d comes after %d", key, v.N, before)
		}
		last[key] = v.N
		count++
		by := ""
		for _, h := range m.Headers {
			if h.Key == "by" {
				by = string(h.Value)
			}
		}
		if list := versions[key]; len(list) == 0 || list[len(list)-1] != by {
			versions[key] = append(list, by)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return versions, count
}

// A function that is deployed is brought to the workers; its versions take over and go back while records flow, and none is lost, doubled or out of its
// order; one that does not start or refuses its settings leaves the one before at work, and says why. The death of a node changes none of that.
func TestFunctionVersions(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	f := group(ctx, t, on(broker), "n1", "n2", "n3")
	c := clusterOf(f)
	node, function, topic := f.Nodes[1], stampFunction(t), testkit.UniqueName("numbers")

	said := via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--config", "by=v1")
	if !strings.Contains(said, "unused") {
		t.Error(said)
	}
	config := map[string]string{"connector.class": "transform", "tasks.max": "2", "topics": topic, "transform.output.topic": topic + "-out", "function.name": "stmp"}
	if _, err := c.Create(ctx, topic, config); err == nil || !strings.Contains(err.Error(), `Did you mean "stamp"`) {
		t.Errorf("a function that is not there: %v", err)
	}
	config["function.name"] = "stamp"
	load := startStream(ctx, t, broker, topic, 10*time.Millisecond, 50)
	create(ctx, t, c, topic, config)
	running(ctx, t, c)
	passed(ctx, t, c, topic, 2000)

	said = via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--config", "by=v2", "--max", "3")
	if !strings.Contains(said, "works in 2 of 2 tasks") || !strings.Contains(said, "1 to 3 instances") {
		t.Error(said)
	}
	passed(ctx, t, c, topic, 2000)
	for _, bad := range []struct{ flag, value, why string }{{"--config", "refuse=1", "refuse is set"}, {"--env", "DIE=1", "no licence found"}} {
		said = refusal(ctx, t, node, "function", "deploy", "stamp", "--file", function, bad.flag, bad.value)
		if !strings.Contains(said, "version 2 stays in use") || !strings.Contains(said, bad.why) {
			t.Error(said)
		}
		passed(ctx, t, c, topic, 1000) // version 2 stays in use
		if err := c.Restart(ctx, topic, true, false); err != nil {
			t.Fatal(err)
		}
		passed(ctx, t, c, topic, 1000) // also in tasks that start anew
		said = via(ctx, t, node, "function", "rollback", "stamp")
		if !strings.Contains(said, "version 2") || !strings.Contains(said, "works in 2 of 2 tasks") {
			t.Error(said)
		}
	}
	said = via(ctx, t, node, "function", "rollback", "stamp")
	if !strings.Contains(said, "version 1") || !strings.Contains(said, "works in 2 of 2 tasks") {
		t.Error(said)
	}
	if !strings.Contains(said, "stay in the targets") {
		t.Errorf("the rollback does not mention the other version's rows: %s", said)
	}
	passed(ctx, t, c, topic, 2000)
	if said = refusal(ctx, t, node, "function", "rollback", "stamp"); !strings.Contains(said, "to roll back to") {
		t.Error(said)
	}
	if said = refusal(ctx, t, node, "function", "delete", "stamp"); !strings.Contains(said,
		"Connectors use function stamp: "+topic) {
		t.Error(said)
	}
	if said = via(ctx, t, node, "function", "logs", "stamp"); !strings.Contains(said,
		"the function's version has changed") {
		t.Error(said)
	}
	// Its code is on every coordinator, and a worker that gets a task when another dies has it.
	b, err := os.ReadFile(function)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range f.Nodes {
		testkit.Eventually(t, 10*time.Second, "code on "+n.ID, func() error {
			_, err := os.Stat(filepath.Join(f.Dir, n.ID, "code", codestore.Digest(b)))
			return err
		})
	}
	victim := leaderOf(ctx, t, f, c)
	victim.Kill()
	c = clusterOf(f, victim)
	passed(ctx, t, c, topic, 2000)
	// The remaining majority is enough to deploy code that no coordinator has yet.
	changed := filepath.Join(t.TempDir(), "changed")
	if err := os.WriteFile(changed, append(b, '\n'), 0o600); err != nil {
		t.Fatal(err)
	}
	via(ctx, t, alive(f), "function", "deploy", "stamp", "--file", changed, "--config", "by=v5")
	passed(ctx, t, c, topic, 1000)
	n := load.end(t)
	for key, got := range versionsOf(ctx, t, broker, topic+"-out", n) {
		if !slices.Equal(got, []string{"v1", "v2", "v1", "v5"}) {
			t.Errorf("key %s was made by %v", key, got)
		}
	}
	if err := c.Client.Delete(ctx, topic); err != nil {
		t.Fatal(err)
	}
	via(ctx, t, alive(f), "function", "delete", "stamp")
	if _, err := c.Function(ctx, "stamp"); fault.KindOf(err) != fault.NotFound {
		t.Error(err)
	}
}

// passed waits until so many more records have gone through a connector.
func passed(ctx context.Context, t *testing.T, c fleet.Cluster, name string, n uint64) {
	t.Helper()
	var from uint64
	out := func() (sum uint64, err error) {
		p, err := c.Progress(ctx, name)
		if err != nil {
			return 0, err
		}
		for _, task := range p.Tasks {
			sum += task.RecordsOut
			if task.State == "FAILED" && task.RetryAtUnixMS == 0 {
				t.Fatalf("task %d failed: %s", task.ID, task.Error)
			}
		}
		return sum, nil
	}
	from, err := out()
	if err != nil {
		from = 0
	}
	testkit.Eventually(t, 40*time.Second, fmt.Sprintf("%d more records through %s", n, name), func() error {
		now, err := out()
		if err == nil && now < from {
			from = 0 // a task began to count anew
		}
		if err == nil && now < from+n {
			err = fmt.Errorf("%d so far", now-from)
		}
		return err
	})
}

// What is wrong is refused whole, with its key, and what is uploaded in part is nowhere. REST answers as /openapi.json says, on any node.
func TestFunctionRefusals(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	f, c := nodes(t, 2, on(embeddedBroker(t))...)
	d := readDescription(t, c)
	call := func(method, path, media, body string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(ctx, method, f.Nodes[1].REST+api.Prefix+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if body != "" {
			req.Header.Set("Content-Type", media)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		d.check(t, req, body, resp, answer)
		return resp.StatusCode, string(answer)
	}
	const js, octets = "application/json", "application/octet-stream"
	code := "#!/bin/sh\n"
	digest := codestore.Digest([]byte(code))
	for _, x := range []struct {
		name, method, path, media, body string
		status                          int
		want                            string
	}{
		{"nothing is there", "GET", "/functions", "", "", 200, "[]"},
		{"a function that is not there", "GET", "/functions/f", "", "", 404, "not deployed"},
		{"no command", "PUT", "/functions/f", js, `{"settings":{}}`, 400, "function.command or function.address"},
		{"a key that is mistyped", "PUT", "/functions/f", js, `{"settings":{"function.command":"x","function.batch.timout.ms":"1"}}`, 400, `Did you mean \"function.batch.timeout.ms\"`},
		{"two problems at once", "PUT", "/functions/f", js, `{"settings":{"function.command":"x","function.batch.timeout.ms":"a","topics":"t"}}`, 400, "topics is not a function setting"},
		{"the scale in a version", "PUT", "/functions/f", js, `{"settings":{"function.command":"x","function.instances.max":"4"}}`, 400, "belongs to the function's scale"},
		{"a scale that is upside down", "PUT", "/functions/f", js, `{"settings":{"function.command":"x"},"scale":{"min":4}}`, 400, "function.instances.max"},
		{"code that nobody uploaded", "PUT", "/functions/f", js, `{"settings":{},"code":{"digest":"` + digest + `","file":"f"}}`, 404, "upload it again"},
		{"an upload of something else", "PUT", "/code/" + digest, octets, code + "x", 400, "does not match its SHA-256"},
		{"an upload to no digest", "PUT", "/code/..", octets, code, 400, "SHA-256"},
		{"an upload as JSON", "PUT", "/code/" + digest, js, code, 415, ""},
		{"it is nowhere", "GET", "/code/" + digest, "", "", 200, `"stored":false`},
		{"the upload", "PUT", "/code/" + digest, octets, code, 204, ""},
		{"again", "PUT", "/code/" + digest, octets, code, 204, ""},
		{"it is there", "GET", "/code/" + digest, "", "", 200, `"stored":true`},
		{"deployed", "PUT", "/functions/f", js, `{"version":"a","settings":{"function.config.k":"v"},"code":{"digest":"` + digest + `","file":"f"},"scale":{"min":0,"max":4}}`, 200, `"current":"a"`},
		{"the same again", "PUT", "/functions/f", js, `{"settings":{"function.config.k":"v"},"code":{"digest":"` + digest + `","file":"f"}}`, 200, `"current":"a"`},
		{
			"another under the same version", "PUT", "/functions/f", js, `{"version":"a","settings":{"function.command":"x"}}`,
			409, "cannot change",
		},
		{"scaled", "PUT", "/functions/f/scale", js, `{"max":8}`, 200, `"max":8`},
		{"scaled wrongly", "PUT", "/functions/f/scale", js, `{"max":0}`, 400, "function.instances.max"},
		{"nothing to go back to", "POST", "/functions/f/rollback", js, `{}`, 409, "to roll back to"},
		{"back to what never was", "POST", "/functions/f/rollback", js, `{"version":"z"}`, 404, "it has a"},
		{"no shadow", "POST", "/functions/f/promote", "", "", 409, "has no shadow"},
		{"a shadow of nothing", "PUT", "/functions/f/shadow", js, `{"version":"z"}`, 404, "it has a"},
		{
			"a shadow of the current", "PUT", "/functions/f/shadow", js, `{"version":"a"}`, 409,
			"choose another one to compare",
		},
		{"a gate", "PUT", "/functions/f", js, `{"version":"b","settings":{"function.command":"x"},"gate":5}`, 200, `"shadow":{"version":"b"`},
		{"shut", "POST", "/functions/f/promote", "", "", 409, "requires 5 compared records"},
		{"by no other way", "POST", "/functions/f/rollback", js, `{"version":"b"}`, 409, "the gate"},
		{"accept nothing", "POST", "/functions/f/accept", js, `{"fields":[]}`, 400, "Name the fields"},
		{"accept", "POST", "/functions/f/accept", js, `{"fields":["b","a","b"]}`, 200, `"accepted":["a","b"]`},
		{"no shadow any more", "DELETE", "/functions/f/shadow", "", "", 204, ""},
		{"a canary of nothing", "PUT", "/functions/f/canary", js, `{"version":"z","share_percent":5}`, 404, "it has a"},
		{"a canary past the gate", "PUT", "/functions/f/canary", js, `{"version":"b","share_percent":5}`, 409, "The gate"},
		{"no gate", "PUT", "/functions/f", js, `{"version":"a","settings":{"function.config.k":"v"},"code":{"digest":"` + digest + `","file":"f"},"gate":0}`, 200, `"gate":0`},
		{"a share of nothing", "PUT", "/functions/f/canary", js, `{"version":"b","share_percent":0}`, 400, "share_percent is 0"},
		{"a canary", "PUT", "/functions/f/canary", js, `{"version":"b","share_percent":5}`, 200, `"canary":{"version":"b","share_percent":5,"max_errors_percent":1,`},
		{"more of it", "PUT", "/functions/f/canary", js, `{"share_percent":7.5,"max_errors_percent":0}`, 200, `"share_percent":7.5,"max_errors_percent":0,`},
		{"a canary of the current", "PUT", "/functions/f/canary", js, `{"version":"a","share_percent":5}`, 409, "already"},
		{"a shadow beside it", "PUT", "/functions/f/shadow", js, `{"version":"b"}`, 409, "roll it back first"},
		{"no canary any more", "DELETE", "/functions/f/canary", "", "", 204, ""},
		{"a canary again", "PUT", "/functions/f/canary", js, `{"version":"b","share_percent":5}`, 200, `"share_percent":5`},
		{"taken back", "POST", "/functions/f/rollback", js, `{}`, 200, `"current":"a"`},
		{"no logs", "GET", "/functions/f/logs", "", "", 200, `"lines":[]`},
		{"in the list", "GET", "/functions", "", "", 200, `"name":"f"`},
		{"deleted", "DELETE", "/functions/f", "", "", 204, ""},
		{"deleted again", "DELETE", "/functions/f", "", "", 404, "not deployed"},
	} {
		if status, body := call(x.method, x.path, x.media, x.body); status != x.status || !strings.Contains(body, x.want) {
			t.Errorf("%s: %d %s, want %d with %q", x.name, status, body, x.status, x.want)
		}
	}
	left, err := filepath.Glob(filepath.Join(f.Dir, "*", "code", "*"))
	if err != nil || len(left) == 0 || slices.ContainsFunc(left, func(p string) bool { return filepath.Base(p) != digest }) {
		t.Errorf("%v in the stores, %v", left, err)
	}
}

// A shadow on live input finds a planted difference of one in 10,000 records and names its field; nothing of what it makes is written; the gate lets it take
// over when enough is compared and the difference is accepted; by rule a version takes over by itself.
func TestFunctionShadow(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	f, c := nodes(t, 1, on(broker)...)
	node, function, topic := f.Nodes[0], stampFunction(t), testkit.UniqueName("numbers")
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--gate", "shadow:20000")
	startStream(ctx, t, broker, topic, time.Hour, 0).end(t) // creates the topic
	create(ctx, t, c, topic, map[string]string{"connector.class": "transform", "tasks.max": "2", "topics": topic, "transform.output.topic": topic + "-out", "function.name": "stamp"})
	running(ctx, t, c)
	said := via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--config", "wrong.every=10000")
	if !strings.Contains(said, "shadow: version 2") || !strings.Contains(said, "version 1") {
		t.Error("the gate makes a shadow of it: ", said)
	}
	testkit.Eventually(t, time.Minute, "the shadow runs in both tasks", func() error {
		logs := via(ctx, t, node, "function", "logs", "stamp")
		if strings.Count(logs, "the function's shadow runs") < 2 {
			return errors.New(logs)
		}
		return nil
	})
	k := kafka.Config{Brokers: []string{broker}}
	producer, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	// The numbers go in a few large batches. Many small ones could overflow the queue of a slow shadow.
	compare := func(from, to int) *api.ShadowReport {
		t.Helper()
		if err := sendNumbers(ctx, producer, topic, from, to); err != nil {
			t.Fatal(err)
		}
		var report *api.ShadowReport
		testkit.Eventually(t, time.Minute, fmt.Sprintf("%d records are compared", to), func() error {
			got, err := c.Function(ctx, "stamp")
			if err != nil {
				return err
			}
			if report = got.Shadow; report == nil || report.Compared() != uint64(to) {
				return fmt.Errorf("%+v", report)
			}
			return nil
		})
		return report
	}
	compare(0, 10000)
	said = refusal(ctx, t, node, "function", "promote", "stamp")
	if !strings.Contains(said, "requires 20000 compared records") {
		t.Error(said)
	}
	s := compare(10000, 25000)
	if s.Different != 3 || s.Skipped != 0 || len(s.Samples) != 3 ||
		len(s.Differences) != 1 || s.Differences[0].Field != "order.total" {
		t.Errorf("want differences in order.total of the records 0, 10000 and 20000: %+v", s)
	}
	for _, x := range s.Samples {
		var a, b int
		if _, err := fmt.Sscan(x.Current+" "+x.Shadow, &a, &b); err != nil || b != a+1 {
			t.Errorf("sample %+v", x)
		}
	}
	if said = refusal(ctx, t, node, "function", "promote", "stamp"); !strings.Contains(said, "order.total") {
		t.Error(said)
	}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	wrong := func() (n int) {
		t.Helper()
		err := kafka.ReadToEnd(ctx, k, a, topic+"-out", nil, func(m kafka.Fetched) error {
			var v struct {
				N     int
				Order struct{ Total int }
			}
			if err := json.Unmarshal(m.Value, &v); err != nil {
				return err
			}
			if v.Order.Total != v.N*3 {
				n++
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := wrong(); n != 0 {
		t.Errorf("%d records of the shadow were written", n)
	}
	via(ctx, t, node, "function", "accept", "stamp", "order.total")
	if said = via(ctx, t, node, "function", "promote", "stamp"); !strings.Contains(said, "version 2") || !strings.Contains(said, "works in 2 of 2 tasks") || strings.Contains(said, "shadow: version") {
		t.Error(said)
	}
	via(ctx, t, node, "function", "rollback", "stamp")
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--env", "OTHER=1", "--gate", "none", "--shadow", "--promote-after", "3000")
	load := startStream(ctx, t, broker, topic, 20*time.Millisecond, 200)
	testkit.Eventually(t, 40*time.Second, "version 3 takes over by itself", func() error {
		got, err := c.Function(ctx, "stamp")
		if err != nil {
			return err
		}
		if got.Current != "3" || got.Shadow != nil || got.Tasks[0].Version != "3" || got.Tasks[1].Version != "3" {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	load.end(t)
}

// A version runs over what a topic holds: into another topic, or beside another version, with the records in which they differ named by field.
func TestFunctionReplay(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := embeddedBroker(t)
	f, c := nodes(t, 1, on(broker)...)
	node, function := f.Nodes[0], stampFunction(t)
	msgs := make([]kafka.Message, 2500)
	for i := range msgs {
		msgs[i] = kafka.Message{Key: fmt.Appendf(nil, "k%d", i%streamKeys), Value: fmt.Append(nil, i), TimestampMS: time.Now().UnixMilli()}
	}
	msgs[7].Value = []byte("no number")
	produce(ctx, t, broker, "numbers", msgs...)
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function)
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--config", "wrong.every=1000")
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--env", "OTHER=1", "--reset")
	args := []string{"function", "replay", "stamp", "--topic", "numbers", "--version"}
	said := refusal(ctx, t, node, append(args, "2")...) // against 3, the current one
	for _, want := range []string{"2500 records, 0 dropped, 1 failed", "numbers-0@7: ", "3 records differ", "numbers-0@1000", "order.total", "3000 → 3001"} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is missing in %s", want, said)
		}
	}
	if said = refusal(ctx, t, node, append(args, "2", "--against", "1", "--from", "1500")...); !strings.Contains(said, "1000 records, ") || !strings.Contains(said, "1 records differ") {
		t.Error(said)
	}
	if said = via(ctx, t, node, append(args, "1")...); !strings.Contains(said, "0 records differ") {
		t.Error(said)
	}
	if said = via(ctx, t, node, append(args, "2", "--from", time.Now().Add(time.Hour).UTC().Format(time.RFC3339))...); !strings.Contains(said, " 0 records, ") {
		t.Error(said)
	}
	if said = refusal(ctx, t, node, append(args, "3")...); !strings.Contains(said, "with itself") {
		t.Error(said)
	}
	said = refusal(ctx, t, node, append(args, "3", "--to", "numbers")...)
	if !strings.Contains(said, "read its own results") {
		t.Error(said)
	}
	if said = via(ctx, t, node, append(args, "3", "--to", "again")...); !strings.Contains(said, "2499 records written") {
		t.Error(said)
	}
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	n := 0
	if err := kafka.ReadToEnd(ctx, k, a, "again", nil, func(m kafka.Fetched) error {
		if n++; !strings.Contains(string(m.Value), `"total"`) {
			return fmt.Errorf("%s", m.Value)
		}
		return nil
	}); err != nil || n != 2499 {
		t.Errorf("%d records, %v", n, err)
	}
	// What a connector has written is compared transaction by transaction, whichever version made it.
	create(ctx, t, c, "stamped", map[string]string{
		"connector.class": "transform", "topics": "numbers", "transform.output.topic": "stamped", "function.name": "stamp", "errors.tolerance": "all", "batch.max.records": "100",
	})
	testkit.Eventually(t, 40*time.Second, "all is stamped", func() error {
		p, err := c.Progress(ctx, "stamped")
		if err == nil && (len(p.Tasks) != 1 || p.Tasks[0].RecordsOut < 2499) {
			err = fmt.Errorf("%+v", p.Tasks)
		}
		return err
	})
	args = []string{"function", "replay", "stamp", "--connector", "stamped", "--written", "--version"}
	if said = via(ctx, t, node, append(args, "3")...); !strings.Contains(said, "2500 records, 0 dropped, 1 failed") ||
		!strings.Contains(said, "0 records differ from those that connector stamped") {
		t.Error(said)
	}
	said = refusal(ctx, t, node, append(args, "2")...)
	for _, want := range []string{"3 records differ", "numbers-0@1000", "order.total", "3000 → 3001"} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is missing in %s", want, said)
		}
	}
	via(ctx, t, node, "function", "deploy", "stamp", "--file", function, "--config", "fail.every=500")
	if said = refusal(ctx, t, node, append(args, "4")...); !strings.Contains(said, "5 records differ") || !strings.Contains(said, "stamped-0@") || !strings.Contains(said, "written → not made") {
		t.Error(said)
	}
}
