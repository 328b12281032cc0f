package rabbitqueue

import (
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

func TestRejections(t *testing.T) {
	ch, addr, name := channel(t, "classic")
	bad := map[string]record.Record{
		"no queue accepts":    {Topic: name, Key: "nowhere"},
		"PRECONDITION_FAILED": {Topic: name, Key: name, Headers: []record.Header{{Key: "CC", Value: []byte("no list")}}},
	}
	config := map[string]string{queue.URL: "amqp://" + addr, RoutingKey: "${key}"}
	connectortest.Rejections(t, &sink{}, config, record.Record{Topic: name, Key: name}, bad)
	if q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil); err != nil || q.Messages != 2*len(bad) {
		t.Errorf("the queue has %d messages: %v", q.Messages, err)
	}
}
