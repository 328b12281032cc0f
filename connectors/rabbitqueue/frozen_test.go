package rabbitqueue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestServerDropsFrozenConsumer(t *testing.T) {
	t.Parallel()
	_, addr, name := channel(t, "classic")
	proxy := connectortest.NewProxy(t, addr)
	defer reopen(t, map[string]string{queue.URL: "amqp://" + proxy.Addr(), Queue: name}).Close()
	proxy.Stall()
	open := func() error {
		s := &source{}
		defer s.Close()
		return s.Open(t.Context(), connectors.SourceContext{
			Config: map[string]string{queue.URL: "amqp://" + addr, Queue: name}, Logger: testkit.Logger(t),
			Offset: func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
		})
	}
	if err := open(); !errors.Is(err, errOtherConsumer) || !connectors.IsRetriable(err) {
		t.Fatalf("beside the frozen consumer: %v", err)
	}
	testkit.Eventually(t, 2*time.Minute, "the new owner", open)
}
