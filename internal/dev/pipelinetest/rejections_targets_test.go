package pipelinetest

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// rejectingTarget is a receiver of events for TestRejectedRows.
type rejectingTarget struct {
	// keys are the target's keys in the pipeline's file.
	keys string
	// changes returns the accepted changes, as canalChange does.
	changes func() []string
	// reject makes the receiver reject the rows with the status bad or with the padding, and answer is then
	// in the status. If it is nil, the target's condition fails instead.
	reject          func(on bool)
	answer, padding string
	// rejectsTable is true if reject concerns all orders. Only the first scenario then uses it.
	rejectsTable bool
	// isExact means exactly once. isUnordered means that changes does not know the order of arrival.
	isExact, isUnordered bool
	// parksInStep is true if a change of on_error needs other connectors.
	parksInStep bool
	// isUnmasked leaves out the mask, so that the rows of a statement share a message.
	isUnmasked bool
}

var rejectingTargets = []struct {
	name, source string
	open         func(node) rejectingTarget
}{
	{"http", "mariadb", rejectingEndpoint(http.StatusUnprocessableEntity, "")},
	{"http-concurrent", "postgres", rejectingEndpoint(http.StatusBadRequest, `max.in.flight.requests: "8"`)},
	{"http-500", "postgres", rejectingEndpoint(http.StatusInternalServerError, `retry.backoff.ms: "10"`)},
	{"http-404", "postgres", rejectingEndpoint(http.StatusNotFound, "")},
	{"http-condition", "postgres", withFailingCondition(rejectingEndpoint(0, ""))},
	{"webhook", "mariadb", rejectingWebhook(http.StatusBadRequest)},
	{"webhook-502", "postgres", rejectingWebhook(http.StatusBadGateway)},
	{"mail", "postgres", rejectingMailServer},
	{"kafka", "postgres", rejectingKafka},
	{"nats", "postgres", rejectingNATS},
	{"redis", "postgres", rejectingRedis},
	{"rabbitmq", "mariadb", rejectingRabbitMQ},
	{"mqtt", "postgres", mqttReceiver},
	{"audit", "mariadb", auditReceiver},
	{"class", "postgres", classReceiver},
	{"function", "postgres", rejectingFunction},
	{"function-condition", "mariadb", withFailingCondition(rejectingFunction)},
	{"function-grouped", "mariadb", withoutMask(rejectingFunction)},
	{"function-condition-grouped", "mariadb", withoutMask(withFailingCondition(rejectingFunction))},
	{"http-grouped", "mariadb", withoutMask(rejectingEndpoint(http.StatusConflict, ""))},
	{"redis-grouped", "mariadb", withoutMask(rejectingRedis)},
}

func withoutMask(open func(node) rejectingTarget) func(node) rejectingTarget {
	return func(n node) rejectingTarget {
		target := open(n)
		target.isUnmasked = true
		return target
	}
}

func withFailingCondition(open func(node) rejectingTarget) func(node) rejectingTarget {
	return func(n node) rejectingTarget {
		target := open(n)
		target.reject = nil
		return target
	}
}

// rejectingEndpoint also checks that a change has the same id in each request.
func rejectingEndpoint(status int, config string) func(node) rejectingTarget {
	return func(n node) rejectingTarget {
		var got inbox
		var rejects atomic.Bool
		var ids sync.Map
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var batch []struct {
				ID    string
				Value json.RawMessage
			}
			_ = json.NewDecoder(r.Body).Decode(&batch) // the plan's check has no body
			var changes []string
			for _, item := range batch {
				change := canalChange(n.t, item.Value)
				if first, _ := ids.LoadOrStore(change, item.ID); first != item.ID {
					n.t.Errorf("%s has the ids %s and %s", change, first, item.ID)
				}
				if rejects.Load() && strings.Contains(change, "INSERT") && bytes.Contains(item.Value, []byte(`"bad"`)) {
					w.WriteHeader(status)
					return
				}
				changes = append(changes, change)
			}
			for _, change := range changes {
				got.add(change)
			}
		}))
		n.t.Cleanup(server.Close)
		return rejectingTarget{
			keys: fmt.Sprintf("url: %q, config: {%s}", server.URL, config), changes: got.all, reject: rejects.Store,
			answer: strconv.Itoa(status),
		}
	}
}

const noticeTemplate = "text=[{{table}} {{op}} {{row.id}} is {{row.status}}]"

