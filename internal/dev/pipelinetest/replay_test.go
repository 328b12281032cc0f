package pipelinetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// replayRun is a pipeline whose targets get the masked changes of orders, except those of order 9.
type replayRun struct {
	*recipeRun
	broker  kafka.Config
	targets []string
	// got returns the changes that each target has received, with their ids.
	got map[string]func() []string
	// rejects makes the HTTP receivers reject the word "poison".
	rejects atomic.Bool
}

func newReplayRun(t *testing.T, kind string) *replayRun {
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: []string{"--lease-ms", "5000"}}
	r := &replayRun{
		recipeRun: &recipeRun{source: sourceServer(t, kind)(t), node: startNodeOf(t, f), name: "p"},
		got:       map[string]func() []string{},
	}
	r.broker.Brokers = f.Args[len(f.Args)-1:]
	r.write("CREATE TABLE orders (id int PRIMARY KEY, note varchar(20), card varchar(20))",
		"CREATE TABLE others (id int PRIMARY KEY)", "INSERT INTO orders VALUES (1, 'loaded', 'secret')")
	return r
}

func (r *replayRun) add(name, keys string, got func() []string) {
	r.got[name] = got
	r.targets = append(r.targets, fmt.Sprintf(`{name: %s, %s, tables: [orders], when: "row.id != 9",
		steps: [{mapping: "row.without('card')", tables: [orders]}]}`, name, keys))
}

