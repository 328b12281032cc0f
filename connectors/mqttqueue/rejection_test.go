package mqttqueue

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestRejections(t *testing.T) {
	_, addr := testkit.Queue(t, "mosquitto")
	good := record.Record{Topic: testkit.UniqueName("rejections"), Value: "x"}
	connectortest.Rejections(t, &sink{}, map[string]string{queue.URL: "mqtt://" + addr}, good, map[string]record.Record{
		"valid topic":           {Topic: "a\tb"},
		"closes the connection": {Topic: strings.Repeat("a/", 300)}, // Mosquitto allows 200 levels
	})
}