func noticedChanges(b *inbox) func() []string {
	notice := regexp.MustCompile(`\[(\w+) (\w+) (\d+) is`)
	return func() (changes []string) {
		for _, m := range notice.FindAllStringSubmatch(strings.Join(b.all(), "\n"), -1) {
			changes = append(changes, m[1]+" "+strings.ToUpper(strings.Replace(m[2], "create", "insert", 1))+" "+m[3])
		}
		return changes
	}
}

func rejectBadNotices(b *inbox) func(bool) {
	return func(on bool) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.rejected = map[bool]string{true: "is bad]"}[on]
	}
}

func rejectingWebhook(status int) func(node) rejectingTarget {
	return func(n node) rejectingTarget {
		got := &inbox{}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); !got.add(string(body)) {
				w.WriteHeader(status)
			}
		}))
		n.t.Cleanup(server.Close)
		return rejectingTarget{
			keys:    fmt.Sprintf(`url: "webhook+%s/?%s", config: {retry.backoff.ms: "10"}`, server.URL, noticeTemplate),
			changes: noticedChanges(got), reject: rejectBadNotices(got), answer: strconv.Itoa(status),
		}
	}
}

func rejectingMailServer(n node) rejectingTarget {
	got, address := mailInbox(n.t)
	return rejectingTarget{
		keys:    fmt.Sprintf(`url: "smtp://%s/?to=desk@example.com&security=none&%s"`, address, noticeTemplate),
		changes: noticedChanges(got), reject: rejectBadNotices(got), answer: "554",
	}
}

func incompressibleText(size int) string {
	raw := make([]byte, size*3/4)
	_, _ = rand.Read(raw)
	return base64.StdEncoding.EncodeToString(raw)
}

// rejectingKafka has existing topics, which are too small for a row of 1.6 MB.
func rejectingKafka(n node) rejectingTarget {
	t, brokers, prefix := n.t, testkit.Kafka(n.t), testkit.UniqueName("shop")
	cluster, topics := kafka.Config{Brokers: []string{brokers}}, []string{prefix + ".orders", prefix + ".other"}
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	check(t, err)
	t.Cleanup(func() { _ = admin.Close() })
	for _, topic := range topics {
		check(t, admin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1}))
	}
	return rejectingTarget{
		keys: fmt.Sprintf(`url: "kafka://%s/%s.${table}"`, brokers, prefix), isExact: true,
		padding: incompressibleText(1_600_000), answer: "max.message.bytes",
		reject: func(on bool) {
			limit := map[bool]string{true: "1000000", false: "9000000"}[on]
			client, err := kgo.NewClient(kgo.SeedBrokers(brokers))
			check(t, err)
			defer client.Close()
			_, err = client.Request(t.Context(), &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topics[0],
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "max.message.bytes", Value: &limit}},
			}}})
			check(t, err)
		},
		changes: func() (changes []string) {
			for _, topic := range topics {
				check(t, kafka.ReadToEnd(t.Context(), cluster, admin, topic, nil, func(m kafka.Fetched) error {
					changes = append(changes, canalChange(t, m.Value))
					return nil
				}))
			}
			return changes
		},
	}
}

func rejectingNATS(n node) rejectingTarget {
	t := n.t
	server, err := natsserver.NewServer(&natsserver.Options{
		Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoSigs: true,
	})
	check(t, err)
	server.Start()
	t.Cleanup(func() { server.Shutdown(); server.WaitForShutdown() })
	server.ReadyForConnections(time.Minute)
	conn, err := nats.Connect(server.ClientURL())
	check(t, err)
	t.Cleanup(conn.Close)
	streams, err := conn.JetStream(nats.MaxWait(time.Minute))
	check(t, err)
	stream, got := &nats.StreamConfig{Name: "shop", Subjects: []string{"p.>"}}, &inbox{}
	_, err = streams.AddStream(stream)
	check(t, err)
	_, err = streams.Subscribe("p.>", func(m *nats.Msg) { got.add(canalChange(t, m.Data)) }, nats.OrderedConsumer())
	check(t, err)
	return rejectingTarget{
		keys: fmt.Sprintf("url: %q", server.ClientURL()), changes: got.all, isExact: true,
		padding: incompressibleText(8000), answer: "exceeds",
		reject: func(on bool) {
			stream.MaxMsgSize = map[bool]int32{true: 4000, false: -1}[on]
			_, err := streams.UpdateStream(stream)
			check(t, err)
		},
	}
}

