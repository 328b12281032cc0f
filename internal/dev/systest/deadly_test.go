package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A task that ends the process of each worker that gets it comes to rest after three of them; what else runs there
// goes on. A restart by hand gives it another chance.
func TestDeadlyTask(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	f, c := sickNodes(t, 1, "--brokers", embeddedBroker(t))
	create(
		ctx, t, c,
		"well", map[string]string{"connector.class": "chaos-source", "chaos.topic": "well", "max.records.per.second": "100"},
	)
	running(ctx, t, c)
	deaths := func(want int) {
		t.Helper()
		for n := range want {
			// The task may wait a minute for the timeout of a transaction that the other one left open.
			testkit.Eventually(t, time.Minute, fmt.Sprintf("worker %d dies", n+1), func() error {
				if f.Nodes[0].Alive() {
					return fmt.Errorf("it lives:\n%s", f.Nodes[0].Log(2000))
				}
				return nil
			})
			if err := f.Nodes[0].Start(); err != nil {
				t.Fatal(err)
			}
			if err := f.Nodes[0].WaitReady(ctx); err != nil && n+1 == want {
				t.Fatal(err)
			}
		}
	}
	_, _ = c.Create(
		ctx,
		"deadly",
		map[string]string{"connector.class": "chaos-source", "chaos.topic": "deadly", "chaos.mode": "crash"},
	) // the answer may be lost with the node
	deaths(3)
	testkit.Eventually(t, 30*time.Second, "it is quarantined, and the other runs", func() error {
		if !f.Nodes[0].Alive() {
			t.Fatalf("the worker died once more:\n%s", f.Nodes[0].Log(20000))
		}
		s, err := c.Status(ctx, "deadly")
		if err != nil {
			return err
		}
		if len(s.Tasks) != 1 || s.Tasks[0].State != "FAILED" ||
			!strings.Contains(s.Tasks[0].Trace, "3 workers in a row died") ||
			!strings.Contains(s.Tasks[0].Trace, "ends its worker") {
			return fmt.Errorf("%+v", s)
		}
		s, err = c.Status(ctx, "well")
		if err == nil && (len(s.Tasks) != 1 || s.Tasks[0].State != "RUNNING") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	if !f.Nodes[0].Alive() {
		t.Fatal("the worker died once more")
	}
	if _, err := c.PutConfig(
		ctx,
		"deadly",
		map[string]string{
			"connector.class":        "chaos-source",
			"chaos.topic":            "deadly",
			"chaos.mode":             "steady",
			"max.records.per.second": "100",
		},
	); err != nil {
		t.Fatal(err)
	}
	running(ctx, t, c)
}
