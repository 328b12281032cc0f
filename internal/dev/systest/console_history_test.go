package systest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

// The topic gets each change once and in order, without secrets, also if the leader dies before it could write it.
func TestHistoryTopicSurvivesLeaders(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 3*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	options := embedded.Options{Addr: testkit.FreePort(t), DataDir: t.TempDir()}
	broker, err := embedded.Start(options)
	must(err)
	t.Cleanup(func() { broker.Close() })
	f, c := nodes(t, 1, "--brokers", broker.Addr())
	const secret = "correct-horse"
	topicEqualsREST := func(changes int) {
		t.Helper()
		want, err := c.Changes(ctx, api.ChangesQuery{})
		must(err)
		if slices.Reverse(want.Changes); len(want.Changes) != changes {
			t.Fatalf("want %d changes: %+v", changes, want)
		}
		k := kafka.Config{Brokers: []string{options.Addr}}
		a, err := kafka.NewAdmin(ctx, k)
		must(err)
		defer a.Close()
		testkit.Eventually(t, time.Minute, "the topic equals the history", func() error {
			var got []api.Change
			keys := map[string]bool{}
			err := kafka.ReadToEnd(ctx, k, a, "__millrace-history", nil, func(m kafka.Fetched) error {
				if strings.Contains(string(m.Value), secret) || keys[string(m.Key)] {
					t.Fatalf("a secret or a repeated key: %s %s", m.Key, m.Value)
				}
				keys[string(m.Key)], got = true, append(got, api.Change{})
				return json.Unmarshal(m.Value, &got[len(got)-1])
			})
			if diff := cmp.Diff(want.Changes, got); err == nil && diff != "" {
				err = fmt.Errorf("REST (-) and the topic (+):\n%s", diff)
			}
			return err
		})
	}
	for _, name := range []string{"a", "b"} {
		_, err = c.Create(ctx, name, map[string]string{
			"connector.class": "transform", "topics": "in", "transform.output.topic": "out-" + name,
			"transform.mapping": "keep", "function.env.PASSWORD": secret,
		})
		must(err)
	}
	topicEqualsREST(2)

	broker.Close()
	must(c.Pause(ctx, "a"))
	f.Nodes[0].Kill()
	broker, err = embedded.Start(options)
	must(err)
	must(f.Nodes[0].Start())
	must(f.Nodes[0].WaitReady(ctx))
	topicEqualsREST(3)
	must(c.Delete(ctx, "b"))
	topicEqualsREST(4)
}
