package systest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Docs: the config that each connector's reference page begins with works on the real server as it stands, but for where that is. One table's changes go to all
// sinks, and what the queues get of them the queues' sources read.
func TestReference(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs a dozen servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	s := surroundings(ctx, t)
	_, c := nodes(t, 1, "--brokers", s.broker)
	files, err := filepath.Glob("../../../docs/reference/connector-*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{ // of classes that are a column on another's page
		"io.debezium.connector.mysql.MySqlConnector":         "mysql",
		"io.debezium.connector.postgresql.PostgresConnector": "postgres",
		"io.confluent.connect.jdbc.JdbcSinkConnector":        "sql", "io.debezium.connector.jdbc.JdbcSinkConnector": "sql",
	}
	for _, file := range files {
		name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "connector-"), ".md")
		pages[name] = name
	}
	delete(pages, "config")  // the settings of all
	delete(pages, "oracle")  // no server can be had
	delete(pages, "iceberg") // TestGuideIceberg runs it
	var names []string
	for name, page := range pages {
		given, here := s.given[name]
		if !here {
			t.Errorf("%s: the test does not know where its server is", name)
			continue
		}
		g := guide(t, "../reference/connector-"+page+".md", nil)[0]
		g.Config["connector.class"] = name
		maps.Copy(g.Config, given)
		if g.Config["topics"] != "" {
			g.Config["topics"] = s.topic
		}
		create(ctx, t, c, name, g.Config)
		names = append(names, name)
	}
	testkit.Eventually(t, 2*time.Minute, "each connector has moved something", func() error {
		s.change(ctx, t)
		names = slices.DeleteFunc(names, func(name string) bool {
			p, err := c.Progress(ctx, name)
			return err == nil && len(p.Tasks) > 0 && p.Tasks[0].RecordsOut > 0 && p.Tasks[0].LastCommitUnixMS > 0
		})
		var left []string
		for _, name := range names {
			p, err := c.Progress(ctx, name)
			left = append(left, fmt.Sprintf("%s: %+v %v", name, p.Tasks, err))
		}
		if len(left) > 0 {
			return errors.New(strings.Join(left, "\n"))
		}
		return nil
	})
}

// around is what the connectors of TestReference connect to.
type around struct {
	broker, topic string
	// given has, by class, what only this place can say: addresses, logins, and what keeps it apart from other tests on the same servers.
	given map[string]map[string]string
	// change makes a change in each system that nothing else writes to.
	change func(ctx context.Context, t *testing.T)
}

