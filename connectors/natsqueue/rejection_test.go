package natsqueue

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

func TestRejections(t *testing.T) {
	addr, _, js := start(t)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"ok"}, MaxMsgSize: 500})
	if err != nil {
		t.Fatal(err)
	}
	bad := map[string]record.Record{
		"permission":      {Topic: "s"},
		"no stream":       {Topic: "nowhere"},
		"valid subject":   {Topic: "a b"},
		"exceeds maximum": {Topic: "ok", Value: make([]byte, 600)},
		"max_payload":     {Topic: "ok", Value: make([]byte, 1<<20)},
	}
	config := map[string]string{queue.URL: "nats://" + addr, queue.User: "reader", queue.Password: "reader"}
	connectortest.Rejections(t, &sink{}, config, record.Record{Topic: "ok", Key: "cart-17", Value: "x"}, bad)
	if got := bodies(t, s); len(got) != 2*len(bad) {
		t.Errorf("the stream has %q", got)
	}
	if m, err := s.GetMsg(t.Context(), 1); err != nil || m.Header.Get(queue.KeyHeader) != "cart-17" {
		t.Errorf("the first message is %v: %v", m, err)
	}
}