func rejectingRedis(n node) rejectingTarget {
	_, address := testkit.Queue(n.t, "redis")
	t, client, prefix := n.t, redis.NewClient(&redis.Options{Addr: address}), testkit.UniqueName("shop")
	t.Cleanup(func() { _ = client.Close() })
	return rejectingTarget{
		keys: fmt.Sprintf(`url: "redis://%s/0?stream=%s.${table}"`, address, prefix), isExact: true,
		rejectsTable: true, answer: "not a stream",
		reject: func(on bool) {
			check(t, client.Del(t.Context(), prefix+".orders").Err())
			if on {
				check(t, client.Set(t.Context(), prefix+".orders", "text", 0).Err())
			}
		},
		changes: func() (changes []string) {
			for _, table := range []string{".orders", ".other"} {
				for _, entry := range client.XRange(t.Context(), prefix+table, "-", "+").Val() {
					changes = append(changes, canalChange(t, []byte(entry.Values["value"].(string))))
				}
			}
			return changes
		},
	}
}

func rejectingRabbitMQ(n node) rejectingTarget {
	_, address := testkit.Queue(n.t, "rabbitmq")
	t, url, name := n.t, "amqp://guest:guest@"+address, testkit.UniqueName("shop")
	conn, err := amqp.Dial(url)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	check(t, err)
	_, err = channel.QueueDeclare(name, false, true, true, false, nil)
	check(t, err)
	check(t, channel.QueueBind(name, name+".other", "amq.direct", false, nil))
	var changes []string
	return rejectingTarget{
		keys: fmt.Sprintf(`url: "%s/?exchange=amq.direct&routing_key=%s.${table}"`, url, name), rejectsTable: true,
		answer: name + ".orders",
		reject: func(on bool) {
			if !on {
				check(t, channel.QueueBind(name, name+".orders", "amq.direct", false, nil))
			}
		},
		changes: func() []string {
			for {
				m, found, err := channel.Get(name, true)
				check(t, err)
				if !found {
					return changes
				}
				changes = append(changes, canalChange(t, m.Body))
			}
		},
	}
}

func mqttReceiver(n node) rejectingTarget {
	_, address := testkit.Queue(n.t, "mosquitto")
	t, prefix, got := n.t, testkit.UniqueName("shop"), &inbox{}
	await := func(token mqtt.Token) { token.Wait(); check(t, token.Error()) }
	client := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + address).SetClientID(prefix))
	await(client.Connect())
	t.Cleanup(func() { client.Disconnect(0) })
	await(client.Subscribe(prefix+"/#", 1, func(_ mqtt.Client, m mqtt.Message) { got.add(canalChange(t, m.Payload())) }))
	return rejectingTarget{keys: fmt.Sprintf(`url: "mqtt://%s/%s/${table}"`, address, prefix), changes: got.all}
}

func auditReceiver(n node) rejectingTarget {
	folder := n.t.TempDir()
	return rejectingTarget{
		keys: fmt.Sprintf(`url: "audit://%s"`, folder), isExact: true, isUnordered: true,
		changes: func() []string { return auditedChanges(n.t, folder) },
	}
}

func classReceiver(n node) rejectingTarget {
	file := filepath.Join(n.t.TempDir(), "changes")
	return rejectingTarget{
		keys: fmt.Sprintf("class: FileStreamSink, config: {file: %q, value.converter: string}", file),
		changes: func() (changes []string) {
			text, _ := os.ReadFile(file) // the sink creates it
			for line := range bytes.Lines(text) {
				changes = append(changes, canalChange(n.t, line))
			}
			return changes
		},
	}
}

func rejectingFunction(n node) rejectingTarget {
	got, url := httpInbox(n.t)
	refusal := filepath.Join(n.t.TempDir(), "refuse")
	n.deploy("ship", "go", url+" "+refusal)
	return rejectingTarget{
		keys: "function: ship", answer: "bad status", parksInStep: true,
		reject: func(on bool) {
			check(n.t, os.RemoveAll(refusal))
			if on {
				check(n.t, os.WriteFile(refusal, nil, 0o600))
			}
		},
		changes: func() (changes []string) {
			byID := map[string]string{}
			for _, call := range got.all() {
				id, change, _ := strings.Cut(call, "|")
				if other := byID[id]; other != "" && other != change {
					n.t.Fatalf("%s and %s have the id %s", other, change, id)
				}
				byID[id], changes = change, append(changes, change)
			}
			return changes
		},
	}
}
