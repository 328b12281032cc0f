package pipelinetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A target's own envelopes have the rows that a source with Debezium's format writes. The edit that
// chooses the format reloads nothing, and other targets keep Canal JSON.
func TestTargetFormat(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		columns := "kind enum('new','paid'), raw varbinary(9), at datetime(3), seen timestamp(6) NULL, small tinyint"
		if r.source.kind == "postgres" {
			columns = "kind text, raw bytea, at timestamp(3), seen timestamptz, small smallint"
		}
		r.write("CREATE TABLE orders (id int PRIMARY KEY, total decimal(9,2), day date, clock time(6), "+
			"rate double precision, "+columns+")", "INSERT INTO orders (id, total) VALUES (1, 0.5)")
		copied := postgresDatabase(t, "")
		apply := func(format string) {
			r.apply(fmt.Sprintf(`{pipeline: own, sources: [{url: %q}], targets: [{name: copy, url: %q},
				{name: canal, url: "kafka:///canal"}, {name: loaded, url: "kafka:///loaded", format: debezium-json},
				{name: edited, url: "kafka:///edited", origins: [log], format: %q}]}`,
				r.source.url(), copied.url(), format))
			r.wait("own")
		}
		apply("")
		r.apply(fmt.Sprintf(`{pipeline: peer, sources: [{url: %q, config: {value.converter: debezium-json}}],
			targets: [{url: "kafka:///peer"}]}`, r.source.url()))
		r.wait("peer")
		apply("debezium-payload")
		r.write("INSERT INTO orders VALUES (2, -12.30, '2024-02-29', '01:02:03.000004', 1.5, 'paid', 'abc', "+
			"'2024-02-29 10:11:12.345', '2024-02-29 10:11:12.345678', -3)",
			"UPDATE orders SET total = 7 WHERE id = 2", "DELETE FROM orders WHERE id = 2")
		r.wait("own")
		r.wait("peer")

		read := func(topic string) []kafka.Fetched { return committedMessages(t, r.embeddedKafka(), topic) }
		want := envelopesOf(t, read("peer"))
		if len(want) != 4 {
			t.Fatalf("the source with Debezium's format has written %v", want)
		}
		if got := envelopesOf(t, read("loaded")); !reflect.DeepEqual(got, want) {
			t.Errorf("debezium-json:\n%v, want\n%v", got, want)
		}
		edited := read("edited")
		if got := envelopesOf(t, edited); !reflect.DeepEqual(got, want[1:]) {
			t.Fatalf("debezium-payload:\n%v, want\n%v", got, want[1:])
		}
		hasSchema := func(m kafka.Fetched) bool { return bytes.HasPrefix(m.Value, []byte(`{"schema":`)) }
		if hasSchema(edited[0]) || !hasSchema(read("loaded")[0]) {
			t.Errorf("only debezium-json must have a schema: %s", edited[0].Value)
		}
		if canal := read("canal"); len(canal) != 4 || !strings.Contains(string(canal[3].Value), `"type":"DELETE"`) {
			t.Errorf("the target without a format has %+v", canal)
		}
	})
}

// formatHandlers fail unless they get the date 2024-02-29 in their own form.
const (
	changeFormatHandler = `
import datetime
from millrace import on_change

@on_change(name="changes")
def handle(change):
    assert change.row["day"] == datetime.date(2024, 2, 29), change.row
`
	eventFormatHandlers = `
import base64, json

def kafka(event, context):
    for records in event["records"].values():
        for record in records:
            assert json.loads(base64.b64decode(record["value"]))["after"]["day"] == 19782, record

def dts(event, context):
    for e in json.loads(event):
        assert bytes(e["data"]["afterImage"]["values"][1]["data"]["hb"]) == b"2024-02-29", e
`
)

func TestFormatOfFunctionTargets(t *testing.T) {
	testkit.Integration(t, "PostgreSQL, Python and its package registry")
	t.Parallel()
	r, dir := &recipeRun{source: sourceServer(t, "postgres")(t), node: startNode(t)}, t.TempDir()
	r.deployPythonText("changes", changeFormatHandler, "")
	check(t, os.WriteFile(filepath.Join(dir, "index.py"), []byte(eventFormatHandlers), 0o600))
	for name, event := range map[string]string{"kafka": "lambda-kafka", "dts": "fc-dts"} {
		output(t, r.command("function", "deploy", name, "--dir", dir, "--handler", "index."+name, "--event", event,
			"--start-timeout", "2m"))
	}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, day date)")
	r.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [
		{name: changes, function: changes, format: debezium-payload},
		{name: dts, function: dts, format: debezium-payload},
		{name: kafka, function: kafka, format: debezium-payload},
		{name: parks, function: kafka, format: debezium-payload, on_error: suspend-row}]}`, r.source.url()))
	r.wait("p")
	r.write("INSERT INTO orders VALUES (1, '2024-02-29'), (2, '2024-02-29')", "UPDATE orders SET day = day")
	r.wait("p")
	for _, target := range []string{"changes", "dts", "kafka", "parks"} {
		r.prints("id=2 delivered", "deliveries", "p", target)
	}
}

type envelope struct {
	Op            string
	Before, After map[string]any
	Source        struct{ DB string }
}

// envelopesOf reads Debezium's messages, with or without a schema.
func envelopesOf(t *testing.T, messages []kafka.Fetched) (all []envelope) {
	for _, m := range messages {
		var message struct {
			envelope
			Payload *envelope
		}
		check(t, json.Unmarshal(m.Value, &message))
		if message.Payload != nil {
			message.envelope = *message.Payload
		}
		all = append(all, message.envelope)
	}
	return all
}