func (r *replayRun) applyTargets() {
	r.text = fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [%s]}`,
		r.source.url(), strings.Join(r.targets, ","))
	r.edit()
	r.wait("p")
}

// receiver returns an HTTP server's URL. It notes each item of a JSON list, and any other body as a
// whole.
func (r *replayRun) receiver() (got func() []string, url string) {
	box := &inbox{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		if r.rejects.Load() && strings.Contains(string(body), "poison") {
			w.WriteHeader(http.StatusUnprocessableEntity)
			return
		}
		var items []json.RawMessage
		if json.Unmarshal(body, &items) != nil && len(body) > 0 {
			box.add(request.Header.Get("Idempotency-Key") + string(body))
		}
		for _, item := range items {
			box.add(string(item))
		}
	}))
	r.t.Cleanup(server.Close)
	return box.all, server.URL
}

func (r *replayRun) addHTTP(name, format string) {
	got, url := r.receiver()
	r.add(name, fmt.Sprintf(format, url), got)
}

func (r *replayRun) addFunction(name, keys, argument string) {
	got, url := r.receiver()
	here, err := filepath.Abs(".")
	check(r.t, err)
	command := fmt.Sprintf("env PYTHONPATH=%s/../../../sdk/python/src %s %[1]s/testdata/report_changes.py %[3]s %s",
		here, testkit.PythonWith(r.t, "grpc"), url, argument)
	output(r.t, r.command("function", "deploy", name, "--command", command, "--start-timeout", "2m"))
	r.add(name, "function: "+name+keys, got)
}

func (r *replayRun) addKafka() {
	r.add("kafka", `url: "kafka:///${table}?partitions=1"`, func() (got []string) {
		admin, err := kafka.NewAdmin(r.t.Context(), r.broker)
		check(r.t, err)
		defer admin.Close()
		check(r.t, kafka.ReadToEnd(r.t.Context(), r.broker, admin, "orders", nil, func(m kafka.Fetched) error {
			got = append(got, fmt.Sprintf("%s %s", m.Headers, m.Value))
			return nil
		}))
		return got
	})
}

func (r *replayRun) addRedis(stream string) {
	_, address := testkit.Queue(r.t, "redis")
	client := redis.NewClient(&redis.Options{Addr: address})
	r.t.Cleanup(func() { _ = client.Close() })
	r.add("redis", fmt.Sprintf(`url: "redis://%s/0?stream=%s"`, address, stream), func() (got []string) {
		for _, entry := range client.XRange(r.t.Context(), stream, "-", "+").Val() {
			got = append(got, fmt.Sprint(entry.Values))
		}
		return got
	})
}

func (r *replayRun) addNATS(stream string) {
	server, err := natsserver.NewServer(&natsserver.Options{
		Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: r.t.TempDir(), NoSigs: true, NoLog: true,
	})
	check(r.t, err)
	server.Start()
	r.t.Cleanup(func() { server.Shutdown(); server.WaitForShutdown() })
	server.ReadyForConnections(time.Minute)
	conn, err := nats.Connect(server.ClientURL())
	check(r.t, err)
	js, err := conn.JetStream()
	check(r.t, err)
	r.t.Cleanup(conn.Close)
	_, err = js.AddStream(&nats.StreamConfig{Name: stream, Duplicates: time.Hour})
	check(r.t, err)
	r.add("nats", fmt.Sprintf(`url: "%s/%s"`, server.ClientURL(), stream), func() (got []string) {
		for {
			m, err := js.GetMsg(stream, uint64(len(got)+1))
			if err != nil {
				return got
			}
			got = append(got, m.Header.Get("millrace.id")+string(m.Data))
		}
	})
}

func (r *replayRun) addRabbitMQ(queue string) {
	url, _ := testkit.Queue(r.t, "rabbitmq")
	conn, err := amqp.Dial(url)
	check(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	check(r.t, err)
	_, err = channel.QueueDeclare(queue, false, false, true, false, nil)
	check(r.t, err)
	var got []string
	r.add("rabbit", fmt.Sprintf(`url: "%s?routing_key=%s"`, url, queue), func() []string {
		for {
			m, ok, _ := channel.Get(queue, true)
			if !ok {
				return slices.Clone(got)
			}
			got = append(got, fmt.Sprint(m.MessageId, m.Headers, string(m.Body)))
		}
	})
}

// during returns the changes that the targets receive because of an action, in their order.
func (r *replayRun) during(action func()) map[string][]string {
	r.t.Helper()
	fresh := map[string][]string{}
	for name, got := range r.got {
		fresh[name] = got()
	}
	action()
	r.wait("p")
	for name, got := range r.got {
		fresh[name] = got()[len(fresh[name]):]
	}
	return fresh
}

func (r *replayRun) replay(target, since string, flags ...string) []byte {
	r.t.Helper()
	return output(r.t, r.pipeline(append([]string{"replay", "p", target, "--since", since}, flags...)...))
}

func (r *replayRun) refuses(target, since, reason string) string {
	r.t.Helper()
	out, err := r.pipeline("replay", "p", target, "--since", since).CombinedOutput()
	if err == nil || !strings.Contains(string(out), reason) {
		r.t.Fatalf("the replay for %s gives %v, want %q:\n%s", target, err, reason, out)
	}
	return string(out)
}

// writeChanges returns a time, and the changes that the targets have received since then.
func (r *replayRun) writeChanges() (since string, first map[string][]string) {
	r.during(func() { r.write("INSERT INTO orders VALUES (2, 'early', 'secret')") })
	since = time.Now().Format(time.RFC3339Nano)
	return since, r.during(func() {
		r.write("INSERT INTO orders VALUES (3, 'a', 'secret'), (9, 'b', 'secret'), (4, 'c', 'secret')",
			"INSERT INTO others VALUES (1)", "UPDATE orders SET note = 'd' WHERE id = 3", "DELETE FROM orders WHERE id = 4")
	})
}

// requireSameAgain replays all targets, each of which must get the same messages as at first.
func (r *replayRun) requireSameAgain(since string, first map[string][]string) {
	again := r.during(func() {
		for name := range r.got {
			r.replay(name, since)
		}
	})
	for name, want := range first {
		hasID := len(want) > 0 && (name == "chat" || strings.Contains(want[0], "-0@"))
		if !hasID || strings.Contains(fmt.Sprint(want), "secret") {
			r.t.Errorf("%s has got %q", name, want)
		}
		requireTexts(r.t, name, again[name], want...)
	}
}

func TestReplay(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r := newReplayRun(t, "mariadb")
	r.addHTTP("http", `url: "%s"`)
	r.addFunction("ship", "", "")
	r.addKafka()
	r.applyTargets()
	since, first := r.writeChanges()
	r.requireSameAgain(since, first)

	got := r.during(func() {
		r.replay("http", "1h", "--dry-run")
		output(t, r.command("function", "replay", "ship", "--from", since))
	})
	requireTexts(t, "function replay", got["ship"], first["ship"]...)
	requireTexts(t, "dry run", got["http"])
	history := output(t, r.command("cluster", "history"))
	if !strings.Contains(string(history), "replay for target http") {
		t.Errorf("history:\n%s", history)
	}
}

func TestReplayOfOtherTargets(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, name := newReplayRun(t, "postgres"), testkit.UniqueName("replay")
	r.addHTTP("chat", `url: "webhook+%s/hook", config: {dedup.key: "{{row.id}}"}`)
	r.addFunction("parks", ", on_error: suspend-row", "")
	r.addFunction("whole", ", per: transaction", "transactions")
	r.addRedis(name)
	r.addNATS(name)
	r.addRabbitMQ(name)
	r.targets = append(r.targets, fmt.Sprintf(`{name: trail, url: "audit://%s"}, {name: copy, url: %q}`,
		t.TempDir(), newTarget(t, "postgres", r.source).url))
	r.applyTargets()
	since, first := r.writeChanges()
	r.requireSameAgain(since, first)
	r.refuses("trail", since, "twice in its chain")
	r.refuses("copy", since, "keeps a copy")

	got := r.during(func() {
		output(t, r.command("function", "replay", "parks", "--from", since))
		if out, _ := r.command("function", "replay", "whole").CombinedOutput(); !strings.Contains(string(out), "whole tr") {
			t.Errorf("function replay of transactions: %s", out)
		}
		r.replay("redis", "1h")
	})
	requireTexts(t, "function replay", got["parks"], first["parks"]...)
	requireTexts(t, "other targets", slices.Concat(got["nats"], got["whole"], got["chat"]))
	all := r.got["redis"]()
	requireTexts(t, "with the load", got["redis"], all[:6]...)
}

// Changes that are held or parked before the replay's start, or after it, arrive despite a kill.
func TestReplayKeepsWaitingChanges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := newReplayRun(t, "mariadb")
	r.addHTTP("waits", `url: "%s"`)
	r.addHTTP("parks", `url: "%s", on_error: suspend-row`)
	r.addFunction("f-waits", "", "")
	r.addFunction("f-parks", ", on_error: suspend-row", "")
	r.applyTargets()
	for _, startsBefore := range []bool{true, false} {
		r.during(func() { r.write("DELETE FROM orders") })
		begin := time.Now().Format(time.RFC3339Nano)
		got := r.during(func() {
			r.rejects.Store(true)
			r.write("INSERT INTO orders VALUES (5, 'five-a', '')", "UPDATE orders SET note = 'five-poison'",
				"INSERT INTO orders VALUES (6, 'six', '')")
			tableRun{node: r.node}.await("the rejections", func() bool { return len(r.parked("p")) == len(r.got) })
			since := begin
			if !startsBefore {
				since = time.Now().Format(time.RFC3339Nano)
			}
			r.write("UPDATE orders SET note = 'five-z' WHERE id = 5")
			output(t, r.pipeline("pause", "p"))
			for name := range r.got {
				r.replay(name, since)
			}
			if startsBefore {
				r.awaitStatus("p", "Target parks gets a replay")
			}
			output(t, r.pipeline("resume", "p"))
			r.Kill()
			r.rejects.Store(false)
			r.start()
		})
		undisturbed := r.during(func() {
			for name := range r.got {
				r.replay(name, begin)
			}
		})
		for name, changes := range got {
			requireTexts(t, name, slices.Compact(slices.Sorted(slices.Values(changes))), undisturbed[name]...)
			ofKey := slices.DeleteFunc(changes, func(c string) bool { return !strings.Contains(c, "five") })
			if !strings.Contains(ofKey[len(ofKey)-1], "five-z") || startsBefore && len(ofKey) < 4 {
				t.Errorf("%s has got %q", name, ofKey)
			}
		}
	}
}

func TestReplayNamesItsGaps(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := newReplayRun(t, "mariadb")
	r.addHTTP("first", `url: "%s"`)
	r.applyTargets()
	r.write("ALTER TABLE others RENAME COLUMN id TO number")
	since, _ := r.writeChanges()
	r.addHTTP("late", `url: "%s"`)
	r.applyTargets()
	want := r.during(func() { r.write("INSERT INTO orders VALUES (7, 'new', '')") })["late"]
	refusal := r.refuses("late", since, "added later")
	earliest := regexp.MustCompile(`possible time is (\S+Z)`).FindStringSubmatch(refusal)[1]
	requireTexts(t, "advice", r.during(func() { r.replay("late", earliest) })["late"], want...)
	requireTexts(t, "partial", r.during(func() { r.replay("late", since, "--partial") })["late"], want...)

	r.edit("row.id != 9", "row.id == 9")
	r.refuses("first", "1h", "after a rename")
	selected := r.during(func() { r.replay("first", since) })["first"]
	if len(selected) != 1 {
		t.Errorf("the new condition has selected %q", selected)
	}
	r.edit("pipeline: p,", `pipeline: p, steps: [{mapping: "row.id > 0", tables: [orders]}],`)
	r.wait("p")
	r.refuses("first", since, "former steps")
	requireTexts(t, "across", r.during(func() { r.replay("first", since, "--across-edits") })["first"], selected...)
	earliest = time.Now().Format(time.RFC3339Nano)
	r.during(func() { r.write("DELETE FROM orders") })
	r.edit("pipeline: p,", "pipeline: p, retention: 10s,")
	testkit.Eventually(t, *waitLimit, "the trimming", func() error {
		plan, err := parseJSON[api.Replay](r.replay("late", earliest, "--dry-run", "--json"))
		if err == nil && plan.Gap == "" {
			return fmt.Errorf("the plan is %+v", plan)
		}
		return err
	})
	r.refuses("late", earliest, "Kafka has deleted")
	r.during(func() { r.replay("late", earliest, "--partial") })
}

// The ids of two sources differ, and a replay passes a dropped table and the load of another
// target.
func TestReplayOfTwoSources(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, second := newReplayRun(t, "mariadb"), sourceServer(t, "postgres")(t)
	execute(t, second.db, "CREATE TABLE orders (id int PRIMARY KEY, note text, card text)")
	r.addHTTP("http", `url: "%s", origins: [log, load, reload]`)
	r.addFunction("parks", ", on_error: suspend-row", "")
	r.text = fmt.Sprintf(`{pipeline: p, sources: [{name: a, url: %q}, {name: b, url: %q}], targets: [%s]}`,
		r.source.url(), second.url(), strings.Join(r.targets, ","))
	r.during(func() { r.edit() })
	since := time.Now().Format(time.RFC3339Nano)
	first := r.during(func() {
		execute(t, second.db, "INSERT INTO orders VALUES (2, 'b', 'secret')")
		r.write("INSERT INTO orders VALUES (2, 'a', 'secret')")
		r.edit("targets: [", `targets: [{name: later, url: "kafka:///${table}"}, `)
		r.wait("p")
		r.write("DROP TABLE orders")
	})
	for name, got := range first {
		ids := regexp.MustCompile(`[\w.]+-0@[\w:]+`).FindAllString(fmt.Sprint(got), -1)
		want := 2
		if name == "http" { // it also gets the truncation for the drop
			want++
		}
		if len(ids) != want || ids[0] == ids[1] {
			t.Errorf("%s has got the ids %q", name, ids)
		}
	}
	r.requireSameAgain(since, first)
}
