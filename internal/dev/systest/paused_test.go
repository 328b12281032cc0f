package systest

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// The lag of a paused connector grows with its topic.
func TestLagWhilePaused(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := embeddedBroker(t)
	_, c := nodes(t, 1, "--brokers", broker)
	produce := teller(ctx, t, broker)
	// A commit marker follows these records. It must not count as lag.
	p, err := kafka.NewProducer(ctx, kafka.Config{Brokers: []string{broker}}, "writer", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err = p.Send(ctx, []kafka.Message{{Topic: "events", Value: []byte(`{"n":0}`)}}); err == nil {
		err = p.Commit(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	configs := map[string]map[string]string{
		"sink": {"connector.class": "file", "topics": "events", "file.path": t.TempDir(), "value.converter": "bytes"},
		"transform": {
			"connector.class": "transform", "topics": "events", "transform.output.topic": "out", "transform.mapping": "keep",
		},
	}
	lagIs := func(name, state string, want int64) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, fmt.Sprintf("%s is %s with lag %d", name, state, want), func() error {
			p, err := c.Progress(ctx, name)
			if err == nil && (len(p.Tasks) != 1 || p.Tasks[0].State != state || p.Tasks[0].LagRecords != want) {
				err = fmt.Errorf("%+v", p.Tasks)
			}
			return err
		})
	}
	for name, config := range configs {
		create(ctx, t, c, name, config)
		lagIs(name, "RUNNING", 0)
		if err := c.Do(ctx, http.MethodPut, "/connectors/"+name+"/pause", nil, nil); err != nil {
			t.Fatal(err)
		}
		lagIs(name, "PAUSED", 0)
	}
	produce(1, 7)
	for name := range configs {
		lagIs(name, "PAUSED", 7)
	}
}
