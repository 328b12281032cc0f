package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Steps, audit logs and receivers get the names of ENUM and SET values. Copies stay right, and Canal's
// exact messages keep their numbers.
func TestEnumNames(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := &recipeRun{source: sourceServer(t, "mariadb")(t), node: startNode(t), name: "enums"}
	log, copied := postgresDatabase(t, ""), postgresDatabase(t, "")
	r.write("CREATE TABLE orders (id int PRIMARY KEY, kind enum('created','paid'), size enum('2','1'), "+
		"tags set('a','b','c'), note text)", "INSERT INTO orders VALUES (1, 'created', '1', 'a,c', '')")
	r.apply(fmt.Sprintf(`
pipeline: enums
sources: [{url: '%s'}]
steps:
  - mapping: '{"value": value.rows(r, has(r.kind) ? r.change("note", "is " + r.kind) : r)}'
targets:
  - {name: copy, url: '%s'}
  - {name: log, url: 'audit+%s'}
  - name: outbox
    url: kafka:///
    origins: [log]
    steps: [{mapping: 'value.data.map(r, {"topic": "shop.events." + r.kind, "value": r.size + " " + r.tags})'}]
  - name: stepped
    url: kafka:///
    origins: [log]
    steps: [{mapping: '{"topic": "stepped", "value": value.rows(r, r.change("note", ""))}'}]
  - {name: plain, url: 'kafka:///plain', origins: [log]}
  - {name: canal, url: 'kafka:///canal', origins: [log], config: {value.converter.canal.compat: exact}}
`, r.source.url(), copied.url(), log.url()))
	r.wait(r.name)
	r.write("UPDATE orders SET kind = 'paid'")
	r.wait(r.name)

	copied.expect(t, "SELECT concat_ws('|', kind, size, tags, note) FROM orders", "paid|1|a,c|is paid")
	log.expect(t, "SELECT string_agg(entry::json#>>'{value,data,0,kind}', ' ' ORDER BY n) FROM millrace_audit",
		"created paid")
	const names, numbers = `"kind":"paid","size":"1","tags":"a,c"`, `"kind":"2","size":"2","tags":"5"`
	for topic, want := range map[string]string{
		"shop.events.paid": "1 a,c", "stepped": names, "plain": names, "canal": numbers,
	} {
		messages := committedMessages(t, r.embeddedKafka(), topic)
		if len(messages) != 1 || !strings.Contains(string(messages[0].Value), want) {
			t.Errorf("%s has %+v, want one message with %s", topic, messages, want)
		} else if strings.Contains(string(messages[0].Value), `"dialect"`) {
			t.Errorf("%s has the source's rules, which only steps need: %s", topic, messages[0].Value)
		}
	}
}
