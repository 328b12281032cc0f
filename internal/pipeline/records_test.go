package pipeline

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

func withSource(url string) string { return edited("mysql://cdc:s3cret@db/shop", url) }

func TestURLsOfRecordSources(t *testing.T) {
	t.Parallel()
	const kept, never = connectors.ReloadsKept, connectors.ReloadsNever
	for _, c := range []struct {
		url     string
		reloads connectors.Reloads
		keys    string
	}{
		{"file:///srv/in/orders.csv", kept, `file.path=/srv/in input.file.pattern=orders\.csv table.name=orders`},
		{"file:///srv/sales/**/*.jsonl", kept, `input.file.pattern=(.*/)?[^/]*\.jsonl table.name=sales`},
		{"s3://bucket/my-day.1?cleanup.policy=delete", never, "file.path=s3://bucket/my-day.1 table.name=my_day_1"},
		{"kafka:///a.b,c*", kept, `source.cluster.bootstrap.servers=self topics=a\.b,c[^/]* table.name=`},
		{
			"kafka+ssl://u:p@a,b:1/t?sasl.mechanism=SCRAM-SHA-256", kept, "source.cluster.bootstrap.servers=a:9093,b:1 " +
				"source.cluster.security.protocol=SASL_SSL source.cluster.sasl.mechanism=SCRAM-SHA-256",
		},
		{
			"https://api/v1/orders?a.b=1&paging.mode=link", kept,
			"http.api.url=https://api/v1/orders?a.b=1 paging.mode=link table.name=orders table.key=id",
		},
		{"webhook://u:p@[::]/a/b", never, "listen.address=[::]:8090 listen.path=/a/b auth.type=basic table.name=b"},
		{"redis://cache/2?stream=shop:orders", kept, "connection.url=redis://cache/2 table.name=shop_orders"},
		{"nats://n/orders.>?stream=S", kept, "nats.stream=S nats.subject=orders.> table.name=orders"},
		{"nats://n/?stream=S&nats.work.queue=true", never, "table.name=S"},
		{"amqp://r/vhost?queue=jobs", never, "connection.url=amqp://r/vhost rabbitmq.queue=jobs table.name=jobs"},
		{"mqtt://m/sensors/#", never, "mqtt.topics=sensors/# table.name=sensors"},
		{"oracle://u:p@db/CDB?pdb=P", kept, "database.dbname=CDB database.pdb.name=P topic.prefix=source"},
	} {
		source := expanded(t, mustParse(t, withSource(c.url))).Members[0]
		if source.reloads() != c.reloads {
			t.Errorf("%s: got the reloads %q, want %q", c.url, source.reloads(), c.reloads)
		}
		for pair := range strings.FieldsSeq(c.keys) {
			if key, want, _ := strings.Cut(pair, "="); source.Config[key] != want {
				t.Errorf("%s: got %s=%s, want %s", c.url, key, source.Config[key], want)
			}
		}
	}
}

func TestBadRecordSourcesNameTheLine(t *testing.T) {
	t.Parallel()
	for source, says := range map[string]string{
		"mysql://cdc@db/shop\n    key: [id]":             "line 3: sources[0]: a database has its own tables",
		"kafka:///t\n    columns: {a: bigit}":            `line 4: sources[0].columns.a: the type "bigit" is unknown`,
		"kafka:///t\n    columns: {a: text from b}":      "line 4: sources[0].columns.a: after from",
		"kafka:///t\n    columns: {a: \"decimal(2,4)\"}": "P counts all digits",
		"kafka:///t\n    key: [a, a]":                    "line 4: sources[0].key[0]: write each key column once",
		"kafka:///t\n    table: a.b":                     "line 4: sources[0].table",
		"kafka://host":                                   "needs a topic",
		"redis://cache/0":                                "add ?stream=NAME",
	} {
		if _, err := ParseFile([]byte(withSource(source))); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s\ngot %v, want %s", source, err, says)
		}
	}
}

func TestPlanWarnsOfForgottenTypes(t *testing.T) {
	t.Parallel()
	const source = "file:///in/*.csv\n    key: [id]"
	const encoding = "\n    config: {file.encoding: utf-16}"
	inferred := []api.PipelineProblem{{Part: "source", Code: string(connectors.CodeTypesInferred)}}
	for _, c := range []struct {
		edit  string
		notes []api.PipelineProblem
		want  int
	}{{encoding, inferred, 1}, {encoding, nil, 0}, {"", inferred, 0}} {
		service := NewService(storedOnly{stored: healing(t, withSource(source))})
		change, err := service.prepare(t.Context(), mustParse(t, withSource(source+c.edit)))
		if err != nil {
			t.Fatal(err)
		}
		p := &planner{change: change, out: &api.PipelinePlan{Problems: c.notes}}
		p.checkRecordTables()
		if got := p.out.Problems[len(c.notes):]; len(got) != c.want {
			t.Errorf("%+v: got the warnings %+v", c, got)
		}
	}
}