func surroundings(ctx context.Context, t *testing.T) around {
	t.Helper()
	s := around{broker: embeddedBroker(t)}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mysql, pg, docs, house := testkit.MySQL(t), testkit.PostgreSQL(t), testkit.MongoDB(t), testkit.ClickHouseServer(t).Database(t)
	db, name := testkit.Database(t, mysql)
	pgDB, pgName := pg.Database(t)
	copyDB, copyName := pg.Database(t)
	doc := docs.Database(t)
	s.topic = "shop." + name + ".orders"
	_, err := db.ExecContext(ctx, "CREATE TABLE orders (id bigint PRIMARY KEY AUTO_INCREMENT, customer varchar(20), quantity int DEFAULT 2, unit_price decimal(10,2) DEFAULT 1.5)")
	must(err)
	_, err = pgDB.ExecContext(ctx, "CREATE TABLE orders (id bigserial PRIMARY KEY, customer varchar(20))")
	must(err)
	_, err = copyDB.ExecContext(ctx, "CREATE TABLE jdbc (id bigint, customer varchar(20), quantity int, unit_price decimal(10,2))")
	must(err)

	redis, _ := testkit.Queue(t, "redis")
	mqtt, _ := testkit.Queue(t, "mosquitto")
	rabbit, _ := testkit.Queue(t, "rabbitmq")
	conn, err := amqp.Dial(rabbit)
	must(err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	must(err)
	_, err = ch.QueueDeclare(s.topic, true, false, false, false, nil)
	must(err)
	t.Cleanup(func() { _, _ = ch.QueueDelete(s.topic, false, false, false) })
	stream := natsStream(ctx, t, s.topic)

	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/orders" {
			fmt.Fprint(w, `[{"id":1}]`)
			return
		}
		if r.URL.Path == "/robot" {
			fmt.Fprint(w, "ok")
		}
	}))
	t.Cleanup(web.Close)
	hook := testkit.FreePort(t)
	files := t.TempDir()
	must(os.WriteFile(filepath.Join(files, "orders.jsonl"), []byte("{\"id\":1}\n"), 0o600))
	other := embeddedBroker(t)
	fill(t, other, "orders")

	my := map[string]string{"database.hostname": mysql.Host(), "database.port": mysql.Port(), "database.user": mysql.User, "database.password": mysql.Password, "database.include.list": name}
	po := map[string]string{"database.hostname": pg.Host(), "database.port": pg.Port(), "database.user": pg.User, "database.password": pg.Password, "database.dbname": pgName, "slot.name": pgName}
	and := func(m map[string]string, more ...string) map[string]string {
		m = maps.Clone(m)
		for i := 0; i < len(more); i += 2 {
			m[more[i]] = more[i+1]
		}
		return m
	}
	set := func(more ...string) map[string]string { return and(map[string]string{}, more...) }
	warehouse := set("connection.url", pg.WithDatabase(copyName))
	search := testkit.Search(t, "opensearch")
	searchPrefix := search.Prefix(t)
	host, port, _ := strings.Cut(house.Addr, ":")
	s.given = map[string]map[string]string{
		"mysql": my, "io.debezium.connector.mysql.MySqlConnector": and(my, "topic.prefix", "dbz"),
		"postgres": po, "io.debezium.connector.postgresql.PostgresConnector": and(po, "topic.prefix", "dbz", "slot.name", pgName+"_d"),
		"mongodb":     set("mongodb.connection.string", docs.URL, "database.include.list", doc.Name()),
		"http-source": set("http.api.url", web.URL+"/orders"), "webhook": set("listen.address", hook), "file-source": set("file.path", files),
		"org.apache.kafka.connect.file.FileStreamSourceConnector": set("file", filepath.Join(files, "orders.jsonl")), "org.apache.kafka.connect.file.FileStreamSinkConnector": set("file", filepath.Join(t.TempDir(), "lines")),
		"kafka-sink": set("bootstrap.servers", other), "function-sink": set(),
		"kafka-source": set("source.cluster.bootstrap.servers", other),
		"redis-source": set("connection.url", redis, "redis.stream.name", s.topic, "topic", "from-redis"), "redis-sink": set("connection.url", redis),
		"rabbitmq-source": set("connection.url", rabbit, "rabbitmq.queue", s.topic, "topic", "from-rabbitmq"), "rabbitmq-sink": set("connection.url", rabbit),
		"nats-source": set("connection.url", stream, "topic", "from-nats"), "nats-sink": set("connection.url", stream),
		"mqtt-source": set("connection.url", mqtt, "mqtt.topics", s.topic, "topic", "from-mqtt", "mqtt.client.id", name), "mqtt-sink": set("connection.url", mqtt, "mqtt.client.id", name+"-sink"),
		"sql": warehouse, "io.confluent.connect.jdbc.JdbcSinkConnector": and(warehouse, "table.name.format", "jdbc"), "io.debezium.connector.jdbc.JdbcSinkConnector": and(warehouse, "collection.name.format", "jdbc"),
		"clickhouse": set("hostname", host, "port", port, "ssl", "false", "username", house.User,
			"password", house.Password, "database", house.Name),
		"elasticsearch": set("connection.url", search.URL, "connection.password", "",
			"index.name.format", searchPrefix+"${table}", "versions.index", searchPrefix+"versions"),
		"mongodb-sink": set("connection.uri", docs.URL, "database", doc.Name()+"_copy"),
		"http":         set("http.api.url", web.URL+"/function"), "notify": set("http.api.url", web.URL+"/robot"),
		"file": set("file.path", t.TempDir()), "audit": set("audit.path", t.TempDir()), "transform": set("function.command", mask),
	}
	t.Cleanup(func() { _ = doc.Client().Database(doc.Name() + "_copy").Drop(context.Background()) })
	s.change = func(ctx context.Context, t *testing.T) {
		t.Helper()
		_, err := db.ExecContext(ctx, "INSERT INTO orders (customer) VALUES ('ada')")
		must(err)
		_, err = pgDB.ExecContext(ctx, "INSERT INTO orders (customer) VALUES ('ada')")
		must(err)
		_, err = doc.Collection("orders").InsertOne(ctx, bson.M{"customer": "ada"})
		must(err)
		if resp, err := http.Post("http://"+hook+"/", "application/json", strings.NewReader(`{"id":1}`)); err == nil { // it listens when its task runs
			resp.Body.Close()
		}
	}
	return s
}

// natsStream starts a server with a stream for a subject, as the page of nats-source calls it.
func natsStream(ctx context.Context, t *testing.T, subject string) (url string) {
	t.Helper()
	s, err := natsserver.NewServer(&natsserver.Options{Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(20 * time.Second) {
		t.Fatal("NATS does not start")
	}
	c, err := nats.Connect(s.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	js, err := jetstream.New(c)
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{subject}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.ClientURL()
}
