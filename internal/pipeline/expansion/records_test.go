package expansion_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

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
		source := fixture.Expand(t, fixture.Parse(t, fixture.WithSource(c.url))).Members[0]
		if source.Reloads() != c.reloads {
			t.Errorf("%s: got the reloads %q, want %q", c.url, source.Reloads(), c.reloads)
		}
		for pair := range strings.FieldsSeq(c.keys) {
			if key, want, _ := strings.Cut(pair, "="); source.Config[key] != want {
				t.Errorf("%s: got %s=%s, want %s", c.url, key, source.Config[key], want)
			}
		}
	}
}
